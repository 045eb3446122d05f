package durable

import (
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// State knows how much of one log is on the disk, and brings the rest there. The package comment explains its three offsets.
type State struct {
	// Constant after Init.
	Files     *segment.Set
	Producers *replay.Producers
	Dir       *Shared

	recoveryPoint, syncedOffset, durableOffset atomic.Int64 // changed with the log's lock held
	LastFlushMs                                atomic.Int64
	flushMu                                    sync.Mutex // held while the log is flushed: one flush at a time

	// Guarded by the log's lock.
	//
	// waiters holds the callers that wait for durableOffset to rise. While there are any, the log is in a frame of the journal that is under
	// way, or syncState is not syncIdle, or the flusher has postponed its sync.
	waiters   []Waiter
	journaled journalCursor
	Successor *State       // of the log that replaces this one in a move between data directories
	Rest      func() error // remaining steps of a half-done operation, see FinishOrGoOfflineLocked
	syncState syncState

	dirty                atomic.Bool // the log is queued for a progress note
	IsRetentionUnflushed atomic.Bool // the file of leader epochs may still cover deleted segments

	// These exist only as entries of the checkpoints.
	HasLeaderAcks            atomic.Bool
	cleanBelow, removedBelow atomic.Int64 // see StoredBounds
}

// Init prepares the state of a log that has nothing on the disk yet.
func (st *State) Init(files *segment.Set, producers *replay.Producers, d *Shared) {
	st.Files, st.Producers, st.Dir = files, producers, d
}

// Resume sets what a start has found. The log's segments and its high watermark must be set.
func (st *State) Resume(recoveryPoint int64, e datadir.Entries) {
	st.recoveryPoint.Store(recoveryPoint)
	st.raiseSyncedOffsetLocked(recoveryPoint)
	st.LastFlushMs.Store(st.Files.NowMs())
	if e.Bounds.RemovedBelow == datadir.UnknownRemoval {
		// Compaction touches only committed records. The high watermark may be lost too, but the active segment is never compacted.
		e.Bounds.RemovedBelow = max(st.Files.HighWatermark(), st.Files.Segments().Active().BaseOffset)
	}
	st.cleanBelow.Store(e.Bounds.CleanBelow)
	st.removedBelow.Store(e.Bounds.RemovedBelow)
	st.HasLeaderAcks.Store(e.HasLeaderAcks)
}

// RecoveryPoint is the offset below which a start after a power cut checks nothing.
func (st *State) RecoveryPoint() int64 { return st.recoveryPoint.Load() }

// DurableOffset is the offset below which the batches survive a power cut.
func (st *State) DurableOffset() int64 { return st.durableOffset.Load() }

// Entries returns what the checkpoints must say about the log. The entries that describe segments are left out unless withSegments is set.
func (st *State) Entries(withSegments bool) datadir.Entries {
	e := datadir.Entries{RecoveryPoint: st.RecoveryPoint(), HasRecoveryPoint: true, HighWatermark: st.Files.HighWatermark(), LogStart: st.Files.StartEntry(),
		GapsBelow: st.Files.GapsBelow.Load(), TopicID: st.Files.ProbableTopicID(), HasLeaderAcks: st.HasLeaderAcks.Load()}
	if !withSegments {
		return e
	}
	bounds, segments := st.StoredBounds(), st.Files.Segments()
	if bounds.CleanBelow > segments[0].BaseOffset {
		e.Bounds.CleanBelow = bounds.CleanBelow
	}
	if bounds.RemovedBelow > segments[0].BaseOffset {
		e.Bounds.RemovedBelow = bounds.RemovedBelow
	}
	e.DenseFrom, e.HasDenseFrom = st.Files.DenseOffset(), e.RecoveryPoint > 0 || len(segments) > 1 // a young log needs none
	e.Inventory, e.TxnChecksums = st.Files.Inventory(e.RecoveryPoint), datadir.TxnChecksums{}
	for _, s := range st.Files.Segments() {
		if x := s.TxnIndex.Load(); x != nil && x.Checksum() != 0 {
			e.TxnChecksums[s.BaseOffset] = x.Checksum()
		}
	}
	return e
}

// StoredBounds returns the bounds without what the cleaner's checkpoint adds.
func (st *State) StoredBounds() datadir.CompactionBounds {
	return datadir.CompactionBounds{CleanBelow: st.cleanBelow.Load(), RemovedBelow: st.removedBelow.Load()}
}

// SetBounds replaces the bounds. The next recovery point checkpoint stores them.
func (st *State) SetBounds(b datadir.CompactionBounds) {
	st.cleanBelow.Store(b.CleanBelow)
	st.removedBelow.Store(b.RemovedBelow)
	st.Files.DataDir.RecoveryPoints.MarkStale()
}

// EndsBelowBounds reports whether the log is known to lack records that its sources had.
func (st *State) EndsBelowBounds() bool {
	return st.Files.LogEndOffset() < max(st.cleanBelow.Load(), st.removedBelow.Load())
}

// Shared is what the logs of one data directory share to reach its disk.
type Shared struct {
	*datadir.Dir
	Journal   *journal.Journal
	Syncer    *syncer
	Flusher   *flusher
	Deletions deletionQueue
	owner     Owner

	dirtyMu sync.Mutex
	dirty   []*State // logs that have changed since their last progress note
}

// Owner knows which logs a data directory has.
type Owner interface {
	// States returns the current logs, without the future ones, in a new slice.
	States() []*State
	// UnloadedLogError returns the error of a log that could not be loaded and may need the journal's records with these keys, or nil.
	UnloadedLogError(keys map[journal.Key]bool) error
}

// NewShared touches no file, and starts no goroutine. A journalFileSize of 0 selects the default.
func NewShared(dir *datadir.Dir, owner Owner, journalFileSize int64) *Shared {
	d := &Shared{Dir: dir, owner: owner}
	d.Journal = journal.New(dir, journalFileSize, d.syncJournaled)
	d.Syncer = &syncer{dir: d, slots: make(chan struct{}, datadir.ParallelSyncs)}
	d.Flusher = &flusher{dir: d, flush: map[*State]int64{}, wake: make(chan struct{}, 1)}
	return d
}
