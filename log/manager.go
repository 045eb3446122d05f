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
	ProgressInterval        time.Duration // the longest time between progress notes, see progressFile; 1 s
	ProducerExpirationCheck time.Duration // producer.id.expiration.check.interval.ms; 10 min
	// Overdue is how long a write may take before its disk counts as hanging. If it is 0, disks are not probed; see diskProbe.
	Overdue time.Duration
	// DelayWindow is the time that [DiskProgress.Delay] covers. It is required with Overdue.
	DelayWindow time.Duration
	// MaxOpenSegments limits the open segments across all logs. The default is that of openSegmentLimit.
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
	if o.Config == nil {
		o.Config = DefaultConfig()
	}
	if o.ProducerState == nil {
		o.ProducerState = &ProducerStateConfig{}
		o.ProducerState.ExpirationMs.Store((24 * time.Hour).Milliseconds())
	}
	if o.RecoveryThreads <= 0 {
		o.RecoveryThreads = runtime.GOMAXPROCS(0)
	}
	for _, d := range []struct {
		v *time.Duration
		d time.Duration
	}{
		{&o.RetentionInterval, 5 * time.Minute}, {&o.FlushCheckInterval, Forever}, {&o.CheckpointInterval, time.Minute},
		{&o.StartCheckpointInterval, time.Minute}, {&o.WatermarkInterval, 5 * time.Second}, {&o.ProgressInterval, time.Second},
		{&o.ProducerExpirationCheck, 10 * time.Minute},
	} {
		if *d.v <= 0 {
			*d.v = d.d
		}
	}
	if o.Memory == nil {
		o.Memory = mempool.New(0)
	}
	if o.MaxOpenSegments <= 0 {
		descriptors, _, err := platform.OpenFileLimit()
		if err != nil {
			descriptors = assumedOpenFileLimit
		}
		o.MaxOpenSegments = openSegmentLimit(descriptors, o.Memory.LimitBytes())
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
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
}

// DirStatus describes one data directory.
type DirStatus struct {
	Path       string // as configured
	ID         protocol.UUID
	Err        error // why the directory is offline, or nil
	Full       error // a [DiskFullError] if the directory is online but too full for appends, else nil
	IsCordoned bool  // see Manager.Cordon
	Total      int64 // size of the directory's file system in bytes, -1 if unknown
	Usable     int64 // free bytes in that file system, -1 if unknown

	Inodes, FreeInodes int64 // of that file system, -1 if unknown
}

// Manager owns the data directories of a broker and all logs in them.
type Manager struct {
	// Constant after open.
	opts      ManagerOptions
	dirs      []*dataDir
	cache     *segmentCache
	codecs    *limit.WorkPool // for all requests of the node
	cleaner   *Cleaner        // nil if compaction is off
	clusterID string
	nodeID    int32
	opened    time.Time // see period
	wasClean  bool
	// wereAllDirsUsed is false if a data directory was new or offline at the start.
	wereAllDirsUsed bool
	// stoppedEpoch is the broker epoch in the markers of the last clean shutdown, -1 if there is none.
	stoppedEpoch   int64
	brokerEpoch    atomic.Int64         // see NoteBrokerEpoch
	savedMu        sync.Mutex           // a leaf lock
	savedTails     []string             // sorted paths, guarded by savedMu; see SavedTails
	asides         []SetAside           // guarded by savedMu; see Asides
	staleLogs      []StaleLog           // guarded by savedMu; see StaleLogs
	keptLogs       map[keptKey]*KeptLog // guarded by savedMu; see KeptLogs
	keptHolds      []keptHold           // guarded by savedMu; see HoldKept
	holdsFoundLogs atomic.Bool          // see ReleaseKept
	runningSince   time.Time            // when startup was complete
	damageRecorder damageRecorder
	onRepairNeeded atomic.Pointer[func(*Log)]
	running        atomic.Bool // startup is complete, so only disk errors take a directory offline

	failures, recoveries atomic.Int64 // see Failures and Recoveries
	restoredRecords      atomic.Int64 // how many the start has copied from the journals

	flushThreads atomic.Int64 // see SetFlushThreads
	tailCopies   atomic.Int32 // see tailcopy.Buffer
	onRetention  atomic.Pointer[func(protocol.TopicPartition)]
	remote       atomic.Pointer[Remote]
	cordoned     atomic.Pointer[[]string] // paths; see Cordon

	rejected rejectedBatches

	checkRate        atomic.Int64 // see SetCheckRate
	checkRateChanged chan struct{}

	doubtedSegments chan *openSegment // see index_rebuild.go

	askRemovalLimit atomic.Pointer[func(context.Context, []RemovalQuery) []RemovalLimit] // see LimitRemovals

	producerLimit producerLimit

	rolls              atomic.Int64 // since RunSegmentLimit last ran
	segmentsPerLog     atomic.Int32 // a log with so many segments rolls no small one; 0 while the limit is not reached
	segmentCount       int          // segments at the last count, plus the rolls since; used by RunSegmentLimit alone
	hasCountedSegments bool

	groupBuffers sync.Pool // of *[]byte, for the combined writes of AppendGroup
	scanners     sync.Pool // of *batchScanner
	longScanners sync.Pool // of *batchScanner with large windows
	verifiers    sync.Pool // of *batchVerifier

	changing sync.Mutex // held while logs are created, swapped or deleted; taken before the locks of a log

	mu      sync.RWMutex
	logs    map[protocol.TopicPartition]*Log
	futures map[protocol.TopicPartition]*Log
	broken  map[protocol.TopicPartition]*brokenLog // logs that could not be loaded
	absent  map[protocol.TopicPartition]*brokenLog // missing logs that had records, see findMissingLogs

	duplicates []duplicateLogs // partitions with two logs; used only during startup
	absentDirs []protocol.UUID // see NoteAbsentDirs

	cancel  context.CancelFunc
	stopped <-chan struct{} // closed by cancel
	wg      sync.WaitGroup
	kick    chan struct{} // wakes the background loop when something is to be deleted
}

// OpenManager locks the data directories, checks or writes their meta.properties, and loads their logs. It recovers
// logs that were not closed, and syncs them. A directory that fails goes offline. OpenManager returns an error only if all directories
// fail, or if one is in use by another process or belongs to another broker.
func OpenManager(ctx context.Context, opts ManagerOptions) (*Manager, error) {
	opts.setDefaults()
	m := &Manager{
		opts: opts, cache: newSegmentCache(opts.MaxOpenSegments), nodeID: opts.NodeID, clusterID: opts.ClusterID,
		logs: make(map[protocol.TopicPartition]*Log), futures: make(map[protocol.TopicPartition]*Log),
		broken: make(map[protocol.TopicPartition]*brokenLog), kick: make(chan struct{}, 1),
	}
	m.opened, m.checkRateChanged = opts.Now(), make(chan struct{}, 1)
	m.doubtedSegments = make(chan *openSegment, maxDoubtedSegments)
	m.codecs = limit.NewWorkPool(opts.Memory.Open(mempool.Codecs))
	m.groupBuffers.New = func() any { return new([]byte) }
	m.scanners.New = func() any { return newBatchScanner(scanWindow) }
	m.longScanners.New = func() any { return newBatchScanner(longScanWindow) }
	m.brokerEpoch.Store(-1)
	m.producerLimit.init(opts.Now())
	if err := m.open(ctx); err != nil {
		for _, d := range m.dirs {
			d.unlock()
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
		var inUse *InUseError
		if err := d.createAndLock(); errors.As(err, &inUse) {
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
	m.runningSince = m.opts.Now()
	m.running.Store(true)
	if !m.opts.evictsNothing {
		m.RunSpaceCheck()
	}
	for _, r := range loads {
		r.voidPreviousRunState()
	}
	if len(m.onlineDirs()) == 0 {
		return fmt.Errorf("no data directory can be used: %w", m.dirs[0].err())
	}
	m.startBackground()
	return nil
}

func (m *Manager) makeCleaner() error {
	if m.opts.Cleaner == nil {
		return nil
	}
	o := *m.opts.Cleaner
	for _, d := range m.onlineDirs() {
		o.Dirs = append(o.Dirs, d.path)
	}
	o.Logs = func(yield func(CleanableLog) bool) {
		for _, l := range m.currentLogs() {
			if l.Err() == nil && !yield(l) {
				return
			}
		}
	}
	if o.Logger == nil {
		o.Logger = m.opts.Logger
	}
	o.FS, o.Now, o.OnDirFailure = m.opts.FS, m.opts.Now, m.FailDir
	// A pass takes its log's segments out of the checkpoint; see segment_inventory.go. If they came back only with the periodic one, a start
	// after a crash could take a lost segment for a gap.
	o.OnIdle = m.RunCheckpoint
	o.ExpiryTime = m.opts.ExpiryTime
	c, err := NewCleaner(o)
	if err != nil {
		return err
	}
	c.removalLimits = m.removalLimits
	m.cleaner = c
	for tp := range m.futures {
		m.pauseCleaning(tp) // see CreateFuture
	}
	for _, d := range m.onlineDirs() {
		m.correctCleanerCheckpoint(d)
	}
	return nil
}

// Cleaner returns the cleaner that compacts the logs, or nil if compaction is off.
func (m *Manager) Cleaner() *Cleaner { return m.cleaner }

// pauseCleaning pauses compaction of a partition until the returned function is called.
func (m *Manager) pauseCleaning(tp protocol.TopicPartition) (resume func()) {
	if m.cleaner == nil {
		return func() {}
	}
	m.cleaner.Pause(tp)
	return func() { m.cleaner.Resume(tp) }
}

// resumeCleaning ends the pause of a partition whose future log has been swapped or deleted.
func (m *Manager) resumeCleaning(tp protocol.TopicPartition) {
	if m.cleaner != nil {
		m.cleaner.Resume(tp)
	}
}

// onlineDirs returns the directories that are not offline.
func (m *Manager) onlineDirs() []*dataDir {
	return slices.DeleteFunc(slices.Clone(m.dirs), func(d *dataDir) bool { return d.err() != nil })
}

// checkMetaProperties reads meta.properties of all directories, which must belong to the
// same broker of the same cluster, and writes those that are missing.
func (m *Manager) checkMetaProperties() error {
	owner := brokerIdentity{clusterID: m.clusterID, nodeID: m.nodeID, directories: make(map[protocol.UUID]string)}
	for _, d := range m.onlineDirs() {
		p, err := ReadMetaProperties(m.opts.FS, d.path)
		switch {
		case isNotExist(err):
			d.id = protocol.NewUUID()
			if !m.opts.ZooKeeper {
				d.meta.Version = 1
			}
			continue
		case errors.Is(err, ErrMetaProperties):
			return fmt.Errorf("data directory %s: %w", d.path, err)
		case err != nil:
			_ = d.fail("read meta.properties", err)
			continue
		}
		if err := owner.checkDirOwnership(d.path, p); err != nil {
			return err
		}
		if p.DirectoryID.IsZero() {
			// The file predates directory ids (KIP-858). Add one, as Apache Kafka does.
			p.DirectoryID = protocol.NewUUID()
			if err := WriteMetaProperties(m.opts.FS, d.path, p, m.opts.Now()); err != nil {
				_ = d.fail("write meta.properties", err)
				continue
			}
		}
		owner.directories[p.DirectoryID] = d.path
		d.id, d.meta = p.DirectoryID, p
	}
	m.clusterID, m.nodeID = owner.clusterID, max(owner.nodeID, 0)
	if !m.opts.IdentifyLater {
		clusterID := m.clusterID
		if clusterID == "" {
			clusterID = protocol.NewUUID().String()
		}
		m.Identify(clusterID, "")
	}
	return nil
}

// Identify writes meta.properties where it is missing or does not name the directory of the metadata store. It is called
// once, before other goroutines use the manager.
func (m *Manager) Identify(clusterID, metadataDir string) {
	m.clusterID = clusterID
	for _, d := range m.onlineDirs() {
		p := d.meta
		if p.DirectoryID.IsZero() {
			p.ClusterID, p.NodeID, p.DirectoryID = clusterID, m.nodeID, d.id
		}
		if metadataDir != "" {
			p.MetadataDir = metadataDir
		}
		if p == d.meta {
			continue
		}
		if err := WriteMetaProperties(m.opts.FS, d.path, p, m.opts.Now()); err != nil {
			_ = d.fail("write meta.properties", err)
			continue
		}
		d.meta = p
	}
}

// ExpiryTime returns the time by which anything on this node is deleted for its age. It is earlier than the present while the
// node's clock may be ahead, so it is only compared, and never stored.
func (m *Manager) ExpiryTime() time.Time { return m.opts.ExpiryTime() }

func (m *Manager) expiryMs() int64 { return m.ExpiryTime().UnixMilli() }

func (m *Manager) nowMs() int64 { return m.opts.Now().UnixMilli() }

func (m *Manager) pooledScanner() *batchScanner { return m.scanners.Get().(*batchScanner) }

// segmentRollJitter returns how much earlier than segment.ms a segment rolls, so that segments do not all roll at once.
func (m *Manager) segmentRollJitter(cfg *Config) int64 {
	most := min(cfg.SegmentJitter, cfg.SegmentAge).Milliseconds()
	if most <= 0 {
		return 0
	}
	return m.opts.Rand(most)
}

func (m *Manager) newLog(tp protocol.TopicPartition, at *logLocation) *Log {
	l := &Log{partition: tp, manager: m, appenders: make(chan struct{}, maxBlockedPerLog)}
	l.location.Store(at)
	cfg := m.opts.Config
	if m.opts.ConfigOf != nil {
		if c := m.opts.ConfigOf(tp.Topic); c != nil {
			cfg = c
		}
	}
	l.config.Store(cfg)
	l.firstUnstable.Store(-1)
	l.leaderEpoch.Store(noLeaderEpoch)
	return l
}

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

// NoteBrokerEpoch sets the broker epoch to write into the clean shutdown markers. StoppedEpoch returns it after the
// restart. Apache Kafka reads it from the markers too.
func (m *Manager) NoteBrokerEpoch(epoch int64) { m.brokerEpoch.Store(epoch) }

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

// currentLogs returns the current logs.
func (m *Manager) currentLogs() []*Log { return m.listLogs(m.logs) }

// currentAndFutureLogs returns all current and future logs.
func (m *Manager) currentAndFutureLogs() []*Log {
	return append(m.currentLogs(), m.listLogs(m.futures)...)
}

// listLogs returns the current or the future logs. They are sorted for tests that must be repeatable, such as a simulation.
func (m *Manager) listLogs(of map[protocol.TopicPartition]*Log) []*Log {
	m.mu.RLock()
	logs := slices.AppendSeq(make([]*Log, 0, len(of)), maps.Values(of))
	m.mu.RUnlock()
	if m.opts.NoBackground || m.opts.repeatable {
		slices.SortFunc(logs, func(a, b *Log) int {
			return cmp.Or(cmp.Compare(a.partition.Topic, b.partition.Topic), cmp.Compare(a.partition.Partition, b.partition.Partition))
		})
	}
	return logs
}

// Count is the number of current logs.
func (m *Manager) Count() int {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return len(m.logs)
}

// Dirs describes the data directories, in the order configured.
func (m *Manager) Dirs() []DirStatus {
	list := make([]DirStatus, len(m.dirs))
	for i, d := range m.dirs {
		list[i] = DirStatus{Path: d.path, ID: d.id, Err: d.err(), IsCordoned: m.IsCordoned(d.path), Total: -1, Usable: -1, Inodes: -1, FreeInodes: -1}
		if list[i].Err != nil {
			continue
		}
		list[i].Total, list[i].Usable = d.totalAndFreeBytes()
		list[i].Inodes, list[i].FreeInodes = d.totalAndFreeInodes()
		if full := d.space.fullErr.Load(); full != nil {
			list[i].Full = full
		}
	}
	return list
}

// DirError reports whether path is a data directory, and returns the failure that took it offline, if any.
func (m *Manager) DirError(path string) (known bool, err error) {
	for _, d := range m.dirs {
		if d.path == path {
			return true, d.err()
		}
	}
	return false, nil
}

// Failures returns how often a log or a data directory has gone offline. When the count increases, the caller can find the
// failed logs by calling [Log.Err] on each.
func (m *Manager) Failures() int64 { return m.failures.Load() }

// Recoveries returns how often a log that had gone offline has come back into service.
func (m *Manager) Recoveries() int64 { return m.recoveries.Load() }

// FailDir takes a data directory offline, as an I/O error in it does.
func (m *Manager) FailDir(path string, err error) {
	for _, d := range m.dirs {
		if d.path == path {
			_ = d.fail("use", err)
		}
	}
}
