package request

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ChargeQuota charges an amount to one of the client's quotas. If the client is over the quota, the response carries the throttle
// time, and the broker stops reading from the connection for that time (KIP-219).
func ChargeQuota(r *network.Request, kind quota.Kind, amount float64) {
	c := ClientOf(r)
	if !c.Context.Quotas.Limits().Any(kind) {
		return
	}
	Throttle(r, c.Usage.Record(c.Context.Quotas, kind, r.Session.Principal.Name, r.ClientID, amount, time.Now()))
}

// ChargeRequestTime charges the time since began to the request-time quota (request_percentage). began comes from [network.Request.StartWorkClock],
// which leaves out the time that the request has spent waiting. The request's response may already have been sent, so ChargeRequestTime does not
// throttle the client. [ThrottleMs] does that for the next response on the connection.
func (c *Client) ChargeRequestTime(session *network.Session, clientID string, began time.Time) {
	if !c.Context.Quotas.Limits().Any(quota.Request) {
		return
	}
	now := time.Now()
	percent := float64(now.Sub(began)) / float64(time.Second) * 100
	c.Usage.Record(c.Context.Quotas, quota.Request, session.Principal.Name, clientID, percent, now)
}

// ExemptFromQuota excludes a request from the request-time quota, as Apache Kafka does for requests between brokers. If followers were
// throttled, they would fall out of sync. The handler must call it before it returns.
func ExemptFromQuota(r *network.Request) { r.Exempt, ClientOf(r).Exempt = true, true }

// Throttle raises the throttle time of the request to at least d.
func Throttle(r *network.Request, d time.Duration) { r.Throttle = max(r.Throttle, d) }

// ThrottleMs returns the throttle time of the response in milliseconds, and stops reading from the connection for that time.
//
// It must be called before the connection's next request can start. Usually that is when the response is encoded. A
// pipelined request, such as Produce, lets the next request start earlier, so it calls ThrottleMs when it begins to wait.
func ThrottleMs(r *network.Request) int32 {
	if !r.Exempt && (r.Key != protocol.KeyFetch || r.Throttle == 0) {
		// The client may be over its request-time quota because of earlier requests. A charge of 0 adds no usage, but sets the throttle
		// time in that case. As in Apache Kafka, this is skipped for a fetch that is already throttled for its bytes.
		ChargeQuota(r, quota.Request, 0)
	}
	if r.Throttle > 0 {
		r.Conn.Mute(r.Throttle)
	}
	return int32(r.Throttle.Milliseconds())
}

// SetThrottle puts the throttle time into a response that has a field for it.
func SetThrottle(r *network.Request, resp kmsg.Response) {
	if ms := ThrottleMs(r); ms > 0 {
		if t, ok := resp.(kmsg.SetThrottleResponse); ok {
			t.SetThrottle(ms)
		}
	}
}

// ChargeMutations charges partitions to the client's controller_mutation_rate quota. If the client is over the quota and the request
// version is at least strictFrom, it returns an error. Clients with older versions do not know this error, so they are only
// throttled (KIP-599).
func ChargeMutations(r *network.Request, strictFrom int16, partitions int) error {
	c := ClientOf(r)
	if partitions <= 0 || !c.Context.Quotas.Limits().Any(quota.ControllerMutation) {
		return nil
	}
	user, now := r.Session.Principal.Name, time.Now()
	if r.Version < strictFrom {
		Throttle(r, c.Usage.Record(c.Context.Quotas, quota.ControllerMutation, user, r.ClientID, float64(partitions), now))
		return nil
	}
	d, ok := c.Usage.Admit(c.Context.Quotas, user, r.ClientID, float64(partitions), now)
	Throttle(r, d)
	if !ok {
		return protocol.Errorf(protocol.ErrThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
	}
	return nil
}

// RefundMutations refunds what ChargeMutations charged for partitions that were later rejected, and recomputes the throttle time.
func RefundMutations(r *network.Request, partitions int) {
	c := ClientOf(r)
	if partitions <= 0 || !c.Context.Quotas.Limits().Any(quota.ControllerMutation) {
		return
	}
	r.Throttle = c.Usage.Record(c.Context.Quotas, quota.ControllerMutation, r.Session.Principal.Name, r.ClientID, -float64(partitions), time.Now())
}

// MayCreate reports whether a request may create a topic automatically, as a Metadata request does. If so, it charges the topic's
// partitions to the client's controller_mutation_rate quota. If the client is over that quota, MayCreate charges nothing and returns false.
// As in Apache Kafka, the client is not throttled then; it will ask for the topic again later.
func MayCreate(r *network.Request, partitions int) bool {
	c := ClientOf(r)
	if !c.Context.Quotas.Limits().Any(quota.ControllerMutation) {
		return true
	}
	_, ok := c.Usage.Admit(c.Context.Quotas, r.Session.Principal.Name, r.ClientID, float64(partitions), time.Now())
	return ok
}

// RefundAutoCreation refunds what MayCreate charged for topics that were then not created.
func RefundAutoCreation(r *network.Request, partitions int) {
	c := ClientOf(r)
	if partitions > 0 && c.Context.Quotas.Limits().Any(quota.ControllerMutation) {
		c.Usage.Record(c.Context.Quotas, quota.ControllerMutation, r.Session.Principal.Name, r.ClientID, -float64(partitions), time.Now())
	}
}

// The first request versions in which a client that is over controller_mutation_rate gets an error (KIP-599).
const (
	StrictCreateTopics     = 6
	StrictDeleteTopics     = 5
	StrictCreatePartitions = 3
)

// PartitionsOf returns how many partitions a new topic will have.
func (c *Context) PartitionsOf(t *metadata.NewTopic) int {
	switch {
	case len(t.Assignments) > 0:
		return len(t.Assignments)
	case t.Partitions > 0:
		return int(t.Partitions)
	default:
		return int(c.Config().Broker().Topics.NumPartitions)
	}
}
