package bearer

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

const (
	// refreshWaitTimeout is how long logins wait for a new token while the old one is valid.
	refreshWaitTimeout = 250 * time.Millisecond
	// unknownLifetime is how long a token is used if its expiry cannot be read, or has passed by this machine's clock.
	unknownLifetime = time.Second
)

// endpointSettings say how and when tokens are requested.
type endpointSettings struct {
	url, id, secret, scope      string
	connectTimeout, readTimeout time.Duration
	backoff, backoffMax         time.Duration // sasl.login.retry.*
	factor, jitter              float64       // sasl.login.refresh.window.*
	minPeriod, buffer           time.Duration // sasl.login.refresh.*

	proof      proof
	assertions assertionSettings // zero if proof is bySecret
}

// proof is how a client proves its identity to the token endpoint.
type proof int

const (
	bySecret          proof = iota // the client credentials grant with a secret (RFC 6749 §4.4)
	byClientAssertion              // the same grant with an assertion (RFC 7523 §2.2, KIP-1258)
	byAssertionGrant               // the assertion is the grant (RFC 7523 §2.1, KIP-1139)
)

// chooseProof sets the fields proof and assertions. Apache Kafka ignores the keys of an assertion that it does not send; here
// they are rejected.
func (s *endpointSettings) chooseProof(setting func(key string) string) (err error) {
	switch key := firstAssertionKey(setting); {
	case retrieverClass(setting) == jwtBearerRetriever && key == "":
		return fmt.Errorf("%s: %s needs %sfile or %[3]sprivate.key.file", retrieverKey, jwtBearerRetriever, AssertionPrefix)
	case retrieverClass(setting) == jwtBearerRetriever:
		s.proof = byAssertionGrant
	case setting(AssertionPrefix+"file") != "" || setting(AssertionPrefix+"claim.iss") != "":
		s.proof = byClientAssertion
	case key != "":
		return fmt.Errorf("%s needs %sclaim.iss, or %s in %s", key, AssertionPrefix, jwtBearerRetriever, retrieverKey)
	case s.id == "" || s.secret == "":
		return errors.New(endpointKey + " needs clientId and clientSecret in sasl.jaas.config, or sasl.oauthbearer.client.credentials.client.id and .secret")
	default:
		return nil
	}
	s.assertions, err = readAssertionSettings(setting)
	return err
}

// form returns the body of a request for a token.
func (s *endpointSettings) form() (url.Values, error) {
	form := url.Values{"grant_type": {"client_credentials"}}
	if s.scope != "" {
		form.Set("scope", s.scope)
	}
	if s.proof == bySecret {
		return form, nil
	}
	assertion, err := s.assertions.assertion(time.Now())
	if s.proof == byAssertionGrant {
		form.Set("grant_type", "urn:ietf:params:oauth:grant-type:jwt-bearer")
		form.Set("assertion", assertion)
		return form, err
	}
	form.Set("client_assertion_type", "urn:ietf:params:oauth:client-assertion-type:jwt-bearer")
	form.Set("client_assertion", assertion)
	if s.id != "" {
		form.Set("client_id", s.id)
	}
	return form, err
}

// tokenCache requests tokens from an endpoint, and keeps the newest. It has no timer: a
// login starts a request when one is due. A connection logs in again before its token expires, so a token in use is
// replaced in time.
type tokenCache struct {
	endpointSettings
	client *http.Client

	mu          sync.Mutex
	token       string
	expiresAt   time.Time
	nextRequest time.Time     // when the token is due for a refresh, or the pause after a failure ends
	lastRequest time.Time     // when the last request began
	pending     chan struct{} // closed when the running request ends; nil if none runs
	err         error         // of the last request
	failures    int           // requests that have failed in a row
}

func newTokenCache(setting func(key string) string, module map[string]string, hostRule tlsconf.HostRule) (*tokenCache, error) {
	var invalid error
	number := func(key string, otherwise float64) float64 {
		text := strings.TrimSpace(setting("sasl.login." + key))
		if text == "" {
			return otherwise
		}
		n, err := strconv.ParseFloat(text, 64)
		if err != nil || !(n >= 0) {
			invalid = fmt.Errorf("sasl.login.%s must be a number, 0 or more", key)
		}
		return min(n, 1<<31)
	}
	ms := func(key string, otherwise float64) time.Duration {
		return time.Duration(number(key, otherwise)) * time.Millisecond
	}
	s := endpointSettings{
		url:            setting(endpointKey),
		id:             cmp.Or(setting("sasl.oauthbearer.client.credentials.client.id"), module["clientId"]),
		secret:         cmp.Or(setting("sasl.oauthbearer.client.credentials.client.secret"), module["clientSecret"]),
		scope:          cmp.Or(setting("sasl.oauthbearer.scope"), module["scope"]),
		connectTimeout: cmp.Or(ms("connect.timeout.ms", 0), 10*time.Second),
		readTimeout:    cmp.Or(ms("read.timeout.ms", 0), 10*time.Second),
		backoff:        ms("retry.backoff.ms", 100),
		backoffMax:     ms("retry.backoff.max.ms", 10_000),
		factor:         number("refresh.window.factor", 0.8),
		jitter:         number("refresh.window.jitter", 0.05),
		minPeriod:      time.Duration(number("refresh.min.period.seconds", 60)) * time.Second,
		buffer:         time.Duration(number("refresh.buffer.seconds", 300)) * time.Second,
	}
	if err := s.chooseProof(setting); err != nil {
		return nil, err
	}
	if s.proof == bySecret && strings.EqualFold(setting("sasl.oauthbearer.header.urlencode"), "true") { // RFC 6749 requires it, but Java's default is false
		s.id, s.secret = url.QueryEscape(s.id), url.QueryEscape(s.secret)
	}
	roots, err := issuerAuthorities(module)
	if err = cmp.Or(invalid, err); err != nil {
		return nil, err
	}
	transport := hostRule.Apply(&http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true, ResponseHeaderTimeout: s.readTimeout,
		DialContext: (&net.Dialer{Timeout: s.connectTimeout}).DialContext, TLSHandshakeTimeout: s.connectTimeout, TLSClientConfig: &tls.Config{RootCAs: roots}})
	// A redirect could send the client secret or the assertion to another address.
	noRedirect := func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	return &tokenCache{endpointSettings: s, client: &http.Client{Transport: transport, Timeout: s.connectTimeout + s.readTimeout, CheckRedirect: noRedirect}}, nil
}

// get returns a token. While the issuer fails, that is the old one until it expires. Without a valid token, get tries again
// for up to sasl.login.retry.backoff.max.ms.
func (c *tokenCache) get(ctx context.Context) (string, error) {
	for giveUp := time.Now().Add(c.backoffMax); ; {
		token, pending, wake, err := c.poll(giveUp)
		if pending == nil && wake == nil {
			return token, err
		}
		select {
		case <-pending:
		case <-wake:
		case <-ctx.Done():
			return "", fmt.Errorf("wait for a token: %w", errors.Join(err, ctx.Err()))
		}
	}
}

// poll starts a refresh if one is due. It returns the result of get, or else at least one channel to wait for, with the last error.
func (c *tokenCache) poll(giveUp time.Time) (token string, pending <-chan struct{}, wake <-chan time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if c.pending == nil && !now.Before(c.nextRequest) {
		c.pending, c.lastRequest = make(chan struct{}), now
		go c.refresh()
	}
	isValid, maxWait := now.Before(c.expiresAt), c.lastRequest.Add(refreshWaitTimeout).Sub(now)
	_, isPermanent := errors.AsType[permanentError](c.err)
	switch {
	case isValid && (c.pending == nil || c.err != nil || maxWait <= 0):
		return c.token, nil, nil, nil
	case isValid:
		wake = time.After(maxWait)
	case c.pending != nil:
	case c.err != nil && (isPermanent || c.nextRequest.After(giveUp)):
		return "", nil, nil, c.err
	default:
		wake = time.After(c.nextRequest.Sub(now))
	}
	return "", c.pending, wake, c.err
}

// refresh makes one request, which the client's timeout ends. It outlives the login that started it, because the issuer may
// need longer than any single login waits.
func (c *tokenCache) refresh() {
	token, err := c.request()
	c.mu.Lock()
	defer c.mu.Unlock()
	close(c.pending)
	c.pending, c.err = nil, nil
	now := time.Now()
	if err != nil {
		c.err = fmt.Errorf("request a token: %w", err)
		const leastPause = 10 * time.Millisecond
		backoff := pace.Backoff{First: max(c.backoff, leastPause), Max: max(c.backoffMax, leastPause)}
		c.failures++
		c.nextRequest = now.Add(backoff.After(c.failures))
		return
	}
	lifetime := max(expiryOf(token).Sub(now), unknownLifetime)
	c.token, c.expiresAt, c.failures = token, now.Add(lifetime), 0
	c.nextRequest = now.Add(c.refreshAfter(lifetime))
}

// refreshAfter returns the age at which a token is replaced. As in Kafka, minPeriod and buffer apply only if both fit into
// the lifetime, and the share of the lifetime is from 0.5 to 1.
func (s *endpointSettings) refreshAfter(lifetime time.Duration) time.Duration {
	age := time.Duration(float64(lifetime.Milliseconds())*min(max(s.factor, 0.5)+rand.Float64()*s.jitter, 1)) * time.Millisecond
	if s.minPeriod+s.buffer >= lifetime {
		return age
	}
	return min(max(age, s.minPeriod), lifetime-s.buffer)
}

// refreshSoon is called when a broker has rejected the token. The issuer may have withdrawn the key that signed it.
func (c *tokenCache) refreshSoon() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if soon := c.lastRequest.Add(c.backoffMax); c.err == nil && soon.Before(c.nextRequest) {
		c.nextRequest = soon
	}
}

// permanentError is a failure for which a login does not wait for another attempt.
type permanentError struct{ error }

// request asks the issuer once. Errors never include the body of the response, which could contain anything.
func (c *tokenCache) request() (string, error) {
	form, err := c.form()
	if err != nil {
		return "", err
	}
	req, err := http.NewRequest(http.MethodPost, c.url, strings.NewReader(form.Encode()))
	if err != nil {
		return "", permanentError{errors.New(endpointKey + " is not a usable URL")}
	}
	req.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	req.Header.Set("Accept", "application/json")
	if c.proof == bySecret {
		req.SetBasicAuth(c.id, c.secret)
	}
	resp, err := c.client.Do(req)
	if _, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return "", permanentError{err}
	}
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if code := resp.StatusCode; code != http.StatusOK {
		err := fmt.Errorf("the endpoint returned %d %s", code, http.StatusText(code))
		if code < http.StatusInternalServerError && code != http.StatusRequestTimeout && code != http.StatusTooManyRequests {
			return "", permanentError{err}
		}
		return "", err
	}
	var response struct {
		Token string `json:"access_token"`
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, 2*tokenMaxBytes)).Decode(&response); err != nil || response.Token == "" {
		return "", permanentError{errors.New("the response has no access_token")}
	}
	return response.Token, nil
}

// expiryOf returns the exp claim of a token without verifying it, or the zero time.
func expiryOf(token string) time.Time {
	_, rest, _ := strings.Cut(token, ".")
	encoded, _, _ := strings.Cut(rest, ".")
	payload, _ := base64.RawURLEncoding.DecodeString(encoded)
	claims, _ := parseClaims(payload)
	at, _, _ := parseNumericDate(claims, "exp")
	return at
}
