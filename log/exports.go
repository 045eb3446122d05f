package log

import (
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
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
