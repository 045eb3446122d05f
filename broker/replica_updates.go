package broker

import (
	"cmp"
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
// controller and the responses to Metadata go on. The changes are then held up, and applied in their order when the disk
// returns. Images that follow each other are applied as one.
//
// Invariant: before the store publishes an image with a change that is held up, isOutdated reports true for its topic.
type replicaUpdates struct {
	apply     func(*metadata.Delta, *metadata.Image)
	isStalled func() bool // nil if the disks are not observed; the store then always waits

	heldUp     atomic.Pointer[pendingChanges] // nil while the replicas are up to date with the published image
	isApplying atomic.Bool

	mu      sync.Mutex
	pending pendingChanges
	// queue has the steps that the worker has not begun. It grows only with the commands of a controller on ZooKeeper, which end
	// when the broker withdraws.
	queue []updateStep
	idle  chan struct{} // closed when the worker has applied all changes; nil if none runs
}

// pendingChanges is what the replicas may lack.
type pendingChanges struct {
	applied, newest *metadata.Image // nil if no image is pending
	topics          map[string]bool // those of commands; never changed in place
}

// updateStep is a task, or the change between two images.
type updateStep struct {
	task          func()
	before, after *metadata.Image
	delta         *metadata.Delta // nil if the step has several changes
}

// update is called by the store's subscriber, one call at a time.
func (u *replicaUpdates) update(d *metadata.Delta, image *metadata.Image) {
	if u.isStalled == nil {
		u.apply(d, image)
		return
	}
	u.mu.Lock()
	u.pending.applied, u.pending.newest = cmp.Or(u.pending.applied, d.Before), image
	if last := len(u.queue) - 1; last >= 0 && u.queue[last].task == nil {
		u.queue[last].after, u.queue[last].delta = image, nil
	} else {
		u.addLocked(updateStep{before: d.Before, after: image, delta: d})
	}
	idle := u.idle
	u.mu.Unlock()
	u.awaitUnlessStalled(idle)
}

// run calls task after the earlier changes, and reports whether it has ended. If not, the topics are outdated until it has.
func (u *replicaUpdates) run(topics map[string]bool, task func()) (hasEnded bool) {
	if u.isStalled == nil {
		task()
		return true
	}
	all := map[string]bool{}
	maps.Copy(all, topics)
	u.mu.Lock()
	maps.Copy(all, u.pending.topics)
	u.pending.topics = all
	u.addLocked(updateStep{task: task})
	idle := u.idle
	u.mu.Unlock()
	return u.awaitUnlessStalled(idle)
}

func (u *replicaUpdates) addLocked(step updateStep) {
	u.queue = append(u.queue, step)
	if u.idle == nil {
		u.idle = make(chan struct{})
		u.isApplying.Store(true)
		go u.work()
	}
}

// awaitUnlessStalled reports whether the worker has ended. If a disk stalls first, it marks the pending changes as held up.
func (u *replicaUpdates) awaitUnlessStalled(idle chan struct{}) bool {
	ticker := time.NewTicker(stallCheckInterval)
	defer ticker.Stop()
	for u.heldUp.Load() == nil || !u.isStalled() {
		select {
		case <-idle:
			return true
		case <-ticker.C:
		}
		if u.isStalled() {
			break
		}
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.idle != idle {
		return true
	}
	u.heldUp.Store(new(u.pending))
	return false
}

// work applies steps until none is left.
func (u *replicaUpdates) work() {
	for {
		step, ok := u.next()
		switch {
		case !ok:
			return
		case step.task != nil:
			step.task()
		case step.delta != nil:
			u.apply(step.delta, step.after)
		default:
			u.apply(metadata.Diff(step.before, step.after), step.after)
		}
	}
}

// next takes the first step. If there is none, the worker has ended.
func (u *replicaUpdates) next() (step updateStep, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.queue) > 0 {
		step, u.queue = u.queue[0], u.queue[1:]
		if step.task == nil {
			u.pending.applied = step.before
		}
		return step, true
	}
	u.heldUp.Store(nil)
	u.isApplying.Store(false)
	close(u.idle)
	u.pending, u.queue, u.idle = pendingChanges{}, nil, nil
	return step, false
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
	if held.topics[topic] || held.applied == nil {
		return held.topics[topic]
	}
	differs := func(kind metadata.ResourceType, name string) bool {
		return !maps.Equal(held.applied.Config(kind, name), held.newest.Config(kind, name))
	}
	return held.applied.Topic(topic) != held.newest.Topic(topic) || differs(metadata.TopicResource, topic) ||
		differs(metadata.BrokerResource, node) || differs(metadata.BrokerResource, "")
}
