package cleaner

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// RemovalLimit says which expired tombstones and transaction markers of a partition may be removed.
type RemovalLimit struct {
	Offset  int64 // those below it; every replica has compacted its log up to here
	Replica int32 // the broker that holds back the others
}

// RemovalQuery asks for the [RemovalLimit] of a partition.
type RemovalQuery struct {
	Partition protocol.TopicPartition
	Wanted    int64 // the other replicas are to compact their logs up to here; may be 0
}

// Request makes a log that ends at the offset end due for compaction, until it is compacted up to offset.
func (c *Cleaner) Request(tp protocol.TopicPartition, offset, end int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wanted[tp] = min(max(c.wanted[tp], offset), end)
}

// removalGate decides for one pass which expired tombstones and markers are removed. The zero value removes all.
//
// A limit is never used for a second pass. A replica that was added since may have copied a batch that the first pass has removed,
// and then needs its marker.
type removalGate struct {
	permit  func(offset int64) (RemovalLimit, error) // called once, for the first expired record
	isAsked bool
	limit   RemovalLimit
	err     error // of permit
	held    hold
}

// mayRemove is called for each expired tombstone and marker, in log order.
func (g *removalGate) mayRemove(offset int64) bool {
	if g.permit == nil {
		return true
	}
	if !g.isAsked {
		g.isAsked = true
		g.limit, g.err = g.permit(offset)
	}
	if offset < g.limit.Offset {
		return true
	}
	if g.held.records == 0 {
		g.held.firstOffset, g.held.replica = offset, g.limit.Replica
	}
	g.held.records++
	g.held.lastOffset = offset
	return false
}

// hold describes the expired records that the last pass over a log has kept for a replica.
type hold struct {
	records     int64
	firstOffset int64
	lastOffset  int64
	replica     int32
	since       time.Time // of that pass
	retryAt     time.Time // when the replicas are asked again
	isReleased  bool      // some of these records may be removed now, so the log is due for a pass
}

// maxHoldRetry is the longest pause between two requests for the limit of a log with a hold.
const maxHoldRetry = time.Hour

// recordHold records the result of a complete pass. The caller has claimed the partition.
func (c *Cleaner) recordHold(tp protocol.TopicPartition, h hold) {
	now := c.opts.Now()
	c.mu.Lock()
	defer c.mu.Unlock()
	if h.records == 0 {
		delete(c.holds, tp)
		return
	}
	h.since, h.retryAt = now, now.Add(c.settings.Backoff)
	c.holds[tp] = &h
}

// retryHolds asks again for the limits of logs with a hold. Otherwise a log without new records would never get another pass.
func (c *Cleaner) retryHolds(ctx context.Context) {
	c.mu.Lock()
	hasHolds := len(c.holds) > 0
	c.mu.Unlock()
	if !hasHolds {
		return
	}
	now := c.opts.Now()
	var due []*hold
	var queries []RemovalQuery
	for log := range c.opts.Logs {
		if h := c.takeDueHold(log, now); h != nil {
			due = append(due, h)
			queries = append(queries, RemovalQuery{Partition: log.Partition(), Wanted: h.lastOffset + 1})
		}
	}
	if len(due) == 0 {
		return
	}
	limits := c.RemovalLimits(ctx, queries) // each pass gets a permit of its own
	c.mu.Lock()
	defer c.mu.Unlock()
	for i, h := range due {
		h.replica, h.isReleased = limits[i].Replica, limits[i].Offset > h.firstOffset
	}
}

// takeDueHold returns the hold of a log if its retry is due, and schedules the next one. The pauses grow with the hold's age.
func (c *Cleaner) takeDueHold(log Log, now time.Time) *hold {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.holds[log.Partition()]
	if h == nil {
		return nil
	}
	if !log.Config().Compact || h.lastOffset < log.LocalStartOffset() {
		delete(c.holds, log.Partition())
		return nil
	}
	if h.isReleased || now.Before(h.retryAt) {
		return nil
	}
	h.retryAt = now.Add(max(c.settings.Backoff, min(now.Sub(h.since)/2, maxHoldRetry)))
	return h
}

// isDueForHold reports whether a pass would remove held records, or let another replica remove some.
func (c *Cleaner) isDueForHold(l *logToClean) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.holds[l.partition]
	return (h != nil && h.isReleased) || (l.cleanableBytes > 0 && l.firstDirtyOffset < c.wanted[l.partition])
}

// HeldRecords returns how many expired tombstones and transaction markers the last passes have kept, by the broker whose replica
// still needs them.
func (c *Cleaner) HeldRecords() map[int32]int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	held := make(map[int32]int64)
	for _, h := range c.holds {
		held[h.replica] += h.records
	}
	return held
}
