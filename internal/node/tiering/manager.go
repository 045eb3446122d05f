package tiering

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Options of a Manager. All are required but Rand, OperatorKeys and Store, and Metadata if there is no Store.
type Options struct {
	NodeID int32
	// Store is nil on a broker that has none. Such a broker still knows the offsets of the copies, so it gives no wrong answers.
	Store        objectstore.Store
	Metadata     metadata.TieringCommands
	OperatorKeys *keys.Source // nil on a node without a key
	Logs         *log.Manager
	Settings     func() Settings // the present ones
	Logger       *slog.Logger
	Now          func() time.Time
	Rand         func() uint64 // rand.Uint64 if it is nil
}

// Settings are the broker's settings for tiered storage; see docs/reference/config.md.
type Settings struct {
	TaskInterval, CopyInterval, VerifyDelay           time.Duration
	CheckpointInterval, SnapshotInterval, DeleteDelay time.Duration
	CopyRate, FetchRate                               int64 // bytes a second; 0 is no limit
	CopyThreads, ReaderThreads                        int
	DeleteOlderGenerations                            bool
	CacheBytes                                        int64
}

// Manager is the tiered storage of one broker. Its methods may be called from any goroutine, unless they say otherwise.
type Manager struct {
	Copies, Fetches, Deletes Traffic

	opts    Options
	started time.Time
	image   atomic.Pointer[metadata.Image]
	// untieredVersion is that of an image without a tiered topic, so that an idle broker does not search again.
	untieredVersion atomic.Int64

	cancel  context.CancelFunc
	ctx     context.Context // of the downloads that reads start
	running sync.WaitGroup

	keyChanged chan struct{} // wakes the task that writes checkpoints; has room for one

	leaderships map[metadata.PartitionID]*leadership // used only by CopyOnce
	writers     sync.Pool                            // of *objectWriter
	copyPace    pace.Limiter

	blocks, indexes *cache
	readers         chan struct{} // has an element for each download under way
	fetchPace       pace.Limiter

	mu       sync.Mutex
	failures map[string]Failure
}

// Traffic counts one kind of requests to the store.
type Traffic struct{ Requests, Errors, Bytes atomic.Int64 }

func (t *Traffic) count(size int64, err error) {
	if t.Requests.Add(1); err != nil {
		t.Errors.Add(1)
	} else {
		t.Bytes.Add(size)
	}
}

// ErrNoStore is the result of all work on a broker that has no store.
var ErrNoStore = errors.New("this broker has no object store: set barnabas.remote.storage.url")

// New returns a manager, and connects the logs to it. It starts no goroutine. The caller passes each image to Apply.
func New(opts Options) *Manager {
	if opts.Rand == nil {
		opts.Rand = rand.Uint64
	}
	s := opts.Settings()
	m := &Manager{opts: opts, started: opts.Now(), failures: map[string]Failure{}, readers: make(chan struct{}, max(1, s.ReaderThreads))}
	m.keyChanged = make(chan struct{}, 1)
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.indexes = newCache(s.CacheBytes/16, m.running.Go)
	m.blocks = newCache(s.CacheBytes-s.CacheBytes/16, m.running.Go)
	m.image.Store(metadata.EmptyImage())
	opts.Logs.SetRemote(m)
	return m
}

// Apply takes a new image. It must come before the logs get their roles from that image.
func (m *Manager) Apply(_ *metadata.Delta, image *metadata.Image) {
	if old := m.image.Swap(image); old.OperatorKey() == image.OperatorKey() {
		return
	}
	// A restore needs the old key until the store has a checkpoint with the new one.
	select {
	case m.keyChanged <- struct{}{}:
	default:
	}
}

// Run does the background work until ctx ends. The broker must be serving.
func (m *Manager) Run(ctx context.Context) {
	if m.opts.Store == nil {
		return
	}
	s := m.opts.Settings()
	select {
	case <-m.keyChanged: // the first checkpoint follows anyway
	default:
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { m.repeat(ctx, "copy", s.TaskInterval, nil, m.CopyOnce) })
	tasks.Go(func() { m.repeat(ctx, "copy of compacted topics", s.SnapshotInterval, nil, m.CopyWholeOnce) })
	tasks.Go(func() { m.repeat(ctx, "checkpoint", s.CheckpointInterval, m.keyChanged, m.WriteMetadataSnapshot) })
	tasks.Go(func() { m.repeat(ctx, "deletion", s.TaskInterval, nil, m.CollectGarbage) })
}

// Close ends the downloads that reads have started, and waits for them. Run must have returned, and no read may be under way or
// follow.
func (m *Manager) Close() {
	m.cancel()
	m.running.Wait()
}

// repeat calls step until ctx ends. It pauses for interval unless step has more to do. wake ends a pause, and may be nil.
func (m *Manager) repeat(ctx context.Context, task string, interval time.Duration, wake <-chan struct{},
	step func(context.Context) (more bool, err error)) {
	for {
		more, err := step(ctx)
		if ctx.Err() != nil {
			return
		}
		m.report(task, err)
		if more {
			continue
		}
		pause := interval
		if err != nil {
			pause = min(interval, m.opts.Settings().TaskInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-wake:
		case <-time.After(pause):
		}
	}
}

// Failure is a task whose last run has failed.
type Failure struct {
	Task        string    // such as "copy" or "read"
	Since, Last time.Time // the first and the last of the failures in a row
	Err         error     // the last one
}

// Failures returns the tasks that fail, in no order.
func (m *Manager) Failures() (all []Failure) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, f := range m.failures {
		all = append(all, f)
	}
	return all
}

// report notes the result of a task, and logs the first failure in a row.
func (m *Manager) report(task string, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err == nil || m.ctx.Err() != nil {
		delete(m.failures, task)
		return
	}
	f, isKnown := m.failures[task]
	isKnown = isKnown && !f.isStale(m.opts.Now())
	if f.Task, f.Last, f.Err = task, m.opts.Now(), err; !isKnown {
		f.Since = f.Last
		m.opts.Logger.Warn("Work with the object store has failed, and will be tried again", "task", task, "err", err)
	}
	m.failures[task] = f
}

func idOf(l *log.Log) metadata.PartitionID {
	return metadata.PartitionID{TopicID: l.TopicID(), Partition: l.Partition().Partition}
}

// remoteLog returns the remote log of a tiered partition, and an empty one for any other.
func (m *Manager) remoteLog(p metadata.PartitionID) metadata.RemoteLog {
	if l := m.image.Load().RemoteLog(p); !l.IsWhole {
		return l
	}
	return metadata.RemoteLog{PartitionID: p}
}
