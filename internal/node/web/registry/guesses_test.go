package registry_test

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/sr"
)

func TestGuessingPasswordsByBasicIsSlow(t *testing.T) {
	b := guarded(t)
	status := func(login string) int {
		_, err := client(t, b, login).SupportedTypes(t.Context())
		if rejection, ok := errors.AsType[*sr.ResponseError](err); ok {
			return rejection.StatusCode
		} else if err != nil {
			t.Fatal(err)
		}
		return 200
	}
	for range 30 {
		if got := status("bob:old"); got != 401 {
			t.Fatalf("the same wrong password again: status %d", got)
		}
	}
	play(t, b, "bob GET /schemas/types -> 200")
	// A slow machine gives time for another guess, even between these two.
	for tries := 0; status(fmt.Sprint("carl:guess", tries)) != 429 || status("carl:secret") != 429; tries++ {
		if tries == 50 {
			t.Fatal("50 guesses are checked")
		}
	}
	if got := status("alice:secret"); got != 200 {
		t.Errorf("another user: status %d", got)
	}
}

func TestGuessesDoNotStopAConnectionThatHasLoggedIn(t *testing.T) {
	b := guarded(t)
	address := b.Address("HTTP")
	connect := func() (ask func(password string) (status int)) {
		c, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		responses := bufio.NewReader(c)
		return func(password string) int {
			r, _ := http.NewRequestWithContext(t.Context(), "GET", "http://"+address+"/schemas/types", nil)
			r.SetBasicAuth("bob", password)
			r.Write(c)
			response, err := http.ReadResponse(responses, r)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close() // reads the rest
			return response.StatusCode
		}
	}
	running := connect()
	running("secret")
	b.Advance(6 * time.Minute) // the password has to be checked again
	tries := 1
	for ; connect()(fmt.Sprint("guess", tries)) != 429; tries++ {
		if tries == 50 {
			t.Fatal("50 guesses are checked")
		}
	}
	if got := running("secret"); got != 200 {
		t.Errorf("the connection that has logged in: status %d", got)
	}
	if n := inspect.Broker(b).Sockets.Metrics.FailedAuthentications.Load(); int(n) != tries {
		t.Errorf("%d of %d failed logins are noted", n, tries)
	}
}
