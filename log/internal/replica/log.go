package replica

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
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
	Origin         producer.Origin

	// Principal is the client that writes, or nil if the broker itself appends. If the principal has used up its share of the memory for
	// producers, a batch with a new producer id gets a retriable error; see producer_limit.go.
	Principal *limit.Principal
	// Waiter is used if the append has to wait for memory to decompress or compress the batches. It may be nil.
	Waiter limit.Waiter

	// DefersSync means that the caller calls [log.Manager.StartSyncs] after its appends. A sync that they need is only queued until then. Otherwise
	// the first partition of a request would get a sync of its own, and the others would wait for the next one.
	DefersSync bool

	// Verification is required for a client's transactional batch. It is nil for all other appends.
	Verification *Verification
	// TransactionVersion is used only for the append of a commit or abort marker. It is the version of the transaction protocol (KIP-890).
	// From version 2 on, the marker has a higher producer epoch than the transaction's batches.
	TransactionVersion int16

	// Mirrored is the part of the log that a mirror has copied from another cluster. Special checks apply to a producer whose last
	// batches are in that part.
	Mirrored producer.MirroredRange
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
	Region              segment.Region
	FirstOffset         int64 // the offset asked for
	NextOffset          int64 // one past the last record in the region; FirstOffset if the region is empty
	LogStartOffset      int64 // the local start offset, except from [Log.ReadForClient]
	HighWatermark       int64
	LastStableOffset    int64
	FirstBatchTooBig    bool // the first batch exceeds MaxBytes, so the region holds only a part of it
	IsRemote            bool // the region holds a block from the object store in memory, see [segment.Region.InMemory]
	AbortedTransactions []AbortedTransaction
}

// Log is the record batches of one partition replica. It gives them a role, and has the operations that change or read more than one of
// its parts. Its lock is that of its files.
type Log struct {
	node      *Shared
	files     segment.Set
	producers replay.Producers
	disk      durable.State
	aborts    abortedTxns
	repairMu  sync.Mutex // see repairer

	// The role, see role.go. These fields change with the lock held, and are read without it.
	leaderEpoch   atomic.Int32 // of the current role, as the leader or as a follower
	leading       atomic.Bool  // this replica is the leader, and accepts appends from clients
	leadingMirror atomic.Bool  // this replica leads a mirrored partition; its log appends as a follower of the source cluster
	leaderStart   atomic.Int64 // on a follower: the local start offset that the leader last reported

	appenders     chan struct{}            // has a token for each append that is blocked on the lock; see Log.lockForAppend
	arrivals      atomic.Pointer[arrivals] // nil until needed
	verifications []*Verification          // one for each transactional append in progress; guarded by the lock
	overdueRollMs int64                    // when the cleaner last rolled an overdue segment; guarded by the lock

	// comparedAt is used only by a future log (see [Log.IsFuture]). It is the value that the current log's truncations
	// counter had when the two logs were last compared.
	comparedAt atomic.Uint32
	// copiesBegun counts how often a follower has begun to copy this log, so that compaction can notice a new copy; see
	// [Log.BoundsForCopy]. It is changed with the lock held.
	copiesBegun atomic.Uint32
}

// New returns a log without segments, and touches no file. dirName is the name of its directory, or "" for the plain one.
func New(node *Shared, d *durable.Shared, tp protocol.TopicPartition, dirName string, cfg *segment.Config) *Log {
	l := &Log{node: node, appenders: make(chan struct{}, MaxBlockedPerLog)}
	l.files.Init(node.Files, d.Dir, tp, dirName, filesListener{l})
	l.producers.Init(&l.files, node.Limit)
	l.disk.Init(&l.files, &l.producers, d)
	l.aborts.log = l
	l.SetConfig(cfg)
	l.leaderEpoch.Store(NoLeaderEpoch)
	return l
}

// DiskOf gives the owner of a log its parts, to load, flush and close it. It is no method, so that the users of a log cannot call it.
func DiskOf(l *Log) *durable.State { return &l.disk }

// Partition is the partition that the log is a replica of.
func (l *Log) Partition() protocol.TopicPartition { return l.files.Partition }

// TakeOffline takes the log out of service until the next start, because an operation on it has failed.
func (l *Log) TakeOffline(operation string, err error) {
	_ = l.files.TakeOffline(&datadir.StorageError{Dir: l.DataDir(), Op: operation, Err: err})
}

// RaiseHighWatermark moves the high watermark up to offset, but not above the log end offset. It reports whether the high watermark
// moved.
//
// leaderEpoch is the epoch in which the caller learned how far the log is replicated. If the log's role has changed since, the high
// watermark stays, because a truncation may have replaced the records below offset. It also stays while the log is out of service,
// because a leader must not acknowledge records that may be missing from its disk.
func (l *Log) RaiseHighWatermark(offset int64, leaderEpoch int32) bool {
	if offset <= l.HighWatermark() {
		return false
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	offset = min(offset, l.LogEndOffset())
	if offset <= l.HighWatermark() || leaderEpoch != l.leaderEpoch.Load() || l.Err() != nil {
		return false
	}
	l.producers.SetHighWatermarkLocked(offset)
	return true
}

// LatestEpoch is the newest leader epoch known to the log, -1 if none is.
func (l *Log) LatestEpoch() int32 {
	if c, err := l.files.EpochCache(); err == nil {
		return c.LatestEpoch()
	}
	return -1
}

// EndOffsetForEpoch serves OffsetForLeaderEpoch. It returns the largest known epoch that is not above the requested one,
// and that epoch's end offset. Both are -1 if there is none.
func (l *Log) EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64) {
	c, err := l.files.EpochCache()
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
			return epoch, l.LocalStartOffset()
		}
		epoch = latest
	}
	return c.EndOffsetFor(epoch, l.LogEndOffset())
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

// FirstOpenTransaction returns the first offset of the oldest transaction that has no marker in the log, or -1.
func (l *Log) FirstOpenTransaction() (int64, error) {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	p, err := l.producers.StateLocked()
	if err != nil {
		return -1, err
	}
	return p.FirstOpenTransaction(), nil
}

// Size returns the total size of all segments in bytes.
func (l *Log) Size() int64 { return l.files.Segments().Size() }

// SegmentCount is the number of segments.
func (l *Log) SegmentCount() int { return len(l.files.Segments()) }

// IntactEnd returns the offset after the last batch that the log can serve. It is below the log end offset if the log ends with damage.
func (l *Log) IntactEnd() int64 {
	end := l.LogEndOffset()
	for _, d := range slices.Backward(l.Damage()) {
		if d.To >= end {
			end = min(end, d.From)
		}
	}
	return end
}

// IsShort reports whether the log lacks records that it had before this start, or ends with damage that is not repaired yet. Such
// a replica counts as crashed, and should not lead while another one may be complete.
func (l *Log) IsShort() bool { return l.files.WasShort || l.IntactEnd() < l.LogEndOffset() }

// IsEndUnknown reports whether a short log may have gone further than its end offset says.
func (l *Log) IsEndUnknown() bool { return l.files.IsEndUnknown }

// A leader that acknowledges records before its followers have them (acks=1) may hold their only copy. If it is replaced, it saves them
// before it truncates its log. It must know that also after a restart, and its disk may hang by the time that it is replaced. So the
// log is marked from the first such acknowledgement on, by an entry in the high watermark checkpoint.

// HasLeaderAcks reports whether records above the high watermark may have been acknowledged, also by an earlier process.
func (l *Log) HasLeaderAcks() bool { return l.disk.HasLeaderAcks.Load() }

// SetLeaderAcks sets or removes the mark. It does not wait for the disk: the next checkpoint stores the mark.
func (l *Log) SetLeaderAcks(has bool) {
	if l.disk.HasLeaderAcks.Load() != has {
		l.disk.HasLeaderAcks.Store(has)
		l.files.DataDir.HighWatermarks.MarkStale()
	}
}

// MayBeOfAnotherTopic is for a log without a topic id. It reports whether the log has lost its partition.metadata, and nothing shows that
// the file had the given id. The records may then belong to a deleted topic of the same name.
func (l *Log) MayBeOfAnotherTopic(id protocol.UUID) bool {
	return l.files.LostTopicID != nil && l.ProbableTopicID() != id
}

// MarkCopied records that the batches below the offset end were already committed when this replica copied them, so they are history. The
// log then drops the expired producers of these batches, except those that wrote last. A replica that is in sync must not call MarkCopied
// for new batches, because it has to know every producer that its leader knows.
func (l *Log) MarkCopied(end int64) {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	l.producers.MarkCopiedLocked(end)
}

// Dir is the log's own directory.
func (l *Log) Dir() string { return l.files.Dir() }

// IsFuture reports whether the log is a copy that is being made in another data directory, and will replace the
// current log.
func (l *Log) IsFuture() bool { return l.files.IsFuture() }

// LocalStartOffset is the first offset that this replica has on its disk: Kafka's local log start offset (KIP-405). A tiered partition
// has older records in the object store, so responses to clients must use [Log.LogStartOffset] instead.
func (l *Log) LocalStartOffset() int64 { return l.files.LocalStartOffset() }

// HighWatermark is the first offset not known to be on every in-sync replica.
func (l *Log) HighWatermark() int64 { return l.files.HighWatermark() }

// LogEndOffset is the offset that the next record will get.
func (l *Log) LogEndOffset() int64 { return l.files.LogEndOffset() }

// Config returns the log's current settings.
func (l *Log) Config() *segment.Config { return l.files.Config() }

// SetConfig replaces the log's settings.
func (l *Log) SetConfig(c *segment.Config) { l.files.SetConfig(c) }

// DataDir is the data directory that the log is in, as it was configured.
func (l *Log) DataDir() string { return l.files.DataDir.Path }

// DurableOffset is the offset below which the batches are known to be on the disk. It can be higher than the recovery
// point, which advances only once the indexes are synced too.
func (l *Log) DurableOffset() int64 { return l.disk.DurableOffset() }

// TopicID is the id in partition.metadata, or zero.
func (l *Log) TopicID() protocol.UUID { return l.files.TopicID() }

// SetTopicID gives a log without a topic id one. It fails if the log has another one.
func (l *Log) SetTopicID(id protocol.UUID) error { return l.files.SetTopicID(id) }

// ProbableTopicID is the log's topic id or, if partition.metadata is lost, the id that the checkpoint has for the log.
func (l *Log) ProbableTopicID() protocol.UUID { return l.files.ProbableTopicID() }

// Err returns nil while the log is in service, and otherwise a [datadir.StorageError] or [datadir.ErrClosed].
func (l *Log) Err() error { return l.files.Err() }

// EpochForOffset is the leader epoch in which the record at offset was written, -1 if unknown.
func (l *Log) EpochForOffset(offset int64) int32 { return l.files.EpochForOffset(offset) }

// Damage returns the known damage at and above the local start offset, in the order of the offsets. It takes no lock.
func (l *Log) Damage() []segment.Damage { return l.files.Damage() }

// AcceptedLosses returns the ranges at and above the local start offset that [Log.AcceptLoss] has given up.
func (l *Log) AcceptedLosses() []segment.OffsetRange { return l.files.AcceptedLosses() }

// StartWriteback begins to write the last n bytes to the disk, and drops earlier ones from the page cache; see [segment.Set.StartWriteback].
func (l *Log) StartWriteback(n int64) { l.files.StartWriteback(n) }

// Footprint returns about how many bytes the log takes on the disk, with its indexes and snapshots.
func (l *Log) Footprint() (total int64) { return l.files.Footprint() }

// LastStableOffset is the lower of the high watermark and the first offset of the oldest transaction whose marker is not below it.
func (l *Log) LastStableOffset() int64 { return l.producers.LastStableOffset() }

// ActiveProducers lists the producers that the log remembers.
func (l *Log) ActiveProducers() []producer.Active { return l.producers.ActiveProducers() }

// Flush makes everything appended so far durable, with its indexes, producer snapshots and leader epochs.
func (l *Log) Flush() error { return l.disk.Flush() }

// WaitDurable calls done, which must not block, when everything below offset is on the disk or that has failed; see [durable.State.WaitDurable].
func (l *Log) WaitDurable(offset int64, done func(error)) { l.disk.WaitDurable(offset, done) }

// QueueSync is like [Log.WaitDurable], but the sync may not begin until the caller calls StartSyncs of the manager.
func (l *Log) QueueSync(offset int64, done func(error)) { l.disk.QueueSync(offset, done) }
