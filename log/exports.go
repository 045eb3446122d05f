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

// This file has the parts of the packages below log/internal that belong to the API of this package. Their comments are in those packages.

//nolint:revive // plain aliases, which are documented where they are declared
type (
	EpochEntry            = checkpoint.EpochEntry
	LeaderEpochCache      = checkpoint.EpochCache
	CleanerOptions        = cleaner.Options
	RemovalLimit          = cleaner.RemovalLimit
	RemovalQuery          = cleaner.RemovalQuery
	CompactionBounds      = datadir.CompactionBounds
	DiskFullError         = datadir.DiskFullError
	InUseError            = datadir.InUseError
	OldLog                = datadir.OldLog
	StorageError          = datadir.StorageError
	AbortedTxn            = index.AbortedTxn
	ActiveProducer        = producer.Active
	AppendOrigin          = producer.Origin
	MirroredRange         = producer.MirroredRange
	ProducerStateConfig   = producer.Config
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
	FS                    = vfs.FS
	File                  = vfs.File

	OS = vfs.OS
)

// The constants of the parts.
const (
	PartitionMetadataName          = checkpoint.PartitionMetadataName
	MaxCompactedSegmentSize        = cleaner.MaxCompactedSegmentSize
	CleanerOffsetCheckpointName    = datadir.CleanerOffsetCheckpointName
	HighWatermarkCheckpointName    = datadir.HighWatermarkCheckpointName
	LogStartCheckpointName         = datadir.LogStartCheckpointName
	RecoveryPointCheckpointName    = datadir.RecoveryPointCheckpointName
	JournalDirName                 = journal.DirName
	OriginClient                   = producer.OriginClient
	OriginCoordinator              = producer.OriginCoordinator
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
	ParseTxnIndex          = index.ParseTxns
	ParseProducerSnapshot  = producer.ParseSnapshot
	CopyOfFetch            = repair.CopyOfFetch
	ErrRepairOutdated      = repair.ErrRepairOutdated
	ErrTooManyMarkers      = repair.ErrTooManyMarkers
	ErrTxnUndecided        = repair.ErrTxnUndecided
	AwaitPending           = replica.AwaitPending
	ErrGapBeforeLog        = replica.ErrGapBeforeLog
	ErrRemoteUnavailable   = replica.ErrRemoteUnavailable
	ErrStaleLeaderEpoch    = replica.ErrStaleLeaderEpoch
	RaiseLocalStartOffsets = replica.RaiseLocalStartOffsets
	DefaultConfig          = segment.DefaultConfig
	ErrDamaged             = segment.ErrDamaged
	IsLossBatch            = segment.IsLossBatch
	IsSegmentName          = segment.IsSegmentName
	LossBatch              = segment.LossBatch
	IsUnreadable           = vfs.IsUnreadable
	ReplaceFile            = vfs.ReplaceFile
)
