package replica

import (
	"context"
	"math"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Log is the record batches of one partition replica. Its lock is files.Mu.
type Log struct {
	node      *Shared
	files     segment.Set
	producers replay.Producers
	disk      durable.State
	aborts    abortedTxns
	repairMu  sync.Mutex // held during a repair; see [repair.Target]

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

// Shared is what the logs of a node have in common. Its owner sets the first fields before it uses a log.
type Shared struct {
	Files           *segment.Shared
	Limit           *replay.Limit
	Codecs          *limit.WorkPool     // for all requests of the node
	Cleaner         *cleaner.Cleaner    // nil if compaction is off
	DoubtedSegments chan DoubtedSegment // for RunIndexRebuilds; its capacity is MaxDoubtedSegments

	Remote          atomic.Pointer[Remote]
	OnRetention     atomic.Pointer[func(protocol.TopicPartition)] // see Log.WakeReaders
	OnRepairNeeded  atomic.Pointer[func(*Log)]
	AskRemovalLimit atomic.Pointer[func(context.Context, []cleaner.RemovalQuery) []cleaner.RemovalLimit]

	OldLogs        datadir.OldLogs
	rejected       rejectedBatches
	Rolls          atomic.Int64 // how many segments were rolled since the owner last counted them
	SegmentsPerLog atomic.Int32 // a log with so many segments rolls no small one; 0 while the node's limit is not reached
}

// RemovalLimits asks the replicas of partitions how far compaction may remove tombstones and markers. AskRemovalLimit must be set.
func (n *Shared) RemovalLimits(ctx context.Context, queries []cleaner.RemovalQuery) []cleaner.RemovalLimit {
	return (*n.AskRemovalLimit.Load())(ctx, queries)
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

// TopicID is the id in partition.metadata, or zero.
func (l *Log) TopicID() protocol.UUID { return l.files.TopicID() }

// SetTopicID gives a log without a topic id one. It fails if the log has another one.
func (l *Log) SetTopicID(id protocol.UUID) error { return l.files.SetTopicID(id) }

// ProbableTopicID is the log's topic id or, if partition.metadata is lost, the id that the checkpoint has for the log.
func (l *Log) ProbableTopicID() protocol.UUID { return l.files.ProbableTopicID() }

// MayBeOfAnotherTopic is for a log without a topic id. It reports whether the log has lost its partition.metadata, and nothing shows that
// the file had the given id. The records may then belong to a deleted topic of the same name.
func (l *Log) MayBeOfAnotherTopic(id protocol.UUID) bool {
	return l.files.LostTopicID != nil && l.ProbableTopicID() != id
}

// Dir is the log's own directory.
func (l *Log) Dir() string { return l.files.Dir() }

// DataDir is the data directory that the log is in, as it was configured.
func (l *Log) DataDir() string { return l.files.DataDir.Path }

// Config returns the log's current settings. The caller must not change them.
func (l *Log) Config() *segment.Config { return l.files.Config() }

// SetConfig replaces the log's settings.
func (l *Log) SetConfig(c *segment.Config) { l.files.SetConfig(c) }

// Err returns nil while the log is in service, and otherwise a [datadir.StorageError] or [datadir.ErrClosed].
func (l *Log) Err() error { return l.files.Err() }

// TakeOffline takes the log out of service until the next start, because an operation on it has failed.
func (l *Log) TakeOffline(operation string, err error) {
	_ = l.files.TakeOffline(&datadir.StorageError{Dir: l.DataDir(), Op: operation, Err: err})
}

// LocalStartOffset is the first offset that this replica has on its disk: Kafka's local log start offset (KIP-405). A tiered partition
// has older records in the object store, so responses to clients must use [Log.LogStartOffset] instead.
func (l *Log) LocalStartOffset() int64 { return l.files.LocalStartOffset() }

// LastStableOffset is the lower of the high watermark and the first offset of the oldest transaction whose marker is not below it.
func (l *Log) LastStableOffset() int64 { return l.producers.LastStableOffset() }

// HighWatermark is the first offset not known to be on every in-sync replica.
func (l *Log) HighWatermark() int64 { return l.files.HighWatermark() }

// LogEndOffset is the offset that the next record will get.
func (l *Log) LogEndOffset() int64 { return l.files.LogEndOffset() }

// Size returns the total size of all segments in bytes.
func (l *Log) Size() int64 { return l.files.Segments().Size() }

// SizeFrom returns the size of the batches from offset to the end of the log.
func (l *Log) SizeFrom(offset int64) (int64, error) {
	segments, end, _ := l.files.SegmentsAndEnd()
	if offset >= end {
		return 0, nil
	}
	segments = segments.From(offset)
	pos, err := l.files.PositionOf(segments[0], offset, segments[0].Size.Load(), -1)
	return segments.Size() - pos, err
}

// Footprint returns about how many bytes the log takes on the disk, with its indexes and snapshots.
func (l *Log) Footprint() int64 { return l.files.Footprint() }

// SegmentCount is the number of segments.
func (l *Log) SegmentCount() int { return len(l.files.Segments()) }

// SegmentAround returns the base offsets of the segment that holds offset and of the next segment. If there is no next segment, next is
// math.MaxInt64.
func (l *Log) SegmentAround(offset int64) (base, next int64) {
	segments := l.files.Segments().From(offset)
	if len(segments) == 1 {
		return segments[0].BaseOffset, math.MaxInt64
	}
	return segments[0].BaseOffset, segments[1].BaseOffset
}

// DurableOffset is the offset below which the batches are known to be on the disk. It can be higher than the recovery
// point, which advances only once the indexes are synced too.
func (l *Log) DurableOffset() int64 { return l.disk.DurableOffset() }

// WaitDurable calls done when everything below offset is on the disk, or when that has failed. done must not block. It runs in a goroutine
// of the data directory, or at once if there is nothing to wait for. If the records are truncated first, it gets [durable.ErrTruncated].
// If the log is moved to another data directory, the call waits for the new log.
func (l *Log) WaitDurable(offset int64, done func(error)) { l.disk.WaitDurable(offset, done) }

// QueueSync is like [Log.WaitDurable], but the sync may not begin until the caller calls Manager.StartSyncs. So the partitions of a request
// can share one sync.
func (l *Log) QueueSync(offset int64, done func(error)) { l.disk.QueueSync(offset, done) }

// Flush makes everything appended so far durable, with its indexes, producer snapshots and leader epochs.
func (l *Log) Flush() error { return l.disk.Flush() }

// StartWriteback begins to write the last n bytes to the disk, and drops those of earlier calls from the page cache. So a copy of old
// records does not evict the records that clients read. It promises nothing about durability.
func (l *Log) StartWriteback(n int64) { l.files.StartWriteback(n) }

// filesListener implements [segment.Listener].
type filesListener struct{ log *Log }

func (f filesListener) OnDamageChanged(mayReadOn bool) {
	if notify := f.log.node.OnRepairNeeded.Load(); notify != nil {
		(*notify)(f.log)
	}
	if mayReadOn && f.log.node.OnRetention.Load() != nil {
		go f.log.WakeReaders() // the caller may hold the log's lock
	}
}

func (f filesListener) OnIndexesDoubted(s *segment.Segment) bool {
	select {
	case f.log.node.DoubtedSegments <- DoubtedSegment{f.log, s}:
		return true
	default:
		return false
	}
}
