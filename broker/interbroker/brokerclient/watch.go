package brokerclient

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// responseGrace is how long a call goes on after its broker has lost the role for which it was called. A healthy broker responds
// in that time, so a planned change of leaders repeats no write.
const responseGrace = time.Second

// A condition returns an error if the metadata says that a call should no longer wait for its broker.
type condition func(*metadata.Image) error

// isAlive holds while a broker is not fenced. On ZooKeeper, a broker loses its registration instead.
func isAlive(broker int32) condition {
	return func(image *metadata.Image) error {
		if !image.IsAlive(broker) {
			return fmt.Errorf("broker %d is fenced or offline: %w", broker, protocol.ErrBrokerNotAvailable)
		}
		return nil
	}
}

// leads holds while a broker is alive and leads a partition.
func leads(broker int32, tp protocol.TopicPartition) condition {
	return func(image *metadata.Image) error {
		if p := image.Partition(tp); p == nil || p.Leader != broker {
			return fmt.Errorf("broker %d no longer leads %s-%d: %w", broker, tp.Topic, tp.Partition, protocol.ErrNotLeaderOrFollower)
		}
		return isAlive(broker)(image)
	}
}

// keepsSession holds until a broker becomes fenced, or loses its registration. Unlike isAlive it allows a connection to a broker
// that is fenced already: that broker may run, and this broker's metadata may be old.
func keepsSession(before *metadata.Broker) condition {
	return func(image *metadata.Image) error {
		now := image.Broker(before.ID)
		if now == nil || (now.Fenced && !before.Fenced) {
			return isAlive(before.ID)(image)
		}
		areKnown := now.Epoch != metadata.UnknownEpoch && before.Epoch != metadata.UnknownEpoch
		if areKnown && now.Epoch != before.Epoch {
			return fmt.Errorf("broker %d has registered again: %w", before.ID, protocol.ErrBrokerNotAvailable)
		}
		before = now
		return nil
	}
}

// watches has the calls and connections whose conditions still hold.
type watches struct {
	mu    sync.Mutex
	image *metadata.Image // of the last Pool.Apply, which runs before the store publishes it
	open  map[*watch]struct{}
}

// watch ends one call or connection when its condition fails.
type watch struct {
	all    *watches
	check  condition // called with all.mu held
	end    func(error)
	isOver atomic.Bool // either end or stop was called
}

// Apply ends the calls and connections to brokers that were fenced, and the calls to leaders that were replaced. It is a subscriber
// of the metadata store.
func (p *Pool) Apply(d *metadata.Delta, image *metadata.Image) {
	p.watches.mu.Lock()
	defer p.watches.mu.Unlock()
	p.watches.image = image
	if len(d.Brokers)+len(d.Partitions)+len(d.TopicsDeleted) == 0 {
		return
	}
	for w := range p.watches.open {
		w.checkLocked()
	}
}

// watch calls end in a new goroutine, responseGrace after check has failed, unless the watch is stopped before.
func (p *Pool) watch(check condition, end func(error)) *watch {
	w := &watch{all: &p.watches, check: check, end: end}
	p.watches.mu.Lock()
	defer p.watches.mu.Unlock()
	p.watches.open[w] = struct{}{}
	if p.watches.image != nil {
		w.checkLocked()
	}
	return w
}

// while returns a context that a watch cancels, with the error of check as its cause.
func (p *Pool) while(ctx context.Context, check condition) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := p.watch(check, cancel)
	return ctx, func() {
		w.stop()
		cancel(nil)
	}
}

func (w *watch) checkLocked() {
	err := w.check(w.all.image)
	if err == nil {
		return
	}
	delete(w.all.open, w)
	time.AfterFunc(responseGrace, func() {
		if w.stop() {
			w.end(err)
		}
	})
}

// stop removes the watch. It returns false if the watch has ended its call, or was stopped before.
func (w *watch) stop() bool {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	delete(w.all.open, w)
	return !w.isOver.Swap(true)
}
