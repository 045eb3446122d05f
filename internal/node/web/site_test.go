package web

import (
	"net/http/httptest"
	"testing"
)

func TestCookieIsSecureBehindAProxyWithTLS(t *testing.T) {
	for header, want := range map[[2]string]bool{
		{"Origin", "https://kafka.example.com"}: true,
		{"X-Forwarded-Proto", "https"}:          true,
		{"Origin", "http://localhost:9645"}:     false,
	} {
		r := httptest.NewRequest("POST", LoginPath, nil)
		r.Header.Set(header[0], header[1])
		if got := browserUsesTLS(r); got != want {
			t.Errorf("%v: %v", header, got)
		}
	}
}
