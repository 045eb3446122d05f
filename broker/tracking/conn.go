package tracking

import (
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Conn tracks the client of one connection.
type Conn struct {
	*request.Client

	// Only the goroutine that reads the connection uses these fields. knownSession and knownID are the session and the client id that
	// were last reported to Activity.
	knownSession  *network.Session
	knownID       string
	missingTopics []string // see noteMissingTopics
}

// Begin notes the start of a request. It ignores an ApiVersions request before the login, so that a client gets a row in the table of
// clients only once it has logged in.
func (c *Conn) Begin(r *network.Request) {
	if r.Key == protocol.KeyAPIVersions && !r.Conn.Authenticated() {
		return
	}
	if r.Session != c.knownSession || r.ClientID != c.knownID {
		c.identify(r)
	}
	c.Activity.Begin(r.Key)
	if !isOfBootstrap(r.Key) {
		c.Activity.NoteArrival()
	}
	c.Rack.NoteRequest()
	if r.Msg != nil {
		c.noteMissingTopics(r)
	}
	switch r.Key {
	case protocol.KeyProduce, protocol.KeyInitProducerID:
		c.Activity.NoteRole(acl.Write)
	case protocol.KeyFetch, protocol.KeyJoinGroup, protocol.KeyConsumerGroupHeartbeat, protocol.KeyShareGroupHeartbeat:
		c.Activity.NoteRole(acl.Read)
	case protocol.KeyFindCoordinator:
		if r.Msg.(*kmsg.FindCoordinatorRequest).CoordinatorType == 0 {
			c.Activity.NoteRole(acl.Read)
		}
	}
}

// Finished notes the end of a request; see [network.Observer].
func (c *Conn) Finished(r *network.Request, now time.Time) {
	c.Activity.Finish(r.Key, r.Outcome.RequestBytes, r.Outcome.ResponseBytes, r.Throttle, len(r.Outcome.Errors) > 0)
	c.Rack.CountRequest(r)
	for _, e := range r.Outcome.Errors {
		c.noteFailures(r, e.Code, now)
	}
	if r.Outcome.Status != protocol.None {
		c.noteFailures(r, r.Outcome.Status, now)
	}
}

// NoteSoftware updates the client's row, if it has one, after ApiVersions has set the name of its software.
func (c *Conn) NoteSoftware(r *network.Request) {
	if c.knownSession != nil {
		c.identify(r)
	}
}

// identify reports to Activity and Rack which client uses the connection, and whether that client is another node.
func (c *Conn) identify(r *network.Request) {
	s := r.Session
	c.knownSession, c.knownID = s, r.ClientID
	broker := brokerOfClientID(r.ClientID)
	isNode := (c.Context.HasProvedSecret(s) || broker >= 0) && c.Context.IsBetweenNodes(s, protocol.KeyFetch)
	if !isNode {
		broker = -1
	}
	c.Rack.NoteBroker(broker)
	c.Activity.Identify(activity.Identity{
		Name:     trafficapi.Name{Principal: s.Principal.String(), ClientID: r.ClientID, Host: s.Host.String()},
		Software: c.SoftwareName, Version: c.SoftwareVersion, IsRepresented: s.IsRepresented(),
		IsNode: isNode, Listener: s.Listener.Name(),
	})
}

// brokerOfClientID returns the broker id in the client id of a broker, or -1 for any other client id. For example, it returns 1 for
// "broker-1", and for Apache Kafka's "broker-1-fetcher-0". The client id is needed if there is no cluster secret, because an application
// may then have the same permissions as a node.
func brokerOfClientID(id string) int32 {
	rest, hasPrefix := strings.CutPrefix(id, "broker-")
	number, _, _ := strings.Cut(rest, "-fetcher-")
	broker, err := strconv.ParseUint(number, 10, 31)
	if !hasPrefix || err != nil {
		return -1
	}
	return int32(broker)
}
