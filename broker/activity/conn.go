package activity

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Identity describes the client that uses a connection.
type Identity struct {
	trafficapi.Name
	Software, Version string
	Listener          string
	IsNode            bool
	IsRepresented     bool // a node has opened the connection for a user of its HTTP listeners
}

// Conn adds the requests of one connection to its client's row in the [Table]. It counts nothing until Identify is called. Only the
// goroutine that reads the connection may call Identify, Begin and Close.
type Conn struct {
	isClosed *atomic.Bool // a separate allocation, so that a flow can point to it without keeping the whole Conn in memory
	table    *Table
	current  atomic.Pointer[Identity] // a copy of identity, for other goroutines
	row      atomic.Pointer[row]
	lastFlow atomic.Pointer[flow] // caches the last result of Table.flowOf

	identity       Identity
	opened, joined int64 // the intervals in which the connection was opened, and in which it got its current row
	sharesRow      bool  // the table had no room for the client, so row is a shared row
	produces       int
	listenerBit    uint64
}

// Connect returns the counter of a new connection.
func (t *Table) Connect() *Conn {
	return &Conn{table: t, isClosed: new(atomic.Bool), opened: t.interval.Load()}
}

func clipName(n trafficapi.Name) trafficapi.Name {
	return trafficapi.Name{Principal: clip(n.Principal, maxNameBytes), ClientID: clip(n.ClientID, maxNameBytes), Host: n.Host}
}

// Identify sets the client for which the connection's requests are counted from now on.
func (c *Conn) Identify(who Identity) {
	who.Name, who.Software, who.Version = clipName(who.Name), clip(who.Software, maxSoftwareBytes), clip(who.Version, maxSoftwareBytes)
	if who != c.identity {
		c.identity, c.listenerBit = who, listenerBit(who.Listener)
		c.current.Store(new(who))
		c.join(false)
	}
}

// join moves the connection to the row for its identity. See Table.rowLocked for isLasting.
func (c *Conn) join(isLasting bool) {
	t, who := c.table, &c.identity
	t.mu.Lock()
	defer t.mu.Unlock()
	r := t.rowLocked(who.Name, isLasting)
	if old := c.row.Swap(r); old != nil {
		old.open--
	}
	r.open++
	r.opened++
	c.joined, c.sharesRow = t.interval.Load(), r.name != who.Name
	r.isNode = who.IsNode && !c.sharesRow
	if who.Software != "" {
		r.software, r.version = who.Software, who.Version
	}
}

// IsIdentified reports whether the connection counts for a client.
func (c *Conn) IsIdentified() bool { return c.row.Load() != nil }

// Begin notes the start of a request.
func (c *Conn) Begin(key int16) {
	if key == protocol.KeyProduce {
		c.produces++
	}
	// A connection in a shared row tries to get a row of its own, once in each interval.
	if c.sharesRow && c.joined != c.table.interval.Load() {
		c.join(true)
	}
}

// NoteRole notes that the client has shown itself as a producer (Write) or as a consumer (Read).
func (c *Conn) NoteRole(op acl.Operation) {
	if r := c.row.Load(); r != nil && r.roles.Load()&(1<<op) == 0 {
		r.roles.Or(1 << op)
	}
}

// HasOnlyRole reports whether op is the only role that NoteRole has noted on any connection of the client. c may be nil.
func (c *Conn) HasOnlyRole(op acl.Operation) bool {
	return c != nil && c.row.Load() != nil && c.row.Load().roles.Load() == 1<<op
}

// Finish counts a request that has its response.
func (c *Conn) Finish(key int16, requestBytes, responseBytes int, throttle time.Duration, hasFailed bool) {
	r := c.row.Load()
	if r == nil {
		return
	}
	r.meters[requests].Add(1)
	r.meters[bytesIn].Add(int64(requestBytes))
	r.meters[bytesOut].Add(int64(responseBytes))
	switch key {
	case protocol.KeyProduce:
		r.meters[produced].Add(int64(requestBytes))
	case protocol.KeyFetch, protocol.KeyShareFetch:
		r.meters[fetched].Add(int64(responseBytes))
	}
	if throttle > 0 {
		r.meters[throttleNanos].Add(int64(throttle))
	}
	if hasFailed {
		r.meters[failures].Add(1)
	}
}

// NoteRack notes the rack in which the client produces or consumes. The row keeps the pointer, so the caller must limit the length of the
// string, and must never change it.
func (c *Conn) NoteRack(rack *string) {
	if r := c.row.Load(); r != nil && (!r.isRackFresh.Load() || r.rackName() != *rack) {
		r.isRackFresh.Store(true)
		r.rack.Store(rack)
	}
}

// CountCrossRack counts bytes to or from a client in another rack.
func (c *Conn) CountCrossRack(bytes int) {
	if r := c.row.Load(); r != nil {
		r.meters[crossRack].Add(int64(bytes))
	}
}

// CountWrite counts bytes of records that the client has written to a topic. The table keeps the topic's name, so the caller must have
// checked that the topic exists. c may be nil.
func (c *Conn) CountWrite(topic string, bytes int) { c.countFlow(flowKey{topic, true}, bytes) }

// CountRead is like CountWrite, for records that the client has read.
func (c *Conn) CountRead(topic string, bytes int) { c.countFlow(flowKey{topic, false}, bytes) }

func (c *Conn) countFlow(key flowKey, bytes int) {
	if c == nil || c.row.Load() == nil {
		return
	}
	r, f := c.row.Load(), c.lastFlow.Load()
	isCached := f != nil && f.flowKey == key && f.row.Load() == r
	if !isCached {
		f = c.table.flowOf(r, key)
		c.lastFlow.Store(f)
	}
	if f == nil {
		return
	}
	f.bytes.Add(int64(bytes))
	if !f.isConnected() {
		f.isClosed.Store(c.isClosed)
	}
}

func (f *flow) isConnected() bool {
	isClosed := f.isClosed.Load()
	return isClosed != nil && !isClosed.Load()
}

// Close notes the end of the connection.
func (c *Conn) Close(isByClient bool) {
	c.isClosed.Store(true)
	t, r := c.table, c.row.Load()
	if r == nil {
		return
	}
	t.mu.Lock()
	r.open--
	t.mu.Unlock()
	// Detect an application that creates a new producer for each record: it opens a connection, sends one or two Produce requests, and
	// closes it. Only a close by the client counts. With acks=0, the broker itself closes the connection whenever it rejects a record, so
	// a client with one long-lived producer can also reconnect again and again.
	wasForOneRecord := isByClient && c.produces >= 1 && c.produces <= 2 && t.interval.Load()-c.opened <= 1
	if wasForOneRecord && !c.identity.IsNode && !c.identity.IsRepresented {
		t.noteShortConnection(c.identity.Name)
	}
}
