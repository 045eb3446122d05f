package network

import (
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// overflowSlots is how many responses may be in memory outside the limit of [responseMemory].
const overflowSlots = 2

// responseMemory limits the memory of large responses, from before they are built until they have been written. The records in a response
// count in [convertedMemory] instead. reserve_response.go explains when a request reserves this memory.
//
// A reservation is granted if it fits the share of its client. Otherwise it needs an overflow slot, which is the permission to hold one
// response of any size beyond the limit. A client has at most one slot, and clients get the slots in turn, so every waiting reservation is
// eventually granted. A response in a slot does not count against the client's share. So one unread response, however large, does not block
// the client's other responses.
//
// The limit does not cover the data that a handler collects before it reserves. The handlers of Produce, Fetch, DescribeConfigs and
// BarnabasAdmin even encode their responses before they reserve the exact size.
//
// Invariant: the reservations without a slot are within the limit, and a reservation waits only if it cannot be granted. Both can be false
// for a while after the limit has changed.
//
// Lock order: Conn.mu, then mu.
type responseMemory struct {
	mu       sync.Mutex
	shared   limit.Pool // the granted reservations that have no slot
	slots    map[limit.Client]*responseReservation
	granted  map[*responseReservation]struct{}
	waiting  []*responseReservation    // in the order in which they get slots
	rejected map[limit.Client]struct{} // clients for which resize has failed since the last call of blocking
}

// responseReservation is the memory of one response. It is in one of three states: empty, waiting or granted.
type responseReservation struct {
	memory  *responseMemory
	client  limit.Client
	conn    *Conn        // nil for a reservation of Server.ReserveResponse
	builtAt atomic.Int64 // the value of Server.coarseNow when the response was complete; 0 until then

	// Guarded by memory.mu.
	size  int64
	ready chan struct{} // closed when the reservation stops waiting because it is granted
}

func newResponseMemory(memory *mempool.Account) *responseMemory {
	return &responseMemory{shared: limit.Pool{Memory: memory}, slots: map[limit.Client]*responseReservation{},
		granted: map[*responseReservation]struct{}{}, rejected: map[limit.Client]struct{}{}}
}

// request asks for size bytes for an empty reservation. It returns nil if the bytes are granted at once. Otherwise it returns a channel
// that is closed when they are granted.
func (v *responseReservation) request(size int64) <-chan struct{} {
	m := v.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	v.size = size
	if m.grantLocked(v, limit.CanWait) {
		return nil
	}
	v.ready = make(chan struct{})
	m.waiting = append(m.waiting, v)
	return v.ready
}

// resize sets the size of a reservation without waiting, and reports whether the new size was granted. Shrinking a granted reservation
// never fails. After a failure the reservation is empty.
func (v *responseReservation) resize(size int64, priority limit.Priority) bool {
	m := v.memory
	m.mu.Lock()
	defer m.mu.Unlock()
	_, wasGranted := m.granted[v]
	if wasGranted && size <= v.size && m.slots[v.client] != v {
		m.shared.Add(v.client, size-v.size)
		v.size = size
		m.grantWaitingLocked()
		return true
	}
	// Give up the old size, and ask again before any waiting reservation can take the memory. A reservation in an overflow slot moves to
	// its client's share if it now fits there.
	m.removeLocked(v)
	v.size = size
	ok := m.grantLocked(v, priority)
	if !ok {
		m.rejected[v.client] = struct{}{}
	}
	if wasGranted {
		m.grantWaitingLocked()
	}
	return ok
}

// release frees the memory of a reservation, or ends its wait. It does nothing for nil.
func (v *responseReservation) release() {
	if v != nil {
		v.memory.release(v)
	}
}

func (m *responseMemory) release(v *responseReservation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.waiting = slices.DeleteFunc(m.waiting, func(w *responseReservation) bool { return w == v })
	m.removeLocked(v)
	m.grantWaitingLocked()
}

func (m *responseMemory) grantLocked(v *responseReservation, priority limit.Priority) bool {
	switch {
	case m.shared.HasRoom(v.client, v.size, priority):
		m.shared.Add(v.client, v.size)
	case len(m.slots) < overflowSlots && m.slots[v.client] == nil:
		m.slots[v.client] = v
		m.shared.Memory.Add(v.size)
	default:
		return false
	}
	m.granted[v] = struct{}{}
	return true
}

func (m *responseMemory) removeLocked(v *responseReservation) {
	if _, ok := m.granted[v]; !ok {
		return
	}
	delete(m.granted, v)
	if m.slots[v.client] == v {
		delete(m.slots, v.client)
		m.shared.Memory.Add(-v.size)
		m.moveToEndLocked(v.client)
		return
	}
	m.shared.Add(v.client, -v.size)
}

// moveToEndLocked moves the waiting reservations of a client to the end of the queue. It is called when the client gives up a slot, so that
// other clients get the slot first.
func (m *responseMemory) moveToEndLocked(client limit.Client) {
	var own []*responseReservation
	others := m.waiting[:0]
	for _, w := range m.waiting {
		if w.client == client {
			own = append(own, w)
		} else {
			others = append(others, w)
		}
	}
	m.waiting = append(others, own...)
}

func (m *responseMemory) grantWaitingLocked() {
	left := m.waiting[:0]
	for _, w := range m.waiting {
		if m.grantLocked(w, limit.CanWait) {
			close(w.ready)
		} else {
			left = append(left, w)
		}
	}
	clear(m.waiting[len(left):])
	m.waiting = left
}

// blocking returns the granted reservations whose memory a starved client needs, with their sizes. A client is starved if one of its
// reservations is waiting, or was rejected since the last call. The caller closes the connection of such a reservation if its client does
// not read.
//
// A client must not be able to get other clients disconnected by using up its own share. So a reservation is returned only if its client
// holds at least as much memory as some starved client. A starved client's own reservations always meet that condition. If a starved client
// has no slot, the result also contains the reservations in the slots.
func (m *responseMemory) blocking() map[*responseReservation]int64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.grantWaitingLocked() // other pools may have given memory back
	if len(m.waiting) == 0 && len(m.rejected) == 0 {
		return nil
	}
	starved := m.rejected
	m.rejected = map[limit.Client]struct{}{}
	for _, w := range m.waiting {
		starved[w.client] = struct{}{}
	}
	least, lacksSlot := int64(math.MaxInt64), false
	for client := range starved {
		least = min(least, m.heldByLocked(client))
		lacksSlot = lacksSlot || m.slots[client] == nil
	}
	found := map[*responseReservation]int64{}
	for v := range m.granted {
		if m.heldByLocked(v.client) >= least || (lacksSlot && m.slots[v.client] == v) {
			found[v] = v.size
		}
	}
	return found
}

func (m *responseMemory) heldByLocked(client limit.Client) int64 {
	if slot := m.slots[client]; slot != nil {
		return m.shared.HeldBy(client) + slot.size
	}
	return m.shared.HeldBy(client)
}

// ResponseUsage describes the memory for large responses at one moment.
type ResponseUsage struct {
	LimitBytes int64
	HeldBytes  int64 // includes up to two responses outside the limit
	Waiting    int   // requests that wait for this memory
}

// ResponseUsage returns the use of the memory for large responses. It is safe for concurrent use.
func (s *Server) ResponseUsage() ResponseUsage {
	m := s.responses
	m.mu.Lock()
	defer m.mu.Unlock()
	return ResponseUsage{LimitBytes: m.shared.Memory.Limit(), HeldBytes: m.shared.Memory.Held(), Waiting: len(m.waiting)}
}

// ReserveResponse reserves memory for a response that another part of the node sends to a client, for example over HTTP. The memory is
// reserved until release is called. ReserveResponse never waits, and ok is false if there is no room for this client. The server cannot
// close that client's connection, so the caller must limit how long the client may take to read.
func (s *Server) ReserveResponse(client limit.Client, size int) (release func(), ok bool) {
	if size <= bufferSize {
		return func() {}, true
	}
	v := &responseReservation{memory: s.responses, client: client}
	return v.release, v.resize(int64(size), limit.CanWait)
}
