package cleaner

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/timeslice"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/offsetmap"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Options configures a [Cleaner]. A zero field selects the default, which the field's comment gives last.
type Options struct {
	Settings
	Dirs         []string                    // data directories, for the checkpoints
	Logs         iter.Seq[Log]               // yields all logs that exist at the time of the call; required
	Scheduler    *timeslice.Scheduler        // lets waiting requests in during a pass; none
	LoadFactor   float64                     // log.cleaner.io.buffer.load.factor; 0.9
	FS           vfs.FS                      // the operating system's files
	Now          func() time.Time            // time.Now
	ExpiryTime   func() time.Time            // see log.Manager.ExpiryTime; Now
	Logger       *slog.Logger                // by default, output is discarded
	OnDirFailure func(dir string, err error) // called for I/O errors in a data directory
	OnIdle       func()                      // called when no further log is due after a pass
}

// Settings are the options that [Cleaner.Configure] changes.
type Settings struct {
	Threads           int              // log.cleaner.threads; 1
	DedupeBufferSize  int64            // log.cleaner.dedupe.buffer.size, for all threads together; 128 MiB
	Memory            *mempool.Account // counts the dedupe buffers, and makes them smaller if memory is short; none
	IOBufferSize      int              // log.cleaner.io.buffer.size, for all threads together; 512 KiB
	MaxBytesPerSecond float64          // log.cleaner.io.max.bytes.per.second, read and written; unlimited
	Backoff           time.Duration    // log.cleaner.backoff.ms; 15 s
}

// check returns an error if the dedupe buffer is too small.
func (s Settings) check(loadFactor float64) error {
	if float64(s.DedupeBufferSize/int64(s.Threads)/offsetmap.SlotSize)*loadFactor <= 1 {
		return fmt.Errorf("the dedupe buffer of %d bytes is too small for %d cleaner threads", s.DedupeBufferSize, s.Threads)
	}
	return nil
}

func (o Options) withDefaults() Options {
	o.Threads = max(o.Threads, 1)
	o.DedupeBufferSize = cmp.Or(o.DedupeBufferSize, 128<<20)
	o.LoadFactor = cmp.Or(o.LoadFactor, 0.9)
	o.IOBufferSize = cmp.Or(o.IOBufferSize, 512<<10)
	o.Backoff = cmp.Or(o.Backoff, 15*time.Second)
	o.FS = env.OrOS(o.FS)
	if o.Now == nil {
		o.Now = time.Now
	}
	if o.ExpiryTime == nil {
		o.ExpiryTime = o.Now
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.OnDirFailure == nil {
		o.OnDirFailure = func(string, error) {}
	}
	if o.OnIdle == nil {
		o.OnIdle = func() {}
	}
	return o
}

// Cleaner compacts logs. Any goroutine may call its methods. A nil Cleaner stands for a broker without compaction: it can be paused and
// resumed, and has no checkpoints.
type Cleaner struct {
	opts    Options      // as passed to New; the field settings has the current values
	limiter pace.Limiter // for the bytes that all passes read and write
	// RemovalLimits is set by a Manager before the first pass. Only its logs can have holds.
	RemovalLimits func(context.Context, []RemovalQuery) []RemovalLimit

	mu          sync.Mutex
	changed     sync.Cond // broadcast when the state of a partition changes
	partitions  map[protocol.TopicPartition]*cleanerState
	uncleanable map[protocol.TopicPartition]bool
	holds       map[protocol.TopicPartition]*hold
	wanted      map[protocol.TopicPartition]int64 // see Request
	dirs        map[string]*cleanerDir
	status      Status
	settings    Settings
	altered     chan struct{} // closed when settings have changed since Run read them
}

// cleanerState exists for a partition only while the cleaner is working on it or it is paused.
type cleanerState struct {
	busy   bool
	stop   bool // the goroutine that works on the partition must end soon
	pauses int
	cancel context.CancelFunc // ends the wait of a pass for other replicas; may be nil
}

// Status describes the cleaner's recent activity, for metrics.
type Status struct {
	MaxDirtyRatio      float64 // highest dirty ratio of any log when the cleaner last checked
	MaxOverdue         time.Duration
	UncleanableCount   int
	LastPassDuration   time.Duration
	LastMapUtilization float64
}

// New creates a cleaner and reads the cleaner checkpoints of the data directories. An unreadable checkpoint is
// treated as empty, so the logs in its directory are compacted from the beginning again.
func New(opts Options) (*Cleaner, error) {
	o := opts.withDefaults()
	if o.Logs == nil {
		return nil, errors.New("a cleaner needs logs")
	}
	if err := o.check(o.LoadFactor); err != nil {
		return nil, err
	}
	c := &Cleaner{
		settings:    o.Settings,
		altered:     make(chan struct{}),
		opts:        o,
		partitions:  make(map[protocol.TopicPartition]*cleanerState),
		uncleanable: make(map[protocol.TopicPartition]bool),
		holds:       make(map[protocol.TopicPartition]*hold),
		wanted:      make(map[protocol.TopicPartition]int64),
		dirs:        make(map[string]*cleanerDir),
	}
	c.changed.L = &c.mu
	for _, dir := range o.Dirs {
		d := &cleanerDir{file: checkpoint.NewFile(o.FS, filepath.Join(dir, datadir.CleanerOffsetCheckpointName))}
		offsets, err := d.file.Read()
		if err != nil {
			o.Logger.Error("cleaner checkpoint cannot be read, compaction starts over", "dir", dir, "err", err)
			offsets = make(map[protocol.TopicPartition]int64)
		}
		d.offsets = offsets
		c.dirs[dir] = d
	}
	return c, nil
}

// Configure applies the [Settings] of opts while the cleaner runs. As in Apache Kafka, a change aborts and restarts the compactions in progress.
func (c *Cleaner) Configure(opts Options) error {
	settings := opts.withDefaults().Settings
	if err := settings.check(c.opts.LoadFactor); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if settings != c.settings {
		c.settings = settings
		close(c.altered)
		c.altered = make(chan struct{})
	}
	return nil
}

// Options returns the options currently in effect.
func (c *Cleaner) Options() Options {
	o := c.opts
	o.Settings, _ = c.currentSettings()
	return o
}

// currentSettings returns the current settings and a channel that is closed when they change.
func (c *Cleaner) currentSettings() (Settings, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.settings, c.altered
}

// Run compacts logs in the configured number of goroutines until ctx is done. It returns after all of them have stopped.
func (c *Cleaner) Run(ctx context.Context) {
	for ctx.Err() == nil {
		settings, altered := c.currentSettings()
		running, stop := context.WithCancel(ctx)
		var wg sync.WaitGroup
		for range settings.Threads {
			wg.Go(func() { c.run(running, settings.Backoff) })
		}
		select {
		case <-ctx.Done():
		case <-altered:
		}
		stop()
		wg.Wait()
	}
}

// run is one of Run's goroutines.
func (c *Cleaner) run(ctx context.Context, backoff time.Duration) {
	for hasCleaned := false; ctx.Err() == nil; {
		cleaned, err := c.CleanOnce(ctx)
		if err != nil && ctx.Err() == nil {
			c.opts.Logger.Error("compaction failed", "err", err)
		}
		hasCleaned = hasCleaned || cleaned
		if cleaned && err == nil {
			continue
		}
		if hasCleaned {
			c.opts.OnIdle()
		}
		hasCleaned = false
		_ = pace.Sleep(ctx, backoff) // the loop checks ctx
	}
}

// throttle keeps compaction below log.cleaner.io.max.bytes.per.second.
func (c *Cleaner) throttle(ctx context.Context, bytes int) error {
	rate := func() float64 {
		settings, _ := c.currentSettings()
		return settings.MaxBytesPerSecond
	}
	if c.limiter.Pay(ctx, int64(bytes), rate) != nil {
		return errCleaningAborted
	}
	return nil
}

// CleanOnce is one step of Run. It compacts the dirtiest log, if one is dirty enough, and applies retention to all
// compacted logs. It reports whether it compacted a log. If a log cannot be compacted, for example because a transaction
// index is corrupt, CleanOnce returns an error and skips that log from then on. It skips a log with damaged batches until the repair.
func (c *Cleaner) CleanOnce(ctx context.Context) (cleaned bool, err error) {
	c.retryHolds(ctx)
	filthiest, err := c.grabFilthiest()
	if filthiest != nil {
		filthiest = c.reassessAfterClaim(filthiest)
	}
	if filthiest != nil {
		err = errors.Join(err, c.compact(ctx, filthiest))
	}
	return filthiest != nil, errors.Join(err, c.deleteOldSegments(ctx))
}

func (c *Cleaner) tryClaimLocked(tp protocol.TopicPartition) bool {
	if c.partitions[tp] != nil {
		return false
	}
	c.partitions[tp] = &cleanerState{busy: true}
	return true
}

// release ends the work on a partition and reports whether it had been asked to stop.
func (c *Cleaner) release(tp protocol.TopicPartition) (stopped bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.partitions[tp]
	stopped = s.stop
	s.busy, s.stop = false, false
	if s.pauses == 0 {
		delete(c.partitions, tp)
	}
	c.changed.Broadcast()
	return stopped
}

// compact runs one pass over a log that grabFilthiest has claimed.
func (c *Cleaner) compact(ctx context.Context, l *logToClean) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	c.partitions[l.partition].cancel = cancel
	c.mu.Unlock()
	started := c.opts.Now()
	settings, _ := c.currentSettings()
	// A pass can take hours, so it leaves half of the free memory to others.
	dedupeBytes := min(settings.DedupeBufferSize, max(settings.Memory.Limit()/2, settings.Memory.Reserve())) / int64(settings.Threads)
	settings.Memory.Add(dedupeBytes)
	defer settings.Memory.Add(-dedupeBytes)
	var seed [16]byte
	rand.Read(seed[:])
	pass := &cleanerPass{
		log:                    l.log,
		partition:              l.partition.Partition,
		config:                 l.config,
		firstDirtyOffset:       l.firstDirtyOffset,
		firstUncleanableOffset: l.firstUncleanableOffset,
		nowMs:                  started.UnixMilli(),
		aheadMs:                max(0, started.UnixMilli()-c.opts.ExpiryTime().UnixMilli()),
		offsets:                offsetmap.New(dedupeBytes, c.opts.LoadFactor, seed),
		buffer:                 make([]byte, max(settings.IOBufferSize/settings.Threads/2, 1024)),
		throttle:               func(bytes int) error { return c.throttle(ctx, bytes) },
		slice:                  c.opts.Scheduler.Begin(),
		stopped:                func() error { return c.checkStopped(ctx, l.partition) },
	}
	pass.removals.permit = func(offset int64) (RemovalLimit, error) { return l.log.PermitRemovals(ctx, offset) }
	pass.offsets.RaiseLatest(min(l.firstDirtyOffset, l.firstUncleanableOffset) - 1) // a released log may have no dirty records
	next, err := int64(0), l.log.SyncForCompaction(l.firstUncleanableOffset)
	if err == nil {
		err = pass.verifyAbortedTxns()
	}
	if err == nil {
		next, err = pass.clean()
	}
	l.log.EndCompaction()
	if err == nil {
		// A truncation calls PauseFor first, which waits until this pass has ended. So the checkpoint is never written
		// for a log that was truncated during the pass.
		err = c.setCheckpointUnlessStopped(l.log.DataDir(), l.partition, max(next, l.firstDirtyOffset))
		c.recordHold(l.partition, pass.removals.held)
	}
	stopped := c.release(l.partition)
	c.mu.Lock()
	c.status.LastPassDuration, c.status.LastMapUtilization = c.opts.Now().Sub(started), pass.offsets.Utilization()
	c.mu.Unlock()
	switch {
	case err == nil:
		s := &pass.stats
		c.opts.Logger.Info("compacted log", "partition", l.partition, "from", l.firstDirtyOffset, "to", next, "keys", pass.offsets.Len(),
			"recordsRead", s.recordsRead, "recordsKept", s.recordsKept, "bytesRead", s.bytesRead, "bytesWritten", s.bytesWritten)
		if held := pass.removals.held; held.records > 0 {
			c.opts.Logger.Info("kept expired tombstones and transaction markers that a replica still needs", "partition", l.partition,
				"records", held.records, "broker", held.replica)
		}
		return nil
	case errors.Is(err, errCleaningAborted), stopped, ctx.Err() != nil, errors.Is(err, datadir.ErrClosed), errors.Is(err, segment.ErrGone):
		return nil
	}
	err = fmt.Errorf("compact %s: %w", l.partition, err)
	switch {
	case vfs.IsUnreadable(err): // the range was readable when the pass verified it; the next pass lists it as damage
	case vfs.IsDiskError(err):
		c.opts.OnDirFailure(l.log.DataDir(), err)
	case vfs.IsDescriptorOrMemoryShortage(err), vfs.IsDiskFull(err), errors.Is(err, segment.ErrDamaged): // a later pass will retry
	default:
		c.markUncleanable(l.partition)
	}
	return err
}

func (c *Cleaner) checkStopped(ctx context.Context, tp protocol.TopicPartition) error {
	c.mu.Lock()
	stop := c.partitions[tp].stop
	c.mu.Unlock()
	if stop || ctx.Err() != nil {
		return errCleaningAborted
	}
	return nil
}

// deleteOldSegments applies retention to the compacted logs. The manager applies retention to all other logs. It skips
// the compacted ones because the cleaner may be replacing their segments at the same time.
func (c *Cleaner) deleteOldSegments(ctx context.Context) error {
	var errs []error
	for log := range c.opts.Logs {
		if ctx.Err() != nil {
			break
		}
		tp := log.Partition()
		if !log.Config().Compact {
			continue
		}
		if _, _, ok := c.mayClean(log); !ok {
			continue
		}
		c.mu.Lock()
		taken := c.tryClaimLocked(tp)
		c.mu.Unlock()
		if !taken {
			continue
		}
		_, err := log.DeleteOldSegments()
		c.release(tp)
		if err != nil && !errors.Is(err, datadir.ErrClosed) {
			errs = append(errs, fmt.Errorf("delete old segments of %s: %w", tp, err))
		}
	}
	return errors.Join(errs...)
}

// Status returns the results of the last assessment of the logs and of the last pass.
func (c *Cleaner) Status() Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.status
}

// PauseFor keeps a partition from being compacted. It stops a pass that is under way and returns when that has ended.
// The pause lasts until the caller calls resume or [Cleaner.Resume]. A log must be paused before it is truncated, moved or deleted. The
// caller must hold no lock that the log's methods take.
func (c *Cleaner) PauseFor(tp protocol.TopicPartition) (resume func()) {
	if c == nil {
		return func() {}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.partitions[tp]
	if s == nil {
		s = &cleanerState{}
		c.partitions[tp] = s
	}
	s.pauses++
	for s.busy {
		s.stop = true
		if s.cancel != nil {
			s.cancel()
		}
		c.changed.Wait()
	}
	return func() { c.Resume(tp) }
}

// Resume undoes one PauseFor.
func (c *Cleaner) Resume(tp protocol.TopicPartition) {
	if c == nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.partitions[tp]
	if s == nil || s.pauses == 0 {
		panic("log: compaction was resumed more often than paused")
	}
	s.pauses--
	if s.pauses == 0 && !s.busy {
		delete(c.partitions, tp)
	}
}

// AwaitPasses waits until no log is being worked on, and reports whether one was.
func (c *Cleaner) AwaitPasses() (waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for slices.ContainsFunc(slices.Collect(maps.Values(c.partitions)), func(s *cleanerState) bool { return s.busy }) {
		waited = true
		c.changed.Wait()
	}
	return waited
}

var errCleaningAborted = errors.New("compaction was stopped")
