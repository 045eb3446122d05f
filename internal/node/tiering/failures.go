package tiering

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	failureGracePeriod = time.Minute     // a task that fails for less time is no incident
	hangTimeout        = 5 * time.Minute // longer than all tries of one call of the store
	readFailureLife    = 2 * time.Minute // longer than all tries of a read from a store that hangs

	readTask = "read" // stands for the downloads of all consumers
)

var errHangs = errors.New("the task has made no progress for five minutes")

// Failure is a task whose last run has failed, or that hangs.
type Failure struct {
	Task        string    // such as "upload" or "read"
	Since, Last time.Time // the first and the last of the failures in a row
	Err         error     // the last one
}

// isStale reports whether a failure says nothing about the present. Only consumers repeat a read, and they may have
// left.
func (f Failure) isStale(now time.Time) bool {
	return f.Task == readTask && now.Sub(f.Last) > readFailureLife
}

// isLasting reports whether a failure needs an operator. Reads must have failed over a whole failureGracePeriod, because a
// single failed read may never be repeated. A rejected ownership that no retry can fix counts at once.
func (f Failure) isLasting(now time.Time) bool {
	if f.Task == readTask {
		return !f.isStale(now) && f.Last.Sub(f.Since) >= failureGracePeriod
	}
	rejection, isRejection := errors.AsType[ownership](f.Err)
	return now.Sub(f.Since) >= failureGracePeriod || (isRejection && rejection.needsOperator())
}

// taskRun is one pass of a task. Its context has it, so that each response of the store counts as progress.
type taskRun struct {
	now      func() time.Time
	progress atomic.Pointer[time.Time]
}

type taskRunKey struct{}

// noteProgress notes the end of a call of the store, unless that has failed.
func noteProgress(ctx context.Context, err error) error {
	if run, _ := ctx.Value(taskRunKey{}).(*taskRun); run != nil && err == nil {
		run.progress.Store(new(run.now()))
	}
	return err
}

// watchedStore notes the progress of the tasks that call it.
type watchedStore struct{ store objectstore.Store }

func (s watchedStore) Put(ctx context.Context, key string, body []byte) error {
	return noteProgress(ctx, s.store.Put(ctx, key, body))
}

func (s watchedStore) Read(ctx context.Context, key string, pos int64, dst []byte) error {
	return noteProgress(ctx, s.store.Read(ctx, key, pos, dst))
}

func (s watchedStore) Scan(ctx context.Context, prefix string, visit func(objectstore.Object) error) error {
	return s.store.Scan(ctx, prefix, func(o objectstore.Object) error { return noteProgress(ctx, visit(o)) })
}

func (s watchedStore) Delete(ctx context.Context, key string) error {
	return noteProgress(ctx, s.store.Delete(ctx, key))
}

// runWatched runs one pass of a task, and reports its result. A failure counts from the last progress.
// A pass that the end of ctx has interrupted is not reported, so a stop logs no failure.
func (m *Manager) runWatched(ctx context.Context, task string, pass step) (more bool, err error) {
	run := &taskRun{now: m.opts.Now}
	run.progress.Store(new(run.now()))
	began := tenureOf(m.image.Load())
	m.mu.Lock()
	m.runs[task] = run
	m.mu.Unlock()

	more, err = pass(context.WithValue(ctx, taskRunKey{}, run))

	m.mu.Lock()
	delete(m.runs, task)
	m.mu.Unlock()
	if ctx.Err() == nil && tenureOf(m.image.Load()) == began {
		m.report(task, *run.progress.Load(), err)
	}
	return more, err
}

// tenure changes when the cluster takes a store over or leaves it. Earlier failures then say nothing about the present.
type tenure struct {
	generation int32
	state      metadata.BucketState
}

func tenureOf(image *metadata.Image) tenure {
	b := image.BucketOwnership()
	return tenure{generation: b.Generation, state: b.State}
}

func (m *Manager) forgetFailures() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.failures)
}

// report notes the result of a task that has made no progress since a time. It logs the first failure in a row.
// A success ends the row. All downloads share one task, so one that succeeds also ends the failures of other
// partitions. Lost records have an incident of their own.
func (m *Manager) report(task string, since time.Time, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil || m.ctx.Err() != nil {
		delete(m.failures, task)
		return
	}
	now := m.opts.Now()
	f, isKnown := m.failures[task]
	if !isKnown || f.isStale(now) {
		f = Failure{Task: task, Since: since}
		if !errors.Is(err, awaitsClaim) { // that is a part of each first start
			m.opts.Logger.Warn("work with the object store has failed, and will be tried again",
				"task", task, "err", err)
		}
	}
	f.Last, f.Err = now, err
	m.failures[task] = f
}

// LastingFailures returns the failures that need an operator, in no order. A broker without a store has one while a
// topic is tiered.
func (m *Manager) LastingFailures() []Failure {
	if m.opts.Store == nil && m.hasTieredTopic() {
		return []Failure{{Task: "upload", Err: ErrNoStore}}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.opts.Now()
	all := maps.Clone(m.failures)
	// A pass that hangs never reports, so it is found by the time of its last progress.
	for task, run := range m.runs {
		if since := *run.progress.Load(); all[task].Err == nil && now.Sub(since) >= hangTimeout {
			all[task] = Failure{Task: task, Since: since, Last: now, Err: errHangs}
		}
	}
	return slices.DeleteFunc(slices.Collect(maps.Values(all)), func(f Failure) bool { return !f.isLasting(now) })
}

func (m *Manager) hasTieredTopic() bool {
	image := m.image.Load()
	if m.untieredVersion.Load() == image.Version() {
		return false
	}
	if slices.ContainsFunc(image.ConfigNames(metadata.TopicResource), image.IsTiered) {
		return true
	}
	m.untieredVersion.Store(image.Version())
	return false
}
