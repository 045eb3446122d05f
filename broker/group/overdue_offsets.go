package group

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// An overdue offset is one that is past the default of offsets.retention.minutes. Apache Kafka deletes it, although its topic may still
// have the records. A job that runs once a month then finds no offset, begins at the end, and skips them. So unless that setting is
// written, we keep an overdue offset for as long as its topic keeps records. But overdue offsets must not take the room of groups that would
// work on Apache Kafka, so they go first if the memory or a tenant's limit is short.

const (
	// sheddingStep is the time in which the deletions of one pass are written, and their memory is freed.
	sheddingStep = time.Second
	// sheddingRest limits the passes over all offsets while live groups keep the memory short.
	sheddingRest = 30 * time.Second
)

// keepsOverdueOffset reports whether a group keeps an overdue offset of this age.
func (c *core) keepsOverdueOffset(g *group, topic string, ageMs int64, e expireOffsetsEvent) bool {
	if c.cfg.TopicRetention == nil || (e.limitMs > 0 && ageMs >= e.limitMs) || ageMs >= c.cfg.TopicRetention(topic).Milliseconds() {
		return false
	}
	if c.cfg.IsTenantFull != nil && c.cfg.IsTenantFull(g.id) {
		return false
	}
	if e.oldestKeptMs != nil && ageMs > e.oldestKeptMs.Load() {
		e.oldestKeptMs.Store(ageMs)
	}
	return true
}

// startSheddingOverdueOffsets starts the goroutine that deletes overdue offsets when room is short. budget may be nil.
func (c *Coordinator) startSheddingOverdueOffsets(budget *limit.Budget) {
	shortage := make(chan struct{}, 1)
	notify := func() {
		select {
		case shortage <- struct{}{}:
		default:
		}
	}
	c.cfg.onTenantFull = notify
	budget.OnShortage(notify)
	c.Go(func(ctx context.Context) {
		for {
			select {
			case <-shortage:
			case <-ctx.Done():
				return
			}
			c.shedOverdueOffsets(ctx, budget)
			if pace.Sleep(ctx, sheddingRest) != nil {
				return
			}
		}
	})
}

// shedOverdueOffsets deletes the oldest offsets of all partitions first. Each pass halves the age that they may have, until the memory is
// no longer short or no overdue offset is left.
func (c *Coordinator) shedOverdueOffsets(ctx context.Context, budget *limit.Budget) {
	for limitMs := int64(0); ; {
		var oldestKeptMs atomic.Int64
		for _, p := range c.Partitions() {
			_ = p.Do(expireOffsetsEvent{limitMs: limitMs, oldestKeptMs: &oldestKeptMs}) // an inactive partition skips this pass
		}
		if pace.Sleep(ctx, sheddingStep) != nil || oldestKeptMs.Load() == 0 || !budget.IsShort() {
			return
		}
		limitMs = max(1, oldestKeptMs.Load()/2)
	}
}
