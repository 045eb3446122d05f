package fetch

import (
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// tryComplete reads the partitions, and sends the response if there is enough data or the wait time has expired. Otherwise it
// parks the request.
func (f *fetch) tryComplete() {
	if f.tryCompleteLocked() {
		f.reply() // safe without the lock: any later call sees f.ended
	}
}

// tryCompleteLocked is the part of tryComplete that runs under f.mu, which it locks itself. It reports whether to send the response.
func (f *fetch) tryCompleteLocked() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.ended {
		f.selectPartitions()
		enough := f.readAllPartitions()
		urgent := f.updateActive()
		mustRespond := enough || urgent || f.late.Load() || (f.hasFollowerSession() && f.mustEndFollowerWait())
		if mustRespond {
			f.ended = true
			return true
		}
		f.dropRegions()
		f.r.DropConverted()
		if f.park() {
			break
		}
		// The file positions show enough bytes, but the read returned fewer because it stops at a batch or segment
		// boundary. Waiting longer would not change that, so make the next read the last.
		f.late.Store(true)
	}
	return false
}

// park parks the request until enough bytes have arrived, and then calls fetch.tryComplete again. It returns false, without
// parking, if the bytes arrived while the waiter was being registered.
func (f *fetch) park() bool {
	var partitions []*replication.Partition // a session has its feed instead
	if f.session == nil {
		partitions = make([]*replication.Partition, 0, len(f.results))
		for i := range f.results {
			if hosted := f.results[i].source; hosted != nil {
				partitions = append(partitions, hosted)
			}
		}
	}
	missing, available := f.minBytes, int64(0)
	if f.hasFollowerSession() {
		missing = 1 // the leader must see each change, and the records of a throttled follower are no reason to respond
	}
	waiter := replication.Wait(partitions, f.upTo, missing, func() { go f.tryComplete() })
	f.waiter = waiter
	f.r.Park(network.ForRecords, f.waitEnd(), func() { f.expire(waiter) })
	if !f.hasFollowerSession() {
		available = f.availableBytes()
	}
	if available >= f.minBytes {
		return !f.waiter.Cancel() // if Cancel fails, the waiter has already fired and calls fetch.tryComplete itself
	}
	f.waiter.AddAvailable(available)
	if f.session != nil {
		f.notifyOfChanges()
	}
	if f.confirming != nil {
		f.proofWaits().waiter.Store(f.waiter)
	}
	if f.hasPendingEnded() {
		f.waiter.Fire()
	}
	return true
}

// waitEnd returns when the next wait ends.
func (f *fetch) waitEnd() time.Time {
	switch {
	case f.held.Load():
		return f.holdUntil
	case f.hasFollowerSession() && time.Now().UnixNano() < f.h.hurryUntil.Load():
		return f.r.Received.Add(hurriedWait)
	}
	return f.deadline
}

// availableBytes estimates how many bytes could be read from the partitions now.
func (f *fetch) availableBytes() int64 {
	if f.held.Load() {
		// Existing records do not count: the fetch is waiting for this broker to learn the leader epoch, or for memory to
		// down-convert them.
		return 0
	}
	var sum int64
	for i := range f.partitions {
		p, hosted := &f.partitions[i], f.results[i].source
		if hosted == nil || f.results[i].isBlocked || (f.session != nil && f.results[i].isAtEnd) { // the feed counts what has come since
			continue
		}
		if l, err := hosted.Log(); err == nil {
			sum = request.AddReadableBytes(sum, l, p.fetchOffset, f.upTo, int64(p.partitionMaxBytes))
		} else if f.results[i].out.ErrorCode == protocol.None {
			return log.EnoughBytes // the replica has closed since the read, perhaps before it had this waiter to wake
		}
	}
	return sum
}

// expire makes the request respond with whatever is available. It does not lock mu, so that a read that is under
// way, for example on a slow disk, is the last one.
func (f *fetch) expire(waiter *replication.Waiter) {
	f.late.Store(true)
	waiter.Fire()
}
