package broker

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// stallCheckInterval is how often the wait for a change of the replicas checks the disks.
const stallCheckInterval = 100 * time.Millisecond

// replicaUpdates applies changes of the metadata to what needs the data disks: replicas and coordinators.
//
// The store waits for that, so that clients see only what the replicas know. But while a disk hangs, it does not wait: ACLs, the
// controller and the responses to Metadata go on. The changes are then held up, and applied as one when the disk returns.
//
// Invariant: before the store publishes an image with a change that is held up, isOutdated reports true for its topic.
type replicaUpdates struct {
	apply     func(*metadata.Delta, *metadata.Image)
	isStalled func() bool // nil if the disks are not observed; the store then always waits

	heldUp     atomic.Pointer[imagePair] // nil while the replicas are up to date with the published image
	isApplying atomic.Bool

	mu      sync.Mutex
	applied *metadata.Image // what the replicas have, while the worker runs
	newest  *metadata.Image
	idle    chan struct{} // closed when the worker has applied all changes; nil if none runs
}

type imagePair struct{ applied, newest *metadata.Image }

// update is called by the store's subscriber, one call at a time.
func (u *replicaUpdates) update(d *metadata.Delta, image *metadata.Image) {
	if u.isStalled == nil {
		u.apply(d, image)
		return
	}
	u.mu.Lock()
	u.newest = image
	if u.idle == nil {
		u.applied, u.idle = d.Before, make(chan struct{})
		u.isApplying.Store(true)
		go u.work(d, image)
	}
	idle := u.idle
	u.mu.Unlock()

	ticker := time.NewTicker(stallCheckInterval)
	defer ticker.Stop()
	for u.heldUp.Load() == nil || !u.isStalled() {
		select {
		case <-idle:
			return
		case <-ticker.C:
		}
		if u.isStalled() {
			break
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.idle != nil {
		u.heldUp.Store(&imagePair{applied: u.applied, newest: image})
	}
}

// work applies a change, and then those that have arrived in the meantime.
func (u *replicaUpdates) work(d *metadata.Delta, image *metadata.Image) {
	for {
		u.apply(d, image)
		u.mu.Lock()
		u.applied, image = image, u.newest
		if image == u.applied {
			u.heldUp.Store(nil)
			u.isApplying.Store(false)
			close(u.idle)
			u.applied, u.newest, u.idle = nil, nil, nil
			u.mu.Unlock()
			return
		}
		before := u.applied
		u.mu.Unlock()
		d = metadata.Diff(before, image)
	}
}

// wait returns when no change is held up. It fails if ctx ends first.
func (u *replicaUpdates) wait(ctx context.Context) error {
	u.mu.Lock()
	idle := u.idle
	u.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("a data disk holds up a change of the replicas: %w", ctx.Err())
	}
}

// isOutdated reports whether a change that is held up concerns a topic or its settings. node is this broker's name in the settings.
func (u *replicaUpdates) isOutdated(topic, node string) bool {
	held := u.heldUp.Load()
	if held == nil {
		return false
	}
	differs := func(kind metadata.ResourceType, name string) bool {
		return !maps.Equal(held.applied.Config(kind, name), held.newest.Config(kind, name))
	}
	return held.applied.Topic(topic) != held.newest.Topic(topic) || differs(metadata.TopicResource, topic) ||
		differs(metadata.BrokerResource, node) || differs(metadata.BrokerResource, "")
}
