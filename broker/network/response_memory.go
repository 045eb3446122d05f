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

// responseMemory limits the memory of large responses, from before they are built until they have been written. Their
// records count in [convertedMemory] instead. reserve_response.go says when a request reserves.
//
// A reservation is granted if it fits the share of its client. Otherwise it needs an overflow slot, which takes a response
// of any size. A client has at most one slot, and clients get the slots in turn, so every waiting reservation is granted
// in the end. A slot does not count in the share, so one unread response, however large, does not block its client.
//
// Invariant: while the limit stays the same, shared is within it, and no waiting reservation can be granted.
//
// Lock order: Conn.mu, then mu.
//
// The limit does not cover what a handler collects before it reserves. Produce, Fetch, DescribeConfigs and
// BarnabasAdmin also encode before they reserve the exact size.
type responseMemory struct {
	mu       sync.Mutex
	shared   limit.Pool // the granted reservations that have no slot
	slots    map[limit.Client]*responseReservation
	granted  map[*responseReservation]struct{}
	waiting  []*responseReservation    // in the order in which they get slots
	rejected map[limit.Client]struct{} // clients for which resize has failed since the last call of blocking
}

// responseReservation is the memory of one response. It waits, is granted, or holds nothing.
type responseReservation struct {
	memory  *responseMemory
	client  limit.Client
	conn    *Conn        // nil for a response that the server does not send
	builtAt atomic.Int64 // Server.coarseNow when the response was complete; 0 before

	// Guarded by memory.mu.
	size  int64
	ready chan struct{} // closed when the reservation stops waiting because it is granted
}

func newResponseMemory(memory *mempool.Account) *responseMemory {
	return &responseMemory{shared: limit.Pool{Memory: memory}, slots: map[limit.Client]*responseReservation{},
		granted: map[*responseReservation]struct{}{}, rejected: map[limit.Client]struct{}{}}
}

// request asks for size bytes for a reservation that holds nothing. It returns nil if they are granted at once, and else a
// channel that is closed when they are.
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

// resize sets the size of a reservation without waiting. It never fails for a size that is granted already. After a failure
// the reservation holds nothing.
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

// moveToEndLocked puts the waiting reservations of a client behind those of all others.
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

// blocking returns the reservations, with their sizes, whose memory a starved client needs. A client is starved if it
// waits, or was rejected since the last call.
//
// A client must not be able to displace others by using up its own share. So it displaces only its own responses, those of
// clients that hold at least as much as it does, and those in the slots if it has no slot.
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

// ReserveResponse counts a response that another part of the node sends to a client, until release is called. It never
// waits, and reports false if the client has no room. The caller must limit how long the client may take to read.
func (s *Server) ReserveResponse(client limit.Client, size int) (release func(), ok bool) {
	if size <= bufferSize {
		return func() {}, true
	}
	v := &responseReservation{memory: s.responses, client: client}
	return v.release, v.resize(int64(size), limit.CanWait)
}
