package web

import (
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/security"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// cachedLogin is the last login of a connection. HTTP clients send the password with every request, and checking it takes
// milliseconds. So the connection remembers the result for as long as it is valid.
type cachedLogin struct {
	security.Login
	credentials [sha256.Size]byte // digest of the Authorization header of that login
	known       bool              // a login by certificate, or the lack of a login, has been recorded for this connection
}

func (s *Server) digest(header string) (d [sha256.Size]byte) {
	h := hmac.New(sha256.New, s.digestKey[:])
	h.Write([]byte(header))
	h.Sum(d[:0])
	return d
}

// httpError is the HTTP error that a client gets when its request or login is rejected.
type httpError struct {
	status  int
	message string
	retry   bool // the same request may succeed later
}

func (f *httpError) write(w http.ResponseWriter) {
	if f.retry {
		w.Header().Set("Retry-After", "1")
	}
	Reject(w, f.status, f.message)
}

var errUnrecorded = &httpError{status: http.StatusServiceUnavailable, message: "the login cannot be recorded", retry: false}

// authenticate returns the caller of a request. If it returns nil, it has already rejected the request.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request, c *connection) *request.Caller {
	if header := r.Header.Get("Authorization"); s.isLogin(header) {
		if who, ok := s.authenticateByHeader(w, r, c, header); ok {
			return s.newCaller(r, c, who)
		}
		return nil
	}
	who, failure := s.passwordlessCaller(r, c)
	switch {
	case failure != nil:
		failure.write(w)
		return nil
	case who == nil:
		s.noteRejectedLogin(r, c, reasonNoCredentials)
		s.authChallenge(w, "log in with "+s.describeLoginMethods())
	}
	return who
}

// isLogin reports whether an Authorization header has to be checked. Some clients send an empty name and password if they have
// none. And a broker without any logins serves a client with credentials like any other, as Confluent's registry does.
func (s *Server) isLogin(header string) bool {
	const emptyBasic = "Basic Og==" // a colon in base64
	return header != "" && header != emptyBasic && (s.opts.Passwords != nil || s.opts.Tokens != nil || s.brokerHasLogins())
}

// brokerHasLogins reports whether the broker has a SCRAM user, or a Kafka listener with TLS or SASL. It does not matter whether
// this listener accepts those logins: a client must not take an anonymous response for a sign that its password is right.
func (s *Server) brokerHasLogins() bool {
	for range s.opts.Context.Image().ScramCredentials() {
		return true
	}
	return slices.ContainsFunc(s.opts.Context.Config().Broker().Listeners, func(l config.Listener) bool { return l.Protocol != config.Plaintext })
}

// passwordlessCaller returns the caller if the client has a certificate, or need not log in. Both results are nil if the client
// has to log in.
func (s *Server) passwordlessCaller(r *http.Request, c *connection) (*request.Caller, *httpError) {
	if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
		who, err := s.opts.Security.CertificateIdentity(*r.TLS, c.address)
		if err != nil {
			s.recordFailedLogin(c, "TLS", err)
			if auth.IsRetriable(err) {
				return nil, &httpError{status: http.StatusServiceUnavailable, message: "the groups of the certificate cannot be read now", retry: true}
			}
			return nil, &httpError{status: http.StatusForbidden, message: "the certificate does not map to a principal", retry: false}
		}
		c.account = who.Validity
		return s.newCaller(r, c, who.Principal), s.auditLogin(c, "TLS", security.Login{Principal: who.Principal})
	}
	if !s.opts.Anonymous {
		return nil, nil
	}
	if !s.isKnownHostHeader(r) && (s.opts.Site == nil || r.TLS == nil) { // with TLS, the browser has already verified the host name
		return nil, errOtherHost
	}
	who, _ := s.opts.Security.AnonymousPrincipal(c.address)
	caller := s.newCaller(r, c, who)
	caller.Anonymous = true
	return caller, s.auditLogin(c, "anonymous", security.Login{Principal: who})
}

var errOtherHost = &httpError{status: http.StatusMisdirectedRequest,
	message: "the host name in the URL is not this server's: use one of its own addresses, or add the name to barnabas.console.hosts", retry: false}

func (s *Server) authChallenge(w http.ResponseWriter, message string) {
	if s.opts.Passwords != nil {
		w.Header().Add("WWW-Authenticate", `Basic realm="barnabas", charset="UTF-8"`)
	}
	if s.opts.Tokens != nil {
		w.Header().Add("WWW-Authenticate", `Bearer realm="barnabas"`)
	}
	Reject(w, http.StatusUnauthorized, message)
}

// describeLoginMethods describes the accepted ways to log in, for error messages.
func (s *Server) describeLoginMethods() string {
	const password, token = "the name and password of a user", "a bearer token"
	switch {
	case s.opts.Passwords != nil && s.opts.Tokens != nil:
		return password + " or with " + token
	case s.opts.Passwords != nil:
		return password
	case s.opts.Tokens != nil:
		return token
	}
	return "a certificate"
}

// authenticateByHeader authenticates a request by its Authorization header.
func (s *Server) authenticateByHeader(w http.ResponseWriter, r *http.Request, c *connection, header string) (auth.Principal, bool) {
	given := s.digest(header)
	if c.login.credentials == given && c.login.IsValid() {
		if c.wasChallenged {
			s.noteLogin(r, c)
		}
		return c.login.Principal, true
	}
	c.login = cachedLogin{}
	end, ok := s.beginRequest(&s.logins, c.client())
	if !ok {
		errTooMany.write(w)
		return auth.Principal{}, false
	}
	defer end()
	next := cachedLogin{credentials: given}
	var failure *httpError
	scheme, token, _ := strings.Cut(header, " ")
	if user, password, ok := r.BasicAuth(); ok && s.opts.Passwords != nil {
		name := s.digest("user " + user) // hashed, because a name can be empty or as long as a header
		wait, succeeded := s.guesses.countDistinctAttempt(limit.NetworkOf(c.address), string(name[:]), string(given[:]), time.Now())
		if wait > 0 {
			s.recordFailedLogin(c, "Basic", &auth.Failure{Reason: errTooManyGuesses, Tried: user})
			Reject(w, http.StatusTooManyRequests, reportLoginRateLimit(w, wait))
			return auth.Principal{}, false
		}
		if next.Login, failure = s.checkPassword(r, c, "Basic", user, password); failure == nil {
			succeeded(time.Now())
		}
	} else if strings.EqualFold(scheme, "Bearer") && s.opts.Tokens != nil {
		next.Login, failure = s.checkToken(r, c, "Bearer", token)
	} else {
		s.noteRejectedLogin(r, c, "the listener does not accept this kind of Authorization header")
		s.authChallenge(w, "this server does not accept this kind of Authorization header: log in with "+s.describeLoginMethods())
		return auth.Principal{}, false
	}
	switch {
	case failure == nil:
		c.login = next
		s.noteLogin(r, c)
		return next.Principal, true
	case failure.status == http.StatusUnauthorized:
		s.noteRejectedLogin(r, c, failure.message)
		w.Header().Set("Connection", "close")
		s.authChallenge(w, failure.message)
	default:
		failure.write(w)
	}
	return auth.Principal{}, false
}

var errTooManyGuesses = errors.New("too many failed logins from this network: the credentials were not checked")

// reportLoginRateLimit sets the Retry-After header, and returns an error message that gives the same waiting time.
func reportLoginRateLimit(w http.ResponseWriter, wait time.Duration) string {
	seconds := int(wait/time.Second) + 1
	w.Header().Set("Retry-After", fmt.Sprint(seconds))
	return fmt.Sprintf("too many failed logins: try again in %d seconds", seconds)
}

// checkPassword checks a name and a password, and records the login. A password that cannot be checked at the moment also
// counts as a failed login, because the response may reveal that it is wrong: the correct password may be cached, and would
// then have been accepted without any hashing.
func (s *Server) checkPassword(r *http.Request, c *connection, mechanism, user, password string) (security.Login, *httpError) {
	who, temporary, err := s.opts.Passwords.Check(r.Context(), peerOf(s, c, r), user, password)
	if err != nil {
		err = &auth.Failure{Reason: err, Tried: user}
		if temporary {
			s.recordFailedLogin(c, mechanism, err)
			return who, &httpError{status: http.StatusServiceUnavailable, message: "the password cannot be checked now", retry: true}
		}
		s.recordFailureAndDelay(r, c, mechanism, err)
		return who, &httpError{status: http.StatusUnauthorized, message: "the name or the password is wrong", retry: false}
	}
	c.login.known = false // make record write a new audit event for this login
	return who, s.auditLogin(c, mechanism, who)
}

var errIssuerIsDown = &httpError{status: http.StatusServiceUnavailable, message: "the token cannot be checked now", retry: true}

// checkToken checks an access token, and records the login. It needs Options.Tokens.
func (s *Server) checkToken(r *http.Request, c *connection, mechanism, token string) (security.Login, *httpError) {
	who, err := s.opts.Tokens.Check(peerOf(s, c, r), token)
	if auth.IsRetriable(err) {
		s.recordFailedLogin(c, mechanism, err)
		return who, errIssuerIsDown
	}
	if err != nil {
		s.recordFailureAndDelay(r, c, mechanism, err)
		return who, &httpError{status: http.StatusUnauthorized, message: "the token is not valid", retry: false}
	}
	c.login.known = false // make record write a new audit event for this login
	return who, s.auditLogin(c, mechanism, who)
}

// recordFailureAndDelay records a failed login and then delays the response, as the broker does for Kafka clients, to slow down
// password guessing.
func (s *Server) recordFailureAndDelay(r *http.Request, c *connection, mechanism string, reason error) {
	s.recordFailedLogin(c, mechanism, reason)
	_ = pace.Sleep(r.Context(), s.opts.Context.Config().Broker().Network.ConnectionFailedAuthDelay) // the client may have gone
}

// auditLogin writes a login to the audit log. A client with a certificate, or without a login, is recorded once for each
// connection. If the log fails and is configured to fail closed, record rejects the login.
func (s *Server) auditLogin(c *connection, mechanism string, who security.Login) *httpError {
	if c.login.known {
		return nil
	}
	s.opts.Context.Sockets.Metrics.Authentications.Add(1)
	if onLogin := s.opts.Context.OnLogin; onLogin != nil {
		onLogin(who.Principal)
	}
	if log := s.opts.Context.Audit; log.Enabled() {
		e := s.loginAuditEvent(c, mechanism, audit.Succeeded)
		e.Principal = who.Principal.String()
		e.SetGroups(who.Principal)
		e.OldPassword = who.ByOldPassword
		if err := log.Record(e); err != nil {
			return errUnrecorded
		}
	}
	c.login.known = true
	return nil
}

func (s *Server) recordFailedLogin(c *connection, mechanism string, reason error) {
	x := s.opts.Context
	x.Sockets.Metrics.FailedAuthentications.Add(1)
	if x.Audit.Enabled() {
		e := s.loginAuditEvent(c, mechanism, audit.Failed)
		e.SetFailure(reason)
		x.Audit.RecordAsync(e)
	}
	x.LimitedLogger(limit.NetworkOf(c.address).String(), s.Name()).Info("failed authentication",
		"listener", s.Name(), "peer", acl.HostText(c.address), "mechanism", mechanism, "reason", reason)
}

// auditRevocation records that the server has closed a connection, because its certificate is no longer valid.
func (s *Server) auditRevocation(peer netip.Addr, state tls.ConnectionState, reason error) {
	e := s.loginAuditEvent(&connection{address: peer, certificate: tlsconf.PeerCertificateID(state)}, "TLS", audit.Closed)
	e.Reason = "its credential is no longer valid: " + reason.Error()
	s.opts.Context.Audit.RecordAsync(e)
}

func (s *Server) loginAuditEvent(c *connection, mechanism string, outcome audit.Outcome) audit.Event {
	return audit.Event{Kind: audit.Authentication, Outcome: outcome, Peer: acl.HostText(c.address), Listener: s.Name(), Connection: c.id, Mechanism: mechanism,
		Serial: c.certificate.Serial, Issuer: c.certificate.Issuer}
}

// isFromOtherSite reports whether a browser sends the request for a page of another site. Such requests are rejected,
// because the browser automatically adds the password that its user has entered for this server, so the other site could
// act as that user (cross-site request forgery).
func isFromOtherSite(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site == "cross-site" || site == "same-site" {
		return true
	}
	origin := r.Header.Get("Origin")
	if origin == "" {
		return false
	}
	u, err := url.Parse(origin)
	return err != nil || !strings.EqualFold(u.Host, r.Host)
}

// isKnownHostHeader reports whether the Host header names this server. The check prevents DNS rebinding: another site can make
// its own host name resolve to this machine, and its pages could then use everything that needs no login, without sending
// an Origin header.
//
// Any host name without a dot is accepted from remote clients. Only a machine on the local network can claim such a name,
// and it gains nothing from rebinding if it can connect to the listener directly. But it could use a browser on this
// machine to reach a listener that is bound to loopback. So in requests from a loopback address, a name without a dot must
// be one of this server's known names.
func (s *Server) isKnownHostHeader(r *http.Request) bool {
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	host = strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
	if _, err := netip.ParseAddr(host); err == nil || host == "" || host == "localhost" || host == strings.ToLower(s.opts.Listener.Host) {
		return true
	}
	if from := r.Context().Value(connectionKey{}).(*connection).peer; !strings.Contains(host, ".") && !from.IsLoopback() {
		return true
	}
	for _, l := range s.opts.Context.Config().Broker().Listeners {
		if host == strings.ToLower(l.AdvertisedHost) {
			return true
		}
	}
	if slices.ContainsFunc(s.opts.Context.Config().Broker().HTTPHosts, func(name string) bool { return strings.EqualFold(name, host) }) {
		return true
	}
	own, err := os.Hostname()
	own = strings.ToLower(own)
	short, _, _ := strings.Cut(own, ".")
	return err == nil && (host == own || host == short)
}
