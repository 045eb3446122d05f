package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// minRefreshInterval limits how often errors make a link read the source's metadata.
const minRefreshInterval = 200 * time.Millisecond

// link is one mirror on this broker. Lock order: committing, mu, partition.mu.
type link struct {
	*Service
	name    string
	source  *source
	stop    func()
	mirror  atomic.Pointer[metadata.Mirror]
	image   atomic.Pointer[metadata.Image] // the replicas have applied it; it may be newer than Service.Image
	changed chan struct{}                  // wakes assignLoop
	stale   chan struct{}                  // wakes refreshLoop

	committing sync.Mutex   // held from the look at a topic's state to the commit of its offsets
	limiter    pace.Limiter // for the bytes of all fetchers

	mu         sync.Mutex
	partitions map[partitionID]*partition // replaced whole, as are the next two
	skipped    map[string]string          // why topics of the source are not created or updated
	groups     map[string]mirrorapi.Group
	failures   map[string]failure // by task
}

// failure is the last error of a task, and when the task began to fail.
type failure struct {
	text  string
	since time.Time
}

func (s *Service) startLink(ctx context.Context, image *metadata.Image, m *metadata.Mirror) *link {
	l := &link{Service: s, name: m.Name, source: s.newSource(m), changed: make(chan struct{}, 1), stale: make(chan struct{}, 1), failures: map[string]failure{}}
	l.image.Store(image)
	l.mirror.Store(m)
	stop := spawn(ctx, l.assignLoop, l.refreshLoop, l.groupLoop)
	l.stop = func() {
		stop()
		l.source.close()
	}
	return l
}

func (l *link) interval() time.Duration {
	return time.Duration(l.mirror.Load().RefreshMs) * time.Millisecond
}

func (l *link) note(task string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.failures, task)
	} else {
		l.failures[task] = failure{describe(err), cmp.Or(l.failures[task].since, time.Now())}
	}
}

// topicsOf returns the topics of a mirror, in any state.
func topicsOf(image *metadata.Image, mirror string) (topics []*metadata.Topic) {
	for t := range image.Topics() {
		if t.BelongsTo(mirror) {
			topics = append(topics, t)
		}
	}
	return topics
}

// changeTopics sends a change to the controller unless it has no topics.
func (l *link) changeTopics(ctx context.Context, op metadata.MirrorOp, topics []metadata.MirrorTopicChange) error {
	if len(topics) == 0 {
		return nil
	}
	return firstRefusal(l.change(ctx, metadata.MirrorChange{Op: op, Mirror: metadata.Mirror{Name: l.name}, Topics: topics}))
}

func firstRefusal(refused map[string]string, err error) error {
	if err != nil || len(refused) == 0 {
		return err
	}
	topic := slices.Min(slices.Collect(maps.Keys(refused)))
	return fmt.Errorf("%s: %s", topic, refused[topic])
}

// refreshLoop reads the source's metadata, and does the work of the broker in charge.
func (l *link) refreshLoop(ctx context.Context) {
	// Settings and ACLs change rarely, and cost the source more than its list of topics.
	const settingsIntervals = 6
	var settingsAt time.Time
	for ctx.Err() == nil {
		if m := l.mirror.Load(); !m.Paused {
			v, err := l.source.refresh(ctx, false)
			l.note("reach the source", err)
			signal(l.changed)
			if !l.InCharge() {
				l.setSkipped(nil)
				l.note("copy topics", nil)
				l.note("copy ACLs", nil)
			} else if err == nil {
				all := time.Since(settingsAt) >= settingsIntervals*l.interval()
				l.note("copy topics", l.syncTopics(ctx, v, all))
				if all {
					settingsAt = time.Now()
					l.note("copy ACLs", l.syncACLs(ctx, v))
				}
				l.watchPromoted(ctx, v)
				if l.mirror.Load().Barrier > 0 && time.Since(l.barrierSince()) < requestTimeout {
					signal(l.stale)
				}
			}
		}
		pace.Sleep(ctx, min(l.interval(), minRefreshInterval))
		pace.SleepUnlessWoken(ctx, l.interval()-minRefreshInterval, l.stale)
	}
}

// barrierSince returns since when topics have been waiting for their creation, or the zero time.
func (l *link) barrierSince() time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures["copy topics"].since
}

// assignLoop keeps a fetcher running for each broker of the source that leads partitions which this broker leads here.
func (l *link) assignLoop(ctx context.Context) {
	fetchers := map[string]*fetcher{}
	for ctx.Err() == nil {
		image := l.image.Load()
		plan := l.assign(image)
		for address, f := range fetchers {
			if !maps.Equal(f.assigned, plan.byAddress[address]) {
				f.stop()
				delete(fetchers, address)
			}
		}
		for p, next := range plan.waiting {
			p.store(p.load().copier, next.assignment, next.err)
		}
		for address, assigned := range plan.byAddress {
			if fetchers[address] == nil {
				fetchers[address] = l.startFetcher(ctx, image, address, assigned)
			}
		}
		for op, topics := range plan.changes {
			if err := l.changeTopics(ctx, op, topics); err != nil { // the next round tries again
				l.Logger.Debug("A change of a mirror was not made", "mirror", l.name, "change", op, "err", err)
			}
		}
		pace.Sleep(ctx, 10*time.Millisecond) // collects a burst of changes
		pace.SleepUnlessWoken(ctx, 2*l.interval(), l.changed)
	}
	for _, f := range fetchers {
		f.stop()
	}
}

// assignments says what happens to each partition that this broker leads.
type assignments struct {
	byAddress map[string]map[*partition]assignment
	waiting   map[*partition]progress
	changes   map[metadata.MirrorOp][]metadata.MirrorTopicChange
}

func (l *link) assign(image *metadata.Image) assignments {
	plan := assignments{map[string]map[*partition]assignment{}, map[*partition]progress{}, map[metadata.MirrorOp][]metadata.MirrorTopicChange{}}
	all := map[partitionID]*partition{}
	for _, t := range topicsOf(image, l.name) {
		if !t.IsMirror() {
			continue
		}
		var led []*partition
		for _, n := range l.ledPartitions(t) {
			p := l.partitions[partitionID{t.ID, n}] // only this goroutine writes the field
			if p == nil {
				p = &partition{TopicPartition: protocol.TopicPartition{Topic: t.Name, Partition: n}, ledSinceMs: l.nowMs()}
				p.sourceEnd = -1
			}
			all[partitionID{t.ID, n}], led = p, append(led, p)
			if t.Mirror.State != metadata.Mirroring || image.Mirror(l.name).Paused {
				plan.waiting[p] = progress{}
			}
		}
		if t.Mirror.State == metadata.Mirroring && !image.Mirror(l.name).Paused {
			l.assignTopic(&plan, t, led)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.partitions = all
	return plan
}

func (l *link) assignTopic(plan *assignments, t *metadata.Topic, led []*partition) {
	v, values := l.source.view.Load(), map[metadata.MirrorOp]map[int32]int64{}
	noteEveryMs := max(tombstoneLifeMs(t.Mirror.Settings)/10, l.mirror.Load().RefreshMs)
	var failed *metadata.MirrorTopicChange
	for _, p := range led {
		last, a := p.load(), assignment{localEpoch: t.Partitions[p.Partition].LeaderEpoch}
		var err error
		a.leader, err = v.leaderOf(t, p.Partition)
		if _, ok := errors.AsType[*divergence](last.err); ok && last.assignment.localEpoch == a.localEpoch {
			err = last.err
		}
		if d, ok := errors.AsType[*divergence](err); ok {
			failed = &metadata.MirrorTopicChange{Name: t.Name, Version: t.Mirror.Version, Anew: d.anew, Reason: fmt.Sprintf("in partition %d, %s", p.Partition, d.reason)}
		} else if err == nil && a.epoch >= a.localEpoch { // followers would refuse the batches
			putNested(values, metadata.RaiseEpochs, p.Partition, int64(a.epoch))
			err = fmt.Errorf("the leader epoch has to be raised above the source's, %d", a.epoch)
		}
		if err != nil {
			plan.waiting[p] = progress{assignment: a, err: err}
			continue
		}
		putNested(plan.byAddress, a.address, p, a)
		if last.currentMs-t.Mirror.Partitions[p.Partition].CurrentMs > noteEveryMs && l.isReplicated(t, p, last) {
			putNested(values, metadata.NoteCurrent, p.Partition, p.noted.currentMs)
			p.noted = checkpoint{}
		}
	}
	for op, byPartition := range values {
		plan.changes[op] = append(plan.changes[op], metadata.MirrorTopicChange{Name: t.Name, Version: t.Mirror.Version, Values: byPartition})
	}
	if failed != nil {
		plan.changes[metadata.FailTopics] = append(plan.changes[metadata.FailTopics], *failed)
	}
}

// checkpoint is a copier's currentMs, and the log end offset that justifies it.
type checkpoint struct{ currentMs, end int64 }

// isReplicated takes a checkpoint unless there is one, and reports whether the next leader is sure to have its records.
func (l *link) isReplicated(t *metadata.Topic, p *partition, last progress) bool {
	plog, err := l.leaderLogOf(t, p.Partition)
	if err != nil {
		return false
	}
	p.noted = cmp.Or(p.noted, checkpoint{last.currentMs, plog.LogEndOffset()})
	return plog.HighWatermark() >= p.noted.end
}

// throttle counts fetched bytes, and waits until the rate limit allows more.
func (l *link) throttle(ctx context.Context, size int) {
	l.limiter.Pay(ctx, int64(size), func() float64 { return float64(l.mirror.Load().BytesPerSecond) })
}
