package fetch

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log"
)

// readLog reads up to most bytes, starting at the fetch offset. A follower gets only the local part of a tiered partition. If a
// consumer's records are still being downloaded from the object store, the result has no records, and res.pending is set.
func (f *fetch) readLog(l *log.Log, p *fetchPartition, res *fetchResult, most int, minOneBatch bool) (log.FetchData, error) {
	switch {
	case f.replica:
		return l.ReadForFollower(p.fetchOffset, most, minOneBatch)
	case f.passesEmptyBatches():
		return f.readPastEmptyBatches(l, p, res, most, minOneBatch)
	}
	return f.readForConsumer(l, p, res, most, minOneBatch)
}

func (f *fetch) readForConsumer(l *log.Log, p *fetchPartition, res *fetchResult, most int, minOneBatch bool) (log.FetchData, error) {
	data, err := l.ReadForClient(p.fetchOffset, most, f.upTo, minOneBatch, f.r.Session.Principal.Name)
	res.isRemote = data.IsRemote
	if pending, ok := errors.AsType[*log.PendingError](err); ok {
		res.pending, res.isBlocked, err = pending.Ready, true, nil
	}
	return data, err
}

// reserveRemoteBlock reports whether a region from the object store can be sent without a copy. Such a region is a part of a downloaded block, and
// keeps the whole block in memory until the response is sent. So reserveRemoteBlock reserves the size of the block. It returns false if the region
// is less than half of the block, or if the client cannot get that much memory. The caller then copies the region.
func (f *fetch) reserveRemoteBlock(res *fetchResult) bool {
	_, size := res.region.InMemory()
	if res.region.Size() < size/2 {
		return false
	}
	// ReserveConverted may grant less than the size of the block. We then undo the reservation with HoldConverted, because the caller
	// needs that memory for its copy.
	if f.r.ReserveConverted(size) < size {
		f.r.HoldConverted(f.remoteBlockBytes + int64(len(f.r.Scratch)))
		return false
	}
	f.remoteBlockBytes += size
	return true
}

// waitForPending is called if a read has found no records, and a download, a confirmation or a repair is pending. Before the first wait, it extends
// the deadline so that the download or confirmation can finish, even if the client has asked for a shorter wait. Apache Kafka does the
// same with remote.fetch.max.wait.ms.
func (f *fetch) waitForPending() {
	wait := f.h.Config().Broker().RemoteFetchMaxWait
	if f.confirming != nil {
		wait = outOfRangeWait
	}
	f.minBytes = max(f.minBytes, 1)
	if least := f.r.Received.Add(wait); f.waiter == nil && f.deadline.Before(least) {
		f.deadline = least
		f.isLastRead.Store(false)
	}
}

// hasPendingEnded reports whether a download, a confirmation or a repair has ended since the last read.
func (f *fetch) hasPendingEnded() bool {
	for i := range f.results {
		select {
		case <-f.results[i].pending:
			return true
		default:
		}
	}
	return false
}
