package tracking

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// isOfBootstrap reports whether a client sends requests of an API to any broker, and so also to its bootstrap server.
func isOfBootstrap(key int16) bool {
	switch key {
	case protocol.KeyAPIVersions, protocol.KeySASLHandshake, protocol.KeySASLAuthenticate, protocol.KeyMetadata, protocol.KeyFindCoordinator,
		protocol.KeyDescribeCluster, protocol.KeyInitProducerID, protocol.KeyGetTelemetrySubscriptions, protocol.KeyPushTelemetry:
		return true
	}
	return false
}

// NoteLookup counts a response to Metadata or FindCoordinator as a failure if the client keeps asking for it, and does not arrive.
func (c *Conn) NoteLookup(r *network.Request, resp kmsg.Response) {
	name, isFound := lookedUp(r.Msg, resp)
	isOwn := r.Session.IsRepresented() || strings.HasPrefix(r.ClientID, toolClientID)
	if !isFound || isOwn || !c.Activity.NoteLookup(name, r.Key == protocol.KeyFindCoordinator, r.Received) {
		return
	}
	self, listener := c.Context.Image().Broker(c.Context.NodeID), r.Session.Listener
	if self == nil {
		return
	}
	e, isAdvertised := self.Endpoint(listener.Endpoints())
	address, _ := netip.ParseAddr(e.Host) // a name gives the zero value
	isLoopback := e.Host == "localhost" || address.IsLoopback()
	isKnownToWork := isLoopback && r.Session.Host.IsLoopback() && int(e.Port) == listener.Addr().Port
	if !isAdvertised || isKnownToWork {
		return
	}
	f := activity.Failure{API: "its search for a broker", Class: activity.Transient, Listener: listener.Name(), IsAbsence: true,
		Reason:  "it keeps asking for the address of a coordinator, and no client at its host arrives",
		Summary: "does not arrive at the advertised addresses",
		Advice: fmt.Sprintf("check that the client's host reaches %s and the other addresses of listener %s in advertised.listeners",
			net.JoinHostPort(e.Host, strconv.Itoa(int(e.Port))), listener.Name())}
	// A client looks for a coordinator only when it needs one, but it also refreshes its metadata while it is idle.
	if r.Key == protocol.KeyMetadata {
		f.MayBeIdle = true
		f.Reason = "it keeps asking for the addresses of the leaders, and no client at its host arrives"
		f.Summary = "is idle, or cannot reach the advertised addresses"
		f.Advice = "unless it is idle, " + f.Advice
	}
	c.Activity.NoteFailure(f, r.Received)
}

// lookedUp returns a name that an application has looked up, if the response tells it where to go. Tools and monitors ask for all
// topics or for none, or do not allow their creation.
func lookedUp(req kmsg.Request, resp kmsg.Response) (name string, isFound bool) {
	switch resp := resp.(type) {
	case *kmsg.MetadataResponse:
		asked, _ := req.(*kmsg.MetadataRequest)
		if asked == nil || len(asked.Topics) == 0 || !asked.AllowAutoTopicCreation {
			return "", false
		}
		for _, t := range resp.Topics {
			lacksLeader := slices.ContainsFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Leader < 0 })
			if t.ErrorCode != 0 || t.Topic == nil || lacksLeader {
				return "", false
			}
			name = max(name, *t.Topic) // the order may change
		}
	case *kmsg.FindCoordinatorResponse:
		asked, _ := req.(*kmsg.FindCoordinatorRequest)
		if asked == nil || resp.ErrorCode != 0 {
			return "", false
		}
		name = asked.CoordinatorKey
		for _, found := range resp.Coordinators {
			if found.ErrorCode != 0 {
				return "", false
			}
			name = max(name, found.Key)
		}
	}
	return name, name != ""
}
