package replication

import (
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderConnection is a connection to a broker that leads partitions which this broker follows. One request is sent at a
// time. The caller sets the version of each request. An implementation may lower it, as long as the lower version can
// still express the request. The records that Fetch returns are valid until the next call of Fetch.
type LeaderConnection interface {
	Fetch(ctx context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error)
	ListOffsets(ctx context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error)
	Close() error
}

// fetchers replicates the partitions that this broker follows. It runs one goroutine for each leader broker.
type fetchers struct {
	manager *Manager
	ctx     context.Context // cancelling it stops all fetchers
	wg      sync.WaitGroup

	mu        sync.Mutex
	byBroker  map[int32]*fetcher
	following map[*Partition]*fetcher
}

func newFetchers(ctx context.Context, m *Manager) *fetchers {
	return &fetchers{manager: m, ctx: ctx, byBroker: map[int32]*fetcher{}, following: map[*Partition]*fetcher{}}
}

// follow assigns a partition to the fetcher for its current leader. It stops fetching the partition if there is no leader,
// if this broker is the leader, or if the partition has no log here.
func (fs *fetchers) follow(p *Partition) {
	role := p.Role()
	fs.mu.Lock()
	defer fs.mu.Unlock()
	before := fs.following[p]
	var next *fetcher
	if _, err := p.Log(); err == nil && role.Leader != noLeader && role.Leader != p.brokerID && fs.manager.opts.Connect != nil {
		next = fs.byBroker[role.Leader]
		if next == nil {
			next = newFetcher(fs.manager, role.Leader)
			fs.byBroker[role.Leader] = next
			if !fs.manager.opts.NoBackground {
				fs.wg.Go(func() { next.run(fs.ctx) })
			}
		}
	}
	if before != nil && before != next {
		before.change(p, noLeader)
		delete(fs.following, p)
	}
	if next != nil {
		fs.following[p] = next
		next.change(p, role.LeaderEpoch)
	}
}
