package network

import (
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Handler connects a [Server] to the code that processes requests, such as the broker. Its methods are called concurrently.
type Handler interface {
	// Connect is called for each new connection. It returns the handler of the connection's requests.
	Connect(c *Conn) ConnHandler
	// ConnectionDelay applies the connection creation quota of an address (KIP-612) to a new connection. It returns 0 if the connection is
	// within the quota. Otherwise the server does not serve the connection, and closes it after the returned delay.
	ConnectionDelay(address netip.Addr) time.Duration
	// Authenticated records an attempt to authenticate, successful or not. If it returns an error for a successful attempt, the server
	// closes the connection.
	Authenticated(c *Conn, a *Authentication) error
}

// ConnHandler handles the requests of one connection. The goroutine that reads the
// connection calls all methods except BeforeReply.
type ConnHandler interface {
	// API returns the API with the given key, or nil if the connection's listener does not serve that API.
	API(key int16) *API
	// Handle starts to process a request. It responds at once or later; see [Request].
	Handle(r *Request)
	// Flush processes the requests that Handle has held back in order to batch them. The server calls it before it reuses the buffer that
	// contains those requests, and before the reading goroutine blocks.
	Flush()
	// BeforeReply is called with each response that is given to [Request.Reply].
	BeforeReply(r *Request, resp kmsg.Response)
	// Close is called once, when nothing more will be read from the connection.
	Close()
}

// API describes how the requests of one API are read.
type API struct {
	Key      int16
	Name     string // Kafka's name for the API, e.g. "ListOffsets"
	Min, Max int16  // versions served
	// OwnDecoder means that the handler decodes the body itself, with a decoder whose memory use is bounded by design. For
	// all other APIs the server checks the body against the schema and decodes it into Request.Msg.
	OwnDecoder bool
	// Pipelined means that a request may start while earlier requests of the same API wait for their responses. A request of any other API
	// starts only when all earlier requests of its connection have their responses. The handler of a pipelined API must apply the effects
	// of the requests in order. If a quota is exceeded, the handler must call [Conn.Mute] before it returns, because the next request may
	// start right after that.
	Pipelined bool
	// Multiplexed means that requests of this API can be handled out of order, on a connection on which [Conn.Multiplex] has been called.
	// Such a request may start while requests of any multiplexed API still wait for their responses, and its response may be sent before
	// theirs. The handler should not block, because that would delay all later requests of the connection.
	Multiplexed bool
	// Repeatable means that the server may run the handler more than once for a request. If there is no memory for the response, the server
	// drops the response, waits for memory, and calls the handler again. This is meant for APIs that describe stored state, such as
	// Metadata. The handler must respond before it returns, must be idempotent, and should block only in [Request.Wait].
	Repeatable bool
}

// Serves reports whether the server supports this version of the API.
func (a *API) Serves(version int16) bool { return version >= a.Min && version <= a.Max }

// Authentication describes one attempt to authenticate, or a client that is served without authentication.
type Authentication struct {
	Mechanism string         // the name of a SASL mechanism, or one of the constants below
	Principal auth.Principal // the client's principal now; zero if the attempt failed
	Previous  auth.Principal // the principal before this attempt, if it was a different one; otherwise zero
	Err       error          // why the attempt failed, or nil

	ByOldPassword  bool               // see [auth.Identity]
	HasOldPassword func() bool        // see [auth.Identity]
	TokenID        string             // the id of the delegation token with which the client has logged in, or ""
	Certificate    auth.CertificateID // the client's certificate, if the TLS handshake has succeeded
}

// Values of [Authentication.Mechanism] besides the names of SASL mechanisms.
const (
	ByTLS       = "TLS"       // the client has sent a certificate, or the TLS listener asks for none
	BySASL      = "SASL"      // the client has not named a SASL mechanism
	ByAddress   = "ADDRESS"   // the principal comes from barnabas.address.principals
	ByAnonymous = "ANONYMOUS" // no authentication
)
