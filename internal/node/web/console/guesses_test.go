package console_test

import (
	"bufio"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// No hash is computed for a client that has closed its side of the connection. The right password needs none after its
// first login, so the client still learns that its password was wrong.
func TestGuessesOnHalfClosedConnectionsCount(t *testing.T) {
	hashed, err := auth.HashPlainPassword("third", 20_000)
	if err != nil {
		t.Fatal(err)
	}
	options := secured()
	for i := range options {
		options[i] = strings.Replace(options[i], `user_bob="other"`, `user_carl="`+hashed+`"`, 1)
	}
	b := brokertest.Start(t, options...)
	logIn(t, b, "carl", "third")
	p := visitor(t, b)
	p.get("/login")
	send := func() net.Conn {
		form := url.Values{"token": {p.token}, "user": {"carl"}, "password": {"guess"}}
		r, _ := http.NewRequestWithContext(t.Context(), "POST", p.url+"/login", strings.NewReader(form.Encode()))
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.AddCookie(p.http.Jar.Cookies(r.URL)[0])
		c, err := net.Dial("tcp", r.URL.Host)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		r.Write(c)
		c.(*net.TCPConn).CloseWrite()
		return c
	}
	const rounds, atOnce = 8, 5 // some wait for the hash of another
	began, checked := time.Now(), 0
	for range rounds {
		var open []net.Conn
		for range atOnce {
			open = append(open, send())
		}
		for _, c := range open {
			response, err := http.ReadResponse(bufio.NewReader(c), nil)
			if err != nil {
				t.Fatal(err)
			}
			response.Body.Close()
			if response.StatusCode != http.StatusTooManyRequests {
				checked++
			}
		}
	}
	if most := 11 + int(time.Since(began)/(10*time.Second)); checked > most {
		t.Errorf("%d guesses are checked, want at most %d", checked, most)
	}
	if n := inspect.Broker(b).Sockets.Metrics.FailedAuthentications.Load(); n != rounds*atOnce {
		t.Errorf("%d of %d failed logins are noted", n, rounds*atOnce)
	}
}
