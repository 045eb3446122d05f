package share

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

const (
	// Pairs of a group and a topic beyond maxActivities, and groups with ids above maxGroupLabelBytes, share the entry with the zero key.
	maxActivities      = 1000
	maxGroupLabelBytes = 255
	// keepActivity is how long an entry stays without a change.
	keepActivity = 24 * time.Hour
	// keepGivenUp is how long [Handlers.RecentlyGivenUp] reports a record.
	keepGivenUp = time.Hour
)

// activityTable counts what share groups do in the partitions that this broker leads. It outlives a [sharedPartition], which
// leaves the memory with its last reader. The zero value is ready for use.
type activityTable struct {
	accepted, released, rejected atomic.Int64 // the acknowledged records of all groups

	mu      sync.Mutex
	entries map[activityKey]*activity
	pruned  time.Time
}

type activityKey struct{ group, topic string }

// activity has the counters of one group in one topic.
type activity struct {
	activityKey
	changed time.Time

	deliveries, releases, expiredLocks int64
	rejected, exhausted                int64 // the records that were given up, by reason
	deadLetterFailures                 int64
	givenUp                            GivenUp

	deadLetters, deadLetterBatches, failedDeadLetterBatches int64
}

// GivenUp describes the last records that a share group has given up in a topic.
type GivenUp struct {
	Group, Topic string
	Partition    int32
	locks.DeadLetters
	At time.Time
	// Count includes the records before these, back to the last hour in which there were none.
	Count int64
}

// update calls change with the entry of a key, under the table's lock.
func (t *activityTable) update(key activityKey, now time.Time, change func(*activity)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pruneLocked(now)
	a := t.entries[key]
	hasRoom := len(t.entries) < maxActivities && len(key.group) <= maxGroupLabelBytes
	if a == nil && !hasRoom {
		key = activityKey{}
		a = t.entries[key]
	}
	if a == nil {
		if t.entries == nil {
			t.entries = map[activityKey]*activity{}
		}
		a = &activity{activityKey: key}
		t.entries[key] = a
	}
	a.changed = now
	change(a)
}

// all returns a copy of each entry.
func (t *activityTable) all(now time.Time) (all []activity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pruneLocked(now)
	for _, a := range t.entries {
		all = append(all, *a)
	}
	return all
}

// pruneLocked removes old entries, at most once a minute.
func (t *activityTable) pruneLocked(now time.Time) {
	if now.Sub(t.pruned) >= time.Minute {
		t.pruned = now
		maps.DeleteFunc(t.entries, func(_ activityKey, a *activity) bool { return now.Sub(a.changed) >= keepActivity })
	}
}

// addGivenUp counts records, and keeps them as the last ones. It sets At and Count.
func (a *activity) addGivenUp(g GivenUp) {
	g.At, g.Count = a.changed, g.Last-g.First+1
	if g.Rejected {
		a.rejected += g.Count
	} else {
		a.exhausted += g.Count
	}
	isSamePair := a.givenUp.Group == g.Group && a.givenUp.Topic == g.Topic // the entry with the zero key has several
	if isSamePair && g.At.Sub(a.givenUp.At) < keepGivenUp {
		g.Count += a.givenUp.Count
	}
	a.givenUp = g
}

func (p *sharedPartition) count(change func(*activity)) {
	p.h.activities.update(activityKey{p.key.Group, p.hosted.Topic}, p.h.Clock.Now(), change)
}

func (p *sharedPartition) countDeliveries(batches []locks.Batch) {
	p.count(func(a *activity) {
		for _, b := range batches {
			a.deliveries += b.Last - b.First + 1
		}
	})
}

// reportChange counts the records of a change that has taken effect, and logs those that it gives up.
func (p *sharedPartition) reportChange(w *locks.Write) {
	p.h.activities.accepted.Add(w.Tally.Accepted)
	if w.Tally == (locks.Tally{Accepted: w.Tally.Accepted}) {
		return // the usual case takes no lock
	}
	p.h.activities.released.Add(w.Tally.Released)
	p.h.activities.rejected.Add(w.Tally.Rejected)
	p.count(func(a *activity) {
		a.releases += w.Tally.Released + w.Tally.Abandoned
		a.expiredLocks += w.Tally.Expired
		for _, d := range w.Dead {
			a.addGivenUp(GivenUp{Group: p.key.Group, Topic: p.hosted.Topic, Partition: p.key.Partition, DeadLetters: d})
		}
	})
	if len(w.Dead) == 0 {
		return
	}
	// Share groups count as one client of the limiter, so that many of them do not hide the broker's own lines.
	if skipped, ok := p.h.LogLimiter.Allow("share groups", "given up", p.hosted.Topic+" "+p.key.Group, time.Now()); ok {
		d := w.Dead[0]
		p.h.Logger.Warn("a share group has given up records", "group", fmt.Sprintf("%.200s", p.key.Group), "topic", p.hosted.Topic,
			"partition", p.key.Partition, "first", d.First, "last", d.Last, "deliveries", d.Deliveries, "rejected", d.Rejected,
			"repeated", skipped+int64(len(w.Dead)-1))
	}
}

// RecentlyGivenUp returns an entry for each group and topic with records that this broker has given up in the last hour, the latest first.
func (h *Handlers) RecentlyGivenUp() (recent []GivenUp) {
	now, image := h.Clock.Now(), h.Image()
	for _, a := range h.activities.all(now) {
		if now.Sub(a.givenUp.At) < keepGivenUp && image.Topic(a.givenUp.Topic) != nil {
			recent = append(recent, a.givenUp)
		}
	}
	slices.SortFunc(recent, func(a, b GivenUp) int { return b.At.Compare(a.At) })
	return recent
}

// WriteMetrics writes the counters of share groups.
func (h *Handlers) WriteMetrics(w *exposition.Writer) {
	w.Counter("kafka_server_sharegroupmetrics_recordacknowledgements_total", "Records that members of share groups have accepted, released or rejected.")
	w.Int(h.activities.accepted.Load(), "ackType", "Accept")
	w.Int(h.activities.released.Load(), "ackType", "Release")
	w.Int(h.activities.rejected.Load(), "ackType", "Reject")

	all := h.activities.all(h.Clock.Now())
	write := func(value func(*activity) int64, labels ...string) {
		for i := range all {
			w.Int(value(&all[i]), append([]string{"group", all[i].group, "topic", all[i].topic}, labels...)...)
		}
	}
	w.Counter("kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total",
		"Records whose lock has expired, by share group and topic. Unlike in Kafka, the partitions are added up.")
	write(func(a *activity) int64 { return a.expiredLocks })
	w.Counter("barnabas_share_deliveries_total", "Records delivered to a share group, also repeatedly. "+
		"In the counters of share groups, all pairs of group and topic beyond 1,000 share a series with empty labels.")
	write(func(a *activity) int64 { return a.deliveries })
	w.Counter("barnabas_share_releases_total", "Records that a member of a share group has released, or held at the end of its session.")
	write(func(a *activity) int64 { return a.releases })
	w.Counter("barnabas_share_given_up_records_total", "Records that a share group has given up, by reason: rejected or delivery_limit.")
	write(func(a *activity) int64 { return a.rejected }, "reason", "rejected")
	write(func(a *activity) int64 { return a.exhausted }, "reason", "delivery_limit")
	w.Counter("barnabas_share_dead_letter_failures_total", "Failed writes of one or more dead letters. Their records are given up without them.")
	write(func(a *activity) int64 { return a.deadLetterFailures })
	writeDeadLetterMetrics(w, all)
	h.writeStateMetrics(w, all)
}
