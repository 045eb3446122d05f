package broker

import (
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/produce"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/tracking"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// client is the state that the broker keeps for one connection. It is the connection's [network.ConnHandler].
type client struct {
	request.Client
	h    *handlers
	conn *network.Conn

	produces  produce.Connection // used only by the goroutine that reads the connection's requests
	workBegan time.Time          // when the work on the current request began; used only by the same goroutine
	committer group.Committer
	login     auditedLogin // used only by the same goroutine

	tracking tracking.Conn
}

// clientOf returns the client that sent a request.
func clientOf(r *network.Request) *client { return r.Conn.Handler().(*client) }

// API implements [network.ConnHandler].
func (c *client) API(key int16) *network.API {
	if a := c.h.apis.lookup(key); a != nil {
		return &a.API
	}
	return nil
}

// Handle implements [network.ConnHandler]. It passes a request to its API's handler.
func (c *client) Handle(r *network.Request) {
	r.StartWorkClock(&c.workBegan)
	if c.login.span != nil {
		c.login.use(r.Received)
	}
	// An OffsetCommit is audited only if it resets a group's offsets. AuditBegin needs to know that, so CheckReset runs first.
	if r.Key == protocol.KeyOffsetCommit {
		c.Reset = c.h.groupAPIs.CheckReset(r, &c.committer)
	}
	// With barnabas.audit.fail.closed, an administrative request must not run unless its audit entry has been written.
	if err := c.h.admin.AuditBegin(r); err != nil {
		r.HangUp(err)
		return
	}
	// Consecutive Produce requests may have been collected, so that they can be appended together. Append them before a request of
	// another API runs, because requests take effect in the order of their arrival.
	if r.Key != protocol.KeyProduce {
		c.produces.Flush()
	}
	c.Exempt = false
	c.h.requestLog.Begin(r)
	c.tracking.Begin(r)
	c.h.apis.lookup(r.Key).handle(c.h, r)
	if !c.Exempt {
		// The handler may have responded, and r may already be in use for another request. So do not read r here.
		c.ChargeRequestTime(c.conn.Session(), c.conn.ClientID(), c.workBegan)
	}
}

// Flush implements [network.ConnHandler].
func (c *client) Flush() { c.produces.Flush() }

// BeforeReply implements [network.ConnHandler].
func (c *client) BeforeReply(r *network.Request, resp kmsg.Response) {
	request.SetThrottle(r, resp)
	c.h.admin.AuditEnd(r, resp)
	if r.Key == protocol.KeyMetadata || r.Key == protocol.KeyFindCoordinator {
		c.tracking.NoteLookup(r, resp)
	}
}

// Finished implements [network.Observer].
func (c *client) Finished(r *network.Request, now time.Time) {
	c.h.requestLog.Finished(r, now)
	c.tracking.Finished(r, now)
}

// BeginHold implements [network.Observer].
func (c *client) BeginHold() { c.Reading.BeginHold() }

// EndHold implements [network.Observer].
func (c *client) EndHold() { c.Reading.EndHold() }

// Close implements [network.ConnHandler].
func (c *client) Close() {
	c.produces.AwaitAppends()
	c.Activity.Close(c.conn.IsClosedByClient())
	c.h.telemetry.Forget(c.conn.ID())
	c.Reading.Close()
	c.h.shares.CloseConnection(c.conn.ID())
	if id := c.Follower.Load(); id > 0 && c.h.Ctx.Err() == nil {
		c.h.Replicas.FollowerDisconnected(id - 1)
	}
	c.auditClose()
}

// connectionHandler is the [network.Handler].
type connectionHandler struct{ *handlers }

// Connect implements [network.Handler].
func (h connectionHandler) Connect(c *network.Conn) network.ConnHandler {
	counter := h.Clients.Connect()
	made := &client{Client: request.Client{Context: h.Context, Usage: quota.Client{Address: c.Peer().Addr()}, Activity: counter,
		Reading: new(reading.Conn), Rack: h.NewRackMeter(c, counter)}, h: h.handlers, conn: c, produces: h.produces.Connect(c)}
	made.tracking.Client = &made.Client
	return made
}

// Rejected implements [network.RejectionObserver].
func (h connectionHandler) Rejected(r network.Rejection) { tracking.Rejected(h.Clients, r) }

// ConnectionDelay implements [network.Handler].
func (h connectionHandler) ConnectionDelay(address netip.Addr) time.Duration {
	if !h.Quotas.Limits().Any(quota.ConnectionCreation) {
		return 0
	}
	return h.Quotas.RecordConnection(address, time.Now())
}
