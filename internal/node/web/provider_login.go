package web

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/security"
)

// Paths of a login at a [Provider]. The browser starts the login at ProviderPath, and the provider redirects it back to
// CallbackPath.
const (
	ProviderPath = "/login/oidc"
	CallbackPath = "/login/oidc/callback"
)

const (
	// attemptLifetime is how long a user has to complete the login at the provider.
	attemptLifetime = 10 * time.Minute
	maxNextBytes    = 512 // maximum length of the URL to redirect to after the login
	maxCodeBytes    = 4 << 10
	// maxRedeeming is how many logins may contact the provider at a time. Any client can start one, so a failed login keeps
	// its slot during connection.failed.authentication.delay.ms. Networks take turns, and no failure locks a network out.
	maxRedeeming = 4
)

// loginAttempt is a login in progress at the provider, using the authorization code flow with PKCE (RFC 7636). The server stores
// nothing about it: the attempt travels to the provider and back in the "state" parameter. The signature in that parameter,
// the nonce and the code verifier are keyed digests of the attempt and the browser's cookie, so only the browser that
// started the login can finish it. A successful login replaces the cookie.
type loginAttempt struct {
	server  *Server
	browser sessionKey
	text    string // random value, expiry in Unix seconds and next page, separated by spaces
}

func (a *loginAttempt) deriveSecret(purpose string) string {
	d := a.server.digest(purpose + " " + string(a.browser[:]) + a.text)
	return base64.RawURLEncoding.EncodeToString(d[:])
}

func (a *loginAttempt) state() string {
	return a.deriveSecret("state") + "." + base64.RawURLEncoding.EncodeToString([]byte(a.text))
}

// decodeLoginState decodes a "state" parameter into the attempt and the page to show after the login. It reports false if the
// attempt has expired or was not started by this browser.
func (s *Server) decodeLoginState(state string, browser sessionKey, now time.Time) (a *loginAttempt, next string, ok bool) {
	_, encoded, _ := strings.Cut(state, ".")
	text, _ := base64.RawURLEncoding.DecodeString(encoded)
	a = &loginAttempt{server: s, browser: browser, text: string(text)}
	if !hmac.Equal([]byte(a.state()), []byte(state)) {
		return nil, "", false
	}
	words := strings.SplitN(a.text, " ", 3)
	end, _ := strconv.ParseInt(words[1], 10, 64)
	return a, words[2], now.Unix() <= end
}

func (s *Server) newAttempt(browser sessionKey, next string, now time.Time) *loginAttempt {
	if len(next) > maxNextBytes {
		next = "/"
	}
	return &loginAttempt{server: s, browser: browser, text: fmt.Sprintf("%s %d %s", rand.Text(), now.Add(attemptLifetime).Unix(), next)}
}

// redirectURL returns the address to which the provider sends the browser back. The address must be registered at the
// provider, which rejects all others.
func (p *Provider) redirectURL(r *http.Request) string {
	switch {
	case p.settings.ConsoleURL != "":
		return strings.TrimSuffix(p.settings.ConsoleURL, "/") + CallbackPath
	case r.TLS != nil:
		return "https://" + r.Host + CallbackPath
	}
	return "http://" + r.Host + CallbackPath
}

// beginOIDCLogin begins a login: it sends the browser to the provider.
func (s *Server) beginOIDCLogin(w http.ResponseWriter, r *http.Request, browser sessionKey) {
	p := s.opts.Site.Provider
	e, err := p.endpoints()
	if err != nil {
		x := s.opts.Context
		x.LimitedLogger("", s.Name()).Warn("the OpenID Connect provider cannot be used", "issuer", p.settings.Issuer, "err", err)
		s.opts.Site.Public(w, r, http.StatusBadGateway, "the provider cannot be used now; the broker's log says why")
		return
	}
	a := s.newAttempt(browser, r.URL.Query().Get("next"), time.Now())
	challenge := sha256.Sum256([]byte(a.deriveSecret("verifier")))
	scopes := p.settings.Scopes
	if !slices.Contains(scopes, "openid") {
		scopes = append([]string{"openid"}, scopes...)
	}
	to, _ := url.Parse(e.Authorization) // discover has parsed it
	q := to.Query()
	for name, value := range map[string]string{"response_type": "code", "client_id": p.settings.ClientID, "redirect_uri": p.redirectURL(r),
		"scope": strings.Join(scopes, " "), "state": a.state(), "nonce": a.deriveSecret("nonce"),
		"code_challenge": base64.RawURLEncoding.EncodeToString(challenge[:]), "code_challenge_method": "S256"} {
		q.Set(name, value)
	}
	to.RawQuery = q.Encode()
	http.Redirect(w, r, to.String(), http.StatusSeeOther)
}

// completeOIDCLogin completes a login when the provider redirects the browser back. The user gets the same principal as a Kafka
// client that presents the access token with OAUTHBEARER. The session ends when that token is no longer valid.
func (s *Server) completeOIDCLogin(w http.ResponseWriter, r *http.Request, c *connection, browser sessionKey) {
	site, q := s.opts.Site, r.URL.Query()
	a, next, ok := s.decodeLoginState(q.Get("state"), browser, time.Now())
	if !ok {
		site.Public(w, r, http.StatusBadRequest, "this login is too old, or was started in another browser: log in again")
		return
	}
	who, err := s.redeemCodeWithSlot(r, c, a, q)
	if auth.IsRetriable(err) {
		site.Public(w, r, errIssuerIsDown.status, errIssuerIsDown.message)
		return
	}
	if err != nil {
		site.Public(w, r, http.StatusUnauthorized, "the login at the provider has failed; the broker's log says why")
		return
	}
	c.login.known = false // make record write a new audit event for this login
	f := s.auditLogin(c, "OIDC", who)
	c.login.known = false // later requests on this connection may belong to another session, or to none
	if f != nil {
		site.Public(w, r, f.status, f.message)
		return
	}
	s.beginSession(w, r, browser, who, next)
}

// redeemCodeWithSlot calls providerIdentity in one of the maxRedeeming slots, and records a failure.
func (s *Server) redeemCodeWithSlot(r *http.Request, c *connection, a *loginAttempt, q url.Values) (security.Login, error) {
	turns := s.opts.Site.Provider.redeeming
	turns.Acquire(c.client()) // never rejects: the limit on requests in progress bounds the queue
	defer turns.Release()
	who, err := s.providerIdentity(r, c, a, q)
	if err != nil {
		s.recordFailedLogin(c, "OIDC", err)
		time.Sleep(s.opts.Context.Config().Broker().Network.ConnectionFailedAuthDelay) // also if the client has disconnected
	}
	return who, err
}

func (s *Server) providerIdentity(r *http.Request, c *connection, a *loginAttempt, q url.Values) (who security.Login, err error) {
	p := s.opts.Site.Provider
	switch code := q.Get("code"); {
	case q.Has("iss") && q.Get("iss") != p.settings.Issuer: // RFC 9207
		return who, errors.New("the response comes from another issuer")
	case code == "" || len(code) > maxCodeBytes:
		return who, fmt.Errorf("the provider sent no code; its error is %.40q", q.Get("error"))
	}
	token, err := p.redeemCode(r.Context(), q.Get("code"), p.redirectURL(r), a.deriveSecret("verifier"), a.deriveSecret("nonce"))
	if err != nil {
		return who, err
	}
	if who, err = s.opts.Tokens.Check(peerOf(s, c, r), token); err != nil {
		return who, fmt.Errorf("the access token: %w", err)
	}
	return who, nil
}
