package mirror

import (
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
)

const (
	// minRefreshInterval limits how often errors make a link read the source's metadata.
	minRefreshInterval = 200 * time.Millisecond
	// settingsIntervals is the number of rounds after which settings and ACLs are read again. They change rarely, and
	// cost the source more than its list of topics.
	settingsIntervals = 6
)

// The tasks of a link that can fail. Each completes the sentence "It cannot ...".
const (
	reachSource = "reach the source"
	copyTopics  = "copy topics"
	copyACLs    = "copy ACLs"
	copyOffsets = "copy the offsets of groups"
)

// link is one mirror on this broker. Lock order: committing, mu, partition.mu.
//
// It has six goroutines, besides its fetchers:
//
//   - refreshLoop reads the source's metadata, and on one broker copies topics and ACLs;
//   - assignLoop starts and stops the fetchers;
//   - groupLoop copies the offsets of groups;
//   - one limitLoop lets changelogs advance, and one the topics that have positions;
//   - startLoop lets log start offsets advance.
//
// They do not wait for each other, so a source that rejects one kind of request stops one of them only. All that must
// survive a restart is in the metadata and in the logs.
type link struct {
	*Service
	name   string
	source *source
	stop   func()
	mirror atomic.Pointer[metadata.Mirror]
	image  atomic.Pointer[metadata.Image] // the replicas have applied it; it may be newer than Service.Image

	changed   chan struct{}          // wakes assignLoop
	stale     chan struct{}          // wakes refreshLoop
	limitsDue map[rank]chan struct{} // each wakes a limitLoop

	hurriesUntilNs atomic.Int64 // Unix time; see hurry

	limiter pace.Limiter // for the bytes of all fetchers
	// hasStartWaiting says that a log start offset waits for offsetsReadMs to rise; see startLoop.
	hasStartWaiting atomic.Bool
	offsetsReadMs   atomic.Int64

	// committing is held from the look at a topic's state to the commit of its offsets. So no commit that began before
	// a switch can follow the step that lowers the offsets.
	committing sync.Mutex
	shares     map[string]copiedShare // guarded by committing

	mu            sync.Mutex
	partitions    map[partitionID]*partition // replaced whole, as are the next three
	skipped       map[string]string          // why topics of the source are not created or updated
	groups        map[string]mirrorapi.Group // written only with committing held too
	groupSettings map[string]described
	lastOffsets   map[string]map[string][]sourceOffset // by topic and group; replaced whole
	aclVersions   map[string]int64                     // of the topics, at the last syncACLs; replaced whole
	unmatched     map[string]bool                      // principalMap.unmatched at that time; replaced whole
	aclProblems   aclProblems                          // at that time
	lastRound     completeRound
	failures      map[string]failure // by task
	holds         map[rank]hold      // by what waits
	// skippedAt has, by topic, when a log here last passed offsets that the source had removed.
	skippedAt map[string]time.Time
}

// failure is the last error of a task, and when the task began to fail.
type failure struct {
	text  string
	since time.Time
}

// startLink starts the goroutines of a mirror. link.stop ends them, and closes their connections.
func (s *Service) startLink(ctx context.Context, image *metadata.Image, m *metadata.Mirror) *link {
	l := &link{Service: s, name: m.Name, source: s.newSource(m),
		changed: make(chan struct{}, 1), stale: make(chan struct{}, 1),
		limitsDue: map[rank]chan struct{}{changelogsRank: make(chan struct{}, 1), positionsRank: make(chan struct{}, 1)},
		shares:    map[string]copiedShare{}, failures: map[string]failure{}, holds: map[rank]hold{},
		skippedAt: map[string]time.Time{}}
	l.image.Store(image)
	l.mirror.Store(m)
	stop := spawn(ctx, l.assignLoop, l.refreshLoop, l.groupLoop, l.startLoop,
		func(ctx context.Context) { l.limitLoop(ctx, changelogsRank) },
		func(ctx context.Context) { l.limitLoop(ctx, positionsRank) })
	l.stop = func() {
		stop()
		l.source.close()
	}
	return l
}

// follow passes a newer image to the link. Its mirror has the same source and login.
func (l *link) follow(image *metadata.Image, m *metadata.Mirror) {
	l.logStateChanges(l.image.Load(), image)
	l.image.Store(image)
	old := l.mirror.Swap(m)
	signal(l.changed)
	if m != old {
		signal(l.stale)
	}
}

// logStateChanges writes a line for each topic that has another state than before. That of a switch says where the
// copied batches end, which an operator needs long after the command's output is gone.
func (l *link) logStateChanges(before, after *metadata.Image) {
	for _, t := range topicsOf(after, l.name) {
		old := before.TopicByID(t.ID)
		if old == nil || (old.Mirror != nil && old.Mirror.Version == t.Mirror.Version) {
			continue
		}
		logger := l.Logger.With("mirror", l.name, "topic", t.Name, "state", t.Mirror.State)
		var ends, sourceEnds []int64
		var aborted int32
		for _, p := range t.Mirror.Partitions {
			ends = append(ends, p.End)
			sourceEnds = append(sourceEnds, p.Loss.SourceEnd)
			aborted += p.Loss.Aborted
		}
		switch {
		case t.IsMirror():
			logger.Info("a mirror topic has a new state", "reason", t.Mirror.Reason)
		case t.Mirror.Planned:
			logger.Info("a mirror topic was promoted", "ends", ends)
		default:
			logger.Warn("a mirror topic was failed over", "ends", ends, "sourceEnds", sourceEnds, "abortedTransactions", aborted)
		}
	}
}

// interval returns the length of a round.
func (l *link) interval() time.Duration {
	return time.Duration(l.mirror.Load().RefreshMs) * time.Millisecond
}

// note keeps the outcome of a task for the status. The text of err must name no topic and no group, because it is not
// filtered.
//
// The time of the first failure stays until the task succeeds. An incident opens only when that is old enough.
func (l *link) note(task string, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		delete(l.failures, task)
		return
	}
	f, ok := l.failures[task]
	if !ok {
		f.since = time.Now()
	}
	f.text = describe(err)
	l.failures[task] = f
}

// failingSince returns since when a task has been failing, or the zero time.
func (l *link) failingSince(task string) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failures[task].since
}

// ledNow returns the read-only partitions that this broker led at the last pass of assignLoop. The map does not change.
func (l *link) ledNow() map[partitionID]*partition {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.partitions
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
	return firstRejection(l.change(ctx, changeOf(op, l.name, topics)))
}

// firstRejection makes one error of the results of Service.change.
func firstRejection(rejected map[string]string, err error) error {
	if err != nil || len(rejected) == 0 {
		return err
	}
	topic := sortedKeys(rejected)[0]
	return fmt.Errorf("%s: %s", topic, rejected[topic])
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// refreshLoop reads the source's metadata, and does the work of the broker in charge.
//
// Every broker needs the source's leaders for its own fetchers. A fetcher that gets an error wakes the loop, because
// the leader may have moved.
func (l *link) refreshLoop(ctx context.Context) {
	var settingsAt time.Time
	for ctx.Err() == nil {
		if !l.mirror.Load().Paused {
			withSettings := time.Since(settingsAt) >= settingsIntervals*l.interval()
			isDone := l.refresh(ctx, withSettings)
			if isDone && withSettings {
				settingsAt = time.Now()
			}
		}
		_ = pace.Sleep(ctx, min(l.interval(), minRefreshInterval))
		_ = pace.SleepUnlessWoken(ctx, l.interval()-minRefreshInterval, l.stale)
	}
}

// refresh is one round of refreshLoop. It reports whether this broker has done the work of the one in charge.
func (l *link) refresh(ctx context.Context, withSettings bool) bool {
	v, err := l.source.refresh(ctx, false)
	l.note(reachSource, err)
	signal(l.changed)
	if !l.InCharge() {
		l.setSkipped(nil)
		l.note(copyTopics, nil)
		l.note(copyACLs, nil)
		l.setACLProblems(nil)
		return false
	}
	if err != nil {
		return false
	}

	// This broker is in charge, and the view is fresh.
	skipped, err := l.syncTopics(ctx, v, withSettings)
	if len(skipped) > 0 {
		err = errors.New("some topics of the source cannot be created or updated here")
	}
	l.note(copyTopics, err)
	if withSettings || l.areACLsDue() {
		l.note(copyACLs, l.syncACLs(ctx, v))
	}
	l.watchPromoted(ctx, v)
	// New topics wait until all brokers have the newest metadata, which usually takes less than a round.
	if l.mirror.Load().Barrier > 0 && time.Since(l.failingSince(copyTopics)) < requestTimeout {
		signal(l.stale)
	}
	return true
}

// throttle counts fetched bytes, and waits until the rate limit allows more.
//
// All fetchers of this broker share the limit. A response is paid for after it has come, so the first one is never held
// back.
func (l *link) throttle(ctx context.Context, size int) {
	_ = l.limiter.Pay(ctx, int64(size), func() float64 { return float64(l.mirror.Load().BytesPerSecond) })
}
