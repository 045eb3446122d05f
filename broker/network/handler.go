package network

import (
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Handler connects a server to the broker, or whatever else it serves.
type Handler interface {
	// Connect is called for each new connection. It returns the handler of the connection's requests.
	Connect(c *Conn) ConnHandler
	// ConnectionDelay returns how long a new connection from an address has to wait for its
	// quota (KIP-612). A connection that has to wait is closed after that time.
	ConnectionDelay(address netip.Addr) time.Duration
	// Authenticated records an attempt to authenticate, successful or not. If it returns an error for a successful one, the
	// connection is closed.
	Authenticated(c *Conn, a *Authentication) error
}

// ConnHandler handles the requests of one connection. The goroutine that reads the
// connection calls all methods except BeforeReply.
type ConnHandler interface {
	// API returns the API that the connection's listener serves under a key, nil if there is none.
	API(key int16) *API
	// Handle starts to process a request. It responds at once or later; see [Request].
	Handle(r *Request)
	// Flush processes the requests that Handle has held back in order to batch them. It is called before the buffer that
	// contains them is reused, and before the connection waits.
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
	// Pipelined means that a request may start while earlier requests of the same API wait for their responses. Every other
	// request starts only when all earlier ones of its connection have theirs. The handler of a pipelined API must apply the
	// effects of the requests in order, and must call [Conn.Mute] for an exceeded quota before it returns.
	Pipelined bool
	// Multiplexed means that, after [Conn.Multiplex], a request may start while requests of such APIs wait, and that its response
	// may overtake theirs. The handler should not block.
	Multiplexed bool
	// Repeatable means that the server may drop a response for which there is no memory, and handle the request again when
	// there is. It is for APIs that describe stored state. The handler must respond before it returns, must have no effect
	// that a second run changes, and should block only in [Request.Wait].
	Repeatable bool
}

// Serves reports whether the API has the version.
func (a *API) Serves(version int16) bool { return version >= a.Min && version <= a.Max }

// Authentication describes one attempt to authenticate, or a client that is served without authentication.
type Authentication struct {
	Mechanism string         // the name of a SASL mechanism, or one of the constants below
	Principal auth.Principal // the client's principal now; zero if the attempt failed
	Previous  auth.Principal // the principal before this attempt, if it was another one; else zero
	Err       error          // why the attempt failed, or nil

	ByOldPassword bool               // see [auth.Identity]
	TokenID       string             // of the delegation token with which the client has logged in
	Certificate   auth.CertificateID // of the client, if the TLS handshake has succeeded
}

// Values of [Authentication.Mechanism] besides the names of SASL mechanisms.
const (
	ByTLS       = "TLS"       // the client's certificate, or a TLS listener that asks for none
	BySASL      = "SASL"      // the client has not named a mechanism
	ByAddress   = "ADDRESS"   // the principal comes from barnabas.address.principals
	ByAnonymous = "ANONYMOUS" // no authentication
)
