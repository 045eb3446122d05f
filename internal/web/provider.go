package web

import (
	"context"
	"crypto/hmac"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/config"
)

const (
	providerTimeout  = 10 * time.Second // timeout for one request to the provider
	maxProviderBytes = 256 << 10        // maximum size of one response from the provider
	// The provider's endpoint URLs are fetched again after discoveryLifetime, or after discoveryPause if the fetch failed.
	discoveryLifetime = 10 * time.Minute
	discoveryPause    = 2 * time.Second
)

// Provider is an OpenID Connect provider at which people log in to a [Site]. Any number of goroutines may use it.
type Provider struct {
	settings  config.OpenID
	secret    auth.Secret // empty for a public client
	client    *http.Client
	redeeming *auth.FairSemaphore // see maxRedeeming

	mu    sync.Mutex // held while the endpoints are fetched, so that only one such request runs at a time
	known *endpoints // nil after a failure
	err   error
	until time.Time
}

// endpoints holds the fields that this package needs from a provider's configuration (OpenID Connect Discovery 1.0, section
// 3).
type endpoints struct {
	Issuer        string   `json:"issuer"`
	Authorization string   `json:"authorization_endpoint"`
	Token         string   `json:"token_endpoint"`
	Keys          string   `json:"jwks_uri"`
	ClientAuth    []string `json:"token_endpoint_auth_methods_supported"`
}

// NewProvider returns a Provider with the given settings. The provider is not contacted until the first login, so the
// broker can start even if the provider is down. transport may be nil.
func NewProvider(settings config.OpenID, secret auth.Secret, transport http.RoundTripper) *Provider {
	return &Provider{settings: settings, secret: secret, redeeming: auth.NewFairSemaphore(maxRedeeming, math.MaxInt), client: &http.Client{Transport: transport, Timeout: providerTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// endpoints returns the provider's addresses.
func (p *Provider) endpoints() (*endpoints, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().After(p.until) {
		p.known, p.err = p.discover()
		if p.until = time.Now().Add(discoveryLifetime); p.err != nil {
			p.until = time.Now().Add(discoveryPause)
		}
	}
	return p.known, p.err
}

func (p *Provider) discover() (*endpoints, error) {
	r, err := http.NewRequest(http.MethodGet, strings.TrimSuffix(p.settings.Issuer, "/")+"/.well-known/openid-configuration", nil)
	if err != nil {
		return nil, err
	}
	e := new(endpoints)
	if err := p.getJSON(r, e); err != nil {
		return nil, err
	}
	if e.Issuer != p.settings.Issuer {
		return nil, fmt.Errorf("the provider reports the issuer %.200q, which differs from barnabas.console.oidc.issuer", e.Issuer)
	}
	for _, address := range []string{e.Authorization, e.Token, e.Keys} {
		if !config.IsProtectedURL(address) {
			return nil, fmt.Errorf("the provider lists the endpoint %.200q, which is not https", address)
		}
	}
	return e, nil
}

// getJSON sends a request to the provider and decodes its answer. If the provider rejects the request, the error includes only
// the RFC 6749 error code from the response body.
func (p *Provider) getJSON(r *http.Request, answer any) error {
	r.Header.Set("Accept", "application/json")
	resp, err := p.client.Do(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body := json.NewDecoder(io.LimitReader(resp.Body, maxProviderBytes))
	if resp.StatusCode != http.StatusOK {
		var refused struct{ Error string }
		body.Decode(&refused)
		return fmt.Errorf("%s answers with status %d %.40q", r.URL.Redacted(), resp.StatusCode, refused.Error)
	}
	if body.Decode(answer) != nil {
		return fmt.Errorf("%s did not return valid OpenID Connect JSON", r.URL.Redacted())
	}
	return nil
}

// redeemCode exchanges an authorization code for tokens. It checks the ID token, and returns the access token.
func (p *Provider) redeemCode(ctx context.Context, code, redirect, verifier, nonce string) (string, error) {
	e, err := p.endpoints()
	if err != nil {
		return "", err
	}
	form := url.Values{"grant_type": {"authorization_code"}, "code": {code}, "redirect_uri": {redirect}, "code_verifier": {verifier}}
	secret := p.secret.Reveal()
	basic := secret != "" && (len(e.ClientAuth) == 0 || slices.Contains(e.ClientAuth, "client_secret_basic"))
	if !basic {
		if form.Set("client_id", p.settings.ClientID); secret != "" {
			form.Set("client_secret", secret)
		}
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, e.Token, strings.NewReader(form.Encode()))
	if err != nil {
		return "", err
	}
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if basic {
		r.SetBasicAuth(url.QueryEscape(p.settings.ClientID), url.QueryEscape(secret)) // RFC 6749, section 2.3.1
	}
	var tokens struct {
		Access string `json:"access_token"`
		ID     string `json:"id_token"`
	}
	if err := p.getJSON(r, &tokens); err != nil {
		return "", err
	}
	if err := p.checkIdentity(ctx, e, tokens.ID, nonce); err != nil {
		return "", fmt.Errorf("the ID token: %w", err)
	}
	return tokens.Access, nil
}

// checkIdentity checks that an ID token was issued by the provider, to this client, for this login (OpenID Connect Core
// 1.0, section 3.1.3.7). It fetches the provider's keys on every call. That is acceptable, because only logins that the
// provider has accepted get this far.
func (p *Provider) checkIdentity(ctx context.Context, e *endpoints, token, nonce string) error {
	keys, err := bearer.NewKeySource(bearer.SourceOptions{URL: e.Keys, Transport: p.client.Transport})
	if err != nil {
		return err
	}
	if err := keys.Load(ctx); err != nil {
		return err
	}
	v, err := bearer.New(bearer.Options{Keys: keys, Issuer: p.settings.Issuer, Audience: []string{p.settings.ClientID}})
	if err != nil {
		return err
	}
	if _, err := v.ValidateBearer(token); err != nil {
		return err
	}
	var claims struct {
		Nonce string `json:"nonce"`
		Party string `json:"azp"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(strings.TrimRight(strings.Split(token, ".")[1], "=")) // a valid token has three parts
	switch {
	case err != nil || json.Unmarshal(payload, &claims) != nil:
		return errors.New("its claims cannot be read")
	case claims.Party != "" && claims.Party != p.settings.ClientID:
		return errors.New("it was issued to another client")
	case !hmac.Equal([]byte(claims.Nonce), []byte(nonce)):
		return errors.New("its nonce does not match this login")
	}
	return nil
}
