package log

import (
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/repair"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// This file has the parts of the packages below log/internal that belong to the API of this package.

type (
	// FS is the file system that logs are stored in. Tests substitute one that injects errors or simulates a power cut.
	FS = vfs.FS
	// File is an open file of an [FS].
	File = vfs.File
	// OS is the operating system's file system.
	OS = vfs.OS

	// AbortedTxn is an entry of a transaction index.
	AbortedTxn = index.AbortedTxn

	// EpochEntry says at which offset a leader epoch began.
	EpochEntry = checkpoint.EpochEntry
	// LeaderEpochCache records the offset at which each leader epoch of a partition began.
	LeaderEpochCache = checkpoint.EpochCache

	// AbortedTxnAppender receives the entries of a transaction index.
	AbortedTxnAppender = producer.AbortedTxnAppender
	// ActiveProducer is one producer that a partition remembers, as DescribeProducers shows it.
	ActiveProducer = producer.Active
	// AppendOrigin identifies the source of a batch, which determines the checks that the batch must pass.
	AppendOrigin = producer.Origin
	// LastRecord identifies the batch that compaction must keep for an active producer.
	LastRecord = producer.LastRecord
	// MirroredRange describes the part of a log that a mirror has copied from another cluster.
	MirroredRange = producer.MirroredRange
	// ProducerSnapshotEntry is one producer in a snapshot file.
	ProducerSnapshotEntry = producer.SnapshotEntry
	// ProducerStateConfig holds what the producer states of all partitions of a broker share.
	ProducerStateConfig = producer.Config
)

// The values of [AppendOrigin].
const (
	OriginClient      = producer.OriginClient      // a producer: duplicates, sequence numbers and epochs are checked
	OriginCoordinator = producer.OriginCoordinator // a coordinator of this broker: only epochs are checked
	OriginReplication = producer.OriginReplication // the leader or a replay: nothing is checked again
)

// PartitionMetadataName is the file in a log's directory that holds its topic's id.
const PartitionMetadataName = checkpoint.PartitionMetadataName

// IsUnreadable reports whether a read has failed because the disk cannot deliver those bytes, as at a bad sector.
func IsUnreadable(err error) bool { return vfs.IsUnreadable(err) }

// ParseTxnIndex reads the contents of a .txnindex file. A partial entry at the end is left out.
func ParseTxnIndex(b []byte) ([]AbortedTxn, error) { return index.ParseTxns(b) }

// ParseProducerSnapshot reads the contents of a .snapshot file.
func ParseProducerSnapshot(b []byte) ([]ProducerSnapshotEntry, error) {
	return producer.ParseSnapshot(b)
}

// ReplaceFile replaces a file of a data directory; a crash leaves the old one or the new one.
func ReplaceFile(fsys FS, path string, content []byte) error {
	return vfs.ReplaceFile(fsys, path, content)
}

// The types of the parts.
type (
	CleanerOptions        = cleaner.Options
	RemovalLimit          = cleaner.RemovalLimit
	RemovalQuery          = cleaner.RemovalQuery
	CompactionBounds      = datadir.CompactionBounds
	DiskFullError         = datadir.DiskFullError
	InUseError            = datadir.InUseError
	OldLog                = datadir.OldLog
	StorageError          = datadir.StorageError
	Copy                  = repair.Copy
	CopyReader            = repair.CopyReader
	LostMarker            = repair.LostMarker
	NoCopyError           = repair.NoCopyError
	ProducerUsage         = replay.ProducerUsage
	AbortedTransaction    = replica.AbortedTransaction
	AppendInfo            = replica.AppendInfo
	AppendOptions         = replica.AppendOptions
	FetchData             = replica.FetchData
	GroupAppend           = replica.GroupAppend
	Log                   = replica.Log
	NextRecord            = replica.NextRecord
	OffsetOutOfRangeError = replica.OffsetOutOfRangeError
	PendingError          = replica.PendingError
	Remote                = replica.Remote
	RemoteBlock           = replica.RemoteBlock
	RemoteOffsets         = replica.RemoteOffsets
	StartChange           = replica.StartChange
	Verification          = replica.Verification
	Config                = segment.Config
	CorruptBatchError     = segment.CorruptBatchError
	Damage                = segment.Damage
	DamageError           = segment.DamageError
	Durability            = segment.Durability
	EndedDamage           = segment.EndedDamage
	OffsetRange           = segment.OffsetRange
	Region                = segment.Region
	TimestampOffset       = segment.TimestampOffset
	UpTo                  = segment.UpTo
)

// The constants of the parts.
const (
	MaxCompactedSegmentSize        = cleaner.MaxCompactedSegmentSize
	CleanerOffsetCheckpointName    = datadir.CleanerOffsetCheckpointName
	HighWatermarkCheckpointName    = datadir.HighWatermarkCheckpointName
	LogStartCheckpointName         = datadir.LogStartCheckpointName
	RecoveryPointCheckpointName    = datadir.RecoveryPointCheckpointName
	JournalDirName                 = journal.DirName
	Aborted                        = repair.Aborted
	Committed                      = repair.Committed
	UnknownOutcome                 = repair.UnknownOutcome
	ProducerRetryWindow            = replay.ProducerRetryWindow
	AnyTimestamp                   = replica.AnyTimestamp
	EnoughBytes                    = replica.EnoughBytes
	TimestampEarliest              = replica.TimestampEarliest
	TimestampEarliestLocal         = replica.TimestampEarliestLocal
	TimestampEarliestPendingUpload = replica.TimestampEarliestPendingUpload
	TimestampLatest                = replica.TimestampLatest
	TimestampLatestTiered          = replica.TimestampLatestTiered
	TimestampMax                   = replica.TimestampMax
	CompressionLevelDefault        = segment.CompressionLevelDefault
	DurableAuto                    = segment.DurableAuto
	DurableOff                     = segment.DurableOff
	DurableOn                      = segment.DurableOn
	Forever                        = segment.Forever
	MaxEndedDamage                 = segment.MaxEndedDamage
	SegmentOverhead                = segment.SegmentOverhead
	UpToHighWatermark              = segment.UpToHighWatermark
	UpToLastStable                 = segment.UpToLastStable
	UpToLogEnd                     = segment.UpToLogEnd
)

// The errors of the parts, and their functions that need no log.
var (
	ErrClosed              = datadir.ErrClosed
	ErrTruncated           = durable.ErrTruncated
	CopyOfFetch            = repair.CopyOfFetch
	ErrRepairOutdated      = repair.ErrRepairOutdated
	ErrTooManyMarkers      = repair.ErrTooManyMarkers
	ErrTxnUndecided        = repair.ErrTxnUndecided
	AwaitPending           = replica.AwaitPending
	ErrGapBeforeLog        = replica.ErrGapBeforeLog
	ErrRemoteUnavailable   = replica.ErrRemoteUnavailable
	ErrStaleLeaderEpoch    = replica.ErrStaleLeaderEpoch
	ErrUnknownLog          = replica.ErrUnknownLog
	RaiseLocalStartOffsets = replica.RaiseLocalStartOffsets
	DefaultConfig          = segment.DefaultConfig
	ErrDamaged             = segment.ErrDamaged
	IsLossBatch            = segment.IsLossBatch
	IsSegmentName          = segment.IsSegmentName
	LossBatch              = segment.LossBatch
)
