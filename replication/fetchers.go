package replication

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderConnection is a connection to a broker that leads partitions which this broker follows. One request is sent at a
// time. The caller sets the version of each request. An implementation may lower it, as long as the lower version can
// still express the request. The records that Fetch returns are valid until the next call of Fetch. The request is valid
// until Fetch returns.
type LeaderConnection interface {
	Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error)
	ListOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error)
	// DescribeCompaction calls [Manager.DescribeCompaction] on the other broker, which need not be a leader. The error is
	// [errors.ErrUnsupported] if that broker is Apache Kafka.
	DescribeCompaction(ctx context.Context, r metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error)
	Close() error
}

// Source identifies a fetcher. The Source of a main fetcher also identifies the replica stream that belongs to that fetcher.
type Source struct {
	Broker  int32 // the leader
	Index   int   // from 0 to num.replica.fetchers - 1
	CatchUp bool  // true for the catch-up fetcher, false for the main fetcher
}

// fetcherSet replicates the partitions that this broker follows. Each fetcher is a goroutine with a connection.
//
// For each leader broker there are num.replica.fetchers main fetchers, and the leader's partitions are assigned to them
// round-robin. A main fetcher can pass partitions on to a catch-up fetcher and to a stream of its own:
//
//   - The catch-up fetcher takes the partitions that still lack committed records after a response, until they have them all.
//     Otherwise the in-sync replicas would wait behind large copies, and so would producers with acks=all.
//   - The stream takes the partitions whose replicas are in sync, if the leader is a Barnabas node; see streams.go.
//
// Invariant: two copiers (fetchers or streams, see [copier]) never work on a partition in the same leader epoch. Within an epoch, only
// the copier that has the partition may pass it on, and only while it has no request or append in progress for the partition. A copier
// of an earlier epoch may still be running, but the log rejects its appends and truncations.
type fetcherSet struct {
	manager *Manager
	ctx     context.Context // cancelling it stops all fetchers and streams
	wg      sync.WaitGroup

	mu        sync.Mutex
	bySource  map[Source]*fetcher
	streams   map[Source]*streamSlot
	following map[*Partition]assignment
	placed    map[int32]int // by leader broker: the next value for assignment.place
}

// copier copies partitions from a leader. It is a fetcher or a streamReceiver.
type copier interface {
	// setFollowed starts following a partition in a leader epoch, or stops it if the epoch is noLeader.
	setFollowed(p *Partition, leaderEpoch int32)
}

// changeQueue holds the changes of assignments that a copier's goroutine has yet to apply. It implements [copier].
type changeQueue struct {
	wake chan struct{} // signaled when the map changes gets an entry

	mu      sync.Mutex
	changes map[*Partition]int32 // the leader epoch in which to follow each partition, or noLeader to stop
}

func newChangeQueue() changeQueue { return changeQueue{wake: make(chan struct{}, 1)} }

func (q *changeQueue) setFollowed(p *Partition, leaderEpoch int32) {
	q.mu.Lock()
	if q.changes == nil {
		q.changes = map[*Partition]int32{}
	}
	q.changes[p] = leaderEpoch
	q.mu.Unlock()
	signal(q.wake)
}

func (q *changeQueue) takeChanges() map[*Partition]int32 {
	q.mu.Lock()
	defer q.mu.Unlock()
	changes := q.changes
	q.changes = nil
	return changes
}

// signal wakes the goroutine that waits on a channel with a buffer of one. It does not block.
func signal(wake chan<- struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// assignment says which copier copies a partition, from which leader and in which leader epoch.
type assignment struct {
	copier      copier
	leader      int32
	leaderEpoch int32
	place       int // sequence number among the partitions of that leader; it selects the main fetcher
	// returned is true if the partition has come back from the catch-up fetcher in this epoch. It then stays with the main fetcher,
	// even if it falls behind. Otherwise a busy partition could move back and forth for ever: after each return it must wait for the
	// main fetcher's current request to end, and falls behind again in that time.
	returned   bool
	streamFrom time.Time // the partition does not move to a stream before this time
}

func newFetchers(ctx context.Context, m *Manager) *fetcherSet {
	return &fetcherSet{
		manager: m, ctx: ctx, bySource: map[Source]*fetcher{}, streams: map[Source]*streamSlot{},
		following: map[*Partition]assignment{}, placed: map[int32]int{},
	}
}

// follow assigns a partition to a copier for its current leader. It stops copying the partition if there is no leader,
// if this broker is the leader, or if the partition has no log here.
func (fs *fetcherSet) follow(p *Partition) {
	role := p.Role()
	_, err := p.Log()
	hasOtherLeader := role.Leader != noLeader && role.Leader != p.brokerID
	fs.mu.Lock()
	defer fs.mu.Unlock()
	a := fs.following[p]
	if err != nil || !hasOtherLeader || fs.manager.opts.Connect == nil {
		if a.copier != nil {
			a.copier.setFollowed(p, noLeader)
			delete(fs.following, p)
		}
		return
	}
	keepsLeader := a.copier != nil && a.leader == role.Leader
	if keepsLeader && a.leaderEpoch == role.LeaderEpoch {
		a.copier.setFollowed(p, role.LeaderEpoch)
		return
	}

	// A new leader epoch begins, so the partition may change its copier.
	a = assignment{copier: a.copier, leader: role.Leader, leaderEpoch: role.LeaderEpoch, place: a.place}
	if !keepsLeader {
		a.place = fs.placed[role.Leader]
		fs.placed[role.Leader]++
	}
	source := fs.mainSource(role.Leader, a.place)
	_, hasFetcher := a.copier.(*fetcher)
	switch stream := fs.streamLocked(source); {
	case stream != nil && p.mayStream():
		fs.assignLocked(p, a, stream)
	case keepsLeader && hasFetcher:
		fs.assignLocked(p, a, a.copier)
	default:
		fs.assignLocked(p, a, fs.fetcherLocked(source))
	}
}

// mainSource returns the main fetcher for the partition with the given assignment.place.
func (fs *fetcherSet) mainSource(leader int32, place int) Source {
	return Source{Broker: leader, Index: place % fs.manager.opts.Fetchers()}
}

// assignLocked assigns a partition to the copier to. On entry, a.copier is the previous copier or nil; that copier is told to
// stop.
func (fs *fetcherSet) assignLocked(p *Partition, a assignment, to copier) {
	if a.copier != nil && a.copier != to {
		a.copier.setFollowed(p, noLeader)
	}
	a.copier = to
	fs.following[p] = a
	to.setFollowed(p, a.leaderEpoch)
}

// transfer moves a partition from a main fetcher to its catch-up fetcher, or back. Only the goroutine of from calls it, after it
// has processed a response and before it applies its queued changes for the next request. It does nothing if a command has
// changed the partition's copier or leader epoch since that request was sent.
func (fs *fetcherSet) transfer(from *fetcher, p *Partition, leaderEpoch int32) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	a := fs.following[p]
	if a.copier != from || a.leaderEpoch != leaderEpoch || a.returned {
		return
	}
	to := fs.mainSource(a.leader, a.place)
	to.CatchUp = !from.source.CatchUp
	a.returned = from.source.CatchUp
	fs.assignLocked(p, a, fs.fetcherLocked(to))
}

// fetcherLocked returns a fetcher, and starts it if it is new.
func (fs *fetcherSet) fetcherLocked(source Source) *fetcher {
	f := fs.bySource[source]
	if f == nil {
		f = newFetcher(fs.manager, source)
		f.maySkipFetch = !source.CatchUp && fs.manager.opts.IsLargeCluster != nil && fs.manager.opts.IsLargeCluster()
		fs.bySource[source] = f
		if !fs.manager.opts.NoBackground {
			fs.wg.Go(func() { f.run(fs.ctx) })
		}
	}
	return f
}

// belongsInOtherFetcher reports whether a partition should move from the main fetcher to the catch-up fetcher, or back. fetched
// is the response that the fetcher has just processed without an error.
//
// A move loses the fetcher's state for the partition. So the partition stays during a comparison of the logs (see compare.go), and
// stays with the main fetcher if the leader has no leader epochs for it. It also stays after OFFSET_OUT_OF_RANGE, because that response
// has no high watermark.
func (f *fetcher) belongsInOtherFetcher(p *followedPartition, fetched *kmsg.FetchResponseTopicPartition) bool {
	l, err := p.Log()
	if err != nil || fetched.ErrorCode != 0 || p.compared >= 0 || (p.noEpochs && !f.source.CatchUp) {
		return false
	}
	if l.LogEndOffset() >= fetched.HighWatermark {
		return f.source.CatchUp
	}
	return !f.source.CatchUp && !p.isJoining(f.manager.opts.Now())
}
