package network

import (
	"math"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// convertedMemory limits the memory of records that a response holds in memory, until they have been written to the socket. These are
// called converted records here: records that were decrypted, down-converted, read from the object store or acquired for a share group.
// Small batches that a fetch copies count too.
//
// This pool is separate from [Server.Memory], because a client that does not read its responses would otherwise block other requests. No
// request waits for this pool: a request that gets less memory returns fewer records. [Server.closeUnread] takes memory back from clients
// that do not read.
//
// The limit is not exact:
//
//   - A fetch returns whole batches, so a client can hold more than it was granted. Memory that a client holds above half of the limit does
//     not reduce the shares of other clients.
//   - A client that holds nothing still gets one batch, until the limit is exceeded by a quarter.
//   - A fetch of an encrypted topic can exceed the limit by 41 bytes for each batch, which is the overhead of the encryption.
//   - The temporary buffers of a conversion are not counted.
//
// Lock order: mu is a leaf.
type convertedMemory struct {
	memory *mempool.Account // supplies the limit, and counts the memory of all clients

	// Two sums of the memory of all clients, from which room computes what is still free. Each sum counts one client's memory only up to a
	// cap.
	shared     atomic.Int64 // the cap is half of memory.Max()
	guaranteed atomic.Int64 // the cap is the result of guarantee()

	mu sync.Mutex // makes the check and the reservation one step; not needed to release memory
	// A client is starved if one of its requests got almost none of the memory that it asked for. leastOfStarved is the smallest amount
	// that a starved client held at that moment. closeUnread reads the field every second, and resets it to noneStarved.
	leastOfStarved int64
}

const noneStarved = math.MaxInt64

// guaranteedClients is how many clients can have their guarantee at a time.
const guaranteedClients = 8

// guarantee returns how many bytes a client gets even if others hold the whole limit.
func (m *convertedMemory) guarantee() int64 { return m.memory.Max() / 4 / guaranteedClients }

// room returns how many more bytes a connection may reserve. ofConn is the memory that the connection holds, and ofClient is the memory
// that all connections of its client hold. The result may be negative.
//
// A client gets its [limit.Share]. The client's other connections may hold a part of that share, and this connection gets two thirds of the
// rest. If the client's guarantee allows more, the guarantee applies instead.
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

// ReserveConverted reserves up to size more bytes for records in the response, and returns how many bytes were granted, which may be 0. It
// never waits. The request holds the memory until its response has been written, or until HoldConverted changes the amount.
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

// ReserveInline reports whether size more bytes of records may be copied to Scratch. It is for records that could also be sent from their
// file. A small response may always copy them, without a reservation. A larger response may copy them if less than half of the pool is in
// use, and ReserveInline then reserves the bytes. It takes no lock of the pool.
func (r *Request) ReserveInline(size int) bool {
	total := len(r.Scratch) + size
	if int64(total) <= r.converted || r.Conn.fitsBuffer(total) {
		return true
	}
	if all := &r.Conn.server.converted; all.memory.Held() >= all.memory.Limit()/2 {
		return false
	}
	r.HoldConverted(int64(total + total/2)) // reserve ahead, so that most later partitions need not update the shared counters
	return true
}

// ReserveFirstBatch reserves size bytes for the first batch of a response, after ReserveConverted has granted nothing. It ignores the
// client's share, so that all consumers of one principal make progress. It returns false if the pool has reached its limit. For a client
// that holds no memory yet, that limit is a quarter higher.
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

// DropConverted frees the converted records of a request and their reservation. A fetch calls it if it discards these records in order to
// read again later.
func (r *Request) DropConverted() {
	if r.converted > 0 {
		PutBuffer(r.Scratch)
		r.Scratch = nil
		r.HoldConverted(0)
	}
}

// GrowScratch prepares Scratch for appending size more bytes. If Scratch must grow beyond bufferSize, it gets a buffer from [GetBuffer],
// which is returned when the request is reset. Smaller sizes are left to append.
func (r *Request) GrowScratch(size int) {
	if need := len(r.Scratch) + size; need > max(cap(r.Scratch), bufferSize) {
		smaller := r.Scratch
		r.Scratch = append(GetBuffer(max(need, 2*len(smaller)))[:0], smaller...)
		PutBuffer(smaller)
	}
}
