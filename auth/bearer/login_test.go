package bearer

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
)

// fakeEndpoint issues tokens for an hour, or fails with a status.
type fakeEndpoint struct{ requests, status, delay atomic.Int64 }

func (e *fakeEndpoint) RoundTrip(*http.Request) (*http.Response, error) {
	e.requests.Add(1)
	time.Sleep(time.Duration(e.delay.Load()))
	payload := base64.RawURLEncoding.EncodeToString(fmt.Appendf(nil, `{"exp":%d}`, time.Now().Add(time.Hour).Unix()))
	return &http.Response{StatusCode: int(e.status.Load()), Body: io.NopCloser(strings.NewReader(`{"access_token":"x.` + payload + `.x"}`))}, nil
}

func TestLoginRefreshesItsToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newLogin := func() *Login {
			settings := map[string]string{endpointKey: "https://issuer.invalid"}
			l, err := NewLogin(func(key string) string { return settings[key] }, map[string]string{"clientId": "a", "clientSecret": "b"}, tlsconf.AltNamesOnly)
			if err != nil {
				t.Fatal(err)
			}
			return l
		}
		old, l, e := newLogin(), newLogin(), &fakeEndpoint{}
		old.cache.client.Transport = e
		l.KeepToken(old)
		for _, step := range []struct {
			name              string
			after, delay      time.Duration
			status, requests  int64
			isRejected, fails bool
			maxWait           time.Duration
		}{
			{name: "the first token", status: 200, requests: 1},
			{name: "before 80% of its lifetime", after: 47 * time.Minute, status: 200},
			{name: "after 85%", after: 5 * time.Minute, status: 200, requests: 1},
			{name: "a slow failure", after: 52 * time.Minute, delay: 5 * time.Second, status: 503, requests: 1, maxWait: refreshWaitTimeout},
			{name: "retries after the expiry", after: 9 * time.Minute, status: 503, requests: 6, fails: true, maxWait: 10 * time.Second},
			{name: "a wrong secret", after: time.Minute, status: 401, requests: 1, fails: true},
			{name: "the issuer is back", after: time.Minute, status: 200, requests: 1},
			{name: "a broker has rejected the token", isRejected: true, after: time.Minute, status: 200, requests: 1},
		} {
			if step.isRejected {
				l.Challenge([]byte("{}"))
			}
			time.Sleep(step.after)
			e.status.Store(step.status)
			e.delay.Store(int64(step.delay))
			start := time.Now()
			var logins sync.WaitGroup
			for range 10 {
				logins.Go(func() {
					if _, _, err := l.Authenticate(t.Context(), ""); (err != nil) != step.fails {
						t.Errorf("%s: %v", step.name, err)
					}
				})
			}
			logins.Wait()
			if n := e.requests.Swap(0); n != step.requests || time.Since(start) > step.maxWait {
				t.Errorf("%s: %d requests in %v", step.name, n, time.Since(start))
			}
		}
	})
}
