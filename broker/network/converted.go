package network

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// convertedMemory limits the memory of records that were decrypted, down-converted, read from the object store or
// acquired for a share group, until they have been written to the socket. Small batches that a fetch copies count too. It
// is separate from [Server.Memory], because a client that does not read its responses would hold that memory and block
// other requests. No request waits for it: a request that gets less memory returns fewer records.
//
// A fetch returns whole batches, so a client can hold more than it was granted. What it holds above half of the limit
// does not count against other clients. [Server.closeUnread] takes memory back from clients that do not read.
//
// Lock order: mu is a leaf.
//
// Clients that hold nothing get one batch until the limit is exceeded by a quarter. A fetch of an encrypted topic can
// exceed it by 41 bytes for each batch. The temporary buffers of a conversion are not counted.
type convertedMemory struct {
	memory *mempool.Account // has the limit, and counts all that clients hold

	// Sums over all clients.
	shared     atomic.Int64 // of what a client holds up to half of the highest limit
	guaranteed atomic.Int64 // of what it holds up to the guarantee

	mu sync.Mutex // makes the check and the reservation one step; not needed to release memory
	// leastOfStarved is the least that a client held when one of its requests found almost no memory, since closeUnread
	// last looked, or noneStarved.
	leastOfStarved int64
}

const noneStarved = math.MaxInt64

// guaranteedClients is how many clients can have their guarantee at a time.
const guaranteedClients = 8

// guarantee returns how many bytes a client gets even if others hold the whole limit.
func (m *convertedMemory) guarantee() int64 { return m.memory.Max() / 4 / guaranteedClients }

// room returns how many more bytes a connection may take, given what it and its client hold. It may be negative.
//
// A client gets its [limit.Share], and a single connection two thirds of that.
func (m *convertedMemory) room(ofClient, ofConn int64) int64 {
	clientRoom := limit.Share(m.memory.Limit(), m.shared.Load()-ofClient, limit.CanWait) - ofClient
	shared := (2*clientRoom - ofConn) / 3
	guaranteed := min(m.guarantee()-ofClient, guaranteedClients*m.guarantee()-m.guaranteed.Load())
	return max(shared, guaranteed)
}

// count updates the sums for a client whose memory has changed.
func (m *convertedMemory) count(before, after int64) {
	m.memory.Add(after - before)
	m.shared.Add(min(after, m.memory.Max()/2) - min(before, m.memory.Max()/2))
	m.guaranteed.Add(min(after, m.guarantee()) - min(before, m.guarantee()))
}

// ReserveConverted reserves up to size more bytes for records in the response, and returns how many it has got, which may
// be 0. It never waits. The request holds them until its response has been written, or until HoldConverted changes the
// amount.
func (r *Request) ReserveConverted(size int64) int64 {
	c, all := r.Conn, &r.Conn.server.converted
	client := c.memoryAccount()
	if client == nil {
		return 0 // the connection has ended
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	ofClient := client.converted.Load()
	granted := max(0, min(size, all.room(ofClient, c.converted.Load())))
	if granted < size && r.converted+granted <= all.guarantee() {
		all.leastOfStarved = min(all.leastOfStarved, ofClient)
	}
	r.HoldConverted(r.converted + granted)
	return granted
}

// HoldConverted sets the request's reservation to the size that its records really have, even beyond the limit.
func (r *Request) HoldConverted(size int64) {
	if size == r.converted || r.Conn.memoryAccount() == nil {
		return
	}
	r.Conn.addConvertedBytes(size - r.converted)
	r.converted = size
}

// ReserveInline reports whether size more bytes of records, which could also be sent from their file, may be copied to
// Scratch. It reserves them if the response is no longer small. It takes no lock of the pool.
func (r *Request) ReserveInline(size int) bool {
	total := len(r.Scratch) + size
	if int64(total) <= r.converted || r.Conn.fitsBuffer(total) {
		return true
	}
	if all := &r.Conn.server.converted; all.memory.Held() >= all.memory.Limit()/2 {
		return false
	}
	r.HoldConverted(int64(total + total/2)) // with room for the next partitions, so that few of them change shared counters
	return true
}

// ReserveFirstBatch reserves size bytes for the first batch of a response to which ReserveConverted has granted nothing. It
// ignores the client's share, so that all consumers of one principal make progress. It reports false if the whole limit is
// in use. A client that holds nothing may exceed the limit by a quarter.
func (r *Request) ReserveFirstBatch(size int64) bool {
	all, client := &r.Conn.server.converted, r.Conn.memoryAccount()
	if client == nil {
		return false // the connection has ended
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	ceiling := all.memory.Limit()
	if client.converted.Load() == 0 {
		ceiling += all.memory.Max() / 4
	}
	if all.memory.Held() >= ceiling {
		return false
	}
	r.HoldConverted(r.converted + size)
	return true
}

// addConvertedBytes counts size more bytes of converted records, or fewer if it is negative. It takes no lock.
func (c *Conn) addConvertedBytes(size int64) {
	if size == 0 {
		return
	}
	if c.converted.Load() == 0 {
		c.convertedSince.Store(c.server.coarseNow.Load())
	}
	c.converted.Add(size)
	after := c.clientMemory.converted.Add(size)
	c.server.converted.count(after-size, after)
}

// DropConverted frees the converted records of a request that will read again.
func (r *Request) DropConverted() {
	if r.converted > 0 {
		PutBuffer(r.Scratch)
		r.Scratch = nil
		r.HoldConverted(0)
	}
}

// GrowScratch makes room in Scratch for size more bytes. A large buffer comes from the pool, and returns there with the request.
func (r *Request) GrowScratch(size int) {
	if need := len(r.Scratch) + size; need > max(cap(r.Scratch), bufferSize) {
		smaller := r.Scratch
		r.Scratch = append(GetBuffer(max(need, 2*len(smaller)))[:0], smaller...)
		PutBuffer(smaller)
	}
}
