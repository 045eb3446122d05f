package admin

import (
	"context"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A request such as Metadata or FindCoordinator can create a topic as a side effect. Its connection also carries the client's writes
// to other topics, and its heartbeats. If the request waited for a controller that does not respond, all of these would stop. So the
// creation runs in the background, and the request waits only briefly. The client asks again, as it must with Apache Kafka.

const (
	// topicWait is how long after its beginning a creation is overdue. No request waits for it from then on.
	topicWait = 2 * time.Second
	// internalTopicWait is the same for an internal topic, which has many partitions that its coordinator must load.
	internalTopicWait = 4 * time.Second
	// maxPendingWeight limits the creations that clients can leave behind during an outage. A creation weighs weightOfCreation,
	// and 1 for each topic. At the limit no further one begins, until its client asks again.
	maxPendingWeight = 20_000
	weightOfCreation = 20
)

// creation is one command that creates topics in the background.
type creation struct {
	began time.Time
	done  chan struct{}
}

// pendingTopics has the creations that are under way.
type pendingTopics struct {
	mu     sync.Mutex // before the locks of quotas
	byName map[string]*creation
	weight int
}

// beginCreation calls create in the background, with those of the names that no other creation has, and that admit accepts. It
// returns that creation, or nil if it has no names, and all creations that have one of the names.
func (h *Handlers) beginCreation(names []string, admit func(name string) bool, create func(names []string)) (own *creation, all map[*creation]bool) {
	p, all := &h.pending, map[*creation]bool{}
	own = &creation{began: time.Now(), done: make(chan struct{})}
	var admitted []string
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, name := range names {
		if p.byName[name] == nil && p.weight < maxPendingWeight && admit(name) {
			p.byName[name] = own
			admitted = append(admitted, name)
		}
		if c := p.byName[name]; c != nil {
			all[c] = true
		}
	}
	if len(admitted) == 0 {
		return nil, all
	}
	p.weight += weightOfCreation + len(admitted)
	h.wg.Go(func() {
		defer close(own.done)
		create(admitted)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.weight -= weightOfCreation + len(admitted)
		for _, name := range admitted {
			delete(p.byName, name)
		}
	})
	return own, all
}

// waitForCreations lets a request wait until each creation has ended, or has taken as long as limit. It does not wait while the
// controller is known to be away.
func (h *Handlers) waitForCreations(r *network.Request, all map[*creation]bool, limit time.Duration) {
	if metadata.IsCutOff(h.Metadata) {
		return
	}
	for c := range all {
		r.Wait(network.ForStore, c.began.Add(limit), func(ctx context.Context) {
			select {
			case <-c.done:
			case <-ctx.Done():
			}
		})
	}
}

// WaitForTopic is [Handlers.EnsureTopic] for a request. If it returns without the topic, the creation may still go on.
func (h *Handlers) WaitForTopic(r *network.Request, name string) {
	if h.Image().Topic(name) != nil {
		return
	}
	_, all := h.beginCreation([]string{name}, func(string) bool { return true }, func([]string) { _ = h.EnsureTopic(h.Ctx, name) })
	limit := internalTopicWait
	if !h.opts.Clustered { // no other node can be the cause of a delay, and clients of OffsetFetch v0 do not retry
		limit = autoCreateTimeout
	}
	h.waitForCreations(r, all, limit)
}
