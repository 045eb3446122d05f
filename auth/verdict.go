package auth

import "github.com/barnabas-broker/barnabas/protocol"

// Action is what a connection has to do with a frame.
type Action int8

// The actions. The zero value is CloseNow, so an empty Verdict lets no request pass.
const (
	// CloseNow ends the connection without a response.
	CloseNow Action = iota
	// CloseDelayed waits for connection.failed.authentication.delay.ms, sends Verdict.Response if it is set, and then ends the
	// connection. No frame is read during the delay.
	CloseDelayed
	// Reply sends Verdict.Response; then the next frame is read.
	Reply
	// ServeAPIVersions passes the frame to the ApiVersions handler, which needs no
	// authenticated client.
	ServeAPIVersions
	// Serve handles the frame as a request from the Gate's current identity.
	Serve
)

var actionNames = [...]string{"close now", "close delayed", "reply", "serve ApiVersions", "serve"}

func (a Action) String() string { return actionNames[a] }

// Verdict is a Gate's decision about one frame.
type Verdict struct {
	Do Action
	// Response is the frame to send for Reply and CloseDelayed, including its size prefix. It may be nil even for Reply, because
	// some tokens get no response.
	Response []byte
	// Authenticated is the client's new identity if this frame completed an authentication or a re-authentication. Gate.Identity
	// returns the same value from now on. Responses are sent in order, so the client receives Response before the response to any
	// request that runs under the new identity.
	Authenticated *Identity
	// Previous is the identity that a re-authentication has replaced. It is nil after the first login.
	Previous *Identity
	// Expired is true if the connection is closed because its session has expired. Kafka's metric
	// expired-connections-killed-count counts these connections.
	Expired bool
	// Code and Header are set if the client has sent an unexpected request during authentication, and the gate cannot encode a response
	// for that API. Do is then CloseDelayed, and Response is nil. The caller may build the response itself, from the request's Header and
	// the error Code.
	Code   protocol.ErrorCode
	Header protocol.RequestHeader
	// Rejected is set if the mechanism has rejected the client, and Response carries its error message. Rejected is the reason.
	// The connection stays open for the client's next token, but the exchange can no longer succeed.
	Rejected error
	// IsFirstChallenge is true if the mechanism has accepted the first token of an exchange, and Response asks for the next
	// token.
	IsFirstChallenge bool
	// Mechanism is the name of the mechanism whose exchange is in progress. It is set on a verdict that closes the connection
	// during an exchange, and on the reply to a token that does not complete the exchange.
	Mechanism string
	// Err is the reason why the connection is closed. It goes to the log, the audit log and the metrics, but never to the client.
	Err error
}
