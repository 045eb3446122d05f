package fetch

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
)

// A partition of a session is active or quiet, and a request reads only the active ones.
//
// Invariant: a read of a quiet partition would add nothing to a response. It would find no records, no error and the offsets
// that the client knows. So a partition becomes active when anything changes on which that read depends:
//
//   - The client names it in a request.
//   - The session's feed reports it: it has other offsets or another role, or it has been deleted.
//   - The session's [readView] changes. All partitions become active then.
//
// Only a read makes a partition quiet, see fetch.updateActive. A partition that has returned records or an error stays active, so
// a client that does not move its fetch offset gets them again, as from Apache Kafka. Nothing is lost with a response that is
// throttled. Records are never sent without a read, and each read checks the client's permissions.

// readView is all that a read depends on, apart from the partition and what the client has asked of it.
type readView struct {
	version      int16
	access       request.AccessView
	replicaID    int32
	replicaEpoch int64 // the leader lets only the newest registration into the ISR, so each partition must see it
	upTo         log.UpTo
	rack         string
	logFailures  int64
}

func (f *fetch) currentView() readView {
	return readView{
		version: f.r.Version, access: f.h.AccessViewOf(f.r), replicaID: f.replicaID,
		replicaEpoch: f.replicaEpoch, upTo: f.upTo, rack: f.rack, logFailures: f.h.Replicas.LogFailures(),
	}
}

// keepsAllActive reports whether the request is one of the odd kinds for which no partition may become quiet:
//
//   - The feed reports what a follower sees, and the request is a consumer's, or the other way round.
//   - The size limit is negative, which makes an error of the first partition of the session.
func (f *fetch) keepsAllActive() bool {
	return f.replica != f.session.isOfFollower() || f.maxBytes < 0
}

// activate makes a partition active. The caller holds the session's lock.
func (f *session) activate(p *sessionPartition) {
	if !p.isActive {
		p.isActive = true
		f.active = append(f.active, p)
	}
}

func (f *session) activeCount() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.active)
}

// isSuperseded reports whether the session has ended or has got a later request. The feed no longer serves this one, which is
// completed with what it has. The caller holds the session's lock.
func (f *fetch) isSuperseded() bool {
	return f.number != f.session.requests || f.session.feed.IsClosed()
}

// selectPartitions comes before each read of a request with a session. It activates what has changed, and sets f.partitions to
// the active partitions. A full fetch keeps its own list.
func (f *fetch) selectPartitions() {
	s := f.session
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.number != s.requests {
		return
	}
	// Take comes first: a change of the view after it interrupts the wait that follows this read.
	s.taken = s.feed.Take(s.taken[:0])
	for _, entry := range s.taken {
		s.activate(entry.Owner.(*sessionPartition))
	}
	clear(s.taken)
	if view := f.currentView(); view != s.view || f.keepsAllActive() {
		s.view = view
		for _, p := range s.partitions {
			s.activate(p)
		}
	}
	if f.full {
		return
	}
	s.active = slices.DeleteFunc(s.active, func(p *sessionPartition) bool { return p.isRemoved })
	slices.SortFunc(s.active, func(a, b *sessionPartition) int { return a.rank.Compare(b.rank) })
	f.partitions = slices.Grow(f.partitions[:0], len(s.active))
	for _, p := range s.active {
		f.partitions = append(f.partitions, p.fetchPartition)
		f.partitions[len(f.partitions)-1].noted = p.notedBy == f.number
	}
}

// updateActive comes after each read of a request with a session. It lets the feed watch the partitions that were found, and makes
// those quiet that have nothing for the client. It reports whether the response must be sent now. A follower must learn
// at once of a new log start, for which DeleteRecords waits, and of the first high watermark after an error or an election. It
// must learn of each high watermark only if it serves consumers, as with Apache Kafka (KAFKA-9731), or if
// [replication.Partition.IsAtMinISR].
func (f *fetch) updateActive() (urgent bool) {
	s := f.session
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.isSuperseded() {
		return true
	}
	mayRest := !f.keepsAllActive()
	for i := range f.results {
		res, p := &f.results[i], f.partitions[i].member
		if f.partitions[i].noted {
			p.notedBy = f.number
		}
		if res.source != nil && (p.entry == nil || !p.entry.IsOf(res.source)) {
			if p.entry != nil {
				p.entry.Remove() // the replica was removed from this broker, and has been created again
			}
			p.entry = s.feed.Add(res.source, p)
		}
		if res.out.ErrorCode != 0 {
			continue
		}
		if p.highWatermark != res.out.HighWatermark || p.logStartOffset != res.out.LogStartOffset {
			needsHighWatermark := s.feed.WakesForHighWatermark || p.highWatermark == notReported || (f.replica && res.source != nil && res.source.IsAtMinISR())
			urgent = urgent || (f.replica && (needsHighWatermark || p.logStartOffset != res.out.LogStartOffset))
		} else if res.isAtEnd && mayRest {
			p.isActive = false
		}
	}
	s.active = slices.DeleteFunc(s.active, func(p *sessionPartition) bool { return !p.isActive })
	return urgent
}

// notifyOfChanges makes the session's feed wake the request's waiter.
func (f *fetch) notifyOfChanges() {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.isSuperseded() {
		f.waiter.Fire()
		return
	}
	f.session.feed.Notify(f.waiter)
}
