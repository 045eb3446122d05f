package request

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/activity"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TrafficKind is the purpose of the bytes that a [RackMeter] counts.
type TrafficKind int

// The kinds of traffic. TrafficKinds is their number.
const (
	ProduceTraffic TrafficKind = iota
	ReplicationTraffic
	ConsumeTraffic
	ControlTraffic // all other requests, such as Metadata and OffsetCommit
	TrafficKinds
)

// String returns the label of the kind in metrics.
func (k TrafficKind) String() string {
	return [...]string{"produce", "replication", "consume", "control"}[k]
}

// RackTraffic counts the bytes sent to and received from peers that are in another rack (Other), or whose rack is not known (Unknown).
// Only the broker that has accepted a connection counts its bytes, so a sum over all brokers counts each byte once.
type RackTraffic struct {
	Other, Unknown atomic.Int64
}

// RackMeter counts the bytes of one connection that leave this broker's rack or enter it. It is nil on a broker without a rack,
// and its methods then do nothing. Only the goroutine that reads the connection may call the Note methods.
type RackMeter struct {
	context  *Context
	conn     *network.Conn
	activity *activity.Conn
	own      string

	stated string // the client.rack in the last Fetch request
	broker int32  // the peer's broker id, or -1 if the peer is a client

	peer atomic.Pointer[rackPeer]
}

// rackPeer describes the other end of a connection. It is immutable, so that other goroutines can read it through RackMeter.peer.
type rackPeer struct {
	rack     string // "" if it is unknown
	isBroker bool
}

// NewRackMeter returns the meter of a new connection, or nil if none is needed.
func (c *Context) NewRackMeter(conn *network.Conn, a *activity.Conn) *RackMeter {
	own := c.Config().Broker().Rack
	if own == "" || conn.IsInProcess() {
		return nil
	}
	return &RackMeter{context: c, conn: conn, activity: a, own: own, broker: -1}
}

// NoteRequest is called at the start of each request. It looks up the peer's rack again, because barnabas.client.racks or the rack of a
// broker may have changed.
func (m *RackMeter) NoteRequest() {
	if m != nil {
		m.locate()
	}
}

// NoteBroker notes that the peer is the broker with this id, or a client if id is -1. Before it passes a broker id, the caller must have
// checked that the peer is authorized to act as a broker.
func (m *RackMeter) NoteBroker(id int32) {
	if m != nil && m.broker != id {
		m.broker = id
		m.locate()
	}
}

// NoteStated notes the client.rack of a consumer.
func (m *RackMeter) NoteStated(rack []byte) {
	if m == nil {
		return
	}
	// The client chooses the name, so limit its length. A truncated name is still longer than m.own, and cannot be mistaken for it.
	rack = rack[:min(len(rack), len(m.own)+64)]
	if string(rack) != m.stated {
		m.stated = string(rack)
		m.locate()
	}
}

func (m *RackMeter) locate() {
	peer := rackPeer{isBroker: m.broker >= 0}
	if !peer.isBroker {
		peer.rack = m.context.RackOf(m.conn.Session(), m.stated)
	} else if b := m.context.Image().Broker(m.broker); b != nil {
		peer.rack = b.Rack
	}
	if old := m.peer.Load(); old == nil || *old != peer {
		m.peer.Store(new(peer))
	}
}

// CountRequest counts a finished request and its response.
func (m *RackMeter) CountRequest(r *network.Request) {
	if m == nil || m.peer.Load() == nil {
		return
	}
	peer, kind := m.peer.Load(), ControlTraffic
	switch {
	case r.Key == protocol.KeyProduce:
		kind = ProduceTraffic
	case r.Key == protocol.KeyFetch && peer.isBroker:
		kind = ReplicationTraffic
	case r.Key == protocol.KeyFetch, r.Key == protocol.KeyShareFetch, r.Key == protocol.KeyShareAcknowledge:
		kind = ConsumeTraffic
	}
	m.count(peer, kind, m.conn.WireBytes(4+r.Outcome.RequestBytes)+m.conn.WireBytes(r.Outcome.ResponseBytes))
}

// CountFrame counts a frame of a replica stream. size excludes the frame's 4-byte length prefix.
func (m *RackMeter) CountFrame(size int) {
	if m != nil {
		m.count(m.peer.Load(), ReplicationTraffic, m.conn.WireBytes(4+size))
	}
}

func (m *RackMeter) count(peer *rackPeer, kind TrafficKind, bytes int) {
	traffic := &m.context.Metrics.Racks[kind]
	if peer.rack == "" {
		traffic.Unknown.Add(int64(bytes))
		return
	}
	// Record the client's rack for the reports on client activity, but not from control requests. A consumer sends its client.rack only in
	// Fetch requests. On its other connections, such as the one to its coordinator, the rack is looked up by address. That rack may differ,
	// and must not overwrite the client.rack.
	if kind != ControlTraffic {
		m.activity.NoteRack(&peer.rack)
	}
	if peer.rack != m.own {
		traffic.Other.Add(int64(bytes))
		m.activity.CountCrossRack(bytes)
	}
}
