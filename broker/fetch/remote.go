package fetch

import (
	"errors"

	"github.com/barnabas-broker/barnabas/log"
)

// readLog reads from the fetch offset. A follower gets only the local part of a tiered partition. If a consumer's records are on
// their way from the object store, the result is empty and res.pending is set.
func (f *fetch) readLog(l *log.Log, p *fetchPartition, res *fetchResult, most int, minOneBatch bool) (log.FetchData, error) {
	if f.replica {
		return l.ReadForFollower(p.fetchOffset, most, minOneBatch)
	}
	data, err := l.ReadForClient(p.fetchOffset, most, f.upTo, minOneBatch, f.r.Session.Principal.Name)
	res.isRemote = data.IsRemote
	if pending, ok := errors.AsType[*log.PendingError](err); ok {
		res.pending, res.isBlocked, err = pending.Ready, true, nil
	}
	return data, err
}

// lendBlock reserves the memory that a region from the object store holds, so that it can be sent without a copy. It reports false
// if the region is a small part of its block, or the client has no room for the block.
func (f *fetch) lendBlock(res *fetchResult) bool {
	_, size := res.region.InMemory()
	if res.region.Size() < size/2 {
		return false
	}
	if f.r.ReserveConverted(size) < size {
		f.r.HoldConverted(f.lentBytes + int64(len(f.r.Scratch))) // a part of a block is of no use, and a copy needs the memory
		return false
	}
	f.lentBytes += size
	return true
}

// waitForPending makes a fetch that has found nothing wait for its downloads or its confirmation. As with Apache Kafka, it waits
// remote.fetch.max.wait.ms even if the client has asked for less.
func (f *fetch) waitForPending() {
	wait := f.h.Config().Broker().RemoteFetchMaxWait
	if f.confirming != nil {
		wait = rejectionWait
	}
	f.minBytes = max(f.minBytes, 1)
	if least := f.r.Received.Add(wait); f.waiter == nil && f.deadline.Before(least) {
		f.deadline = least
		f.late.Store(false)
	}
}

// hasPendingEnded reports whether a download or a confirmation has ended since the last read.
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
