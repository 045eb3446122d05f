package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// UpTo selects the offset at which a read or a search by timestamp stops.
type UpTo int8

const (
	// UpToHighWatermark is for read_uncommitted consumers.
	UpToHighWatermark UpTo = iota
	// UpToLastStable is for read_committed consumers.
	UpToLastStable
	// UpToLogEnd is for followers, and for readers within the broker.
	UpToLogEnd
)

// Special timestamp values for [Log.OffsetForTimestamp].
const (
	TimestampLatest                int64 = -1
	TimestampEarliest              int64 = -2
	TimestampMax                   int64 = -3 // the record with the largest timestamp (KIP-734)
	TimestampEarliestLocal         int64 = -4 // KIP-405; the same as earliest without tiered storage
	TimestampLatestTiered          int64 = -5 // KIP-1005; finds no offset without tiered storage
	TimestampEarliestPendingUpload int64 = -6 // KIP-1023; finds no offset without tiered storage
)

// AppendOptions holds the options of an append on the leader.
type AppendOptions struct {
	LeaderEpoch    int32
	RequestVersion int16 // version of the Produce request; the newest version if the broker itself appends
	Origin         AppendOrigin

	// Principal is the client that writes, or nil if the broker itself appends. If the principal has used up its share of the memory for
	// producers, a batch with a new producer id gets a retriable error; see producer_limit.go.
	Principal *limit.Principal
	// Waiter is used if the append has to wait for memory to decompress or compress the batches. It may be nil.
	Waiter limit.Waiter

	// DefersSync means that the caller calls [Manager.StartSyncs] after its appends. A sync that they need is only queued until then. Otherwise
	// the first partition of a request would get a sync of its own, and the others would wait for the next one.
	DefersSync bool

	// Verification is required for a client's transactional batch. It is nil for all other appends.
	Verification *Verification
	// TransactionVersion is used only for the append of a commit or abort marker. It is the version of the transaction protocol (KIP-890).
	// From version 2 on, the marker has a higher producer epoch than the transaction's batches.
	TransactionVersion int16

	// Mirrored is the part of the log that a mirror has copied from another cluster. Special checks apply to a producer whose last
	// batches are in that part.
	Mirrored MirroredRange
}

// AppendInfo says what an append did.
type AppendInfo struct {
	FirstOffset    int64 // offset of the first record; for a duplicate, its offset in the original batch
	LastOffset     int64 // offset of the last record; -1 if there were no records to append
	LogAppendTime  int64 // -1 if the records keep the producer's timestamps
	LogStartOffset int64
	MaxTimestamp   int64
	RecordCount    int
	Size           int  // bytes written
	Overhead       int  // bytes that a new segment adds to [Log.Footprint] besides Size; 0 on a follower, and for later batches
	Duplicate      bool // nothing was written, because the log already has the batch
	LeaderEpoch    int32
	MustSync       bool // acknowledge only after WaitDurable(LastOffset+1), because of flush.messages
}

// AbortedTransaction makes a read_committed consumer skip a producer's records from FirstOffset up to that producer's
// next abort marker.
type AbortedTransaction struct {
	ProducerID  int64
	FirstOffset int64
}

// FetchData is the result of a read, such as [Log.ReadLocal]. The receiver must release Region.
type FetchData struct {
	Region              Region
	FirstOffset         int64 // the offset asked for
	NextOffset          int64 // one past the last record in the region; FirstOffset if the region is empty
	LogStartOffset      int64 // the local start offset, except from [Log.ReadForClient]
	HighWatermark       int64
	LastStableOffset    int64
	FirstBatchTooBig    bool // the first batch exceeds maxBytes, so the region holds only a part of it
	IsRemote            bool // the region holds a block from the object store in memory, see [Region.InMemory]
	AbortedTransactions []AbortedTransaction
}

// TimestampOffset is a record found by its timestamp.
type TimestampOffset struct {
	Timestamp   int64 // the record's timestamp; -1 for TimestampEarliest and TimestampLatest
	Offset      int64 // -1 if no record matches
	LeaderEpoch int32 // leader epoch of the record's batch; -1 if unknown
}

// Log is the record batches of one partition replica. At all times
//
//	log start offset <= high watermark <= log end offset
//
// and the base offset of the first segment is not above the log start offset.
//
// Lock order: flushMu, then mu, then the lock of the directory's journal, then openMu, then the locks of the manager's segment cache,
// syncers, flushers and checkpoints. A goroutine never holds the mu of two logs, unless it got the second with TryLock.
type Log struct {
	// Constant after open.
	partition protocol.TopicPartition
	manager   *Manager
	appenders chan struct{} // has a token for each append that is blocked on mu; see Log.lockForAppend

	// Readers load the following fields without mu, so that a fetch never waits behind an append. The segments, the log end offset and
	// the high watermark change only with mu held.

	location atomic.Pointer[logLocation]
	config   atomic.Pointer[Config]
	segments atomic.Pointer[segmentList]
	epochs   atomic.Pointer[LeaderEpochCache] // nil until needed
	arrivals atomic.Pointer[arrivals]         // nil until needed

	// endVersion is a sequence lock. It is odd while the log end offset and the active segment's size are being changed, so
	// that readers can retry until they get a matching pair, see [Log.segmentsAndEnd].
	endVersion           atomic.Uint32
	truncations          atomic.Uint32 // incremented before and after readable data is truncated
	truncating           atomic.Bool   // a truncation is in progress, so nothing may be recorded for this log in the progressFile
	producersSeen        atomic.Bool   // a batch with a producer id was appended, or producers were known at startup
	nameChanges          atomic.Uint32 // counts file creations and removals that need a sync of the directory
	syncedNameChanges    atomic.Uint32 // value of nameChanges when the last successful directory sync began
	closed               atomic.Bool
	dirty                atomic.Bool // the log is queued to have its progress recorded; see progressFile
	topicID              [2]atomic.Uint64
	reportedTxnIndex     *index.Txn                // the last index whose damage was logged; guarded by mu
	wasShort             bool                      // the start has found a segment missing, or the end of one
	isEndUnknown         bool                      // it has also lost the evidence of how far it went
	cutFiles             atomic.Pointer[[]cutFile] // see cut_tail.go
	hasLeaderAcks        atomic.Bool               // see leader_acks.go
	lostTopicID          *protocol.UUID            // nil unless the start has found partition.metadata lost; see Log.loadTopicID
	logStartOffset       atomic.Int64
	leaderStart          atomic.Int64 // on a follower: the local start offset that the leader last reported
	highWatermark        atomic.Int64
	logEndOffset         atomic.Int64
	leaderEpoch          atomic.Int32 // epoch of the current role (leader or follower), see role.go
	leading              atomic.Bool  // this replica is the leader, and accepts appends from clients
	leadingMirror        atomic.Bool  // this replica leads a mirrored partition; its log appends as a follower of the source cluster
	firstUnstable        atomic.Int64 // first offset of the oldest transaction without a marker below the high watermark, or -1
	recoveryPoint        atomic.Int64 // all batches below are synced, and so are their index entries
	syncedOffset         atomic.Int64 // all batches below are synced in the log's own files; not below the recovery point
	durableOffset        atomic.Int64 // like syncedOffset, but also counts batches that are synced only in the directory's [journal]
	lastFlushMs          atomic.Int64
	gapsBelow            atomic.Int64                    // recovery does not take a gap between segments below this offset for lost data; see gaps.go
	unreplayed           atomic.Pointer[unreplayedRange] // nil unless the producer state was loaded without damaged batches
	isRetentionUnflushed atomic.Bool                     // the file of leader epochs may still cover deleted segments
	denseFrom            atomic.Int64                    // a gap before a segment that begins above this offset is damage; see dense.go
	isCompacting         atomic.Bool                     // a pass of the cleaner may remove segments; see segment_inventory.go
	cleanBelow           atomic.Int64                    // CompactionBounds.CleanBelow as taken over from the log that this one was copied from
	removedBelow         atomic.Int64                    // see CompactionBounds
	emptyBatchesEnd      atomic.Int64                    // the offset after the newest empty batch that this process has seen; see empty_batches.go

	mu        sync.Mutex             // serializes append, roll, truncation, retention; only truncation holds it during fsync
	producers *producer.StateManager // nil until needed
	// producersLost means that the producer state was discarded, because it included batches whose write then failed. It must be loaded
	// again from the disk.
	producersLost bool
	// verifications has an entry for each transactional append in progress.
	verifications []*Verification

	// waiters holds the callers that wait for durableOffset to rise. While there are any, the log is in a frame of the journal that is under
	// way, or syncState is not syncIdle, or the flusher has postponed its sync.
	waiters   []durableWaiter
	journaled journalCursor
	syncState syncState
	successor *Log // the log that replaces this one, see [Manager.SwapFuture]

	// comparedAt is used only by a future log (see [Log.IsFuture]). It is the value that the current log's truncations
	// counter had when the two logs were last compared.
	comparedAt atomic.Uint32
	// copiesBegun counts how often a follower has begun to copy this log, so that compaction can notice a new copy; see
	// [Log.BoundsForCopy]. It is changed under mu.
	copiesBegun atomic.Uint32

	overdueRollMs int64 // when RollIfOverdue last rolled
	// snapshotBytes decides when the next producer snapshot is due. It counts the bytes appended since the newest snapshot. Forgetting
	// producers raises it too, so that the snapshot comes sooner.
	snapshotBytes int64
	// missing is the number of offsets between the last batch and the log end offset. A truncation into the middle of a
	// batch leaves such a gap. It is -1 if unknown.
	missing int64

	failure atomic.Pointer[StorageError] // why this log is offline, or nil; a failure of the whole data directory is not stored here
	rest    func() error                 // remaining steps of a half-done operation, see unfinished.go; guarded by mu
	// finishing is set while the remaining steps (the field rest) run. It allows these steps to open segments although the log is offline.
	finishing      atomic.Bool
	hasPendingTxns atomic.Bool // a transaction index lacks entries, see unfinished.go; changed under mu

	damage           atomic.Pointer[damageList] // nil while the log has no damage and no accepted loss; see damage.go
	damageMu         sync.Mutex                 // held while damage is changed and stored; no other lock is taken under it
	repairMu         sync.Mutex                 // held by a repair, and while damage is given up; it is taken before mu
	txnReplayMu      sync.Mutex                 // held by a reader that replays transactions, see Log.replayTxns; it is taken before mu
	undecided        atomic.Pointer[undecidedTxns]
	isDamageUnstored bool // the last change of damage is not on the disk; guarded by damageMu

	openMu  sync.Mutex // held while a segment's file is opened
	flushMu sync.Mutex // held while the log is flushed: one flush at a time
}

// logLocation is the place of a log's directory. It is replaced as a whole when the replica is renamed or moved.
type logLocation struct {
	dir    *dataDir
	name   string // the directory's name if it has a suffix; "" means the plain topic-partition name
	future bool
}

// Partition is the partition that the log is a replica of.
func (l *Log) Partition() protocol.TopicPartition { return l.partition }

// TopicID is the id in partition.metadata, or zero.
func (l *Log) TopicID() protocol.UUID { return uuidOf(l.topicID[0].Load(), l.topicID[1].Load()) }

func (l *Log) storeTopicID(id protocol.UUID) {
	high, low := uuidHalves(id)
	l.topicID[0].Store(high)
	l.topicID[1].Store(low)
}

// uuidHalves and uuidOf convert an id to a pair of integers and back, so that it can be stored atomically.
func uuidHalves(id protocol.UUID) (high, low uint64) {
	return binary.BigEndian.Uint64(id[:]), binary.BigEndian.Uint64(id[8:])
}

func uuidOf(high, low uint64) (id protocol.UUID) {
	binary.BigEndian.PutUint64(id[:], high)
	binary.BigEndian.PutUint64(id[8:], low)
	return id
}

// SetTopicID writes partition.metadata for a log that has no topic id yet. It fails if
// the log has another one.
func (l *Log) SetTopicID(id protocol.UUID) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	switch known := l.TopicID(); {
	case known == id || id.IsZero():
		return nil
	case !known.IsZero():
		return protocol.Errorf(protocol.ErrInconsistentTopicID,
			"partition %v has topic id %v on disk, not %v", l.partition, known, id)
	}
	if err := checkpoint.WritePartitionMetadata(l.fs(), l.Dir(), id); err != nil {
		return l.fail("write partition.metadata", err)
	}
	l.storeTopicID(id)
	return nil
}

// DataDir is the data directory that the log is in, as it was configured.
func (l *Log) DataDir() string { return l.location.Load().dir.path }

// Dir is the log's own directory.
func (l *Log) Dir() string {
	loc := l.location.Load()
	return filepath.Join(loc.dir.path, l.dirNameAt(loc))
}

func (l *Log) dirNameAt(loc *logLocation) string {
	if loc.name != "" {
		return loc.name
	}
	return l.partition.String()
}

// IsFuture reports whether the log is a copy that is being made in another data directory, and will replace the
// current log.
func (l *Log) IsFuture() bool { return l.location.Load().future }

func (l *Log) fs() FS { return l.manager.opts.FS }

// Config returns the log's current settings.
func (l *Log) Config() *Config { return l.config.Load() }

// SetConfig replaces the log's settings.
func (l *Log) SetConfig(c *Config) { l.config.Store(c) }

// Err returns nil while the log is in service, and otherwise a [StorageError] or [ErrClosed].
func (l *Log) Err() error {
	if l.closed.Load() {
		return ErrClosed
	}
	if e := l.failure.Load(); e != nil {
		return e
	}
	return l.location.Load().dir.err()
}

// fail decides what a failed operation means for the log, and returns the error for the caller:
//
//   - If the disk has failed, the whole data directory goes offline.
//   - If the operation was left half done, this log goes offline, because its state in memory differs from its files.
//   - If only file descriptors, memory or disk space were lacking, the log stays in service. It is unchanged, and the caller may try
//     again. The same applies if a read finds that its segment has just been removed.
//   - If a range of a file is unreadable and the rest of the disk works, the log stays in service too.
//   - After any other I/O error, this log goes offline.
//
// Protocol errors, damaged batches and errors that are already a [StorageError] are returned as they are.
func (l *Log) fail(op string, err error) error {
	var (
		storage    *StorageError
		corrupt    *CorruptBatchError
		code       protocol.ErrorCode
		unfinished *unfinishedError
	)
	switch {
	case l.closed.Load():
		return ErrClosed
	case errors.As(err, &storage), errors.As(err, &corrupt), errors.As(err, &code):
		return err
	}
	dir := l.location.Load().dir
	op = fmt.Sprintf("%s of %v", op, l.partition)
	if vfs.IsUnreadable(err) || vfs.IsUnreadableName(err) {
		if diskErr := dir.checkDisk(); diskErr != nil {
			return dir.fail(op, diskErr)
		}
	}
	switch {
	case errors.Is(err, errSegmentGone): // a read ran into a truncation or compaction in progress
		return &StorageError{Dir: dir.path, Op: op, Err: err, Temporary: true}
	case vfs.IsUnreadableName(err): // only this log goes offline
	case vfs.IsDiskError(err):
		return dir.fail(op, err)
	case errors.As(err, &unfinished): // take the log offline below, even if the cause was only a shortage
	case vfs.IsUnreadable(err):
		dir.warnRateLimited(op, err)
		return &StorageError{Dir: dir.path, Op: op, Err: err, Temporary: true}
	case vfs.IsDescriptorOrMemoryShortage(err), vfs.IsDiskFull(err):
		return dir.fail(op, err)
	}
	return l.takeOffline(&StorageError{Dir: dir.path, Op: op, Err: err})
}

// TakeOffline takes the log out of service until the next start, because an operation on it has failed.
func (l *Log) TakeOffline(operation string, err error) {
	_ = l.takeOffline(&StorageError{Dir: l.DataDir(), Op: operation, Err: err})
}

// takeOffline takes this log out of service, but not its data directory. It does nothing if the log has already failed.
// The next start checks the log's files.
func (l *Log) takeOffline(failure *StorageError) error {
	if !l.failure.CompareAndSwap(nil, failure) {
		return failure
	}
	l.manager.failures.Add(1)
	dir := l.location.Load().dir
	if err := dir.progress.invalidateNote(l); err != nil {
		_ = dir.fail("note progress", err)
	}
	logger := l.manager.opts.Logger.With("partition", l.partition, "dir", l.Dir(), "operation", failure.Op, "err", failure.Err)
	if failure.Temporary {
		logger.Error("partition is offline until there is enough disk space, or enough file descriptors, to finish an interrupted operation")
	} else {
		logger.Error("partition is offline, it is not served until it is repaired and the broker restarted")
	}
	return failure
}

// LocalStartOffset is the first offset that this replica has on its disk: Kafka's local log start offset (KIP-405). A tiered partition
// has older records in the object store, so responses to clients must use [Log.LogStartOffset] instead.
func (l *Log) LocalStartOffset() int64 { return l.logStartOffset.Load() }

// HighWatermark is the first offset not known to be on every in-sync replica.
func (l *Log) HighWatermark() int64 { return l.highWatermark.Load() }

// LastStableOffset is the lower of the high watermark and the first offset of the oldest unstable transaction. A transaction is unstable
// while it is open, and after that until its commit or abort marker is below the high watermark.
func (l *Log) LastStableOffset() int64 {
	highWatermark := l.highWatermark.Load()
	if unstable := l.firstUnstable.Load(); unstable >= 0 && unstable < highWatermark {
		return unstable
	}
	return highWatermark
}

// LogEndOffset is the offset that the next record will get.
func (l *Log) LogEndOffset() int64 { return l.logEndOffset.Load() }

// DurableOffset is the offset below which the batches are known to be on the disk. It can be higher than the recovery
// point, which advances only once the indexes are synced too.
func (l *Log) DurableOffset() int64 { return l.durableOffset.Load() }

// setHighWatermark sets the high watermark to offset, clamped between the local start offset and the log end offset. It returns the new
// high watermark.
func (l *Log) setHighWatermark(offset int64) int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.setHighWatermarkLocked(offset)
}

func (l *Log) setHighWatermarkLocked(offset int64) int64 {
	offset = min(max(offset, l.logStartOffset.Load()), l.logEndOffset.Load())
	l.highWatermark.Store(offset)
	l.location.Load().dir.markWatermarkCheckpointStale()
	l.updateFirstUnstableLocked()
	return offset
}

// RaiseHighWatermark moves the high watermark up to offset, but not above the log end offset. It reports whether the high watermark
// moved.
//
// leaderEpoch is the epoch in which the caller learned how far the log is replicated. If the log's role has changed since, the high
// watermark stays, because a truncation may have replaced the records below offset. It also stays while the log is out of service,
// because a leader must not acknowledge records that may be missing from its disk.
func (l *Log) RaiseHighWatermark(offset int64, leaderEpoch int32) bool {
	if offset <= l.highWatermark.Load() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	offset = min(offset, l.logEndOffset.Load())
	if offset <= l.highWatermark.Load() || leaderEpoch != l.leaderEpoch.Load() || l.Err() != nil {
		return false
	}
	l.setHighWatermarkLocked(offset)
	return true
}

// updateFirstUnstableLocked recomputes l.firstUnstable: the first offset of the oldest transaction that is open, or whose marker is not yet
// below the high watermark. The value is at least the local start offset, or -1 if there is no such transaction. The function is called
// after the high watermark, the log start offset or the producer state has changed.
func (l *Log) updateFirstUnstableLocked() {
	if l.producers == nil {
		if l.producersLost {
			_, _ = l.producersLocked() // reloads the state and calls this function again
		}
		return
	}
	l.producers.OnHighWatermark(l.highWatermark.Load())
	first, ok := l.producers.FirstUnstableOffset()
	if !ok {
		first = -1
	} else {
		first = max(first, l.logStartOffset.Load())
	}
	if l.firstUnstable.Load() != first {
		l.firstUnstable.Store(first)
	}
}

// segmentsAndEnd returns a consistent view of the segment list, the log end offset and the size of the active segment.
func (l *Log) segmentsAndEnd() (segments segmentList, logEndOffset, activeSize int64) {
	for {
		version := l.endVersion.Load()
		segments = *l.segments.Load()
		logEndOffset = l.logEndOffset.Load()
		activeSize = segments.active().size.Load()
		if version&1 == 0 && l.endVersion.Load() == version {
			return segments, logEndOffset, activeSize
		}
	}
}

// LatestEpoch is the newest leader epoch known to the log, -1 if none is.
func (l *Log) LatestEpoch() int32 {
	if c, err := l.epochCache(); err == nil {
		return c.LatestEpoch()
	}
	return -1
}

// EpochForOffset is the leader epoch in which the record at offset was written, -1 if
// unknown.
func (l *Log) EpochForOffset(offset int64) int32 {
	if c, err := l.epochCache(); err == nil {
		return c.EpochForOffset(offset)
	}
	return -1
}

// EndOffsetForEpoch serves OffsetForLeaderEpoch. It returns the largest known epoch that is not above the requested one,
// and that epoch's end offset. Both are -1 if there is none.
func (l *Log) EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64) {
	c, err := l.epochCache()
	if err != nil {
		return -1, -1
	}
	// The local epoch cache may not reach back to the requested epoch. A leader then also uses the epochs of the remote segments.
	if known := c.Entries(); l.isLeader() && (len(known) == 0 || epoch < known[0].Epoch) {
		c = l.epochsWithRemote()
	}
	if latest := c.LatestEpoch(); epoch > latest && epoch <= l.LeaderEpoch() && l.Config().Mirror {
		// The batches of a mirror keep the leader epochs of the source cluster, so the cache lacks the epoch of the mirror's own leader.
		// Respond as if that epoch began at the log end offset.
		if latest < 0 {
			return epoch, l.logStartOffset.Load()
		}
		epoch = latest
	}
	return c.EndOffsetFor(epoch, l.logEndOffset.Load())
}

// DivergingOffset returns the offset to which a follower must truncate its log. The arguments are the leader's response to the follower's
// last leader epoch: epoch is the leader's newest epoch that is not above the follower's, and endOffset is where that epoch ends in the
// leader's log. They come from a Fetch response (KIP-595), or from OffsetForLeaderEpoch (KIP-101, KIP-279).
//
// If the follower's log does not have that epoch, the result is the end of an earlier epoch, and the follower asks again after the
// truncation. A leader without leader epochs sends a negative endOffset. The result is then the high watermark, because the two logs are
// known to agree only up to there.
func (l *Log) DivergingOffset(epoch int32, endOffset int64) int64 {
	if endOffset < 0 {
		return l.HighWatermark()
	}
	end := l.LogEndOffset()
	if epoch < 0 {
		return min(endOffset, end)
	}
	switch found, own := l.EndOffsetForEpoch(epoch); {
	case own < 0:
		return min(endOffset, end)
	case found != epoch:
		return min(own, end)
	default:
		return min(own, endOffset, end)
	}
}

func (l *Log) epochCache() (*LeaderEpochCache, error) {
	if c := l.epochs.Load(); c != nil {
		return c, nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.epochCacheLocked()
}

func (l *Log) epochCacheLocked() (*LeaderEpochCache, error) {
	if c := l.epochs.Load(); c != nil {
		return c, nil
	}
	if err := l.Err(); err != nil {
		return nil, err
	}
	c, err := checkpoint.OpenEpochCache(l.fs(), l.Dir())
	if err != nil {
		return nil, l.fail("read leader epochs", err)
	}
	l.epochs.Store(c)
	return c, nil
}

// producersLocked returns the producer state, and loads it if it is not in memory.
func (l *Log) producersLocked() (*producer.StateManager, error) {
	if l.producers != nil {
		return l.producers, nil
	}
	p := producer.NewStateManager(l.partition, l.Dir(), l.fs(), l.manager.opts.ProducerState, l.manager.opts.Logger)
	end := l.logEndOffset.Load()
	if end == 0 {
		l.producers = p
		return p, nil
	}
	err := p.ListSnapshots()
	if err == nil {
		err = l.reloadProducersLocked(p, end)
	}
	if err != nil {
		return nil, l.fail("load producer state", err)
	}
	l.producers, l.producersLost = p, false
	l.updateFirstUnstableLocked()
	return p, nil
}

// reloadProducersLocked loads the producer state as of end into p, from the newest snapshot and the batches after it.
func (l *Log) reloadProducersLocked(p *producer.StateManager, end int64) error {
	return l.reloadProducersBelowLocked(p, end, math.MaxInt64, recallSize)
}

// reloadProducersBelowLocked is like reloadProducersLocked, with two more parameters. Snapshots at or above the offset `below` are not
// used, so that recovery can force a replay from an earlier offset. recall limits a search for older batches: a snapshot has only each
// producer's last batch, so the batches before it are looked up in the last recall bytes before the snapshot's offset.
//
// The state covers all batches in the segments, even those below the log start offset. If the checkpoint file with the log start offset
// is lost, consumers can read these batches again. The log must then still know their transactions.
func (l *Log) reloadProducersBelowLocked(p *producer.StateManager, end, below, recall int64) error {
	for {
		segments := *l.segments.Load()
		if err := p.TruncateAndReload(segments[0].baseOffset, end, below, l.manager.historyLimit()); err != nil {
			return err
		}
		from := p.EndOffset()
		err := l.completeProducersLocked(p, end, recall)
		// Damage can make the replay fail, or leave a transaction open that has ended. In both cases we verify the batches, and note the damage.
		// Otherwise the log would go offline, or readers of committed records would stop before the damage, and no repair would begin.
		if isCorruptBatch(err) {
			from = segments[max(0, segments.floor(from))].baseOffset
		} else if err != nil || from >= end || p.FirstOpenTransaction() < 0 {
			return err
		}
		known := l.damage.Load()
		if noteErr := l.noteDamageFromLocked(from); noteErr != nil || l.damage.Load() == known {
			return cmp.Or(noteErr, err)
		}
	}
}

// completeProducersLocked brings a state that has just been loaded from a snapshot up to the offset end.
func (l *Log) completeProducersLocked(p *producer.StateManager, end, recall int64) error {
	if err := p.CloseVanishedTxns(l.mayHaveBatchOf); err != nil {
		return err
	}
	if err := l.reloadRecentProducerBatches(p, *l.segments.Load(), p.EndOffset(), recall); err != nil {
		return err
	}
	if err := l.replayProducers(p, *l.segments.Load(), p.EndOffset(), end); err != nil {
		return err
	}
	p.SetEndOffset(end)
	if !p.IsEmpty() {
		l.producersSeen.Store(true) // a truncation can restore producers that were not known at startup
	}
	return nil
}

// ActiveProducers lists the producers that the log remembers.
func (l *Log) ActiveProducers() []ActiveProducer {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, err := l.producersLocked()
	if err != nil {
		return nil
	}
	return p.ActiveProducers()
}

// FirstOpenTransaction returns the first offset of the oldest transaction that has no marker in the log, or -1.
func (l *Log) FirstOpenTransaction() (int64, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p, err := l.producersLocked()
	if err != nil {
		return -1, err
	}
	return p.FirstOpenTransaction(), nil
}

// Size returns the total size of all segments in bytes.
func (l *Log) Size() int64 { return l.segments.Load().size() }

// SegmentCount is the number of segments.
func (l *Log) SegmentCount() int { return len(*l.segments.Load()) }
