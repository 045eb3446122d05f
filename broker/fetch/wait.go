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
	if f.readOrPark() {
		f.reply() // safe without f.mu, because any later call sees f.ended and does nothing
	}
}

// readOrPark reads the partitions, and then either parks the request or returns true, in which case the caller must send the
// response. It locks f.mu.
func (f *fetch) readOrPark() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	for !f.ended {
		f.selectPartitions()
		enough := f.readAllPartitions()
		urgent := f.updateActive()
		mustRespond := enough || urgent || f.isLastRead.Load() || (f.hasFollowerSession() && f.mustEndFollowerWait())
		if mustRespond {
			f.ended = true
			return true
		}
		// The request will read again after the wait. Release the results, so that it holds no files or copied records while it waits.
		f.dropRegions()
		f.r.DropConverted()
		if f.park() {
			break
		}
		// park has found that the logs hold enough bytes. Either they have just arrived, or the read returned fewer because it stops at
		// the end of a batch or a segment. Waiting would not help in either case, so we read once more and then respond.
		f.isLastRead.Store(true)
	}
	return false
}

// park parks the request until enough bytes have arrived or its wait ends. fetch.tryComplete is then called again in a new goroutine. If
// the logs already hold enough bytes, park returns false, and the caller must read again itself. The caller holds f.mu.
func (f *fetch) park() bool {
	// Without a session, the waiter watches the partitions directly. With a session, the session's feed wakes the waiter.
	var partitions []*replication.Partition
	if f.session == nil {
		partitions = make([]*replication.Partition, 0, len(f.results))
		for i := range f.results {
			if hosted := f.results[i].source; hosted != nil {
				partitions = append(partitions, hosted)
			}
		}
	}
	missing, available := f.minBytes, int64(0)
	// A fetch in a follower's session wakes at the first new byte, whatever its minimum of bytes is, because the leader must look at each
	// change. Further down, we also skip availableBytes for such a fetch: a throttled follower may not get the bytes that are already in
	// the logs, so they must not end its wait.
	if f.hasFollowerSession() {
		missing = 1
	}
	// Register the waiter first, and count the available bytes afterwards. In the opposite order, we would miss records that are appended
	// between the two steps.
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
	// A download or a confirmation may have ended before the waiter was registered, and then has not woken it.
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
	case len(f.results) == 1 && f.results[0].hasEmptyBatch:
		return f.emptyBatchDeadline()
	}
	return f.deadline
}

// availableBytes estimates how many bytes could be read from the partitions now.
func (f *fetch) availableBytes() int64 {
	if f.held.Load() {
		// Existing records do not count, because the fetch is waiting for something else: for this broker to learn a leader epoch, or for
		// memory.
		return 0
	}
	var sum int64
	for i := range f.partitions {
		p, hosted := &f.partitions[i], f.results[i].source
		// If a session's partition was read to its end, the feed counts the bytes that have arrived since. We must not count them twice.
		if hosted == nil || f.results[i].isBlocked || (f.session != nil && f.results[i].isAtEnd) {
			continue
		}
		// The read may have succeeded although the log is closed now. If the log was closed before the waiter was registered, nothing
		// will wake the waiter. So in that case we report enough bytes, which makes the request read again.
		if l, err := hosted.Log(); err == nil {
			from := p.fetchOffset
			if f.results[i].hasEmptyBatch {
				from = f.results[i].nextOffset
			}
			sum = request.AddReadableBytes(sum, l, from, f.upTo, int64(p.partitionMaxBytes))
		} else if f.results[i].out.ErrorCode == protocol.None {
			return log.EnoughBytes
		}
	}
	return sum
}

// expire ends the wait, so that the request responds with whatever is available. It sets f.isLastRead without locking f.mu. So if a read is in
// progress, for example on a slow disk, that read sees the flag and becomes the last one.
func (f *fetch) expire(waiter *replication.Waiter) {
	f.isLastRead.Store(true)
	waiter.Fire()
}
