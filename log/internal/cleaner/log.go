package cleaner

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Log is what compaction uses of a log. Package replica implements it.
type Log interface {
	Partition() protocol.TopicPartition
	DataDir() string // the data directory, which holds the cleaner's checkpoint file
	Config() *segment.Config

	LocalStartOffset() int64
	LogEndOffset() int64
	LastStableOffset() int64

	Damage() []segment.Damage
	AcceptedLosses() []segment.OffsetRange

	// RollIfOverdue closes the active segment if it has exceeded max.compaction.lag.ms. The log reports a failure itself.
	RollIfOverdue(nowMs int64)

	// CleanableSegments returns all segments, oldest first; the last is the active one.
	CleanableSegments() []Segment

	// AbortedTxnsIn returns the aborted transactions that overlap the offset range [from, to).
	AbortedTxnsIn(from, to int64) ([]index.AbortedTxn, error)

	// LastRecordsOfProducers returns what must be kept of each active producer.
	LastRecordsOfProducers() map[int64]producer.LastRecord

	// SyncForCompaction makes everything below offset durable, and then writes the recovery point checkpoint. It removes the
	// .cleaned files of earlier passes. It is called before the first NewCleanedSegment of a pass.
	SyncForCompaction(offset int64) error

	// EndCompaction is called after each SyncForCompaction, when the pass replaces no more segments.
	EndCompaction()

	// PermitRemovals returns the limit for the removal of expired tombstones and markers, of which the first is at offset.
	PermitRemovals(ctx context.Context, offset int64) (RemovalLimit, error)

	// NewCleanedSegment creates an empty segment whose files have the suffix .cleaned.
	// Leftovers of an earlier attempt are overwritten.
	NewCleanedSegment(baseOffset int64) (CleanedSegment, error)

	// ReplaceSegments replaces the old segments with the sealed segment that compaction has made from them. It renames the
	// new files to .swap, then the old files to .deleted, and then the .swap files to their final names. This order lets
	// recovery finish or undo the replacement after a crash at any point. ReplaceSegments fails if any of the old segments
	// is no longer part of the log.
	ReplaceSegments(cleaned CleanedSegment, old []Segment) error

	// DeleteOldSegments applies retention and removes the segments below the log start offset. It returns the number of
	// segments removed.
	DeleteOldSegments() (int, error)
}

// Segment is a segment that compaction reads. If the log deletes or replaces the segment during a compaction pass,
// reading it is still safe, but the pass fails.
type Segment interface {
	BaseOffset() int64
	Size() int64
	OffsetIndexSize() int64
	TimeIndexSize() int64
	LastModified() time.Time

	// LargestTimestamp returns the largest timestamp among the segment's records or, if they have no timestamps, the
	// segment's modification time in milliseconds.
	LargestTimestamp() (int64, error)
	// FirstBatchTimestamp is the max timestamp of the first batch, or -1.
	FirstBatchTimestamp() (int64, error)
	// NextOffset is one past the last offset in the segment.
	NextOffset() (int64, error)
	// PositionBefore uses the offset index to find a file position at which a batch begins. All batches before that
	// position have offsets below offset.
	PositionBefore(offset int64) (int64, error)
	// ReadAt reads from the segment's .log file.
	ReadAt(p []byte, pos int64) (int, error)
	// Verify returns a [segment.DamageError] if the segment has damage whose loss is not accepted. Otherwise it returns the ranges of the file
	// that hold no intact batch. It calls progress with the bytes that it has read since the last call, and stops at an error of that.
	Verify(progress func(bytes int) error) (lost []segment.ByteRange, err error)
}

// CleanedSegment is a segment that compaction writes. One goroutine uses it.
type CleanedSegment interface {
	producer.AbortedTxnAppender

	Size() int64
	// AppendBatches writes whole batches, which end at lastOffset, and updates the indexes. It does not retain batches.
	AppendBatches(lastOffset int64, batches []byte) error
	// Seal completes the indexes, syncs all files, and sets their modification time to modified.
	Seal(modified time.Time) error
	// Discard closes and deletes the files. It may be called at any time except after a successful ReplaceSegments.
	Discard() error
}
