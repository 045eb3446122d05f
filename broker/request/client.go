package request

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/reading"
)

// Client is the state of one connection that all handlers share. The broker's [network.ConnHandler] embeds it.
type Client struct {
	Context *Context
	Usage   quota.Client // the client's usage of its quotas
	// Activity counts what the client does. It is nil on a controller listener.
	Activity *activity.Conn
	// Reading is nil there too. Handlers use [ReadingOf].
	Reading *reading.Conn
	// Rack is nil there too, and on a broker without a rack.
	Rack *RackMeter

	// Follower is the id of the broker that fetches as a follower on this connection, plus one; 0 if
	// none does.
	Follower atomic.Int32

	// Redirections belongs to package fetch. It is empty until the client is first sent to another replica.
	Redirections atomic.Value
	// ProofWaits belongs to that package too. It is empty until a fetch first lacks a proof of leadership.
	ProofWaits atomic.Value

	// Name and version that the client software gives itself in ApiVersions (KIP-511); empty before that. Only the reading
	// goroutine uses them.
	SoftwareName, SoftwareVersion string

	accesses atomic.Pointer[recordedAccesses] // nil until the client uses a topic that has barnabas.audit.access

	decisions acl.Cache // caches the ACL decisions for the client's principal
	// Exempt means that the request-time quota does not count the current request; see the function ExemptFromQuota. Only the
	// reading goroutine uses it.
	Exempt bool
	// Reset is about the last OffsetCommit request. No other request of the connection starts before that has its response.
	Reset Reset
}

// Reset says whether an OffsetCommit request resets offsets, and so is audited.
type Reset struct {
	IsCertain bool
	Omitted   int64 // set with IsCertain: how many earlier commits were above the limit for audit entries
	// Late is set in place of IsCertain if that is not known yet. It receives Omitted for a reset, and is closed otherwise.
	Late <-chan int64
}

// Shared returns c. Through this method, ClientOf finds the Client that is embedded in a connection's handler.
func (c *Client) Shared() *Client { return c }

// ClientOf returns the client that has sent a request.
func ClientOf(r *network.Request) *Client { return ClientOfConn(r.Conn) }

// ClientOfConn returns the client of a connection.
func ClientOfConn(c *network.Conn) *Client {
	return c.Handler().(interface{ Shared() *Client }).Shared()
}

// ReadingOf returns what the broker observes of the consumer that has sent a request, or nil.
func ReadingOf(r *network.Request) *reading.Conn {
	return ClientOf(r).Reading.Identify(r.Session.Principal, r.ClientID, r.Session.Host)
}
