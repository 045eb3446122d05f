package tiering

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// Options of a Manager. Store, OperatorKeys and Rand may be nil. Without a Store, so may Metadata and Cluster.
type Options struct {
	NodeID int32
	// Store is nil on a broker that has none. Such a broker still knows the remote logs, so its responses are never wrong.
	Store        objectstore.Store
	Metadata     metadata.TieringCommands
	Cluster      Cluster
	OperatorKeys *keys.Source // nil on a node without a key
	Logs         *log.Manager
	Settings     func() Settings // the present ones
	Logger       *slog.Logger
	Now          func() time.Time
	Rand         func() uint64 // rand.Uint64 if it is nil
	// Compresses reports whether new remote segments of a topic are compressed. If it is nil, none are.
	Compresses func(image *metadata.Image, topic protocol.UUID) bool
	// Scheduler lets waiting requests in between the steps of busy work. It may be nil.
	Scheduler *timeslice.Scheduler
	// Memory bounds uploads, merges and the verification of objects. It may be nil.
	Memory *mempool.Budget
}

// Cluster is what a manager asks about the partitions of other brokers. Any goroutine may call it.
type Cluster interface {
	// TopicConfig returns the settings of a topic with these overrides.
	TopicConfig(overrides map[string]string) *log.Config
	// HighWatermarks asks the leaders of partitions. It leaves out those that are empty.
	HighWatermarks(context.Context, []protocol.TopicPartition) (map[protocol.TopicPartition]int64, error)
}

// Settings are the broker's settings for tiered storage; see docs/reference/config.md.
// CacheBytes, ReaderThreads and CopyThreads size the caches and the downloads in New, and Run reads the pauses of its tasks once.
// All else is read when it is used.
type Settings struct {
	TaskInterval       time.Duration // between two passes of a task
	CopyInterval       time.Duration // between two uploads from an active segment
	BackupInterval     time.Duration // between two uploads of a compacted partition
	CheckpointInterval time.Duration // between two metadata snapshots
	CheckInterval      time.Duration // between two comparisons of a partition with the store
	VerifyDelay        time.Duration // for so long after its upload, a store may still lose an object
	DeleteDelay        time.Duration // for so long at least, garbage stays in the store

	CopyRate, FetchRate        int64 // bytes a second; 0 is no limit
	CopyThreads, ReaderThreads int
	DeleteOlderGenerations     bool
	CacheBytes                 int64
}

// Manager is the tiered storage of one broker. Any goroutine may call its methods. Each of the seven steps that Run
// repeats may be called by only one goroutine at a time.
//
// The tasks take no lock for their work. Each works from an immutable image, and the controller orders their changes.
type Manager struct {
	Copies, Fetches, Deletes Traffic

	opts    Options
	started time.Time
	image   atomic.Pointer[metadata.Image] // never nil; two loads may give different images
	// untieredVersion is that of an image without a tiered topic, so that an idle broker does not search again.
	untieredVersion atomic.Int64

	cancel  context.CancelFunc
	ctx     context.Context // of the downloads that reads start
	running sync.WaitGroup  // those downloads

	keyChanged chan struct{} // wakes the task that writes metadata snapshots; has room for one

	pieces   compress.Pieces
	copyPace pace.Limiter
	damaged  damagedFrames
	failed   failedReads

	// Verification has memory of its own, so that local files can be deleted while uploads wait for their rate.
	uploading, verifying objectMemory
	// The idle writers. A small upload must not take large buffers, because the next large upload would allocate further ones.
	smallWriters, fullWriters freelist.List[*segmentWriter]
	fullBuffers               freelist.List[[]byte] // empty ones, for verifyObject

	// For reads. Indexes have a cache of their own, so that the much larger blocks do not evict them.
	blocks, indexes *cache
	windows         windowCache
	visits          visitLog
	readers         chan struct{} // has an element for each download under way
	fetchPace       pace.Limiter

	// Each of these belongs to one task.
	settling       settling                    // UploadOnce
	leaderSettling settling                    // TrimLeadersOnce
	spareSettling  settling                    // FreeDiskOnce
	asideMarks     map[log.OldLog]downloadMark // FreeDiskOnce
	backupTick     time.Time                   // BackUpOnce: the time since which each backup is due
	gc             gcState                     // CollectGarbage

	mu          sync.Mutex // a leaf lock
	leaderships map[metadata.PartitionID]*leadership
	failures    map[string]Failure  // by task
	runs        map[string]*taskRun // by task; those under way
}

// Traffic counts one kind of requests to the store.
type Traffic struct{ Requests, Errors, Bytes atomic.Int64 }

func (t *Traffic) count(size int64, err error) {
	t.Requests.Add(1)
	if err != nil {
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
	if opts.Store != nil {
		opts.Store = watchedStore{opts.Store}
	}
	s := opts.Settings()
	m := &Manager{
		opts:       opts,
		started:    opts.Now(),
		keyChanged: make(chan struct{}, 1),
		readers:    make(chan struct{}, downloadsPerReader*max(1, s.ReaderThreads)),
		asideMarks: map[log.OldLog]downloadMark{},
		failures:   map[string]Failure{},
		runs:       map[string]*taskRun{},
	}
	if opts.Store != nil {
		m.uploading = newObjectMemory(opts.Memory.Open(mempool.Objects), math.MaxInt64)
		m.verifying = newObjectMemory(opts.Memory.Open(mempool.Objects), int64(max(1, s.CopyThreads/2))*maxObjectSize)
	}
	m.ctx, m.cancel = context.WithCancel(context.Background())
	m.indexes, m.blocks = newCache(0, m.running.Go), newCache(0, m.running.Go)
	m.ResizeCaches(s.CacheBytes)
	m.image.Store(metadata.EmptyImage())
	opts.Logs.SetRemote(m)
	return m
}

// ResizeCaches sets the memory for reads, and returns how much they hold afterwards. Any goroutine may call it.
func (m *Manager) ResizeCaches(limitBytes int64) (heldBytes int64) {
	return m.indexes.resize(limitBytes/16) + m.blocks.resize(limitBytes-limitBytes/16)
}

// Apply takes a new image. It must come before the logs get their roles from that image.
// A new leader then knows all remote segments of the old one before it takes a record.
func (m *Manager) Apply(_ *metadata.Delta, image *metadata.Image) {
	old := m.image.Swap(image)
	if tenureOf(old) != tenureOf(image) {
		m.forgetFailures()
	}
	if old.OperatorKey() == image.OperatorKey() {
		return
	}
	// A restore needs the old key until the store has a metadata snapshot with the new one.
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
	case <-m.keyChanged: // the first snapshot follows anyway
	default:
	}
	var tasks sync.WaitGroup
	defer tasks.Wait()
	tasks.Go(func() { m.repeat(ctx, "upload", s.TaskInterval, nil, m.UploadOnce) })
	tasks.Go(func() { m.repeat(ctx, "local retention of leaders", s.TaskInterval, nil, m.TrimLeadersOnce) })
	tasks.Go(func() { m.repeat(ctx, "local retention", s.TaskInterval, nil, m.FreeDiskOnce) })
	tasks.Go(func() { m.repeat(ctx, "backup", min(s.TaskInterval, s.BackupInterval), nil, m.BackUpOnce) })
	tasks.Go(func() { m.repeat(ctx, "maintenance", s.TaskInterval, nil, m.MaintainOnce) })
	tasks.Go(func() { m.repeat(ctx, "checkpoint", s.CheckpointInterval, m.keyChanged, m.WriteMetadataSnapshot) })
	tasks.Go(func() { m.repeat(ctx, "deletion", s.TaskInterval, nil, m.CollectGarbage) })
}

// Close ends the downloads that reads have started, and waits for them. Run must have returned, and no read may be
// under way or follow.
func (m *Manager) Close() {
	m.cancel()
	m.running.Wait()
}

// step is one pass of a task. It reports whether more work is due at once.
type step func(context.Context) (more bool, err error)

// repeat calls pass until ctx ends. It pauses for interval unless more is due. wake ends a pause, and may be nil.
func (m *Manager) repeat(ctx context.Context, task string, interval time.Duration, wake <-chan struct{}, pass step) {
	for {
		more, err := m.runWatched(ctx, task, pass)
		if ctx.Err() != nil {
			return
		}
		if more {
			continue
		}
		pause := interval
		if err != nil {
			// A task with a long interval tries again sooner.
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

// random returns a number that is not negative.
func (m *Manager) random() int64 { return int64(m.opts.Rand() >> 1) }

// hasPassed reports whether d has passed since a time of this process. A clock that was set back ends the wait.
func (m *Manager) hasPassed(d time.Duration, since time.Time) bool {
	elapsed := m.opts.Now().Sub(since)
	return elapsed >= d || elapsed < 0
}

func idOf(l *log.Log) metadata.PartitionID {
	return metadata.PartitionID{TopicID: l.TopicID(), Partition: l.Partition().Partition}
}

// remoteLog returns the remote log of a tiered partition, and an empty one for any other.
// So a backup is never taken for records that clients can read, or that may leave the disk.
func (m *Manager) remoteLog(p metadata.PartitionID) metadata.RemoteLog {
	if l := m.image.Load().RemoteLog(p); l.Backup == nil {
		return l
	}
	return metadata.RemoteLog{PartitionID: p}
}
