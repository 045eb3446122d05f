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
	// Reading observes what the client consumes. It is nil on a controller listener. Handlers use [ReadingOf].
	Reading *reading.Conn
	// Rack counts the bytes that cross racks. It is nil on a controller listener, and on a broker without a rack.
	Rack *RackMeter

	// Follower is 1 plus the id of the broker that fetches as a follower on this connection. It is 0 if no follower does.
	Follower atomic.Int32

	// Redirections holds state of package fetch. It is empty until a response first redirects the client to another replica.
	Redirections atomic.Value
	// ProofWaits holds state of package fetch. It is empty until a fetch first has to wait for a proof that this broker still leads a
	// partition; see [replication.Confirmation].
	ProofWaits atomic.Value

	// The name and version of the client software, as it has sent them in ApiVersions (KIP-511). They are empty before that request. Only
	// the goroutine that reads the connection uses them.
	SoftwareName, SoftwareVersion string

	accesses atomic.Pointer[recordedAccesses] // nil until the client uses a topic that has barnabas.audit.access

	decisions acl.Cache // caches the ACL decisions for the client's principal
	// Exempt means that the current request does not count against the request-time quota; see [ExemptFromQuota]. Only the goroutine that
	// reads the connection uses it.
	Exempt bool
	// Reset describes the latest OffsetCommit request. One field is enough, because the connection starts no other request until that
	// request has its response.
	Reset Reset
}

// Reset says whether an OffsetCommit request resets the offsets of a group, as an admin tool does. A reset is audited, and the ordinary
// commit of a consumer is not. Both use the same request, so package group decides by the effect; see its CheckReset.
type Reset struct {
	IsCertain bool // the request is audited as a reset
	// Omitted is valid if IsCertain is true. Package group limits the rate of audit entries for resets. Omitted is how many earlier commits
	// might have been resets, but got no entry because of that limit.
	Omitted int64
	// Late is set instead of IsCertain while the decision is still being made in the background. If the commit turns out to be a reset,
	// the channel receives the value for Omitted. Otherwise it is closed.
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

// ReadingOf returns the broker's observations of the consumer that has sent a request. It returns nil on a controller listener.
func ReadingOf(r *network.Request) *reading.Conn {
	return ClientOf(r).Reading.Identify(r.Session.Principal, r.ClientID, r.Session.Host)
}
