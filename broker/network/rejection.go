package network

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/loggers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// RejectionObserver is implemented by a [Handler] that accounts for rejected connections.
type RejectionObserver interface {
	// Rejected is not called for port probes: connections that stay silent, or speak neither Kafka's protocol nor TLS. Any
	// goroutine may call it. It must not block.
	Rejected(Rejection)
}

// Rejection describes a connection that the server closes because of its client.
type Rejection struct {
	Conn           *Conn  // nil during a login, and before the first valid request
	Principal      string // empty if the client has not logged in
	Listener       string
	Host           netip.Addr
	ClientID       string
	Step           string             // the name of an API, or a step before the first request; empty for a port probe
	Code           protocol.ErrorCode // None if no code applies
	Mechanism      string             // set for a failed authentication
	HasCredentials bool               // the client has sent a certificate or a SASL token
	Reason         error
}

// The steps before the first request.
const (
	stepConnect = "connect"
	stepProxy   = "PROXY header"
	stepTLS     = "TLS handshake"
	stepSASL    = "SASL login"
)

var (
	errUnexpectedTLS = errors.New("the client uses TLS, but the listener does not; check its security.protocol")
	errMissingTLS    = errors.New("the listener requires TLS, but the client sends plaintext; check its security.protocol")
	errOtherProtocol = errors.New("the client speaks neither Kafka's protocol nor TLS")
)

// beginsTLS reports whether the first four bytes of a connection are those of a TLS handshake.
func beginsTLS(first []byte) bool { return first[0] == 22 && first[1] == 3 }

// beginsRequest reports whether the first four bytes of a connection are the size of a small request.
func beginsRequest(first []byte) bool { return first[0]|first[1] == 0 && first[2]|first[3] != 0 }

// isSilence reports whether an error only says that the client has stopped sending.
func isSilence(err error) bool {
	silent := []error{io.EOF, io.ErrUnexpectedEOF, net.ErrClosed, os.ErrDeadlineExceeded, context.DeadlineExceeded, context.Canceled}
	_, isOfSocket := errors.AsType[*os.SyscallError](err)
	return isOfSocket || slices.ContainsFunc(silent, func(e error) bool { return errors.Is(err, e) })
}

// loggerFor returns a rate-limited logger. It is used for all lines that a client can cause, so that a client cannot flood the log.
func (l *Listener) loggerFor(host netip.Addr, user string) *slog.Logger {
	s := l.server
	return loggers.Limited(s.logger, s.options.Repeats, limit.NetworkOf(host).String(), l.name+" "+host.String()+" "+user).With("listener", l.name)
}

// report passes a rejection to the handler, if the handler is a [RejectionObserver]. It skips port probes, which have an empty Step.
func (l *Listener) report(r Rejection) {
	if observer, ok := l.server.handler.(RejectionObserver); ok && r.Step != "" {
		r.Listener = l.name
		observer.Rejected(r)
	}
}

func (c *Conn) report(r Rejection) {
	r.Host = c.peer.Addr()
	if s := c.session.Load(); s.Authenticated && r.Mechanism == "" {
		r.Principal = s.Principal.String()
	}
	c.listener.report(r)
}

// reportBadFrame counts, logs and reports bytes that are not a valid request. Only the reading goroutine may call it.
func (c *Conn) reportBadFrame(bad *badFrameError) {
	c.server.Metrics.BadFrames.Add(1)
	c.logger().Warn("closing the connection", "clientId", fmt.Sprintf("%.200s", c.clientID), "reason", bad.reason)
	r := Rejection{ClientID: c.clientID, Step: bad.step, Code: bad.code, Reason: bad}
	if c.lastAPI != nil {
		r.Conn, r.Step = c, cmp.Or(r.Step, "a request")
	}
	c.report(r)
}

// identifyRejected parses the header of a rejected frame, which may be incomplete. It stores the client id in c.clientID, and returns the
// name of the API. It returns "" if the frame does not begin with a request header.
func (c *Conn) identifyRejected(frame []byte) string {
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return ""
	}
	c.clientID = string(h.ClientID)
	return protocol.APIName(h.Key)
}

// handshakeRejection explains a failed TLS handshake.
func handshakeRejection(err error) Rejection {
	r := Rejection{Step: stepTLS, Mechanism: ByTLS, Reason: err}
	header, isNotTLS := errors.AsType[tls.RecordHeaderError](err)
	invalid, isInvalid := errors.AsType[*tls.CertificateVerificationError](err)
	alert, isAlert := errors.AsType[*net.OpError](err)
	switch {
	case isInvalid && len(invalid.UnverifiedCertificates) > 0:
		leaf := invalid.UnverifiedCertificates[0]
		r.Reason, r.HasCredentials = fmt.Errorf("the certificate of %.128s, issued by %.64s: %w", leaf.Subject, leaf.Issuer.CommonName, err), true
	case isNotTLS && beginsRequest(header.RecordHeader[:]):
		r.Reason = errMissingTLS
	case isNotTLS && beginsProxyHeader(header.RecordHeader[:4]):
		r.Step, r.Reason = stepProxy, errors.New("the address sends a PROXY header, but is not in barnabas.proxy.protocol.networks")
	case isNotTLS, isSilence(err):
		r.Step = ""
	case isAlert && (alert.Op == "remote error" || strings.Contains(err.Error(), "bad record MAC")):
		// The client has aborted the handshake with an alert. OpenSSL does not encrypt that alert, so Go reports it as a bad record MAC.
		r.Reason = fmt.Errorf("%w; the client may not trust the broker's certificate, or expect another host name in it", err)
	}
	return r
}

// loginRejection explains why the gate, the connection's SASL state machine, has rejected a frame. Only the reading goroutine may call it.
func (c *Conn) loginRejection(frame []byte, v *auth.Verdict) Rejection {
	r := Rejection{Step: stepSASL, Mechanism: cmp.Or(v.Mechanism, BySASL), Reason: cmp.Or(v.Rejected, v.Err)}
	failure, isFailure := errors.AsType[*auth.Failure](r.Reason)
	switch {
	case errors.Is(r.Reason, errUnexpectedTLS):
		r.Step = stepTLS
	case v.Mechanism == "":
		api := c.identifyRejected(frame)
		switch {
		case api == "":
			r.Step = ""
		case v.Response != nil:
			r.Code = protocol.ErrUnsupportedSASLMechanism
		case v.Do == auth.CloseDelayed:
			r.Reason = fmt.Errorf("the listener requires SASL, but the client sends %s before authentication; check its security.protocol", api)
		}
	case c.loginID.Load() == nil:
		// Without a SaslHandshake request, the gate treats any bytes as a GSSAPI token. So this may be just a port probe.
		r.Step = ""
	case !isFailure || !failure.Retriable:
		r.Code, r.HasCredentials = protocol.ErrSASLAuthenticationFailed, true
	}
	r.ClientID = c.clientID
	return r
}
