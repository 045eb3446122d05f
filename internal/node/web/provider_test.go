package web

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// Each response is given to discovery, and then to the exchange of a code.
func TestBadResponsesOfAProviderAreRejectedAndNotQuoted(t *testing.T) {
	for _, tt := range []struct {
		name                string
		status              int
		body                string
		discovery, exchange string // parts of the errors
	}{
		{"a redirect", 307, "sesame", "status 307", "status 307"},
		{"a rejection", 400, `{"error":"invalid_grant","error_description":"sesame"}`, "invalid_grant", "invalid_grant"},
		{"a rejection with status 200", 200, `{"error":"invalid_grant","error_description":"sesame"}`, "issuer", "invalid_grant"},
		{"too large", 200, `{"access_token":"sesame"}` + strings.Repeat(" ", maxProviderBytes), "more than", "more than"},
		{"a form", 200, "access_token=sesame&id_token=sesame", "JSON", "JSON"},
		{"another issuer", 200, `{"issuer":"https://other.example"}`, "other.example", "JSON"},
	} {
		for _, discovers := range []bool{false, true} {
			var requests atomic.Int32
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if discovers && r.Method == http.MethodGet {
					fmt.Fprintf(w, `{"issuer":%[1]q,"authorization_endpoint":%[1]q,"token_endpoint":%[1]q,"jwks_uri":%[1]q}`, "http://"+r.Host)
					return
				}
				requests.Add(1)
				w.Header().Set("Location", "/elsewhere")
				w.WriteHeader(tt.status)
				io.WriteString(w, tt.body)
			}))
			p := NewProvider(config.OpenID{Issuer: s.URL, ClientID: "console"}, auth.NewSecret("sesame"), nil)
			_, err := p.redeemCode(t.Context(), "code", "https://console.example", "verifier", "nonce")
			s.Close()
			want := tt.discovery
			if discovers {
				want = tt.exchange
			}
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") || requests.Load() != 1 {
				t.Errorf("%s, discovers %v: %d requests, %.300v", tt.name, discovers, requests.Load(), err)
			}
		}
	}
}
