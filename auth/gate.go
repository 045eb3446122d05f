package auth

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// handshakeMaxBytes limits the size of a frame before the client has chosen a mechanism.
	handshakeMaxBytes = 4 << 10
	// requestOverheadBytes is the room for the rest of a SaslAuthenticate request, in addition to the size limit of its token.
	requestOverheadBytes = 2 << 10
	// rawTokenMaxBytes limits the size of a connection's first frame if GSSAPI is enabled. That frame may be a GSSAPI token,
	// because old clients send one without a handshake.
	rawTokenMaxBytes = 64 << 10
	// maxRounds limits how many tokens a client may send in one exchange. GSSAPI, the longest exchange, needs three.
	maxRounds = 12
	// minReauthInterval is how long a connection has to wait between two starts of
	// re-authentication.
	minReauthInterval = time.Second
)

// GateOptions are the settings that all Gates of one listener share.
type GateOptions struct {
	// Mechanisms are the listener's enabled mechanisms, in the order in which a SaslHandshake response lists them.
	Mechanisms []Mechanism
	// MaxReauth returns connections.max.reauth.ms for a mechanism, or 0 for no limit. If MaxReauth is nil, no mechanism has
	// a limit.
	MaxReauth func(mechanism string) time.Duration
	// MaxReceiveBytes is sasl.server.max.receive.size (default 512 KiB). A Gate applies a lower limit if the mechanism needs
	// less.
	MaxReceiveBytes int
	// APIVersionsMax is the highest supported version of ApiVersions. Before authentication, a client may send only one successful
	// ApiVersions request. A request with a higher version gets UNSUPPORTED_VERSION, and the client may try again.
	APIVersionsMax int16
	// Anonymous lets clients send ordinary requests before they authenticate. The caller chooses the principal for those
	// requests. Apache Kafka has no such option.
	Anonymous bool
	// ChangePrincipal decides whether a re-authentication may replace one identity by another, and returns an error if not. If it
	// is set, every session may re-authenticate, with any enabled mechanism. If it is nil, the rules of KIP-368 apply: only a
	// session with an expiry time may re-authenticate, and it must keep its mechanism and its principal.
	ChangePrincipal func(from, to *Identity) error
	// Now is the clock, and must be set.
	Now func() time.Time
}

func (o *GateOptions) mechanism(name []byte) Mechanism {
	for _, m := range o.Mechanisms {
		if m.Name() == string(name) {
			return m
		}
	}
	return nil
}

// maxReceive returns the given size limit, or sasl.server.max.receive.size if that is smaller.
func (o *GateOptions) maxReceive(ours int) int {
	if o.MaxReceiveBytes > 0 {
		return min(ours, o.MaxReceiveBytes)
	}
	return min(ours, 512<<10)
}

// gateState says which frame a Gate expects next.
type gateState int8

const (
	expectAnything   gateState = iota // the first frame: a request, or a bare GSSAPI token as Kafka 0.9 clients send it
	expectVersions                    // a request has arrived, but ApiVersions has not been handled yet
	expectHandshake                   // ApiVersions has been handled
	expectToken                       // a mechanism is chosen
	expectWrongToken                  // a re-authentication chose a different mechanism; the next token is rejected
	gateOpen                          // authenticated
	gateClosed                        // failed; all further frames are rejected
)

// Gate is the SASL state machine of one connection. For each frame it decides whether the broker serves the frame as a request,
// whether the frame is a step of a login, or whether the connection must be closed. It accepts the same sequence as Apache
// Kafka's SaslServerAuthenticator:
//
//	[ApiVersions] -> SaslHandshake -> tokens -> open: requests -> SaslHandshake -> tokens -> open ...
//
// A token is one message of the SASL mechanism. After SaslHandshake v1, each token arrives in a SaslAuthenticate request. After
// SaslHandshake v0, each token arrives as a bare frame, which has a size but no request header.
//
// The gate opens when the client has authenticated, and a session begins. The gate then lets requests pass until the session
// expires. A SaslHandshake on an open gate begins a re-authentication (KIP-368), during which the gate accepts only tokens. After
// a failure, the gate stays closed.
type Gate struct {
	options *GateOptions
	peer    Peer

	state     gateState
	framed    bool // tokens come in SaslAuthenticate requests, not as bare frames
	rounds    int  // number of tokens that the client has sent in the current exchange
	mechanism Mechanism
	exchange  Exchange

	identity      *Identity // the latest authenticated identity. Invariant: not nil if state is gateOpen
	expires       bool
	expiresAt     time.Time     // valid only if the field expires is true
	delayed       time.Duration // see AddDelay
	lifetime      time.Duration // length of the session, from the end of the authentication to expiresAt
	reauthStarted time.Time     // start of the last re-authentication; zero if there was none
}

// NewGate returns the gate of a new, unauthenticated connection. The options are not copied and must not change.
func NewGate(options *GateOptions, peer Peer) *Gate {
	return &Gate{options: options, peer: peer}
}

// Identity returns the client's authenticated identity, or nil before authentication. It does not change while a
// re-authentication is in progress.
func (g *Gate) Identity() *Identity { return g.identity }

// Open reports whether the connection is authenticated, and no re-authentication is in progress.
func (g *Gate) Open() bool { return g.state == gateOpen }

// AllowsRequests reports whether the client may now send ordinary requests. That is so if the gate is open. With [GateOptions.Anonymous],
// it is also so before a login has begun. While AllowsRequests returns false, the authentication timeouts apply.
func (g *Gate) AllowsRequests() bool {
	switch g.state {
	case gateOpen:
		return true
	case expectToken, expectWrongToken, gateClosed:
		return false
	}
	return g.options.Anonymous
}

// ExpiresAt returns when the session expires, or false if it never does.
func (g *Gate) ExpiresAt() (time.Time, bool) { return g.expiresAt, g.expires }

// AddDelay records for how long the broker itself has delayed reading the next frame, for example while it waited for memory. The
// gate subtracts that time when it checks whether the session has expired. Otherwise a client that sent its request in time would
// lose its connection because the broker was slow. A second call replaces the value of the first.
func (g *Gate) AddDelay(d time.Duration) { g.delayed = d }

// MaxFrameBytes returns the size limit of the next frame, or 0 if only socket.request.max.bytes limits it. If the frame is
// larger, the caller must call BadFrameSize instead of reading it.
func (g *Gate) MaxFrameBytes() int {
	switch g.state {
	case gateOpen:
		return 0
	case expectToken:
		return g.options.maxReceive(g.mechanism.MaxTokenBytes() + requestOverheadBytes)
	case expectAnything:
		if g.options.mechanism([]byte(MechanismGSSAPI)) != nil {
			return g.options.maxReceive(rawTokenMaxBytes)
		}
	}
	if g.AllowsRequests() {
		return 0
	}
	return g.options.maxReceive(handshakeMaxBytes)
}

// BadFrameSize returns the verdict for a frame whose size is negative or above MaxFrameBytes. A size of 0 is valid before
// the gate opens, because GSSAPI uses an empty token.
func (g *Gate) BadFrameSize(size int) Verdict {
	return g.close(CloseDelayed, fmt.Errorf("invalid frame size of %d bytes before authentication", size))
}

// HandleFrame decides what the caller has to do with the next frame. The argument is the frame without its four-byte size prefix.
// Neither the Gate nor the Verdict keeps a reference to the frame, so the caller may reuse the buffer.
func (g *Gate) HandleFrame(frame []byte) Verdict {
	switch g.state {
	case gateOpen:
		return g.handleFrameWhenOpen(frame)
	case expectToken:
		return g.handleToken(frame)
	case expectWrongToken:
		return g.close(CloseDelayed, errors.New("re-authentication with another mechanism"))
	case gateClosed:
		return Verdict{Do: CloseNow, Err: errors.New("frame received after the connection was closed")}
	}
	return g.handleFirstFrame(frame)
}

// handleFrameWhenOpen handles a frame of an authenticated client. Every request on a SASL listener comes through here, so the
// path of an ordinary request allocates nothing.
func (g *Gate) handleFrameWhenOpen(frame []byte) Verdict {
	delayed := g.delayed
	g.delayed = 0
	// The first two bytes of a request are its API key. We look for a SaslHandshake before we check the expiry, because a client
	// that was idle until after the end of its session may still re-authenticate.
	if len(frame) >= 2 && int16(frame[0])<<8|int16(frame[1]) == protocol.KeySASLHandshake && g.mayReauthenticate() {
		h, err := protocol.ParseRequestHeader(frame)
		if err != nil {
			return g.close(CloseNow, err)
		}
		g.reauthStarted = g.options.Now()
		return g.handleHandshake(h, frame)
	}
	if g.expires && !g.options.Now().Add(-delayed).Before(g.expiresAt) {
		v := g.close(CloseNow, errors.New("the session has expired"))
		v.Expired = true
		return v
	}
	return Verdict{Do: Serve}
}

// mayReauthenticate reports whether a SaslHandshake begins a re-authentication. If not, the SaslHandshake is passed to the
// broker like any other request, and the broker returns ILLEGAL_SASL_STATE.
func (g *Gate) mayReauthenticate() bool {
	if !g.expires && g.options.ChangePrincipal == nil {
		return false
	}
	return g.reauthStarted.IsZero() || g.options.Now().Sub(g.reauthStarted) >= minReauthInterval
}

// handleFirstFrame handles every frame that arrives before the client has chosen a mechanism, not only the very first.
func (g *Gate) handleFirstFrame(frame []byte) Verdict {
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		if g.state != expectAnything {
			return g.close(CloseNow, err)
		}
		return g.handleRawGSSAPIToken(frame, err)
	}
	if g.state == expectAnything {
		g.state = expectVersions
	}
	switch {
	case h.Key == protocol.KeySASLHandshake:
		return g.handleHandshake(h, frame)
	case g.options.Anonymous:
		return Verdict{Do: Serve}
	case h.Key == protocol.KeyAPIVersions:
		return g.handleAPIVersions(h, frame)
	}
	// The broker does no work for a client that has not authenticated, so we do not even parse the request's body.
	return g.close(CloseDelayed, fmt.Errorf("request with key %d before authentication", h.Key))
}

// handleRawGSSAPIToken handles a first frame that is not a request. Kafka 0.9 clients send a GSSAPI token without a handshake, so the
// frame is treated as such a token.
func (g *Gate) handleRawGSSAPIToken(frame []byte, err error) Verdict {
	m := g.options.mechanism([]byte(MechanismGSSAPI))
	if m == nil {
		return g.close(CloseDelayed, fmt.Errorf("the first frame is not a Kafka request and GSSAPI is not enabled: %w", err))
	}
	g.beginExchange(m, false)
	return g.handleToken(frame)
}

func (g *Gate) beginExchange(m Mechanism, framed bool) {
	g.mechanism, g.exchange = m, m.Start(g.peer)
	g.framed, g.rounds = framed, 0
	g.state = expectToken
}

// handleAPIVersions handles an ApiVersions request before authentication. A client may send only one that succeeds. Requests that
// get an error, such as those of an unknown version, do not count toward that limit.
func (g *Gate) handleAPIVersions(h protocol.RequestHeader, frame []byte) Verdict {
	if g.state == expectHandshake {
		return g.close(CloseNow, errors.New("a second ApiVersions before authentication"))
	}
	if h.Version < 0 || h.Version > g.options.APIVersionsMax {
		return Verdict{Do: ServeAPIVersions}
	}
	var req protocol.APIVersionsRequest
	if err := req.Decode(h.Version, frame[h.BodyPos:]); err != nil {
		return g.close(CloseNow, err)
	}
	if req.Valid(h.Version) {
		g.state = expectHandshake
	}
	return Verdict{Do: ServeAPIVersions}
}

// handleHandshake handles a SaslHandshake request. It begins an exchange with the mechanism that the client has chosen, either
// for the first login or for a re-authentication.
func (g *Gate) handleHandshake(h protocol.RequestHeader, frame []byte) Verdict {
	var req protocol.SASLHandshakeRequest
	if err := req.Decode(h.Version, frame[h.BodyPos:]); err != nil {
		return g.close(CloseNow, err)
	}
	resp := protocol.SASLHandshakeResponse{Mechanisms: g.mechanismNames()}
	m := g.options.mechanism(req.Mechanism)
	if m == nil {
		err := fmt.Errorf("mechanism %.64q is not enabled", req.Mechanism)
		if g.identity != nil {
			return g.close(CloseNow, err)
		}
		resp.ErrorCode = protocol.ErrUnsupportedSASLMechanism
		v := g.close(CloseDelayed, err)
		v.Response = resp.AppendFrame(nil, h.Version, h.CorrelationID)
		return v
	}
	if g.identity != nil && m.Name() != g.identity.Mechanism && g.options.ChangePrincipal == nil {
		// A re-authentication must keep its mechanism. The handshake still gets a normal response, and the connection is closed
		// when the next frame arrives.
		g.state = expectWrongToken
	} else {
		g.beginExchange(m, h.Version >= 1)
	}
	return Verdict{Do: Reply, Response: resp.AppendFrame(nil, h.Version, h.CorrelationID)}
}

func (g *Gate) mechanismNames() []string {
	names := make([]string, 0, len(g.options.Mechanisms))
	for _, m := range g.options.Mechanisms {
		names = append(names, m.Name())
	}
	return names
}

// handleToken handles a frame during an exchange. The frame is either a bare token or a SaslAuthenticate request that contains
// the token.
func (g *Gate) handleToken(frame []byte) Verdict {
	if !g.framed {
		step, err := g.stepExchange(frame)
		if err != nil {
			return g.close(CloseDelayed, err) // bare tokens have no place for an error code
		}
		v := g.onStepSucceeded(step)
		if step.Token != nil {
			v.Response = appendSizePrefixed(step.Token)
		}
		return v
	}
	h, err := protocol.ParseRequestHeader(frame)
	if err != nil {
		return g.close(CloseNow, err)
	}
	if h.Key != protocol.KeySASLAuthenticate {
		return g.rejectUnexpectedRequest(h)
	}
	var req protocol.SASLAuthenticateRequest
	if err := req.Decode(h.Version, frame[h.BodyPos:]); err != nil {
		return g.close(CloseNow, err)
	}
	step, err := g.stepExchange(req.AuthBytes)
	if err != nil {
		return g.onStepFailed(h, err)
	}
	v := g.onStepSucceeded(step)
	resp := protocol.SASLAuthenticateResponse{AuthBytes: step.Token}
	if step.Done != nil {
		resp.SessionLifetimeMs = g.lifetime.Milliseconds()
	}
	v.Response = resp.AppendFrame(nil, h.Version, h.CorrelationID)
	return v
}

// stepExchange passes a token to the exchange. If that completes a re-authentication, it checks that the
// connection may change to the new identity.
func (g *Gate) stepExchange(token []byte) (Step, error) {
	g.rounds++
	if g.rounds > maxRounds {
		return Step{}, &Failure{Reason: fmt.Errorf("the SASL exchange has more than %d tokens", maxRounds)}
	}
	if len(token) > g.mechanism.MaxTokenBytes() {
		return Step{}, &Failure{Reason: fmt.Errorf("the SASL token is too large: %d bytes", len(token))}
	}
	step, err := g.exchange.Step(token)
	if err != nil || step.Done == nil || g.identity == nil {
		return step, err
	}
	if g.options.ChangePrincipal != nil {
		if err := g.options.ChangePrincipal(g.identity, step.Done); err != nil {
			return Step{}, &Failure{Reason: fmt.Errorf("change from %v to %v: %w", g.identity.Principal, step.Done.Principal, err)}
		}
		return step, nil
	}
	// The principal must stay the same. Its groups may differ, because they can have changed since the last login.
	if from, to := g.identity.Principal, step.Done.Principal; from.WithoutGroups() != to.WithoutGroups() {
		return Step{}, &Failure{Message: fmt.Sprintf("Cannot change principals during re-authentication from %s.%s: %s.%s",
			from.Type, from.Name, to.Type, to.Name)}
	}
	return step, nil
}

// onStepSucceeded returns the verdict for a successful step of the exchange, and opens the gate if the step completed it.
func (g *Gate) onStepSucceeded(step Step) Verdict {
	if step.Done == nil {
		return Verdict{Do: Reply, Rejected: step.Rejected, IsFirstChallenge: g.rounds == 1 && step.Rejected == nil, Mechanism: g.mechanism.Name()}
	}
	v := Verdict{Do: Reply, Authenticated: step.Done, Previous: g.identity}
	g.identity = step.Done
	g.state, g.exchange, g.mechanism = gateOpen, nil, nil
	g.setSessionLifetime(g.options.Now())
	return v
}

// setSessionLifetime limits the session to connections.max.reauth.ms or the credential's expiry, whichever comes first.
func (g *Gate) setSessionLifetime(now time.Time) {
	g.expires, g.lifetime = false, 0
	if g.options.MaxReauth != nil {
		if limit := g.options.MaxReauth(g.identity.Mechanism); limit > 0 {
			g.expires, g.lifetime = true, limit
		}
	}
	if at := g.identity.ExpiresAt; !at.IsZero() {
		if left := max(at.Sub(now), 0); !g.expires || left < g.lifetime {
			g.expires, g.lifetime = true, left
		}
	}
	g.expiresAt = now.Add(g.lifetime)
}

// onStepFailed responds to a SaslAuthenticate whose token was rejected.
func (g *Gate) onStepFailed(h protocol.RequestHeader, err error) Verdict {
	var failure *Failure
	if !errors.As(err, &failure) {
		failure = &Failure{Reason: err}
	}
	if failure.Retriable {
		// A client treats SASL_AUTHENTICATION_FAILED as a rejection of its credentials. If we only close the connection, the
		// client tries again with the same credentials.
		return g.close(CloseNow, err)
	}
	resp := protocol.SASLAuthenticateResponse{ErrorCode: protocol.ErrSASLAuthenticationFailed, ErrorMessage: failure.Message}
	if resp.ErrorMessage == "" {
		during := "authentication"
		if g.identity != nil {
			during = "re-authentication"
		}
		resp.ErrorMessage = "Authentication failed during " + during + " due to invalid credentials with SASL mechanism " + g.mechanism.Name()
	}
	v := g.close(CloseDelayed, err)
	v.Response = resp.AppendFrame(nil, h.Version, h.CorrelationID)
	return v
}

// rejectUnexpectedRequest rejects a request that arrived when the gate expected a SaslAuthenticate. The client expects a response
// in the format of the API that it called. The gate can encode such a response for SaslHandshake and ApiVersions. For any other
// API, it leaves the response to its caller; see Verdict.Code.
func (g *Gate) rejectUnexpectedRequest(h protocol.RequestHeader) Verdict {
	v := g.close(CloseDelayed, &Failure{Message: "Unexpected Kafka request of type " + apacheAPIName(h.Key) + " during SASL authentication."})
	switch {
	case h.Key == protocol.KeySASLHandshake && (h.Version == 0 || h.Version == 1):
		resp := protocol.SASLHandshakeResponse{ErrorCode: protocol.ErrIllegalSASLState}
		v.Response = resp.AppendFrame(nil, h.Version, h.CorrelationID)
	case h.Key == protocol.KeyAPIVersions && h.Version >= 0 && h.Version <= g.options.APIVersionsMax:
		resp := protocol.APIVersionsResponse{ErrorCode: protocol.ErrIllegalSASLState, FinalizedFeaturesEpoch: -1}
		v.Response = resp.AppendFrame(nil, h.Version, h.CorrelationID)
	default:
		h.ClientID = slices.Clone(h.ClientID) // the verdict must not refer to the frame
		v.Code, v.Header = protocol.ErrIllegalSASLState, h
	}
	return v
}

// apacheAPIName returns an API's name as Apache Kafka spells it in messages, such as LIST_OFFSETS for ListOffsets.
func apacheAPIName(key int16) string {
	var out []byte
	for i, c := range []byte(protocol.APIName(key)) {
		if i > 0 && c >= 'A' && c <= 'Z' {
			out = append(out, '_')
		}
		out = append(out, c&^0x20)
	}
	return string(out)
}

// close moves the gate to its final state, and returns the verdict that ends the connection.
func (g *Gate) close(how Action, err error) Verdict {
	v := Verdict{Do: how, Err: err}
	if g.mechanism != nil {
		v.Mechanism = g.mechanism.Name()
	}
	g.state, g.exchange = gateClosed, nil
	return v
}

// appendSizePrefixed returns a bare frame: the size of the token, and the token.
func appendSizePrefixed(token []byte) []byte {
	n := len(token)
	return append([]byte{byte(n >> 24), byte(n >> 16), byte(n >> 8), byte(n)}, token...)
}
