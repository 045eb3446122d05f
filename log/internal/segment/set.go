package segment

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Set is the files of one log: its segments, and what is known about their offsets. At all times
//
//	local start offset <= high watermark <= log end offset
//
// and the base offset of the first segment is not above the local start offset.
//
// Lock order: the lock of a flush, then Mu, then the lock of the directory's journal, then OpenMu, then the locks of the segment cache,
// the syncers, the flushers and the checkpoints. A goroutine never holds the Mu of two logs, unless it got the second with TryLock.
type Set struct {
	// Constant after Init.
	*Shared
	Partition protocol.TopicPartition
	DataDir   *datadir.Dir
	listener  Listener

	// Mu is the log's lock. It serializes appends, rolls, truncations and retention; only a truncation holds it during a sync. In all
	// packages of the log, the caller of a method whose name ends in Locked holds it.
	Mu sync.Mutex
	// Missing is the number of offsets between the last batch and the log end offset. A truncation into the middle of a
	// batch leaves such a gap. It is -1 if unknown. It is guarded by Mu.
	Missing int64

	// Readers load the following fields without Mu, so that a fetch never waits behind an append. The segments and the three offsets
	// change only with Mu held.
	dirName                                     atomic.Pointer[string] // "" for the plain topic-partition name
	config                                      atomic.Pointer[Config]
	segments                                    atomic.Pointer[List]
	Epochs                                      atomic.Pointer[checkpoint.EpochCache] // nil until needed
	topicID                                     [2]atomic.Uint64
	logStartOffset, highWatermark, logEndOffset atomic.Int64
	emptyBatchesEnd                             atomic.Int64 // see MarkEmptyBatch
	// endVersion is a sequence lock. It is odd while the log end offset and the active segment's size are being changed, so
	// that readers can retry until they get a matching pair, see [Set.SegmentsAndEnd].
	endVersion        atomic.Uint32
	Truncations       atomic.Uint32 // incremented before and after readable data is truncated
	Truncating        atomic.Bool   // a truncation is in progress, so the log gets no progress note and no record in the journal
	NameChanges       atomic.Uint32 // counts file creations and removals that need a sync of the directory
	syncedNameChanges atomic.Uint32 // value of NameChanges when the last successful directory sync began
	OpenMu            sync.Mutex    // held while a segment's file is opened

	// Whether the log is in service; see failure.go.
	Closed    atomic.Bool
	Finishing atomic.Bool                          // the remaining steps of a half-done operation run, and may open segments although the log is offline
	Failure   atomic.Pointer[datadir.StorageError] // why this log is offline, or nil; a failure of the whole data directory is not stored here

	// Which segments should exist; see gaps.go.
	IsCompacting         atomic.Bool
	GapsBelow, DenseFrom atomic.Int64

	// See damage.go.
	damage           atomic.Pointer[DamageList] // nil while the log has no damage and no accepted loss
	damageMu         sync.Mutex                 // held while damage is changed and stored; no other lock is taken under it
	isDamageUnstored bool                       // the last change of damage is not on the disk; guarded by damageMu

	// What the start has found.
	WasShort     bool           // a segment was missing, or the end of one
	IsEndUnknown bool           // the evidence of how far the log went is lost too
	LostTopicID  *protocol.UUID // nil unless partition.metadata was lost; see LoadTopicID
	cutFiles     atomic.Pointer[[]cutFile]
}

// Shared is what the sets of a node have in common.
type Shared struct {
	*datadir.Env
	cache          *segmentCache
	opened         time.Time    // see Period
	endCopies      atomic.Int32 // see endcopy.Buffer
	damageRecorder damageRecorder
}

// NewShared allows maxOpen open segments in all sets together.
func NewShared(e *datadir.Env, maxOpen int) *Shared {
	return &Shared{Env: e, cache: &segmentCache{max: maxOpen, at: map[*Handle]int{}}, opened: e.Now()}
}

// Listener is notified of what a set has found. Its methods may be called with the log's lock held, and must not block.
type Listener interface {
	// OnDamageChanged is called after the list of damage has changed. mayReadOn says that readers who wait at damage may go on.
	OnDamageChanged(mayReadOn bool)
	// OnIndexesDoubted asks for new indexes of a segment, and reports whether it will get them.
	OnIndexesDoubted(*Segment) bool
}

// Init prepares a set without segments, and touches no file. dirName is as for [Set.SetDirName].
func (set *Set) Init(shared *Shared, d *datadir.Dir, tp protocol.TopicPartition, dirName string, listener Listener) {
	set.Shared, set.DataDir, set.Partition, set.listener = shared, d, tp, listener
	set.SetDirName(dirName)
	set.segments.Store(new(List))
}

// SetDirName records the name of the log's directory. "" stands for the plain topic-partition name.
func (set *Set) SetDirName(name string) { set.dirName.Store(&name) }

// Dir is the log's own directory.
func (set *Set) Dir() string {
	return filepath.Join(set.DataDir.Path, cmp.Or(*set.dirName.Load(), set.Partition.String()))
}

// IsFuture reports whether the log is a copy that is being made in another data directory.
func (set *Set) IsFuture() bool { return strings.HasSuffix(*set.dirName.Load(), datadir.FutureSuffix) }

// Segments returns the present segments.
func (set *Set) Segments() List { return *set.segments.Load() }

// LocalStartOffset is the first offset that is served from the segments.
func (set *Set) LocalStartOffset() int64 { return set.logStartOffset.Load() }

// SetLocalStartOffset only stores the offset.
func (set *Set) SetLocalStartOffset(offset int64) { set.logStartOffset.Store(offset) }

// StartEntry returns the local start offset if a checkpoint has to store it, because it lies inside the first segment. Otherwise it is 0.
func (set *Set) StartEntry() int64 {
	if start := set.LocalStartOffset(); start > set.Segments()[0].BaseOffset {
		return start
	}
	return 0
}

// HighWatermark is the first offset not known to be on every in-sync replica.
func (set *Set) HighWatermark() int64 { return set.highWatermark.Load() }

// StoreHighWatermark only stores the offset.
func (set *Set) StoreHighWatermark(offset int64) { set.highWatermark.Store(offset) }

// LogEndOffset is the offset that the next record will get.
func (set *Set) LogEndOffset() int64 { return set.logEndOffset.Load() }

// BatchesEndLocked returns the offset after the last batch. After a truncation into a batch, that is below the log end offset.
func (set *Set) BatchesEndLocked() int64 { return set.LogEndOffset() - max(set.Missing, 0) }

// Config returns the log's current settings.
func (set *Set) Config() *Config { return set.config.Load() }

// SetConfig replaces the log's settings.
func (set *Set) SetConfig(c *Config) { set.config.Store(c) }

// SetEndLocked publishes segments, the size of the last one, and the log end offset in one step.
func (set *Set) SetEndLocked(segments List, activeSize, end int64) {
	set.endVersion.Add(1)
	set.segments.Store(&segments)
	segments.Active().Size.Store(activeSize)
	set.logEndOffset.Store(end)
	set.endVersion.Add(1)
}

// FollowSegments makes the set use whatever list the variable has. It is for a start, which changes its list while it reads segments.
func (set *Set) FollowSegments(segments *List) { set.segments.Store(segments) }

// SetSegmentsLocked publishes a new list of segments.
func (set *Set) SetSegmentsLocked(segments List) {
	set.endVersion.Add(1)
	set.segments.Store(&segments)
	set.endVersion.Add(1)
}

// SegmentsAndEnd returns a consistent view of the segment list, the log end offset and the size of the active segment.
func (set *Set) SegmentsAndEnd() (segments List, logEndOffset, activeSize int64) {
	for {
		version := set.endVersion.Load()
		segments = set.Segments()
		logEndOffset = set.LogEndOffset()
		activeSize = segments.Active().Size.Load()
		if version&1 == 0 && set.endVersion.Load() == version {
			return segments, logEndOffset, activeSize
		}
	}
}

// boundsOf returns the size of a segment and the offset at which it ends. The two belong together, also while it is appended to.
func (set *Set) boundsOf(s *Segment) (size, endOffset int64, isActive bool, _ error) {
	segments, endOffset, size := set.SegmentsAndEnd()
	switch i := segments.Floor(s.BaseOffset); {
	case i < 0 || segments[i] != s:
		return 0, 0, false, ErrGone
	case i+1 < len(segments):
		return s.Size.Load(), segments[i+1].BaseOffset, false, nil
	}
	return size, endOffset, true, nil
}

// IsSegmentGone reports whether a segment no longer belongs to the log, or is about to be replaced.
func (set *Set) IsSegmentGone(s *Segment) bool {
	segments := set.Segments()
	i := segments.Floor(s.BaseOffset)
	return i < 0 || segments[i] != s || s.Gone.Load()
}

// IsEmpty reports whether there is nothing to delete.
func (set *Set) IsEmpty() bool {
	segments := set.Segments()
	return len(segments) == 1 && segments[0].Size.Load() == 0
}

// NewSegmentLocked begins a segment at base, and removes files that an earlier segment has left under its name. Unless
// base is 0 it creates the .log file at once: the file name records where the log ends, even if retention deletes all
// other segments before anything is appended here. The index files are created later.
func (set *Set) NewSegmentLocked(base, nowMs int64) (*Segment, error) {
	s := set.EmptySegment(base, nowMs)
	dir := set.Dir()
	for _, suffix := range Suffixes {
		if err := vfs.RemoveIfExists(set.FS, s.Path(dir, suffix)); err != nil {
			return nil, err
		}
	}
	if base == 0 {
		return s, nil
	}
	defer set.NameChanges.Add(1)
	return s, vfs.CreateEmptyFile(set.FS, s.Path(dir, LogSuffix))
}

// EmptySegment returns a segment without files. It gets a random jitter, so that the segments of a topic do not all roll at once.
func (set *Set) EmptySegment(base, nowMs int64) *Segment {
	s, cfg := New(base, nowMs), set.Config()
	if most := min(cfg.SegmentJitter, cfg.SegmentAge).Milliseconds(); most > 0 {
		s.Jitter = set.Rand(most)
	}
	return s
}

// SegmentOverhead is what a segment costs beside the bytes in its files: it has four files, and each takes an inode and
// at least a block of 4 KiB.
const SegmentOverhead = 16 << 10

// Footprint returns about how many bytes the log takes on the disk. Each segment that is not empty counts with its
// batches, its indexes, its producer snapshot and [SegmentOverhead]. Footprint takes no lock, but it reads the sizes of
// files of segments that have changed since its last call.
func (set *Set) Footprint() (total int64) {
	for _, s := range set.Segments() {
		if size := s.Size.Load(); size > 0 {
			total += size + SegmentOverhead + set.sideFileBytes(s, size)
		}
	}
	return total
}

// sideFileBytes returns the size of the indexes and the producer snapshot of a segment with size bytes of batches. The result is cached
// until the segment shrinks, or grows by more than a sixteenth.
func (set *Set) sideFileBytes(s *Segment, size int64) (total int64) {
	if at := s.logBytesWhenMeasured.Load(); size >= at && size-at <= at/16 {
		return s.sideBytes.Load()
	}
	for _, suffix := range [...]string{IndexSuffix, TimeIndexSuffix, TxnIndexSuffix, producer.SnapshotSuffix} {
		info, err := set.FS.Stat(s.Path(set.Dir(), suffix))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return s.sideBytes.Load() // the next call tries again
		}
		total += info.Size()
	}
	s.sideBytes.Store(total)
	s.logBytesWhenMeasured.Store(size)
	return total
}
