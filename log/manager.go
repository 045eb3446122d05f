package log

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// ManagerOptions are the options of OpenManager. A zero field selects the default, which the field's comment gives last.
type ManagerOptions struct {
	Dirs   []string // log.dirs; at least one
	Config *Config  // settings for topics without overrides; DefaultConfig()
	// ConfigOf returns the settings of a topic. If ConfigOf is nil or returns nil, Config is used.
	ConfigOf      func(topic string) *Config
	ClusterID     string               // checked against meta.properties and written to it; "" uses the stored id or a new one
	NodeID        int32                // checked and written like ClusterID; negative uses the stored id or 0
	ZooKeeper     bool                 // the metadata is in ZooKeeper, so new meta.properties files get version 0
	IdentifyLater bool                 // meta.properties is written by Identify, not by OpenManager
	ProducerState *ProducerStateConfig // by default, producer ids expire after a day
	// Cleaner configures compaction; nil turns it off. The manager sets its Dirs, Logs, FS, Now, ExpiryTime, OnDirFailure and OnIdle,
	// and its Logger if that is nil.
	Cleaner *CleanerOptions

	RecoveryThreads         int           // num.recovery.threads.per.data.dir; as many as there are processors
	RetentionInterval       time.Duration // log.retention.check.interval.ms; 5 min
	FlushCheckInterval      time.Duration // log.flush.scheduler.interval.ms; Forever
	CheckpointInterval      time.Duration // log.flush.offset.checkpoint.interval.ms; 1 min
	StartCheckpointInterval time.Duration // log.flush.start.offset.checkpoint.interval.ms; 1 min
	WatermarkInterval       time.Duration // replica.high.watermark.checkpoint.interval.ms; 5 s
	ProgressInterval        time.Duration // the longest time between progress notes, see datadir.Progress; 1 s
	ProducerExpirationCheck time.Duration // producer.id.expiration.check.interval.ms; 10 min
	// Overdue is how long a write may take before its disk counts as hanging. If it is 0, disks are not probed; see datadir.Probe.
	Overdue time.Duration
	// DelayWindow is the time that [DiskProgress.Delay] covers. It is required with Overdue.
	DelayWindow time.Duration
	// MaxOpenSegments limits the open segments across all logs. The default is that of segment.OpenLimit.
	MaxOpenSegments int
	// Memory is the node's memory; by default a budget of its own.
	Memory *mempool.Budget
	// MaxProducers limits the producers remembered across all logs. The default is as many as fit in their pool.
	MaxProducers int
	// MaxSegments is the number of segments in all logs from which small ones are no longer rolled. The default is as many
	// as fit in their pool.
	MaxSegments     int
	repeatable      bool                                  // for tests
	sharedSyncFrom  int                                   // for tests
	journalFileSize int64                                 // for tests
	evictsNothing   bool                                  // a start on a full disk keeps the logs of deleted topics; see ApplyJournal
	NoBackground    bool                                  // tests call the Run… methods themselves
	OnDirFailure    func(dir string, err error, left int) // left is how many directories are still in use; must not block

	FS     FS                  // the operating system's files
	BootID string              // changes when the page cache is lost; the kernel's boot id
	Now    func() time.Time    // time.Now
	Rand   func(n int64) int64 // a number from 0 up to, not including, n; math/rand
	Logger *slog.Logger        // by default, output is discarded
	// ExpiryTime gives [Manager.ExpiryTime], and must not block. The default is Now.
	ExpiryTime func() time.Time
}

func (o *ManagerOptions) setDefaults() {
	o.Config = cmp.Or(o.Config, DefaultConfig())
	if o.ProducerState == nil {
		o.ProducerState = &ProducerStateConfig{}
		o.ProducerState.ExpirationMs.Store((24 * time.Hour).Milliseconds())
	}
	o.RecoveryThreads = positiveOr(o.RecoveryThreads, runtime.GOMAXPROCS(0))
	o.RetentionInterval = positiveOr(o.RetentionInterval, 5*time.Minute)
	o.FlushCheckInterval = positiveOr(o.FlushCheckInterval, Forever)
	o.CheckpointInterval = positiveOr(o.CheckpointInterval, time.Minute)
	o.StartCheckpointInterval = positiveOr(o.StartCheckpointInterval, time.Minute)
	o.WatermarkInterval = positiveOr(o.WatermarkInterval, 5*time.Second)
	o.ProgressInterval = positiveOr(o.ProgressInterval, time.Second)
	o.ProducerExpirationCheck = positiveOr(o.ProducerExpirationCheck, 10*time.Minute)
	if o.Memory == nil {
		o.Memory = mempool.New(0)
	}
	if o.MaxOpenSegments <= 0 {
		descriptors, _, err := platform.OpenFileLimit()
		if err != nil {
			descriptors = segment.AssumedOpenFileLimit
		}
		o.MaxOpenSegments = segment.OpenLimit(descriptors, o.Memory.LimitBytes())
	}
	o.FS = env.OrOS(o.FS)
	if o.BootID == "" {
		o.BootID = env.SystemBootID()
	}
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.ExpiryTime == nil {
		o.ExpiryTime = o.Now
	}
	if o.Rand == nil {
		o.Rand = rand.Int64N
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
}

func positiveOr[T int | time.Duration](value, otherwise T) T { return cmp.Or(max(value, 0), otherwise) }

// Manager owns the data directories of a broker and all logs in them.
type Manager struct {
	// Constant after open.
	opts            ManagerOptions
	env             *datadir.Env
	node            *replica.Shared
	dirs            []*dataDir
	clusterID       string
	nodeID          int32
	wasClean        bool
	wereAllDirsUsed bool  // false if a data directory was new or offline at the start
	stoppedEpoch    int64 // the broker epoch in the markers of the last clean shutdown, -1 if there is none

	brokerEpoch atomic.Int64             // see SetBrokerEpoch
	cordoned    atomic.Pointer[[]string] // paths; see Cordon

	keptMu         sync.Mutex  // held while a kept log is listed or taken
	keptHolds      []keptHold  // guarded by keptMu; see HoldKept
	holdsFoundLogs atomic.Bool // see ReleaseKept

	checkRate        atomic.Int64 // see SetCheckRate
	checkRateChanged chan struct{}

	segmentCount       int // segments at the last count, plus the rolls since; used by RunSegmentLimit alone
	hasCountedSegments bool

	changing sync.Mutex // held while logs are created, swapped or deleted; taken before the locks of a log

	mu         sync.RWMutex
	logs       map[protocol.TopicPartition]*Log
	futures    map[protocol.TopicPartition]*Log
	broken     map[protocol.TopicPartition]*brokenLog // logs that could not be loaded
	absent     map[protocol.TopicPartition]*brokenLog // missing logs that had records, see findMissingLogs
	duplicates []duplicateLogs                        // partitions with two logs; used only during startup
	absentDirs []protocol.UUID                        // see SetAbsentDirs

	cancel context.CancelFunc // ends the background work
	kick   chan struct{}      // wakes the background loop when something is to be deleted
}

// OpenManager locks the data directories, checks or writes their meta.properties, and loads their logs. It recovers
// logs that were not closed, and syncs them. A directory that fails goes offline. OpenManager returns an error only if all directories
// fail, or if one is in use by another process or belongs to another broker.
func OpenManager(ctx context.Context, opts ManagerOptions) (*Manager, error) {
	opts.setDefaults()
	m := &Manager{
		opts: opts, nodeID: opts.NodeID, clusterID: opts.ClusterID,
		logs: make(map[protocol.TopicPartition]*Log), futures: make(map[protocol.TopicPartition]*Log),
		broken: make(map[protocol.TopicPartition]*brokenLog), absent: make(map[protocol.TopicPartition]*brokenLog),
		kick: make(chan struct{}, 1), checkRateChanged: make(chan struct{}, 1),
	}
	m.env = &datadir.Env{FS: opts.FS, Logger: opts.Logger, Now: opts.Now, ExpiryTime: opts.ExpiryTime, Rand: opts.Rand, BootID: opts.BootID,
		Overdue: opts.Overdue, DelayWindow: opts.DelayWindow, NoBackground: opts.NoBackground, SharedSyncFrom: opts.sharedSyncFrom, OnDirFailure: m.onDirFailure}
	m.node = &replica.Shared{
		Files: segment.NewShared(m.env, opts.MaxOpenSegments), Limit: replay.NewLimit(m.env, opts.ProducerState, opts.Memory, opts.MaxProducers),
		Codecs: limit.NewWorkPool(opts.Memory.Open(mempool.Codecs)), DoubtedSegments: make(chan replica.DoubtedSegment, replica.MaxDoubtedSegments),
	}
	m.brokerEpoch.Store(-1)
	if err := m.open(ctx); err != nil {
		for _, d := range m.dirs {
			d.Unlock()
		}
		return nil, err
	}
	return m, nil
}

// MaxOpenSegments returns how many file descriptors the segments of all logs may take.
func (m *Manager) MaxOpenSegments() int { return m.opts.MaxOpenSegments }

func (m *Manager) open(ctx context.Context) error {
	if len(m.opts.Dirs) == 0 {
		return errors.New("no data directory is configured")
	}
	seen := make(map[string]bool)
	for _, path := range m.opts.Dirs {
		absolute, err := filepath.Abs(path)
		if err != nil {
			return err
		}
		if seen[absolute] {
			return fmt.Errorf("data directory %s is named twice", path)
		}
		seen[absolute] = true
		m.dirs = append(m.dirs, newDataDir(m, path))
	}
	for _, d := range m.dirs {
		if err := d.CreateAndLock(); errors.As(err, new(*InUseError)) {
			return err
		}
	}
	if err := m.checkMetaProperties(); err != nil {
		return err
	}
	loads, err := m.load(ctx)
	if err != nil {
		return err
	}
	m.resolveDuplicates()
	if err := m.makeCleaner(); err != nil {
		return err
	}
	m.env.RunningSince = m.opts.Now()
	m.env.Running.Store(true)
	if !m.opts.evictsNothing {
		m.RunSpaceCheck()
	}
	for _, r := range loads {
		r.voidPreviousRunState()
	}
	if len(m.onlineDirs()) == 0 {
		return fmt.Errorf("no data directory can be used: %w", m.dirs[0].Err())
	}
	m.startBackground()
	return nil
}

// ExpiryTime returns the time by which anything on this node is deleted for its age. It is earlier than the present while the
// node's clock may be ahead, so it is only compared, and never stored.
func (m *Manager) ExpiryTime() time.Time { return m.opts.ExpiryTime() }

// ClusterID is the cluster that the data directories belong to; "" if they are new and
// Identify has not been called.
func (m *Manager) ClusterID() string { return m.clusterID }

// NodeID is the broker that the data directories belong to.
func (m *Manager) NodeID() int32 { return m.nodeID }

// WasClean reports whether all data directories were closed cleanly when last used, or are new.
func (m *Manager) WasClean() bool { return m.wasClean }

// StoppedEpoch returns the broker epoch recorded at the last clean shutdown. It returns -1 if the shutdown was not clean,
// or if the data directories record no epoch or disagree. A directory restored from an older copy has an older epoch.
func (m *Manager) StoppedEpoch() int64 { return m.stoppedEpoch }

// StoppedEpochOfAllDirs is [Manager.StoppedEpoch], but returns -1 if a log is short or its directory is missing, or if a data directory is
// new or offline. A new directory may replace one with logs. Apache Kafka's controllers get no list of logs, so only this epoch tells
// them of the loss (KIP-966).
func (m *Manager) StoppedEpochOfAllDirs() int64 {
	m.mu.RLock()
	lacksLogs := len(m.absent) > 0
	m.mu.RUnlock()
	if !m.wereAllDirsUsed || lacksLogs || slices.ContainsFunc(m.currentLogs(), (*Log).IsShort) {
		return -1
	}
	return m.stoppedEpoch
}

// SetBrokerEpoch sets the broker epoch to write into the clean shutdown markers. StoppedEpoch returns it after the
// restart. Apache Kafka reads it from the markers too.
func (m *Manager) SetBrokerEpoch(epoch int64) { m.brokerEpoch.Store(epoch) }

// Get returns the current log of a partition, or nil.
func (m *Manager) Get(tp protocol.TopicPartition) *Log {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.logs[tp]
}

// Future returns the log being built in another data directory, or nil.
func (m *Manager) Future(tp protocol.TopicPartition) *Log {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.futures[tp]
}

// Logs iterates over the current logs, in no particular order.
func (m *Manager) Logs() iter.Seq[*Log] { return slices.Values(m.currentLogs()) }

func (m *Manager) currentLogs() []*Log { return m.listLogs(m.logs) }

func (m *Manager) currentAndFutureLogs() []*Log {
	return append(m.currentLogs(), m.listLogs(m.futures)...)
}

// listLogs returns the current or the future logs. They are sorted for tests that must be repeatable, such as a simulation.
func (m *Manager) listLogs(of map[protocol.TopicPartition]*Log) []*Log {
	m.mu.RLock()
	logs := slices.AppendSeq(make([]*Log, 0, len(of)), maps.Values(of))
	m.mu.RUnlock()
	if m.opts.NoBackground || m.opts.repeatable {
		slices.SortFunc(logs, compareLogs)
	}
	return logs
}

func compareLogs(a, b *Log) int { return datadir.ComparePartitions(a.Partition(), b.Partition()) }

// Count is the number of current logs.
func (m *Manager) Count() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.logs)
}

// Failures returns how often a log or a data directory has gone offline. When the count increases, the caller can find the
// failed logs by calling [Log.Err] on each.
func (m *Manager) Failures() int64 { return m.env.Failures.Load() }

// Recoveries returns how often a log that had gone offline has come back into service.
func (m *Manager) Recoveries() int64 { return m.env.Recoveries.Load() }

// SetRemote connects the logs to the object store. It is called before any log gets a role.
func (m *Manager) SetRemote(r Remote) { m.node.Remote.Store(&r) }

// OnRetention sets the function that is called, with no lock held, when retention has raised the start offset of a log. It must not
// block.
func (m *Manager) OnRetention(notify func(protocol.TopicPartition)) {
	m.node.OnRetention.Store(&notify)
}

// RecordRejected records that a client's records for a partition were rejected, so that its later batches are not stored before the retry; see
// [replica.Shared.RecordRejected].
func (m *Manager) RecordRejected(partition protocol.TopicPartition, topicID protocol.UUID, records []byte, cause error) {
	m.node.RecordRejected(partition, topicID, records, cause)
}

// ProducerUsage returns the current use of the limit on producers.
func (m *Manager) ProducerUsage() ProducerUsage { return m.node.Limit.Usage() }

// Close flushes and closes all logs and writes the clean shutdown markers. If ctx ends first, the next start recovers
// the logs. A directory that is already offline is not an error. The logs must not be used any more.
func (m *Manager) Close(ctx context.Context) error {
	m.cancel()
	m.env.Background.Wait()
	logs := m.currentAndFutureLogs()
	errs := make([]error, len(m.dirs))
	_ = datadir.InParallel(context.WithoutCancel(ctx), m.env, m.dirs, func(d *dataDir) error { // each must be unlocked, also after ctx has ended
		errs[slices.Index(m.dirs, d)] = m.closeDir(ctx, d, logs)
		return nil
	})
	return errors.Join(errs...)
}

// Discard releases all files, but does not flush the logs and writes no indexes, snapshots or checkpoints. It replaces
// Close for a test broker that removes its data directories next. The logs must not be used any more.
func (m *Manager) Discard() error {
	m.cancel()
	m.env.Background.Wait()
	var errs []error
	for _, l := range m.currentAndFutureLogs() {
		filesOf(l).DropUnwrittenIndexEntries()
		errs = append(errs, filesOf(l).Close())
	}
	for _, d := range m.dirs {
		errs = append(errs, d.Journal.Close(false), d.Progress.Close(false))
		d.Unlock()
	}
	return errors.Join(errs...)
}

func (m *Manager) closeDir(ctx context.Context, d *dataDir, everyLog []*Log) error {
	defer d.Unlock()
	defer d.Progress.Close(false) //nolint:errcheck // only a removal can fail
	defer d.Journal.Close(false)  //nolint:errcheck // only a removal can fail
	d.RetryUnfinished()
	logs := disksOf(slices.DeleteFunc(slices.Clone(everyLog), func(l *Log) bool { return !d.has(l) }))
	closeFiles := func(l *durable.State) error { return l.Files.Close() }
	if d.Err() != nil {
		_ = datadir.InParallel(ctx, m.env, logs, closeFiles)
		return nil // the failure was logged when the directory went offline
	}
	// The marker of a clean shutdown comes last, and only if the next start can trust every log without a check.
	count := len(logs)
	logs = slices.DeleteFunc(logs, func(l *durable.State) bool { return l.Files.Failure.Load() != nil })
	whole := len(logs) == count && !m.hasBrokenLog(d) && !d.hasAbandonedLog.Load()
	used := slices.DeleteFunc(slices.Clone(logs), (*durable.State).NeedsNoShutdownWrite)
	err := datadir.InParallel(ctx, m.env, used, (*durable.State).PrepareCleanShutdown)
	if err == nil {
		err = d.FlushInactiveLogs(ctx, used, durable.SharedSyncFrom, nil)
		if err != nil && ctx.Err() == nil {
			err = d.Fail("sync the logs", err)
		}
	}
	if closeErr := datadir.InParallel(ctx, m.env, logs, closeFiles); closeErr != nil || err != nil {
		return cmp.Or(err, closeErr)
	}
	if err := d.StoreCheckpoints(); err != nil || !whole {
		return err
	}
	if err := d.Progress.Close(true); err != nil {
		return d.Fail("remove the progress file", err)
	}
	if err := d.Journal.Close(true); err != nil {
		return d.Fail("remove the journal", err)
	}
	if err := checkpoint.WriteCleanShutdown(m.opts.FS, d.Path, m.brokerEpoch.Load()); err != nil {
		return d.Fail("write the clean shutdown marker", err)
	}
	return nil
}

// SetFlushThreads sets how many logs of a data directory are flushed or closed at once. It cannot lower the
// built-in number.
func (m *Manager) SetFlushThreads(count int) { m.env.FlushThreads.Store(int64(count)) }

// FlushThreads returns the last value of SetFlushThreads, or 0.
func (m *Manager) FlushThreads() int { return int(m.env.FlushThreads.Load()) }
