package replica

import (
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// AppendOptions holds the options of an append on the leader.
type AppendOptions struct {
	LeaderEpoch    int32
	RequestVersion int16 // version of the Produce request; the newest version if the broker itself appends
	Origin         producer.Origin

	// Principal is the client that writes, or nil if the broker itself appends. If the principal has used up its share of the memory for
	// producers, a batch with a new producer id gets a retriable error; see [replay.Limit].
	Principal *limit.Principal
	// Waiter is used if the append has to wait for memory to decompress or compress the batches. It may be nil.
	Waiter limit.Waiter

	// DefersSync means that the caller calls Manager.StartSyncs after its appends. A sync that they need is only queued until then. Otherwise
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

// Append appends records as the partition's leader in opts.LeaderEpoch. records is one partition's data from a Produce
// request, or batches that the broker built itself. Append validates the batches, assigns their offsets, checks them
// against the producer state, and writes them with one pwrite. It may modify records in place, but does not retain the
// slice. An error is either the protocol error that Apache Kafka would return or a [datadir.StorageError].
func (l *Log) Append(records []byte, opts AppendOptions) (AppendInfo, error) {
	group := [1]GroupAppend{{Records: records, Options: opts}}
	l.AppendGroup(group[:])
	return group[0].Info, group[0].Err
}

// validateAppend checks the records of an append, and stores the batches to write in a.result. If it returns nil and a.result has no
// batches, there is nothing to append.
func (l *Log) validateAppend(v *protocol.Validator, a *GroupAppend, cfg *segment.Config, nowMs int64) error {
	settings := validateSettings(l.files.Partition, cfg, &a.Options, nowMs)
	settings.Codecs = l.Codecs("")
	if principal := a.Options.Principal; principal != nil {
		settings.Codecs = l.Codecs(principal.Name)
	}
	settings.Codecs.Waiter = a.Options.Waiter
	if err := v.Validate(a.Records, &settings, &a.result); err != nil {
		return err
	}
	if cfg.LacksKey && !isMarker(a.result.Batches) {
		return errLacksKey
	}
	if size := len(a.result.Batches); int64(size) > cfg.SegmentSize {
		return l.tooLargeError(size, cfg)
	}
	return nil
}

// tooLargeError rejects an append of size bytes, which is larger than a segment.
func (l *Log) tooLargeError(size int, cfg *segment.Config) error {
	return protocol.Errorf(protocol.ErrRecordListTooLarge,
		"Message batch size is %d bytes in append to partition %v, which exceeds the maximum configured segment size of %d.",
		size, l.files.Partition, cfg.SegmentSize)
}

// errLacksKey rejects records for a topic that must be encrypted while there is no key. Clients retry its code, so their records
// are stored if the key arrives soon.
var errLacksKey = protocol.Errorf(protocol.ErrKafkaStorageError, "The topic must be encrypted, and the cluster has no key yet.")

// isMarker reports whether a batch ends a transaction. A marker contains no client data, so it may be written without a key.
func isMarker(batch []byte) bool {
	h, err := protocol.ParseRecordBatch(batch)
	return err == nil && h.IsControl()
}

func validateSettings(tp protocol.TopicPartition, cfg *segment.Config, opts *AppendOptions, nowMs int64) protocol.ValidateSettings {
	s := protocol.ValidateSettings{
		Partition:            tp,
		RequestVersion:       opts.RequestVersion,
		TargetCodec:          cfg.Compression,
		CodecLevel:           cfg.CompressionLevel,
		TimestampType:        cfg.TimestampType,
		TimestampBeforeMaxMs: DurationMs(cfg.TimestampBeforeMax),
		TimestampAfterMaxMs:  DurationMs(cfg.TimestampAfterMax),
		MaxMessageBytes:      int32(min(max(cfg.MaxMessageSize, 1), math.MaxInt32)), // 1 stands in for 0: both reject every batch
		CompactedTopic:       cfg.Compact,
		NowMs:                nowMs,
		LeaderEpoch:          opts.LeaderEpoch,
	}
	if cfg.ProducerCodec {
		s.TargetCodec = protocol.CodecProducer
	}
	if cfg.CompressionLevel == segment.CompressionLevelDefault {
		s.CodecLevel = 0
	}
	switch opts.Origin {
	case producer.OriginCoordinator:
		s.Origin = protocol.OriginCoordinator
	case producer.OriginReplication:
		s.Origin = protocol.OriginReplica
	default:
		s.Origin = protocol.OriginClient
		if cfg.MaxDecompressedRecordSize < protocol.MaxDecompressedRecordBytes {
			s.MaxRecordBytes = int32(cfg.MaxDecompressedRecordSize)
		}
	}
	return s
}

// DurationMs returns a setting in milliseconds; Forever becomes the largest int64.
func DurationMs(d time.Duration) int64 {
	if d == segment.Forever {
		return math.MaxInt64
	}
	return d.Milliseconds()
}

// Codecs returns the [protocol.CodecUser] that a request must use to decompress or compress batches. It limits the memory for that work,
// with one pool for all logs of the node. principal is the name of the request's principal, or empty for the node's own work.
func (l *Log) Codecs(principal string) protocol.CodecUser {
	return protocol.CodecUser{Pool: l.node.Codecs, Principal: principal}
}

// emptyAppendInfo returns the AppendInfo for an append that wrote nothing.
func (l *Log) emptyAppendInfo() AppendInfo {
	return AppendInfo{FirstOffset: -1, LastOffset: -1, LogAppendTime: -1, MaxTimestamp: -1, LogStartOffset: l.LogStartOffset(), LeaderEpoch: -1}
}

// writeLocked writes whole batches to the end of the active segment s, adds the same index entries as Apache Kafka,
// and makes the batches visible to readers. If it fails, the log is unchanged.
func (l *Log) writeLocked(s *segment.Segment, cfg *segment.Config, batches []byte, lastOffset int64) error {
	o, x, err := l.files.OpenForAppendLocked(s)
	if err != nil {
		return err
	}
	pos := s.Size.Load()
	if _, err := o.File.Raw.WriteAt(batches, pos); err != nil {
		if readErr := l.files.CheckEndReadableLocked(s, o.File.Raw); readErr != nil {
			return readErr
		}
		return l.undoWriteLocked(s, pos, err)
	}
	l.files.DataDir.RecheckSpaceIfFull()
	l.disk.PlaceJournalCursorLocked(s)
	if err := o.PublishLocked(x, cfg.IndexInterval, batches, lastOffset); err != nil {
		return err
	}
	l.producers.SnapshotBytes += int64(len(batches))
	l.disk.QueueForProgressNote()
	return nil
}

// undoWriteLocked truncates the segment at pos to remove whatever a failed write left there. Otherwise recovery could find
// complete batches whose append was reported as failed. It returns the error of the write.
func (l *Log) undoWriteLocked(s *segment.Segment, pos int64, err error) error {
	undoErr := l.disk.FinishOrGoOfflineLocked("append to", func() error {
		o, err := l.files.Acquire(s, false)
		if err != nil {
			return err
		}
		defer o.File.Release()
		return o.File.Raw.Truncate(pos)
	})
	if undoErr != nil {
		return &datadir.UnfinishedError{Err: errors.Join(err, undoErr)}
	}
	return err
}

// mustSyncLocked reports whether flush.messages requires the records just appended to be synced before they are
// acknowledged. If so, it also starts the sync, because with acks=0 no request will wait for it.
func (l *Log) mustSyncLocked(cfg *segment.Config) bool {
	if l.LogEndOffset()-l.DurableOffset() < cfg.FlushMessages {
		return false
	}
	l.disk.StartSyncLocked()
	return true
}

// AppendAsFollower appends batches fetched from the leader without changing their bytes, offsets or leader epochs. It verifies their
// checksums first, and ignores a partial batch at the end. If the first batch begins below the log end offset, the error is an
// [OutOfOrderOffsetsError].
//
// leaderEpoch is the epoch of the leader that sent the batches. It must be the epoch of the log's current role. Otherwise nothing is
// written, and the error is [ErrStaleLeaderEpoch].
//
// If a batch has a later epoch than leaderEpoch, that batch and all batches after it are ignored. The leader's log may have changed while
// the leader read it (KAFKA-18723).
func (l *Log) AppendAsFollower(records []byte, leaderEpoch int32) (AppendInfo, error) {
	set, err := l.checkReplicated(records, leaderEpoch)
	if err != nil || set.size == 0 {
		return l.emptyAppendInfo(), err
	}
	l.files.Mu.Lock()
	info, err := l.appendAsFollowerLocked(set, records[:set.size], leaderEpoch)
	l.files.Mu.Unlock()
	return info, l.files.Fail("append", err)
}

// OutOfOrderOffsetsError says that a leader's batches do not continue this follower's
// log. It unwraps to OFFSET_OUT_OF_RANGE.
type OutOfOrderOffsetsError struct {
	Partition protocol.TopicPartition
	First     int64 // base offset of the first batch received
	LogEnd    int64 // the log end offset, which First must not be below
}

func (e *OutOfOrderOffsetsError) Error() string {
	return fmt.Sprintf("%v: batch at offset %d is not at or after the log end offset %d", e.Partition, e.First, e.LogEnd)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OutOfOrderOffsetsError) Unwrap() error { return protocol.ErrOffsetOutOfRange }

// AppendFetched is like [Log.AppendAsFollower], for batches that were fetched from a source log starting at this log's end offset.
// sourceStart is the log start offset of the source.
//
// In addition, it accepts a first batch that begins before this log's end offset. That can happen if DeleteRecords has moved the source's
// start offset into the middle of a batch. For example, a batch has the offsets 10 to 19, and the source now starts at 15. The source then
// reports that the batch's leader epoch begins at 15, so a follower may truncate its log to 15, and fetch from there. But a fetch always
// returns whole batches. So AppendFetched truncates this log to 10, and appends the whole batch.
func (l *Log) AppendFetched(records []byte, sourceStart int64, leaderEpoch int32) (AppendInfo, error) {
	info, err := l.AppendAsFollower(records, leaderEpoch)
	early, isEarly := errors.AsType[*OutOfOrderOffsetsError](err)
	if !isEarly {
		return info, err
	}
	if first, parseErr := segment.ParseHeader(records, 0); parseErr != nil || first.LastOffset < early.LogEnd {
		return info, err // the first batch is unreadable or entirely below the log end offset
	}
	if early.First < sourceStart || l.LocalStartOffset() == l.LogEndOffset() {
		err = l.TruncateFullyAndStartAt(early.First, leaderEpoch)
	} else {
		_, err = l.TruncateTo(early.First, leaderEpoch)
	}
	if err != nil || l.LogEndOffset() < early.First { // the truncation has removed damage too, so the next fetch must begin earlier
		return l.emptyAppendInfo(), err
	}
	return l.AppendAsFollower(records, leaderEpoch)
}

// AppendMirrored appends whole batches of magic 2 that a mirror has fetched from another cluster. Like [Log.AppendAsFollower], it keeps
// their offsets. If the topic is encrypted, it encrypts them first.
//
// The batches together may be larger than a segment, so they are appended in several parts. After an error, the earlier parts stay in the
// log.
func (l *Log) AppendMirrored(batches []byte, leaderEpoch int32) error {
	cfg := l.Config()
	if cfg.LacksKey {
		return errLacksKey
	}
	var sealed []byte
	if cfg.Cipher != nil {
		sealed = freelist.GetBytes(len(batches) + len(batches)/8)
		defer func() { freelist.PutBytes(sealed) }()
	}
	for len(batches) > 0 {
		taken, stored, end := 0, int64(0), l.LogEndOffset()
		for taken < len(batches) {
			h, err := protocol.ParseRecordBatch(batches[taken:])
			if err != nil || h.Size() > len(batches)-taken || h.LeaderEpoch >= leaderEpoch {
				return protocol.ErrCorruptMessage
			}
			stored += int64(h.Size()) + protocol.SealOverhead
			if taken > 0 && (stored > cfg.SegmentSize || h.LastOffset()-end > math.MaxInt32) {
				break
			}
			batch := batches[taken : taken+h.Size()]
			if sealed != nil {
				if err := protocol.CheckCRC(batch); err != nil { // sealing replaces the checksum
					return err
				}
				sealed = protocol.AppendSealed(sealed, batch, l.files.Partition.Partition, cfg.Cipher)
			}
			taken += h.Size()
		}
		part := batches[:taken]
		if sealed != nil {
			part, sealed = sealed, sealed[:0]
		}
		if _, err := l.AppendAsFollower(part, leaderEpoch); err != nil {
			return err
		}
		batches = batches[taken:]
	}
	return nil
}

// replicatedBatchesSummary summarizes the batches of one fetch from a leader.
type replicatedBatchesSummary struct {
	size         int
	count        int
	firstOffset  int64 // base offset of the first batch; for magic 0 and 1, that batch's last offset
	lastOffset   int64
	maxTimestamp int64
	lastEpoch    int32
	legacy       bool  // some batch has magic 0 or 1
	rollOffset   int64 // the base offset for a new segment, if this append needs one
}

// checkReplicated checks the lengths, checksums and order of fetched batches. It stops without an error at a partial batch, or at a batch
// of a later epoch than leaderEpoch. The summary covers the batches before that point.
func (l *Log) checkReplicated(records []byte, leaderEpoch int32) (replicatedBatchesSummary, error) {
	set := replicatedBatchesSummary{firstOffset: -1, lastOffset: -1, maxTimestamp: segment.NoTimestamp, lastEpoch: -1}
	for pos := 0; pos < len(records); {
		h, err := segment.ParseHeader(records[pos:], int64(pos))
		if errors.Is(err, protocol.ErrBatchTruncated) || (err == nil && h.End() > int64(len(records))) {
			break
		}
		if err == nil && h.Epoch > leaderEpoch && leaderEpoch != NoLeaderEpoch {
			l.files.Logger.Warn("leader sent a batch of a later epoch, ignoring the rest of the fetched records",
				"partition", l.files.Partition, "leaderEpoch", leaderEpoch, "batchEpoch", h.Epoch, "offset", h.BaseOffset)
			break
		}
		if err == nil {
			err = protocol.CheckCRC(records[pos:h.End()])
		}
		if err == nil {
			err = l.files.CheckHasKey(records[pos:h.End()])
		}
		if err != nil {
			return set, protocol.Errorf(protocol.ErrCorruptMessage, "batch at offset %d of %v from the leader: %v", h.BaseOffset, l.files.Partition, err)
		}
		if h.BaseOffset <= set.lastOffset {
			return set, protocol.Errorf(protocol.ErrCorruptMessage, "batches of %v from the leader are out of order: %d after %d",
				l.files.Partition, h.BaseOffset, set.lastOffset)
		}
		if set.count == 0 {
			set.firstOffset, set.rollOffset = h.BaseOffset, h.BaseOffset
		}
		set.maxTimestamp = max(set.maxTimestamp, h.MaxTime)
		set.legacy = set.legacy || h.Magic < 2
		set.lastOffset, set.lastEpoch = h.LastOffset, h.Epoch
		set.count++
		pos += int(h.Size)
		set.size = pos
	}
	if set.legacy {
		// A new segment needs a base offset that is not above its first record. But the first offset of a compressed legacy message set
		// is known only after decompression. So use a lower bound: the offsets within one append are less than MaxInt32 apart.
		set.rollOffset = set.lastOffset - math.MaxInt32
	}
	return set, nil
}

func (l *Log) appendAsFollowerLocked(set replicatedBatchesSummary, records []byte, leaderEpoch int32) (AppendInfo, error) {
	if err := l.checkRoleLocked(false, leaderEpoch); err != nil {
		return l.emptyAppendInfo(), err
	}
	if end := l.LogEndOffset(); set.firstOffset < end {
		return l.emptyAppendInfo(), &OutOfOrderOffsetsError{Partition: l.files.Partition, First: set.firstOffset, LogEnd: end}
	}
	// Check this last. After the disk has filled up, only one append per second is let through to test for free space, and
	// that attempt should not be spent on an append that fails the checks above.
	if err := l.files.DataDir.CheckRoomForAppend(producer.OriginReplication); err != nil {
		return l.emptyAppendInfo(), err
	}
	cfg := l.Config()
	now := l.files.NowMs()
	producers, err := l.producers.StateLocked()
	if err != nil {
		return l.emptyAppendInfo(), err
	}
	// A single batch must be replicated even if segment.bytes has been lowered below its size since the leader wrote it.
	if int64(len(records)) > cfg.SegmentSize && set.count > 1 {
		return l.emptyAppendInfo(), l.tooLargeError(len(records), cfg)
	}
	s, err := l.segmentForAppendLocked(cfg, int64(len(records)), set.rollOffset, set.lastOffset, set.maxTimestamp, now)
	if err != nil {
		return l.emptyAppendInfo(), err
	}
	// The producer state changes in two steps: it is prepared before the write, and committed after it. If the write fails, the prepared
	// changes are discarded. Otherwise the state would describe batches that the log does not have.
	err = l.prepareReplicatedLocked(producers, records)
	if err == nil {
		err = l.writeLocked(s, cfg, records, set.lastOffset)
	}
	if err != nil {
		producers.Discard()
		if c := l.files.Epochs.Load(); c != nil {
			c.TruncateFromEnd(l.LogEndOffset()) // drop the epochs just added for batches that were not written
		}
		return l.emptyAppendInfo(), err
	}
	// The batches may include markers, which end transactions. So a verification that began before this append is no longer valid.
	l.voidAllVerificationsLocked()
	err = l.producers.CommitLocked(producers, set.lastOffset+1)
	// The log of a mirror copies its batches from another cluster, and a future log copies them from another data directory. Such batches
	// may have been written long ago, so the log may forget their expired producers; see [Log.MarkCopied].
	if cfg.Mirror || l.IsFuture() {
		l.producers.MarkCopiedLocked(set.lastOffset + 1)
	}
	return AppendInfo{
		FirstOffset: set.firstOffset, LastOffset: set.lastOffset, LogAppendTime: -1, LogStartOffset: l.LocalStartOffset(),
		MaxTimestamp: set.maxTimestamp, Size: len(records), LeaderEpoch: set.lastEpoch, MustSync: l.mustSyncLocked(cfg),
	}, err
}

// prepareReplicatedLocked adds the leader epochs of checked batches to the epoch cache, and prepares their changes to the producer state.
// The caller must commit or discard these changes.
func (l *Log) prepareReplicatedLocked(producers *producer.StateManager, records []byte) error {
	for len(records) > 0 {
		_, magic, size, err := protocol.PeekBatch(records)
		if err != nil {
			return err
		}
		if magic < 2 {
			// A leader that still writes the old formats has no leader epochs. Clear this log's epochs too, so that
			// truncation falls back to the high watermark, as it does on that leader.
			if c, err := l.files.EpochCacheLocked(); err != nil {
				return err
			} else if c.LatestEpoch() >= 0 {
				c.Clear()
			}
		} else {
			h, err := protocol.ParseRecordBatch(records)
			if err == nil {
				err = l.files.AssignEpochLocked(h.LeaderEpoch, h.BaseOffset)
			}
			if err == nil && h.RecordCount == 0 {
				l.files.MarkEmptyBatch(h.LastOffset())
			}
			if err == nil && h.HasProducerID() {
				l.producers.Seen.Store(true)
			}
			if err == nil {
				_, _, err = producers.Prepare(producer.OriginReplication, &h, records[:size])
			}
			if err != nil {
				return err
			}
		}
		records = records[size:]
	}
	return nil
}
