package health

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// maxLaggingGroups limits the incidents of each kind in this file. The oldest come first, so a low limit would let silenced notices
// hide a new one.
const maxLaggingGroups = maxSubjectSeries

// groupPositions is the state of checkStalledGroups.
type groupPositions struct {
	progress groupProgress
	found    atomic.Pointer[[]incident.Incident]
	// isInBackground is true if a goroutine of its own takes the samples, so that a slow broker delays no other check.
	isInBackground bool
}

// startSamplingGroups takes samples until ctx ends. The returned function waits for that.
func (w *Watch) startSamplingGroups(ctx context.Context) (wait func()) {
	w.readers.isInBackground = true
	done := make(chan struct{})
	go func() {
		defer close(done)
		for pace.Sleep(ctx, max(w.readers.progress.interval, minSampleInterval)) == nil {
			w.sampleGroups(time.Now())
		}
	}()
	return func() { <-done }
}

// checkStalledGroups returns the notices about the progress of groups, as of the last sample.
func (w *Watch) checkStalledGroups(now time.Time) []incident.Incident {
	if !w.readers.isInBackground && w.readers.progress.isDue(now) {
		w.sampleGroups(now)
	}
	if found := w.readers.found.Load(); found != nil {
		return *found
	}
	return nil
}

func (w *Watch) sampleGroups(now time.Time) {
	g := &w.readers.progress
	g.observe(now, w.Positions)
	waited, lag := func(p *progress) int64 { return int64(p.waited + p.absent + p.loop.span) }, func(p *progress) int64 { return p.Lag }
	stuck := report(g.positions, incident.KindStuck, g.isStuck, waited, g.describeStuck)
	isNotStuck := func(p *progress) bool { return !incident.Contains(stuck, incident.KindStuck, hashKey(p.Group)) } // that says more
	found := slices.Concat(stuck,
		report(g.deserted, incident.KindEmpty, isNotStuck, lag, g.describeEmpty),
		report(g.behind, incident.KindLag, isNotStuck, lag, g.describeLag),
		report(g.positions, incident.KindWindow, func(p *progress) bool { return p.full >= fullAfter }, lag, w.describeFullWindow),
		report(g.positions, incident.KindSkipped, func(p *progress) bool { return p.skipFor > 0 }, (*progress).skipped, g.describeSkip),
		report(g.positions, incident.KindRetention, g.isAtRisk, func(p *progress) int64 { return int64(p.risk()) }, w.describeRisk))
	w.readers.found.Store(&found)
}

// compareAges puts the position first whose record has waited longer.
func compareAges(a, b *Position) int {
	return cmp.Or(cmp.Compare(b.Backlog.AgeSeconds, a.Backlog.AgeSeconds), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// report returns one finding for each of the worst groups, about its worst partition.
func report(positions map[group.ReaderKey]*progress, kind incident.Kind, applies func(*progress) bool, badness func(*progress) int64,
	describe func(*progress) incident.Incident) (found []incident.Incident) {
	worstFirst := func(a, b *progress) int {
		return cmp.Or(cmp.Compare(badness(b), badness(a)), cmp.Compare(a.Group, b.Group), compareAges(&a.Position, &b.Position))
	}
	worst, counts := map[string]*progress{}, map[[2]string]int{}
	for _, p := range positions {
		if !applies(p) {
			continue
		}
		counts[[2]string{p.Group, p.Topic}]++
		if other := worst[p.Group]; other == nil || worstFirst(p, other) < 0 {
			worst[p.Group] = p
		}
	}
	for _, p := range inTurns(slices.SortedFunc(maps.Values(worst), worstFirst))[:min(len(worst), maxLaggingGroups)] {
		f := describe(p)
		f.Kind, f.Key = kind, hashKey(p.Group)
		f.Names, f.Subject = []acl.Resource{acl.Group(p.Group), acl.Topic(p.Topic)}, incident.Subject{Group: p.Group, Topic: p.Topic}
		if n := counts[[2]string{p.Group, p.Topic}]; n > 1 {
			f.Detail += fmt.Sprintf(". This concerns %d partitions of the topic", n)
		}
		found = append(found, f)
	}
	return found
}

// inTurns returns the first position of each principal, then the second of each, and so on. The groups of one principal then cannot
// displace those of the others.
func inTurns(sorted []*progress) []*progress {
	var turns [][]*progress
	counts := map[string]int{}
	for _, p := range sorted {
		principal := cmp.Or(p.loop.reader.Principal, p.holder.Principal, p.Reader.Principal)
		turn := counts[principal]
		counts[principal]++
		if turn == len(turns) {
			turns = append(turns, nil)
		}
		turns[turn] = append(turns[turn], p)
	}
	return slices.Concat(turns...)
}

func describeConsumer(c reading.Client) string {
	return fmt.Sprintf("Client %q at %s", c.ClientID, c.Host)
}

func countMinutes(d time.Duration) string {
	return incident.Count(int(d.Minutes()), "minute", "minutes")
}

// observation says why a group counts as stuck.
func (p *progress) observation() string {
	who := describeConsumer(p.holder.Client)
	switch {
	case p.loop.isFailing():
		return fmt.Sprintf("%s keeps returning to offset %d: the group has fetched it at least %d times",
			describeConsumer(p.loop.reader.Client), p.loop.offset, p.loop.starts)
	case p.lingered > 0:
		return who + " stopped there, and then left without closing its connection"
	case p.holder.Members == 0 && p.IsSubscribed:
		return "No member is assigned the partition"
	case p.holder.Members > 1:
		return fmt.Sprintf("None of %d members has finished a record there or renewed a lock for %s", p.holder.Members, countMinutes(p.still))
	case p.IsShared:
		return who + " has neither finished a record there nor renewed a lock for " + countMinutes(p.still)
	}
	return who + " has the partition and has neither committed nor fetched further for " + countMinutes(p.still)
}

func (g *groupProgress) describeStuck(p *progress) incident.Incident {
	// The notice begins when its group began to wait, and not minutes later when the rule applied.
	i := incident.Incident{Headline: "A consumer is stuck", Summary: fmt.Sprintf("is stuck in %s-%d", p.Topic, p.Partition),
		Since: g.sampled.Add(-p.waited - p.absent)}
	left, suspect, remedy := "before its first commit", p.Backlog.Offset, "repair the consumer, or skip the record"
	if p.Offset >= 0 {
		left = "with " + incident.Count(int(max(1, p.Lag)), "record", "records") + " left"
	}
	switch {
	case p.loop.isFailing():
		suspect = p.loop.offset
		i.LastSeen = g.sampled.Add(-p.loop.since)
		i.Since = i.LastSeen.Add(-p.loop.span)
	case p.lingered > 0:
		remedy = "repair the consumer, or raise max.poll.interval.ms if it is only slow"
	case p.holder.Members == 0 && p.IsSubscribed:
		remedy = "check the subscriptions and the assignor of the members"
	}
	i.Detail = fmt.Sprintf("group %.200q stays at offset %d of %s-%d, %s. %s", p.Group, p.Backlog.Offset, p.Topic, p.Partition, left, p.observation())
	i.Step = fmt.Sprintf("%s; %s shows the record", remedy,
		suggest.Command("barnabas consume %s -p %d --offset %d --max 1", p.Topic, p.Partition, suspect))
	i.Advice = i.Step + fmt.Sprintf(", and %s the members", suggest.Command("barnabas group describe %s", p.Group))
	return i
}

func (w *Watch) describeFullWindow(p *progress) incident.Incident {
	jobs := p.Backlog.Jobs
	return incident.Incident{
		Headline: "A queue delivers no new jobs",
		Summary:  fmt.Sprintf("gets no new jobs from %s-%d", p.Topic, p.Partition),
		Detail: fmt.Sprintf("group %.200q has reached share.partition.max.record.locks in %s-%d, with %d jobs delayed by their backoff and %d acquired",
			p.Group, p.Topic, p.Partition, jobs.Delayed, jobs.Acquired),
		Advice: fmt.Sprintf("repair what makes the jobs fail; %s then retries them sooner",
			suggest.Command("barnabas config set group %s barnabas.share.retry.backoff.ms=%d", p.Group, w.ShareBackoff(p.Group).Milliseconds()/2))}
}

func (p *progress) skipped() int64 { return p.lost.count }

// describeSkip sums the skips of all partitions of the topic. p has the largest loss.
func (g *groupProgress) describeSkip(p *progress) incident.Incident {
	var count int64
	var left time.Duration
	for key, other := range g.positions {
		if key.Group == p.Group && key.Topic == p.Topic {
			count += other.lost.count
			left = max(left, other.skipFor)
		}
	}
	last := p.lost.last
	i := incident.Incident{
		Headline: "A group has skipped records",
		Summary:  fmt.Sprintf("has skipped %d records of %s", count, p.Topic),
		LastSeen: g.sampled.Add(left - keepSkip),
		Detail: fmt.Sprintf("group %.200q has not read %d records of %s. At its last skip in %[3]s-%d, its offset %d was deleted, and it went on at offset %d",
			p.Group, count, p.Topic, p.Partition, last.From, last.To),
		Advice: "raise the topic's retention.ms or retention.bytes, or let the group read sooner and faster"}
	switch {
	case p.lost.expired.To > 0:
		blameTimestamps(&i, p.Topic, p.lost.expired)
	case p.lost.isBeyondStart:
		i.Advice = fmt.Sprintf("set auto.offset.reset=earliest, and reset the group's offsets to read the records that still exist; %s shows them",
			suggest.Command("barnabas topic offsets %s", p.Topic))
	}
	return i
}

// blameTimestamps names records that were too old when they were written as the cause of a notice. No consumer is fast enough for
// those, and if their timestamps are in seconds, no retention is long enough.
func blameTimestamps(i *incident.Incident, topic string, e adminapi.Expired) {
	i.Detail += fmt.Sprintf(". The records were older than retention.ms when they were written: one has the timestamp %d, which is %s",
		e.TimestampMs, time.UnixMilli(e.TimestampMs).UTC().Format(time.RFC3339))
	i.Advice = fmt.Sprintf("the records arrive older than retention.ms, so correct the producer's timestamps (in milliseconds), "+
		"or replace them with %s. If they are right, raise retention.ms",
		suggest.Command("barnabas config set topic %s message.timestamp.type=LogAppendTime", topic))
}

func (w *Watch) describeRisk(p *progress) incident.Incident {
	settings := w.TopicSettings(p.Topic)
	setting, value := "retention.ms", settings.RetentionAge.Milliseconds()
	isBySize := p.risk() == p.Backlog.SizePercent && p.risk() != p.Backlog.TimePercent
	if isBySize {
		setting, value = "retention.bytes", settings.RetentionSize
	}
	// The limit may have been removed since the leader has responded. We must not suggest a low one then.
	doubled := 2 * value
	if value <= 0 {
		doubled = -1
	}
	i := incident.Incident{
		Headline: "Retention will soon delete unread records",
		Summary:  fmt.Sprintf("will soon lose unread records of %s-%d", p.Topic, p.Partition),
		Detail: fmt.Sprintf("group %.200q has not committed offset %d of %s-%d, which has reached %d%% of %s",
			p.Group, p.Backlog.Offset, p.Topic, p.Partition, p.risk(), setting),
		Advice: fmt.Sprintf("keep the records longer with %s; then repair or add consumers",
			suggest.Command("barnabas config set topic %s %s=%d", p.Topic, setting, doubled))}
	if e := p.Backlog.Expired; !isBySize && e.From <= p.Backlog.Offset && p.Backlog.Offset < e.To {
		blameTimestamps(&i, p.Topic, e)
	}
	return i
}
