package log

import (
	"errors"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Append appends records as the partition's leader in opts.LeaderEpoch. records is one partition's data from a Produce
// request, or batches that the broker built itself. Append validates the batches, assigns their offsets, checks them
// against the producer state, and writes them with one pwrite. It may modify records in place, but does not retain the
// slice. An error is either the protocol error that Apache Kafka would return or a [StorageError].
func (l *Log) Append(records []byte, opts AppendOptions) (AppendInfo, error) {
	group := [1]GroupAppend{{Records: records, Options: opts}}
	l.AppendGroup(group[:])
	return group[0].Info, group[0].Err
}

// validateAppend checks the records of an append, and stores the batches to write in a.result. If it returns nil and a.result has no
// batches, there is nothing to append.
func (l *Log) validateAppend(v *protocol.Validator, a *GroupAppend, cfg *Config, nowMs int64) error {
	settings := validateSettings(l.partition, cfg, &a.Options, nowMs)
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
	if size := int64(len(a.result.Batches)); size > cfg.SegmentSize {
		return protocol.Errorf(protocol.ErrRecordListTooLarge,
			"Message batch size is %d bytes in append to partition %v, which exceeds the maximum configured segment size of %d.",
			size, l.partition, cfg.SegmentSize)
	}
	return nil
}

// Codecs returns the [protocol.CodecUser] that a request must use to decompress or compress batches. It limits the memory for that work,
// with one pool for all logs of the node. principal is the name of the request's principal, or empty for the node's own work.
func (l *Log) Codecs(principal string) protocol.CodecUser {
	return protocol.CodecUser{Pool: l.manager.codecs, Principal: principal}
}

// emptyAppendInfo returns the AppendInfo for an append that wrote nothing.
func (l *Log) emptyAppendInfo() AppendInfo {
	return AppendInfo{FirstOffset: -1, LastOffset: -1, LogAppendTime: -1, MaxTimestamp: -1, LogStartOffset: l.LogStartOffset(), LeaderEpoch: -1}
}

func validateSettings(tp protocol.TopicPartition, cfg *Config, opts *AppendOptions, nowMs int64) protocol.ValidateSettings {
	s := protocol.ValidateSettings{
		Partition:            tp,
		RequestVersion:       opts.RequestVersion,
		TargetCodec:          cfg.Compression,
		CodecLevel:           cfg.CompressionLevel,
		TimestampType:        cfg.TimestampType,
		TimestampBeforeMaxMs: durationMs(cfg.TimestampBeforeMax),
		TimestampAfterMaxMs:  durationMs(cfg.TimestampAfterMax),
		MaxMessageBytes:      int32(min(max(cfg.MaxMessageSize, 1), math.MaxInt32)), // 1 stands in for 0: both reject every batch
		CompactedTopic:       cfg.Compact,
		NowMs:                nowMs,
		LeaderEpoch:          opts.LeaderEpoch,
	}
	if cfg.ProducerCodec {
		s.TargetCodec = protocol.CodecProducer
	}
	if cfg.CompressionLevel == CompressionLevelDefault {
		s.CodecLevel = 0
	}
	switch opts.Origin {
	case OriginCoordinator:
		s.Origin = protocol.OriginCoordinator
	case OriginReplication:
		s.Origin = protocol.OriginReplica
	default:
		s.Origin = protocol.OriginClient
		if cfg.MaxDecompressedRecordSize < protocol.MaxDecompressedRecordBytes {
			s.MaxRecordBytes = int32(cfg.MaxDecompressedRecordSize)
		}
	}
	return s
}

// durationMs returns a setting in milliseconds; Forever becomes the largest int64.
func durationMs(d time.Duration) int64 {
	if d == Forever {
		return math.MaxInt64
	}
	return d.Milliseconds()
}

// mustSyncLocked reports whether flush.messages requires the records just appended to be synced before they are
// acknowledged. If so, it also starts the sync, because with acks=0 no request will wait for it.
func (l *Log) mustSyncLocked(cfg *Config) bool {
	end := l.logEndOffset.Load()
	if end-l.durableOffset.Load() < cfg.FlushMessages {
		return false
	}
	l.startSyncLocked()
	return true
}

// noteEpochLocked records in the leader epoch cache that the batch at offset belongs to the given epoch.
func (l *Log) noteEpochLocked(epoch int32, offset int64) error {
	if epoch < 0 {
		return nil
	}
	c, err := l.epochCacheLocked()
	if err == nil {
		_, err = c.Assign(epoch, offset)
	}
	return err
}

// commitProducerStateLocked applies the batches that were just written to the producer state. They were prepared before the write.
func (l *Log) commitProducerStateLocked(producers *producer.StateManager, endOffset int64) error {
	producers.NoteArrival(l.manager.opts.Now)
	if err := producers.Commit(endOffset, (*activeTxnAppender)(l)); err != nil {
		return err
	}
	// The first unstable offset can change only if the log has an unstable transaction now, or had one before. Most logs have none.
	if _, unstable := producers.FirstUnstableOffset(); unstable || l.firstUnstable.Load() >= 0 {
		l.updateFirstUnstableLocked()
	}
	return nil
}

// activeTxnAppender adapts a Log to [AbortedTxnAppender]: it writes to the transaction index of the active segment.
type activeTxnAppender Log

// AppendAbortedTxn implements [AbortedTxnAppender].
func (a *activeTxnAppender) AppendAbortedTxn(t AbortedTxn) error {
	l := (*Log)(a)
	return txnAppender{l, l.segments.Load().active()}.AppendAbortedTxn(t)
}

// txnAppender adds aborted transactions to a segment's transaction index. The index is created with its first entry.
type txnAppender struct {
	log     *Log
	segment *segment
}

// AppendAbortedTxn implements [AbortedTxnAppender]. When it is called, the abort marker is already in the log, so the index entry must
// not be lost: read_committed consumers would get the aborted records. If the entry cannot be written for lack of disk space, memory or
// file descriptors, it is kept in memory and written later.
func (a txnAppender) AppendAbortedTxn(t AbortedTxn) error {
	x := a.segment.txnIndex.Load()
	if x == nil {
		x = index.OpenTxn(a.log.fs(), a.segment.path(a.log.Dir(), txnIndexSuffix))
		defer a.log.nameChanges.Add(1) // deferred, so that the change is counted only after x.Append has created the file
	}
	err := x.Append(t)
	if err != nil && vfs.IsResourceShortage(err) {
		x.AddPending(t)
		a.log.notePendingTxnsLocked(err)
		err = nil
	}
	if err == nil {
		a.segment.txnIndex.Store(x)
	}
	return err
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
	if err != nil {
		return l.emptyAppendInfo(), err
	}
	if set.size == 0 {
		return l.emptyAppendInfo(), nil
	}
	l.mu.Lock()
	info, err := l.appendAsFollowerLocked(set, records[:set.size], leaderEpoch)
	l.mu.Unlock()
	if err != nil {
		return info, l.fail("append", err)
	}
	return info, nil
}

// AppendFetched is like [Log.AppendAsFollower], for batches that were fetched from a source log starting at this log's end offset.
// sourceStart is the log start offset of the source.
//
// In addition, it accepts a first batch that begins before this log's end offset. That can happen if DeleteRecords has moved the source's
// start offset into the middle of a batch. For example, a batch has the offsets 10 to 19, and the source now starts at 15. The source then
// reports that the batch's leader epoch begins at 15, so a follower may truncate its log to 15, and fetch from there. But a fetch always
// returns whole batches. So AppendFetched truncates this log to 10, and appends the whole batch.
func (l *Log) AppendFetched(records []byte, sourceStart int64, leaderEpoch int32) (AppendInfo, error) {
	info, err := l.AppendAsFollower(records, leaderEpoch)
	var early *OutOfOrderOffsetsError
	if !errors.As(err, &early) {
		return info, err
	}
	if first, parseErr := parseBatchHeader(records, 0); parseErr != nil || first.lastOffset < early.LogEnd {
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
	set := replicatedBatchesSummary{firstOffset: -1, lastOffset: -1, maxTimestamp: noTimestamp, lastEpoch: -1}
	for pos := 0; pos < len(records); {
		h, err := parseBatchHeader(records[pos:], int64(pos))
		if errors.Is(err, protocol.ErrBatchTruncated) || (err == nil && h.end() > int64(len(records))) {
			break
		}
		if err == nil && h.epoch > leaderEpoch && leaderEpoch != noLeaderEpoch {
			l.manager.opts.Logger.Warn("leader sent a batch of a later epoch, ignoring the rest of the fetched records",
				"partition", l.partition, "leaderEpoch", leaderEpoch, "batchEpoch", h.epoch, "offset", h.baseOffset)
			break
		}
		if err == nil {
			err = protocol.CheckCRC(records[pos:h.end()])
		}
		if err == nil {
			err = l.checkHasKey(records[pos:h.end()])
		}
		if err != nil {
			return set, protocol.Errorf(protocol.ErrCorruptMessage, "batch at offset %d of %v from the leader: %v", h.baseOffset, l.partition, err)
		}
		if h.baseOffset <= set.lastOffset {
			return set, protocol.Errorf(protocol.ErrCorruptMessage, "batches of %v from the leader are out of order: %d after %d",
				l.partition, h.baseOffset, set.lastOffset)
		}
		if set.count == 0 {
			set.firstOffset, set.rollOffset = h.baseOffset, h.baseOffset
		}
		if h.maxTime > set.maxTimestamp {
			set.maxTimestamp = h.maxTime
		}
		set.legacy = set.legacy || h.magic < 2
		set.lastOffset, set.lastEpoch = h.lastOffset, h.epoch
		set.count++
		pos += int(h.size)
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
	if end := l.logEndOffset.Load(); set.firstOffset < end {
		return l.emptyAppendInfo(), &OutOfOrderOffsetsError{Partition: l.partition, First: set.firstOffset, LogEnd: end}
	}
	// Check this last. After the disk has filled up, only one append per second is let through to test for free space, and
	// that attempt should not be spent on an append that fails the checks above.
	if err := l.location.Load().dir.checkRoomForAppend(OriginReplication); err != nil {
		return l.emptyAppendInfo(), err
	}
	cfg := l.config.Load()
	now := l.manager.nowMs()
	producers, err := l.producersLocked()
	if err != nil {
		return l.emptyAppendInfo(), err
	}
	// A single batch must be replicated even if segment.bytes has been lowered below its size since the leader wrote it.
	if int64(len(records)) > cfg.SegmentSize && set.count > 1 {
		return l.emptyAppendInfo(), protocol.Errorf(protocol.ErrRecordListTooLarge,
			"Message batch size is %d bytes in append to partition %v, which exceeds the maximum configured segment size of %d.",
			len(records), l.partition, cfg.SegmentSize)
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
		if c := l.epochs.Load(); c != nil {
			c.TruncateFromEnd(l.logEndOffset.Load()) // drop the epochs just added for batches that were not written
		}
		return l.emptyAppendInfo(), err
	}
	// The batches may include markers, which end transactions. So a verification that began before this append is no longer valid.
	l.voidAllVerificationsLocked()
	err = l.commitProducerStateLocked(producers, set.lastOffset+1)
	// The log of a mirror copies its batches from another cluster, and a future log copies them from another data directory. Such batches
	// may have been written long ago, so the log may forget their expired producers; see producer_history.go.
	if cfg.Mirror || l.IsFuture() {
		l.noteCopiedLocked(set.lastOffset + 1)
	}
	return AppendInfo{
		FirstOffset: set.firstOffset, LastOffset: set.lastOffset, LogAppendTime: -1, LogStartOffset: l.logStartOffset.Load(),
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
			if c, err := l.epochCacheLocked(); err != nil {
				return err
			} else if c.LatestEpoch() >= 0 {
				c.Clear()
			}
		} else {
			h, err := protocol.ParseRecordBatch(records)
			if err == nil {
				err = l.noteEpochLocked(h.LeaderEpoch, h.BaseOffset)
			}
			if err == nil && h.RecordCount == 0 {
				l.noteEmptyBatch(h.LastOffset())
			}
			if err == nil && h.HasProducerID() {
				l.producersSeen.Store(true)
			}
			if err == nil {
				_, _, err = producers.Prepare(OriginReplication, &h, records[:size])
			}
			if err != nil {
				return err
			}
		}
		records = records[size:]
	}
	return nil
}

// writeLocked writes whole batches to the end of the active segment s, adds the same index entries as Apache Kafka,
// and makes the batches visible to readers. If it fails, the log is unchanged.
func (l *Log) writeLocked(s *segment, cfg *Config, batches []byte, lastOffset int64) error {
	o, x, err := l.openForAppendLocked(s)
	if err != nil {
		return err
	}
	pos := s.size.Load()
	if _, err := o.file.f.WriteAt(batches, pos); err != nil {
		if readErr := l.checkEndReadableLocked(s, o.file.f); readErr != nil {
			return readErr
		}
		return l.undoWriteLocked(s, pos, err)
	}
	if l.location.Load().dir.space.fullErr.Load() != nil {
		l.location.Load().dir.recheckSpaceIfFull()
	}
	if err := s.indexWrittenBatches(x, cfg.IndexInterval, pos, batches); err != nil {
		return err
	}
	l.snapshotBytes += int64(len(batches))
	l.placeJournalCursorLocked(s)
	s.written.add(l.manager.period(), pos)
	o.file.tail.Add(pos, batches)
	o.tail.add(lastOffset+1, pos+int64(len(batches)))
	// Publish the batches. Readers take no lock, and need a segment size and a log end offset that belong together. So endVersion is odd
	// while the two change, and a reader that sees this tries again; see segmentsAndEnd.
	l.endVersion.Add(1)
	s.size.Store(pos + int64(len(batches)))
	l.logEndOffset.Store(lastOffset + 1)
	l.endVersion.Add(1)
	l.missing = 0
	if !l.dirty.Load() {
		l.location.Load().dir.queueForProgressNote(l)
	}
	return nil
}

// undoWriteLocked truncates the segment at pos to remove whatever a failed write left there. Otherwise recovery could find
// complete batches whose append was reported as failed. It returns the error of the write.
func (l *Log) undoWriteLocked(s *segment, pos int64, err error) error {
	cutErr := l.finishOrGoOfflineLocked("append to", func() error {
		o, err := l.acquireSegment(s, false)
		if err != nil {
			return err
		}
		defer o.file.release()
		return o.file.f.Truncate(pos)
	})
	if cutErr != nil {
		return &unfinishedError{errors.Join(err, cutErr)}
	}
	return err
}

// indexWrittenBatches adds the index entries for whole batches that have been written at pos: one entry for each batch that
// begins more than interval bytes after the previous entry.
func (s *segment) indexWrittenBatches(x *activeIndexes, interval, pos int64, batches []byte) error {
	for len(batches) > 0 {
		h, err := parseBatchHeader(batches, pos)
		if err != nil {
			return err
		}
		if pos == 0 {
			s.firstTimestamp = h.maxTime
		}
		if h.maxTime > s.maxTimestamp.Load() {
			s.maxTimestamp.Store(h.maxTime)
			s.maxTimestampOffset = h.lastOffset
			s.timeDirty = true
		}
		if s.bytesSinceIndex > interval {
			x.offsets.Append(index.Entry{Key: h.lastOffset - s.baseOffset, Value: uint32(pos)})
			x.maybeAppendTimeEntry(s)
			s.bytesSinceIndex = 0
		}
		s.bytesSinceIndex += h.size
		pos += h.size
		batches = batches[h.size:]
	}
	return nil
}

// maybeAppendTimeEntry adds the segment's largest timestamp to the time index, if it is larger than the timestamp of the last entry.
func (x *activeIndexes) maybeAppendTimeEntry(s *segment) {
	s.timeDirty = false
	largest := s.maxTimestamp.Load()
	if largest <= x.lastTime.Key {
		return
	}
	e := index.Entry{Key: largest, Value: uint32(s.maxTimestampOffset - s.baseOffset)}
	x.times.Append(e)
	x.lastTime = e
}

// openForAppendLocked opens the active segment with its indexes.
func (l *Log) openForAppendLocked(s *segment) (*openSegment, *activeIndexes, error) {
	o := s.open.Load()
	if o == nil {
		var err error
		if o, err = l.acquireSegment(s, s.size.Load() == 0); err != nil {
			return nil, nil, err
		}
		// acquireSegment has taken a reference for us, which we do not need. The segment holds its own reference to the file, and an
		// active segment is closed only with mu held.
		o.file.release()
	} else if !o.used.Load() {
		o.used.Store(true)
	}
	x := o.indexes.Load()
	if x == nil {
		var err error
		if x, err = l.loadIndexesLocked(s); err != nil {
			return nil, nil, err
		}
		o.indexes.Store(x)
		o.cache.Reset() // the cache may hold index entries from before the indexes were loaded
	}
	return o, x, nil
}

// openIndexesLocked opens the two indexes of a segment. If nothing has been written to the segment, they are empty.
func (l *Log) openIndexesLocked(s *segment) (offsets, times *index.Sparse, err error) {
	dir, inNewDir := l.Dir(), s.inNewDir
	s.inNewDir = false
	offsetsPath, timesPath := s.path(dir, indexSuffix), s.path(dir, timeIndexSuffix)
	if s.size.Load() > 0 || s.maxTimestamp.Load() != timestampUnknown {
		if offsets, err = index.OpenSparse(l.fs(), offsetsPath, index.OffsetEntrySize); err == nil {
			times, err = index.OpenSparse(l.fs(), timesPath, index.TimeEntrySize)
		}
		return offsets, times, err
	}
	if !inNewDir {
		// Any index files under the segment's name are left over from an earlier segment.
		for _, path := range []string{offsetsPath, timesPath} {
			if err := removeIfExists(l.fs(), path); err != nil {
				return nil, nil, err
			}
		}
	}
	return index.EmptySparse(l.fs(), offsetsPath, index.OffsetEntrySize), index.EmptySparse(l.fs(), timesPath, index.TimeEntrySize), nil
}

func (l *Log) loadIndexesLocked(s *segment) (*activeIndexes, error) {
	offsets, times, err := l.openIndexesLocked(s)
	if err != nil {
		return nil, err
	}
	// The time index is always written first, so that its file is never behind the file of the offset index.
	offsets.WriteAfter(times)
	if _, err := l.maxTimestampOfLocked(s); err != nil {
		return nil, err
	}
	if s.maxTimestamp.Load() == timestampUnknown {
		s.maxTimestamp.Store(noTimestamp)
	}
	x := &activeIndexes{offsets: offsets, times: times, lastTime: index.Entry{Key: noTimestamp}}
	if e, ok := times.Last(); ok && e.Key > s.maxTimestamp.Load() {
		// The last entry of the time index has a larger timestamp than any batch in the segment, so it is wrong. Drop all such entries.
		if err := times.TruncateAbove(s.maxTimestamp.Load(), false); err != nil {
			return nil, err
		}
	}
	if e, ok := times.Last(); ok {
		x.lastTime = e
	}
	return x, nil
}

// HasBatch reports whether an append would treat a producer's batch as a duplicate, and so would write nothing.
func (l *Log) HasBatch(h *protocol.RecordBatch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	producers, err := l.producersLocked()
	if err != nil {
		return false
	}
	_, found := producers.FindDuplicate(h)
	return found
}
