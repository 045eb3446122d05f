package replication

import (
	"slices"
	"sync"
	"sync/atomic"
)

// LowWatermark returns the smallest log start offset among the replicas on live brokers, as far as this broker knows.
// Records below it are deleted on all of them. This broker must be the partition's leader.
func (p *Partition) LowWatermark() (int64, error) {
	l, _, err := p.Leader(-1)
	if err != nil {
		return -1, err
	}
	low := l.LogStartOffset()
	if l.Config().RemoteStorage {
		return low, nil // a tiered partition has its log start offset in the metadata, so all replicas share it
	}
	p.leaderMu.Lock()
	defer p.leaderMu.Unlock()
	if p.leader == nil {
		return low, nil // the role has just changed, which wakes the watchers again
	}
	for i := range p.leader.followers {
		if f := &p.leader.followers[i]; f.logStart < low && p.manager.opts.IsAlive(f.broker) {
			low = f.logStart
		}
	}
	return low, nil
}

// WatchLowWatermark registers wake to be called whenever the low watermark may have moved or this broker may have lost the
// leadership. wake is called with no lock held and must not block. Calling stop unregisters it.
func (p *Partition) WatchLowWatermark(wake func()) (stop func()) {
	w := &lowWatermarkWatcher{wake}
	p.lowWatermark.change(func(all []*lowWatermarkWatcher) []*lowWatermarkWatcher { return append(all, w) })
	return func() {
		p.lowWatermark.change(func(all []*lowWatermarkWatcher) []*lowWatermarkWatcher {
			return slices.DeleteFunc(all, func(other *lowWatermarkWatcher) bool { return other == w })
		})
	}
}

// lowWatermarkWatchers are DeleteRecords requests that wait for followers.
type lowWatermarkWatchers struct {
	count atomic.Int32 // number of watchers; read without mu, because there is hardly ever one
	mu    sync.Mutex
	all   []*lowWatermarkWatcher
}

type lowWatermarkWatcher struct{ wake func() }

func (l *lowWatermarkWatchers) change(f func([]*lowWatermarkWatcher) []*lowWatermarkWatcher) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = f(l.all)
	l.count.Store(int32(len(l.all)))
}

func (l *lowWatermarkWatchers) wake() {
	if l.count.Load() == 0 {
		return
	}
	l.mu.Lock()
	all := slices.Clone(l.all)
	l.mu.Unlock()
	for _, w := range all {
		w.wake()
	}
}
