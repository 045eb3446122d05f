package web

import (
	"bytes"
	"cmp"
	"context"
	"crypto/fips140"
	"crypto/hmac"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/bearer"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"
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
	secret    auth.Secret          // empty for a public client
	transport http.RoundTripper    // may be nil
	client    *http.Client         // for the libraries; see boundedTransport
	redeeming *limit.FairSemaphore // see maxRedeeming

	mu    sync.Mutex // held while the endpoints are fetched, so that only one such request runs at a time
	known *endpoints // nil after a failure
	err   error
	until time.Time
}

// endpoints holds the fields that this package needs from a provider's configuration (OpenID Connect Discovery 1.0, section
// 3).
type endpoints struct {
	Authorization string   `json:"authorization_endpoint"`
	Token         string   `json:"token_endpoint"`
	Keys          string   `json:"jwks_uri"`
	ClientAuth    []string `json:"token_endpoint_auth_methods_supported"`
}

// NewProvider returns a Provider with the given settings. The provider is not contacted until the first login, so the
// broker can start even if the provider is down. transport may be nil.
func NewProvider(settings config.OpenID, secret auth.Secret, transport http.RoundTripper) *Provider {
	return &Provider{
		settings:  settings,
		secret:    secret,
		transport: transport,
		client:    &http.Client{Transport: boundedTransport{cmp.Or(transport, http.DefaultTransport)}, Timeout: providerTimeout},
		redeeming: limit.NewFairSemaphore(maxRedeeming, math.MaxInt),
	}
}

// endpoints returns the provider's addresses.
func (p *Provider) endpoints() (*endpoints, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if time.Now().After(p.until) {
		p.known, p.err = p.discover()
		p.until = time.Now().Add(discoveryLifetime)
		if p.err != nil {
			p.until = time.Now().Add(discoveryPause)
		}
	}
	return p.known, p.err
}

func (p *Provider) discover() (*endpoints, error) {
	found, err := oidc.NewProvider(oidc.ClientContext(context.Background(), p.client), p.settings.Issuer)
	if err != nil {
		return nil, redactProviderError(err)
	}
	e := new(endpoints)
	if err := found.Claims(e); err != nil {
		return nil, redactProviderError(err)
	}
	for _, address := range []string{e.Authorization, e.Token, e.Keys} {
		if !config.IsProtectedURL(address) {
			return nil, fmt.Errorf("the provider lists the endpoint %.200q, which is not https", address)
		}
	}
	return e, nil
}

// redeemCode exchanges an authorization code for tokens. It checks the ID token, and returns the access token.
func (p *Provider) redeemCode(ctx context.Context, code, redirect, verifier, nonce string) (string, error) {
	e, err := p.endpoints()
	if err != nil {
		return "", err
	}
	client := oauth2.Config{
		ClientID:     p.settings.ClientID,
		ClientSecret: p.secret.Reveal(),
		RedirectURL:  redirect,
		// Without a style, the library would try both, and send the code twice.
		Endpoint: oauth2.Endpoint{TokenURL: e.Token, AuthStyle: oauth2.AuthStyleInParams},
	}
	if client.ClientSecret != "" && (len(e.ClientAuth) == 0 || slices.Contains(e.ClientAuth, "client_secret_basic")) {
		client.Endpoint.AuthStyle = oauth2.AuthStyleInHeader
	}
	tokens, err := client.Exchange(oidc.ClientContext(ctx, p.client), code, oauth2.VerifierOption(verifier))
	if err != nil {
		return "", redactProviderError(err)
	}
	idToken, _ := tokens.Extra("id_token").(string)
	if err := p.verifyIDToken(ctx, e, idToken, nonce); err != nil {
		return "", fmt.Errorf("the ID token: %w", err)
	}
	return tokens.AccessToken, nil
}

// verifyIDToken checks that an ID token was issued by the provider, to this client, for this login (OpenID Connect Core
// 1.0, section 3.1.3.7). It fetches the provider's keys on every call. That is acceptable, because only logins that the
// provider has accepted get this far.
func (p *Provider) verifyIDToken(ctx context.Context, e *endpoints, token, nonce string) error {
	keys, err := bearer.NewKeySource(bearer.SourceOptions{URL: e.Keys, Transport: p.transport})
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
	// The validator runs first, because it bounds the token. It also requires iat, sub and the exact issuer.
	if _, err := v.ValidateBearer(token); err != nil {
		return err
	}
	verifier := oidc.NewVerifier(p.settings.Issuer, v, &oidc.Config{ClientID: p.settings.ClientID, SupportedSigningAlgs: bearer.Algorithms()})
	// The library parses the token again, and may compute SHA-1 thumbprints. The signature has been verified above.
	var id *oidc.IDToken
	fips140.WithoutEnforcement(func() { id, err = verifier.Verify(ctx, token) })
	if err != nil {
		return fmt.Errorf("%.200s", err)
	}
	var claims struct {
		Party string `json:"azp"`
	}
	switch { // the library leaves azp and the nonce to its caller
	case id.Claims(&claims) != nil:
		return errors.New("its claims cannot be read")
	case claims.Party != "" && claims.Party != p.settings.ClientID:
		return errors.New("it was issued to another client")
	case !hmac.Equal([]byte(id.Nonce), []byte(nonce)):
		return errors.New("its nonce does not match this login")
	}
	return nil
}

// boundedTransport lets the libraries see only responses with status 200 and at most maxProviderBytes. Any other response
// becomes an error, so no redirect is followed. The error has nothing of the body but the error code of RFC 6749.
type boundedTransport struct{ next http.RoundTripper }

func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.Header.Set("Accept", "application/json")
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxProviderBytes+1))
	resp.Body.Close()
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxProviderBytes:
		return nil, fmt.Errorf("the provider's response has more than %d bytes", maxProviderBytes)
	case resp.StatusCode != http.StatusOK:
		var rejected struct{ Error string }
		_ = json.Unmarshal(body, &rejected) // the body may not be JSON
		return nil, fmt.Errorf("the provider responds with status %d %.40q", resp.StatusCode, rejected.Error)
	}
	resp.Body = io.NopCloser(bytes.NewReader(body))
	resp.Header.Set("Content-Type", "application/json") // OpenID Connect has only JSON, and oauth2 reads text/plain as a form
	return resp, nil
}

// redactProviderError returns an error of the libraries in a form for the log. Their own text may quote the response, which
// can hold tokens.
func redactProviderError(err error) error {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		return failed
	}
	if mismatch, ok := errors.AsType[*oidc.IssuerMismatchError](err); ok {
		return fmt.Errorf("the provider reports the issuer %.200q, which differs from barnabas.console.oidc.issuer", mismatch.Discovered)
	}
	if rejected, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		return fmt.Errorf("the provider responds with the error %.40q", rejected.ErrorCode)
	}
	return errors.New("the provider did not return valid OpenID Connect JSON")
}
