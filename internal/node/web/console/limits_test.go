package console_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/node/web"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func dial(t *testing.T, b *brokertest.Broker) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", b.Address("CONSOLE"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(3 * waitTimeout))
	return c
}

// The test waits half a minute, at the same time as others.
func TestSlowClientsAreDisconnected(t *testing.T) {
	t.Parallel()
	plain, secure := brokertest.Start(t, secured()...), brokertest.Start(t, secured(withTLS(t)...)...)
	var all sync.WaitGroup
	for name, tt := range map[string]struct {
		to   *brokertest.Broker
		sent string
	}{
		"silence":       {plain, ""},
		"half a header": {plain, "GET / HTTP/1.1\r\nHost: localhost\r\n"},
		"half a form": {plain,
			"POST /login HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 100\r\n\r\nuser="},
		"half a TLS handshake": {secure, "\x16\x03\x01"},
	} {
		c := dial(t, tt.to)
		all.Go(func() {
			io.WriteString(c, tt.sent)
			if _, err := io.Copy(io.Discard, c); errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("the connection stays open after %s", name)
			}
		})
	}
	all.Wait()
}

func TestConnectionsOfOneClientAreLimited(t *testing.T) {
	b := brokertest.Start(t, secured()...)
	connect := func() (net.Conn, bool) {
		c := dial(t, b)
		io.WriteString(c, "HEAD /assets/icon.svg HTTP/1.1\r\nHost: localhost\r\n\r\n")
		_, err := http.ReadResponse(bufio.NewReader(c), &http.Request{Method: http.MethodHead})
		return c, err == nil
	}
	first, served := connect()
	open := 0
	for ; served && open <= web.MaxFiles; open++ {
		_, served = connect()
	}
	if open != web.MaxFiles/2 {
		t.Fatalf("one address has %d connections, want %d", open, web.MaxFiles/2)
	}
	first.Close()
	testkit.Eventually(t, "a closed connection to free its slot", func() bool {
		_, served = connect()
		return served
	}, testkit.Every(100*time.Millisecond))
}

// The server responds when a request has passed its limit. It does not wait for the size that the client declares.
func TestRequestSizesAreLimited(t *testing.T) {
	b := brokertest.Start(t, secured()...)
	alice := logIn(t, b, "alice", "secret")
	_, port, _ := net.SplitHostPort(b.Address("CONSOLE"))
	session := fmt.Sprintf("Cookie: barnabas-%s=%s\r\n", port, alice.cookie())
	form := func(path, cookie string, size int) string {
		return fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\n%sContent-Type: application/x-www-form-urlencoded\r\nContent-Length: 1000000000\r\n\r\n%s",
			path, cookie, strings.Repeat("x", size))
	}
	for name, tt := range map[string]struct {
		sent   string
		status int
		text   string
	}{
		"a header":               {"GET / HTTP/1.1\r\nHost: localhost\r\nX: " + strings.Repeat("x", 21<<10), 431, ""},
		"a login":                {form("/login", session, 8<<10+1), 400, "more than 8192 bytes"},
		"a form without a login": {form("/login", "", 8<<10+1), 400, "more than 8192 bytes"},
		"a form":                 {form("/new-topic", session, 2<<20+1), 400, "more than 2097152 bytes"},
	} {
		c := dial(t, b)
		io.WriteString(c, tt.sent)
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if body, _ := io.ReadAll(resp.Body); resp.StatusCode != tt.status || !strings.Contains(string(body), tt.text) || !resp.Close {
			t.Errorf("%s: status %d, closed: %v\n%s", name, resp.StatusCode, resp.Close, body)
		}
	}
}

// The client declares a large upload and waits for "100 Continue", which the server sends when a page reads the body.
func TestMultipartBodyIsNeverRead(t *testing.T) {
	b := brokertest.Start(t, secured()...)
	_, port, _ := net.SplitHostPort(b.Address("CONSOLE"))
	session := fmt.Sprintf("Cookie: barnabas-%s=%s\r\n", port, logIn(t, b, "alice", "secret").cookie())
	for _, tt := range []struct {
		request, cookie string
		status          int
	}{
		{"GET /login", "", 200},
		{"HEAD /topics", "", 401},
		{"POST /login", "", 403},
		{"GET /groups", session, 200},
		{"POST /new-topic", session, 403},
	} {
		c := dial(t, b)
		fmt.Fprintf(c, "%s HTTP/1.1\r\nHost: localhost\r\n%sContent-Type: multipart/form-data; boundary=b\r\n", tt.request, tt.cookie)
		io.WriteString(c, "Content-Length: 40000000\r\nExpect: 100-continue\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(c), nil)
		if err != nil {
			t.Fatalf("%s: %v", tt.request, err)
		}
		if resp.StatusCode != tt.status {
			t.Errorf("%s: status %d, want %d", tt.request, resp.StatusCode, tt.status)
		}
		c.Close()
	}
}
