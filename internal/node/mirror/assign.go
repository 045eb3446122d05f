package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// errRaisingEpoch is a step of each new partition. It is a problem only if it lasts.
var errRaisingEpoch = errors.New("the leader epoch has to be raised above the source's")

// route has the fetchers for one broker of the source. Only link.assignLoop uses it, apart from its meter.
//
// Invariant: the fetchers of all routes have disjoint partitions, and fetchers[i] has share i of spread.
type route struct {
	fetchers   []*fetcher
	partitions int
	count      connectionCount
	meter      meter
	sampledAt  time.Time
}

// assignLoop keeps fetchers running for each broker of the source that leads partitions which this broker leads here.
//
// Each pass has three parts:
//
//  1. assign compares the image with the source's last view, and decides for each partition: fetch it, or wait.
//  2. replaceFetchers stops and starts fetchers to match. A fetcher whose partitions stay the same keeps running.
//  3. The controller gets what the pass has found: failed topics, epochs to raise, and notes.
//
// A pass keeps no list of things to do. What fails is found again by the next pass.
func (l *link) assignLoop(ctx context.Context) {
	routes := map[string]*route{}
	for ctx.Err() == nil {
		image := l.image.Load()
		plan := l.assign(image)
		l.replaceFetchers(ctx, image, routes, plan)
		for op, topics := range plan.changes {
			if err := l.changeTopics(ctx, op, topics); err != nil { // the next round tries again
				l.Logger.Debug("a change of a mirror was not made", "mirror", l.name, "change", op, "err", err)
			}
		}
		_ = pace.Sleep(ctx, 10*time.Millisecond) // collects a burst of changes
		l.awaitNextAssignment(ctx, routes)
	}
	l.replaceFetchers(ctx, nil, routes, assignments{})
}

// awaitNextAssignment returns after two rounds, when the link is notified of a change, or when a route needs other
// connections.
//
// The pass after two rounds retries what the controller has rejected, even if nothing else happens.
func (l *link) awaitNextAssignment(ctx context.Context, routes map[string]*route) {
	due, samples := time.NewTimer(2*l.interval()), time.NewTicker(sampleInterval/4)
	defer due.Stop()
	defer samples.Stop()
	for !l.sampleRoutes(routes) {
		select {
		case <-samples.C:
		case <-ctx.Done():
			return
		case <-l.changed:
			return
		case <-due.C:
			return
		}
	}
}

// sampleRoutes measures the routes that are due, and reports whether one has chosen another number of connections.
func (l *link) sampleRoutes(routes map[string]*route) (hasChanged bool) {
	now := time.Now()
	for _, r := range routes {
		if now.Sub(r.sampledAt) < sampleInterval {
			continue
		}
		s := r.meter.takeSample(r.sampledAt, now)
		s.limit, s.partitions = float64(l.mirror.Load().BytesPerSecond), r.partitions
		r.sampledAt = now
		if r.count.observe(s) {
			hasChanged = true
		}
	}
	return hasChanged
}

// replaceFetchers makes the fetchers those of a plan. A partition has at most one fetcher, so all old ones stop first.
func (l *link) replaceFetchers(ctx context.Context, image *metadata.Image, routes map[string]*route, plan assignments) {
	for address := range plan.byAddress {
		if routes[address] == nil {
			routes[address] = &route{sampledAt: time.Now()}
		}
	}

	// Each route keeps the fetchers whose share is unchanged. Its other fetchers stop here.
	var starting []*fetcher
	for address, r := range routes {
		r.partitions = len(plan.byAddress[address])
		shares := spreadOverConnections(plan.byAddress[address], r.count.get())
		next := make([]*fetcher, len(shares))
		for i, f := range r.fetchers {
			if i < len(shares) && maps.Equal(f.assigned, shares[i]) {
				next[i] = f
			} else {
				f.stop()
			}
		}
		for i := range next {
			if next[i] == nil {
				next[i] = &fetcher{link: l, address: address, assigned: shares[i], meter: &r.meter, connections: len(shares)}
				starting = append(starting, next[i])
			}
		}
		r.fetchers = next
		if len(next) == 0 {
			delete(routes, address)
		}
	}

	// No fetcher has a waiting partition now, so this goroutine may write its progress.
	for p, next := range plan.waiting {
		p.store(p.load().copier, next.assignment, next.err)
	}
	for _, f := range starting {
		f.start(ctx, image)
	}
}

// spreadOverConnections deals partitions out to at most so many connections, so that those of one topic use as many as they can.
//
// The order is fixed, so the same partitions and the same number of connections give the same shares, and no fetcher is
// replaced.
func spreadOverConnections(all map[*partition]assignment, connections int) []map[*partition]assignment {
	shares := make([]map[*partition]assignment, min(connections, len(all)))
	for i := range shares {
		shares[i] = map[*partition]assignment{}
	}
	sorted := slices.SortedFunc(maps.Keys(all), func(a, b *partition) int {
		return cmp.Or(strings.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	for i, p := range sorted {
		shares[i%len(shares)][p] = all[p]
	}
	return shares
}

// assignments says what happens to each partition that this broker leads, and what the controller is asked for.
type assignments struct {
	// byAddress has the partitions that are fetched, by their leader at the source.
	byAddress map[string]map[*partition]assignment

	// waiting has the others, each with the reason. That is nil if the topic does not copy, or the mirror is paused.
	waiting map[*partition]progress

	// changes go to the controller. Each names the version of its topic, so one that comes late is rejected.
	changes map[metadata.MirrorOp][]metadata.MirrorTopicChange
}

// assign plans the work for the read-only topics of an image, and publishes their partitions in link.partitions.
func (l *link) assign(image *metadata.Image) assignments {
	plan := assignments{byAddress: map[string]map[*partition]assignment{}, waiting: map[*partition]progress{},
		changes: map[metadata.MirrorOp][]metadata.MirrorTopicChange{}}
	m, all := image.Mirror(l.name), map[partitionID]*partition{}
	for _, t := range topicsOf(image, l.name) {
		if !t.IsMirror() {
			continue
		}

		// A partition keeps its progress for as long as this broker leads it, also through changes of the state.
		var led []*partition
		for _, n := range l.ledPartitions(t) {
			p := l.partitions[partitionID{t.ID, n}] // only this goroutine writes the field
			if p == nil {
				p = &partition{TopicPartition: protocol.TopicPartition{Topic: t.Name, Partition: n}, ledSinceMs: l.nowMs()}
				p.sourceEnd = -1
			}
			all[partitionID{t.ID, n}] = p
			led = append(led, p)
		}
		if t.Mirror.State == metadata.Mirroring && !m.Paused {
			l.assignTopic(&plan, m, t, led)
			continue
		}
		for _, p := range led {
			plan.waiting[p] = progress{}
			p.limit.Store(0) // the topic may be truncated before it copies again
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partitions = all
	return plan
}

// assignTopic plans the work for the partitions of a topic that copies.
func (l *link) assignTopic(plan *assignments, m *metadata.Mirror, t *metadata.Topic, led []*partition) {
	// noteEveryMs keeps the time in the metadata young enough for the next leader's check for missed tombstones. A
	// topic that is not compacted never reaches it.
	v, topicRank := l.source.view.Load(), rankOf(m, t.Name)
	noteEveryMs := max(tombstoneLifeMs(t.Mirror.Settings)/10, m.RefreshMs)
	changes := map[metadata.MirrorOp]*metadata.MirrorTopicChange{}
	change := func(op metadata.MirrorOp) *metadata.MirrorTopicChange {
		if changes[op] == nil {
			changes[op] = &metadata.MirrorTopicChange{Name: t.Name, Version: t.Mirror.Version, Values: map[int32]int64{}}
		}
		return changes[op]
	}
	for _, p := range led {
		last := p.load()
		a, err := assignmentOf(v, t, p.Partition, last)
		a.rank = topicRank

		// One partition that differs fails the whole topic. Its other partitions copy until the metadata says so.
		if d, ok := errors.AsType[*divergence](err); ok {
			c := change(metadata.FailTopics)
			c.Reason, c.Anew = fmt.Sprintf("in partition %d, %s", p.Partition, d.reason), d.anew
		}

		// The source's batches keep their leader epochs, and a follower rejects a batch from an epoch after its
		// leader's. So this partition's epoch has to be the higher one before the first fetch, and again after
		// elections there.
		if errors.Is(err, errRaisingEpoch) {
			change(metadata.RaiseEpochs).Values[p.Partition] = int64(a.epoch)
		}
		if err != nil {
			plan.waiting[p] = progress{assignment: a, err: err}
			continue
		}
		putNested(plan.byAddress, a.address, p, a)

		// The partition copies. What its copier has found goes into the metadata, for operators and for the next
		// leader.
		if errors.Is(last.err, errStaleKeys) && t.Mirror.StaleKeys == "" {
			change(metadata.NoteStaleKeys).Reason = fmt.Sprintf("in partition %d, %v", p.Partition, errStaleKeys)
		}
		if h := last.lastHole; h != p.notedHole {
			change(metadata.NoteHole).Reason = fmt.Sprintf("in partition %d, the source deleted the offsets %d to %d before they were copied",
				p.Partition, h.from, h.to-1)
			p.notedHole = h
		}
		isDue := last.caughtUpMs-t.Mirror.Partitions[p.Partition].CaughtUpMs > noteEveryMs
		if isDue && l.isReplicated(t, p, last) {
			change(metadata.NoteCaughtUp).Values[p.Partition] = p.noted.atMs
			p.noted = caughtUp{}
		}
	}
	for op, c := range changes {
		plan.changes[op] = append(plan.changes[op], *c)
	}
}

// assignmentOf says from where a partition is fetched, or why it is not.
//
// last is the partition's progress. A divergence that its copier has found stays until the topic has failed.
func assignmentOf(v *view, t *metadata.Topic, n int32, last progress) (assignment, error) {
	at, err := v.leaderOf(t, n)
	a := assignment{leader: at, localEpoch: t.Partitions[n].LeaderEpoch}
	_, hasDiverged := errors.AsType[*divergence](last.err)
	switch {
	case hasDiverged && last.assignment.localEpoch == a.localEpoch: // a repair begins a new epoch
		return a, last.err
	case err == nil && a.epoch >= a.localEpoch: // followers would reject the batches
		return a, errRaisingEpoch
	}
	return a, err
}

// caughtUp is a copier's caughtUpMs, and the log end offset that justifies it.
type caughtUp struct{ atMs, end int64 }

// isReplicated sets p.noted unless it is set, and reports whether the next leader is sure to have its records.
//
// The time is noted first and sent later. Under load the high watermark never equals the present log end offset, but it
// does reach an earlier one.
func (l *link) isReplicated(t *metadata.Topic, p *partition, last progress) bool {
	plog, err := l.leaderLogOf(t, p.Partition)
	if err != nil {
		return false
	}
	if p.noted == (caughtUp{}) {
		p.noted = caughtUp{last.caughtUpMs, plog.LogEndOffset()}
	}
	return plog.HighWatermark() >= p.noted.end
}
