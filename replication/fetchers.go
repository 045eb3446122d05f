package replication

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderConnection is a connection to a broker that leads partitions which this broker follows. One request is sent at a
// time. The caller sets the version of each request. An implementation may lower it, as long as the lower version can
// still express the request. The records that Fetch returns are valid until the next call of Fetch. The request is valid
// until Fetch returns.
type LeaderConnection interface {
	Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error)
	ListOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error)
	Close() error
}

// Source identifies a fetcher.
type Source struct {
	Broker  int32 // the leader
	CatchUp bool  // it is the fetcher for replicas that lack committed records
}

// fetcherSet replicates the partitions that this broker follows. Each fetcher is a goroutine with a connection.
//
// A leader broker has a main fetcher and, once it is needed, a catch-up fetcher. A partition begins in the main one. If it
// still lacks committed records after a response, it passes to the catch-up fetcher, and it returns when it has them all.
// Producers with acks=all wait for the fetches of in-sync replicas, and those then do not wait behind large copies.
//
// Invariant: within a leader epoch, a partition changes its fetcher only by transfer, which the fetcher that has it calls
// between two requests. So two fetchers never have requests for a partition under way in the same epoch. The log refuses
// what a fetcher of an earlier epoch appends or truncates.
type fetcherSet struct {
	manager *Manager
	ctx     context.Context // cancelling it stops all fetchers
	wg      sync.WaitGroup

	mu        sync.Mutex
	bySource  map[Source]*fetcher
	following map[*Partition]assignment
}

// assignment says which fetcher has a partition.
type assignment struct {
	fetcher     *fetcher
	leaderEpoch int32
	// returned is true if the partition has come back from the catch-up fetcher in this epoch. It then stays in the main
	// one. That one may be waiting for a response, and a busy partition could fall behind in that time again and again.
	returned bool
}

func newFetchers(ctx context.Context, m *Manager) *fetcherSet {
	return &fetcherSet{manager: m, ctx: ctx, bySource: map[Source]*fetcher{}, following: map[*Partition]assignment{}}
}

// follow assigns a partition to a fetcher for its current leader. It stops fetching the partition if there is no leader,
// if this broker is the leader, or if the partition has no log here.
func (fs *fetcherSet) follow(p *Partition) {
	role := p.Role()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	before := fs.following[p]
	var next *fetcher
	if _, err := p.Log(); err == nil && role.Leader != noLeader && role.Leader != p.brokerID && fs.manager.opts.Connect != nil {
		if next = before.fetcher; next == nil || next.source.Broker != role.Leader {
			next = fs.fetcherLocked(Source{Broker: role.Leader})
		}
	}
	if before.fetcher != nil && before.fetcher != next {
		before.fetcher.setFollowed(p, noLeader)
		delete(fs.following, p)
	}
	if next != nil {
		fs.following[p] = assignment{next, role.LeaderEpoch, before.returned && before.leaderEpoch == role.LeaderEpoch}
		next.setFollowed(p, role.LeaderEpoch)
	}
}

// transfer gives a partition to the other fetcher of the same leader. Only the goroutine of from calls it, after it has processed a
// response and before it takes its changes for the next request. It does nothing if a command has overtaken that response.
func (fs *fetcherSet) transfer(from *fetcher, p *Partition, leaderEpoch int32) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if now := fs.following[p]; now.fetcher != from || now.leaderEpoch != leaderEpoch || now.returned {
		return
	}
	to := fs.fetcherLocked(Source{Broker: from.source.Broker, CatchUp: !from.source.CatchUp})
	fs.following[p] = assignment{to, leaderEpoch, from.source.CatchUp}
	from.setFollowed(p, noLeader)
	to.setFollowed(p, leaderEpoch)
}

// fetcherLocked returns a fetcher, and starts it if it is new.
func (fs *fetcherSet) fetcherLocked(source Source) *fetcher {
	f := fs.bySource[source]
	if f == nil {
		f = newFetcher(fs.manager, source)
		fs.bySource[source] = f
		if !fs.manager.opts.NoBackground {
			fs.wg.Go(func() { f.run(fs.ctx) })
		}
	}
	return f
}

// belongsInOtherFetcher reports whether a partition belongs in the other fetcher of its leader, given the answer that it has just
// processed without an error. A partition stays while the fetcher has state about its missing epochs, and after
// OFFSET_OUT_OF_RANGE, which comes without a high watermark.
func (f *fetcher) belongsInOtherFetcher(p *followedPartition, answer *kmsg.FetchResponseTopicPartition) bool {
	l, err := p.Log()
	if err != nil || answer.ErrorCode != 0 || p.compared >= 0 || (p.noEpochs && !f.source.CatchUp) {
		return false
	}
	if l.LogEndOffset() >= answer.HighWatermark {
		return f.source.CatchUp
	}
	return !f.source.CatchUp && !p.isJoining(f.manager.opts.Now())
}
