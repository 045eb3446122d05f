package fetch

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
)

// A session can have thousands of partitions, and most of them usually have nothing new. So each partition of a session is either
// "active" or "quiet", and a request reads only the active partitions.
//
// Invariant: a read of a quiet partition would add nothing to a response. It would find no records, no error, and only offsets that the
// client already knows. So a partition becomes active whenever the result of that read could change:
//
//   - The client names the partition in a request.
//   - The session's [replication.Feed] reports that the partition has new offsets or a new role, or has been deleted.
//   - The session's [readView] changes. All partitions become active then.
//
// Only a read makes a partition quiet; see fetch.updateActive. A partition that has returned records or an error stays active, so the
// next request reads it again. This has two effects. A client that does not move its fetch offset gets the same result again, as from
// Apache Kafka. And if a response is dropped because of a quota, a later response has its records.
//
// A quiet partition cannot leak records after a change of the ACLs, because records are sent only after a read, and each read checks the
// client's permissions.

// readView holds everything that the result of a read depends on, apart from the partition itself and the client's settings for it.
type readView struct {
	version      int16
	access       request.AccessView
	replicaID    int32
	replicaEpoch int64 // changes when a follower restarts; each partition must see the new value before that follower can join its ISR
	upTo         log.UpTo
	rack         string
	logFailures  int64 // how often a log or a data directory has failed
}

func (f *fetch) currentView() readView {
	return readView{
		version: f.r.Version, access: f.h.AccessViewOf(f.r), replicaID: f.replicaID,
		replicaEpoch: f.replicaEpoch, upTo: f.upTo, rack: f.rack, logFailures: f.h.Replicas.LogFailures(),
	}
}

// keepsAllActive reports whether no partition may become quiet during this request. That is so in two unusual cases:
//
//   - A consumer continues a follower's session, or a follower continues a consumer's session. The feed then reports the wrong changes,
//     because followers and consumers read up to different offsets.
//   - The size limit is negative. That can cause an error for the first partition of the session, so the first must always be read.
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

// isSuperseded reports whether the session has ended or has received a later request. The feed then no longer wakes this request, so the
// request must respond with the results that it has. The caller holds the session's lock.
func (f *fetch) isSuperseded() bool {
	return f.number != f.session.requests || f.session.feed.IsClosed()
}

// selectPartitions is called before each read. If the request has a session, it activates the partitions that have changed, and sets
// f.partitions to the active partitions in the session's order. It leaves f.partitions unchanged for a full fetch, and also if the
// session has already received a later request.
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
	// The view can change at any moment, for example with the ACLs. Such a change is followed by a call of Feed.Interrupt, and Take
	// clears earlier interrupts. So we call Take first and compare the view afterwards: we either see the new view now, or the interrupt
	// ends our next wait. In the opposite order, we could miss both.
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

// updateActive is called after each read. If the request has a session, it makes the session's feed watch each partition that the read
// has found on this broker. It makes a partition quiet if the read found nothing new for the client.
//
// It reports whether the response must be sent now, even without records. That is so if the request is superseded, or if a follower needs
// one of these offsets at once:
//
//   - A new log start offset, because DeleteRecords waits until the followers have it.
//   - The first high watermark after an error or an election.
//   - Any new high watermark, if consumers may read from followers (as in Apache Kafka, KAFKA-9731).
//   - Any new high watermark, if the ISR is at its minimum size. [replication.Partition.IsAtMinISR] explains why.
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

// notifyOfChanges registers the request's waiter with the session's feed. If the request is superseded, it wakes the waiter at once.
func (f *fetch) notifyOfChanges() {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	if f.isSuperseded() {
		f.waiter.Fire()
		return
	}
	f.session.feed.Notify(f.waiter)
}
