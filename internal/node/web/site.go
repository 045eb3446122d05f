package web

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Paths to which a Site's login and logout forms are posted.
const (
	LoginPath  = "/login"
	LogoutPath = "/logout"
)

const (
	maxLoginBytes = 8 << 10 // maximum size of a login form
	maxFormBytes  = 2 << 20 // maximum size of any other form
	maxUserBytes  = 256     // maximum length of the user name in a login form
)

// Site configures a listener for users with browsers. They log in by a form and get a session, whose cookie the browser
// sends with every request. Clients with a certificate, and those that need not log in, have no session.
//
// To prevent cross-site request forgery, every form carries the value of FormToken in a field named "token". Other sites
// cannot read that value, and all POST requests without it are rejected, but for a logout from a page of this site.
type Site struct {
	// Public handles requests from clients that have not logged in. It serves the assets that the login form needs, and the
	// form itself for any other path. After a failed login, status and problem describe the failure; otherwise they are 0
	// and "".
	Public func(w http.ResponseWriter, r *http.Request, status int, problem string)
	// Reject responds to a rejected request with an error page.
	Reject func(w http.ResponseWriter, r *http.Request, status int, problem string)
	// Provider is an OpenID Connect provider at which users can also log in, or nil. It requires Options.Tokens.
	Provider *Provider
}

// siteRequest holds the information about a request that a Site passes to the pages, through the request's context.
type siteRequest struct {
	token     string
	loggedIn  bool
	passwords bool
}

type siteRequestKey struct{}

func siteRequestOf(r *http.Request) siteRequest {
	v, _ := r.Context().Value(siteRequestKey{}).(siteRequest)
	return v
}

// FormToken returns the value that every form on a page must carry in its "token" field; see [Site].
func FormToken(r *http.Request) string { return siteRequestOf(r).token }

// HasSession reports whether the caller has logged in by the form, and so can log out.
func HasSession(r *http.Request) bool { return siteRequestOf(r).loggedIn }

// TakesPasswords reports whether people can log in with a name and a password.
func TakesPasswords(r *http.Request) bool { return siteRequestOf(r).passwords }

// MayCall returns the caller of a request, or nil if the client has not logged in.
func MayCall(r *http.Request) *request.Caller {
	c, _ := r.Context().Value(callerKey{}).(*request.Caller)
	return c
}

// siteHeaders are set on every response of a Site. They forbid a page to load anything from other origins, run inline
// scripts, appear in a frame, or submit forms to other origins.
var siteHeaders = map[string]string{
	"Cache-Control":                "no-store",
	"X-Content-Type-Options":       "nosniff",
	"X-Frame-Options":              "DENY",
	"Referrer-Policy":              "same-origin", // with "no-referrer", browsers would send forms with "Origin: null"
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
		"connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
}

// serveSite is serve for a Site.
func (s *Server) serveSite(w http.ResponseWriter, r *http.Request) {
	for name, value := range siteHeaders {
		w.Header().Set(name, value)
	}
	site, c := s.opts.Site, connectionOf(r)
	reject := func(f *httpError) {
		if f.retry {
			w.Header().Set("Retry-After", "1")
		}
		site.Reject(w, r, f.status, f.message)
	}
	badOrigin := s.checkOriginAndHost(r)
	badAddress := s.setClientAddress(r, c)
	if f := cmp.Or(badOrigin, badAddress); f != nil {
		reject(f)
		return
	}
	key, token := s.browserSession(w, r)
	who, hasSession, f := s.siteCaller(r, c, key)
	if f != nil {
		reject(f)
		return
	}
	table, from := &s.logins, c.client()
	if who != nil {
		table, from = &s.requests, who.Client()
	}
	end, ok := s.beginRequest(table, from)
	if !ok {
		reject(errTooMany)
		return
	}
	defer end()
	r = r.WithContext(context.WithValue(r.Context(), siteRequestKey{}, siteRequest{token: token, loggedIn: hasSession, passwords: s.opts.Passwords != nil}))
	if who == nil && r.Method == http.MethodPost && r.URL.Path != LoginPath && r.URL.Path != LogoutPath {
		// The session has ended while the user filled in a form. Nothing is done, so the form is neither read nor checked.
		r.Body = http.NoBody
		site.Public(w, r, 0, "")
		return
	}
	if f := readForm(w, r, who != nil); f != nil {
		reject(f)
		return
	}
	if r.Method == http.MethodPost {
		// A tab that is older than the last login has another token. A user who logs out there must not stay logged in. The
		// browser has named the origin, which checkOriginAndHost has accepted, so no other site has sent this form.
		isOwnLogout := r.URL.Path == LogoutPath && r.Header.Get("Origin") != ""
		if !isOwnLogout && !hmac.Equal([]byte(r.PostForm.Get("token")), []byte(token)) {
			reject(&httpError{status: http.StatusForbidden, message: "the form is out of date: load its page again", retry: false})
			return
		}
		switch r.URL.Path {
		case LoginPath:
			s.logIn(w, r, c, key)
			return
		case LogoutPath:
			s.sessions.remove(key)
			s.issueBrowserCookie(w, r)
			http.Redirect(w, r, "/", http.StatusSeeOther)
			return
		}
	}
	if site.Provider != nil && r.Method == http.MethodGet && isUserNavigation(r) {
		switch r.URL.Path {
		case ProviderPath:
			s.beginOIDCLogin(w, r, key)
			return
		case CallbackPath:
			s.completeOIDCLogin(w, r, c, key)
			return
		}
	}
	if who == nil || r.URL.Path == LoginPath {
		site.Public(w, r, 0, "")
		return
	}
	if err := s.serveWithinMemory(w, r, who); err != nil {
		s.opts.Context.LimitedLogger("", s.Name()).Error("a page of the console failed", "method", r.Method, "path", r.URL.Path, "err", err)
		site.Reject(w, r, http.StatusInternalServerError, "the page failed; the broker's log says why")
	}
}

// siteCaller returns the caller of a request to a Site, or nil if the client has to log in.
func (s *Server) siteCaller(r *http.Request, c *connection, key sessionKey) (who *request.Caller, hasSession bool, f *httpError) {
	if principal, ok := s.sessions.find(key, isUserNavigation(r), time.Now()); ok {
		return s.newCaller(r, c, principal), true, nil
	}
	who, f = s.passwordlessCaller(r, c)
	return who, false, f
}

// readForm parses the query of a request and, for POST, a URL-encoded body of limited size. Then it takes the body away, so
// that a page cannot read more: FormValue would store a multipart body of any size and method in temporary files.
func readForm(w http.ResponseWriter, r *http.Request, isKnown bool) *httpError {
	most := int64(maxLoginBytes)
	if isKnown && r.URL.Path != LoginPath {
		most = maxFormBytes
	}
	r.Body = http.MaxBytesReader(w, r.Body, most)
	err := r.ParseForm()
	r.Body = http.NoBody
	if err != nil && r.Method == http.MethodPost {
		return &httpError{status: http.StatusBadRequest, message: "the form cannot be read, or has more than " + fmt.Sprint(most) + " bytes", retry: false}
	}
	return nil
}

// checkOriginAndHost rejects requests that a browser sends on behalf of another site's page, unless the user is following a link.
// Without TLS it also checks the Host header, because another site may have made its own name resolve to this server. With
// TLS the browser has already verified the name.
func (s *Server) checkOriginAndHost(r *http.Request) *httpError {
	switch r.Method {
	case http.MethodGet, http.MethodHead, http.MethodPost:
	default:
		return &httpError{status: http.StatusMethodNotAllowed, message: "only GET and POST are served", retry: false}
	}
	if r.TLS == nil && !s.isKnownHostHeader(r) {
		return errOtherHost
	}
	isLink := r.Method == http.MethodGet && r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
	if isFromOtherSite(r) && !isLink {
		return &httpError{status: http.StatusForbidden, message: "cross-site requests are not allowed", retry: false}
	}
	return nil
}

// isUserNavigation reports whether the request is a navigation by the user, as opposed to a background request by a script.
func isUserNavigation(r *http.Request) bool {
	mode := r.Header.Get("Sec-Fetch-Mode")
	return mode == "" || mode == "navigate"
}

// cookieName returns the name of the cookie. The name includes the port, because browsers share cookies between ports and
// several brokers may run on one machine. With the prefix __Host- no other host of the domain can set the cookie.
func (s *Server) cookieName(r *http.Request) string {
	_, port, _ := net.SplitHostPort(s.Address())
	if r.TLS != nil {
		return "__Host-barnabas-" + port
	}
	return "barnabas-" + port
}

// browserSession returns the key under which the browser's session is stored, if there is a session, and the token for its forms.
// Both are derived from the random value in the browser's cookie. A browser without a cookie gets one.
func (s *Server) browserSession(w http.ResponseWriter, r *http.Request) (key sessionKey, token string) {
	value := ""
	if c, err := r.Cookie(s.cookieName(r)); err == nil && len(c.Value) == 43 {
		value = c.Value
	} else {
		value = s.issueBrowserCookie(w, r)
	}
	form := s.digest("form " + value)
	return s.digest("session " + value), base64.RawURLEncoding.EncodeToString(form[:])
}

// issueBrowserCookie sets the browser's cookie to a new random value and returns that value. No session exists for it yet.
func (s *Server) issueBrowserCookie(w http.ResponseWriter, r *http.Request) string {
	var random [32]byte
	rand.Read(random[:])
	value := base64.RawURLEncoding.EncodeToString(random[:])
	http.SetCookie(w, &http.Cookie{Name: s.cookieName(r), Value: value, Path: "/", HttpOnly: true, Secure: browserUsesTLS(r), SameSite: http.SameSiteLaxMode})
	return value
}

// browserUsesTLS reports whether the browser connected by HTTPS, either to this server or to a proxy in front of it. Forged
// headers do no harm: they only cause the sender's own cookie not to be sent back.
func browserUsesTLS(r *http.Request) bool {
	return r.TLS != nil || r.Header.Get("X-Forwarded-Proto") == "https" || strings.HasPrefix(r.Header.Get("Origin"), "https://")
}

// logIn handles a login form.
func (s *Server) logIn(w http.ResponseWriter, r *http.Request, c *connection, before sessionKey) {
	site := s.opts.Site
	user, password := r.PostForm.Get("user"), r.PostForm.Get("password")
	if s.opts.Passwords == nil {
		site.Public(w, r, http.StatusForbidden, "this console accepts no passwords: see barnabas.http.login.listener")
		return
	}
	if user == "" || len(user) > maxUserBytes {
		site.Public(w, r, http.StatusUnauthorized, "the name or the password is wrong")
		return
	}
	if wait := s.guesses.countAttempt(limit.NetworkOf(c.address), user, time.Now()); wait > 0 {
		s.recordFailedLogin(c, "form", &auth.Failure{Reason: errTooManyGuesses, Tried: user})
		site.Public(w, r, http.StatusTooManyRequests, reportLoginRateLimit(w, wait))
		return
	}
	who, f := s.checkPassword(r, c, "form", user, password)
	c.login.known = false // later requests on this connection may belong to another session, or to none
	if f == nil || f == errUnrecorded {
		s.guesses.refundAttempt(limit.NetworkOf(c.address), user, time.Now())
	}
	if f != nil {
		site.Public(w, r, f.status, f.message)
		return
	}
	s.beginSession(w, r, before, who, r.PostForm.Get("next"))
}

// beginSession completes a successful login. It gives the browser a new cookie, because an attacker may have planted the old
// one (session fixation). If the browser has sent a certificate, the session ends when that is revoked.
func (s *Server) beginSession(w http.ResponseWriter, r *http.Request, before sessionKey, who security.Login, next string) {
	certificate, isValid := CertificateValidity(r), who.IsValid
	if certificate != nil {
		who.IsValid = func() bool { return certificate() == nil && isValid() }
	}
	s.sessions.remove(before)
	s.sessions.add(s.digest("session "+s.issueBrowserCookie(w, r)), who, time.Now())
	http.Redirect(w, r, safeRedirectPath(next), http.StatusSeeOther)
}

// safeRedirectPath returns next if it is a path on this site, and "/" otherwise. A link to the login form can put any URL in next,
// and the redirect after the login must not leave the site.
func safeRedirectPath(next string) string {
	if !strings.HasPrefix(next, "/") || strings.HasPrefix(next, "//") || strings.ContainsAny(next, "\\\r\n\t") {
		return "/"
	}
	return next
}
