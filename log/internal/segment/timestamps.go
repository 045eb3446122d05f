package segment

import (
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// MaxTimestampOf is the largest timestamp in the segment, or NoTimestamp.
func (set *Set) MaxTimestampOf(s *Segment) (int64, error) {
	if t := s.MaxTimestamp.Load(); t != TimestampUnknown {
		return t, nil
	}
	set.Mu.Lock()
	defer set.Mu.Unlock()
	return set.maxTimestampOfLocked(s)
}

func (set *Set) maxTimestampOfLocked(s *Segment) (int64, error) {
	if t := s.MaxTimestamp.Load(); t != TimestampUnknown || s.Size.Load() == 0 {
		return t, nil
	}
	largest, offset, err := set.findMaxTimestamp(s)
	if err != nil {
		return 0, err
	}
	s.MaxTimestampOffset = offset
	s.MaxTimestamp.Store(largest)
	return largest, nil
}

// findMaxTimestamp returns the largest timestamp of a closed segment and its offset. It uses the last time index entry if
// the batches confirm that entry, and otherwise scans all batches.
func (set *Set) findMaxTimestamp(s *Segment) (largest, offset int64, err error) {
	o, err := set.Acquire(s, false)
	if err != nil {
		return 0, 0, err
	}
	defer o.File.Release()
	e, count, err := index.LastEntry(set.FS, s.Path(set.Dir(), TimeIndexSuffix), index.TimeEntrySize)
	if err != nil {
		return 0, 0, err
	}
	if count > 0 {
		confirmed, err := o.ConfirmsTimeIndexEntry(e)
		if err == nil && confirmed {
			// Entries may be missing at the end of the index, so check the newest batches for a larger timestamp.
			var last index.Entry
			if last, _, err = o.LookupPosition(s.Size.Load() - 1); err == nil {
				largest, _, err = o.largestTimestampFrom(int64(last.Value), false)
			}
		}
		if err != nil && !IsCorruptBatch(err) {
			return 0, 0, err
		}
		if err == nil && confirmed && largest <= e.Key {
			return e.Key, s.BaseOffset + int64(e.Value), nil
		}
		set.Logger.Warn("time index is invalid, reading the timestamps from the segment", "partition", set.Partition, "baseOffset", s.BaseOffset)
	}
	largest, offset, err = o.largestTimestampFrom(0, count > 0)
	if IsCorruptBatch(err) {
		// The batches after the corrupt one cannot be read. They were written no later than the file was modified, so use
		// the modification time in place of their timestamps.
		if modified, err := set.LastModified(s); err == nil && modified > largest {
			return modified, offset, nil
		}
		err = nil
	}
	return largest, offset, err
}

// largestTimestampFrom scans the batch headers starting at pos. It returns the largest timestamp and the last offset of
// the batch that has it. isDoubted is as for [Set.BatchTimestamp].
func (o *Handle) largestTimestampFrom(pos int64, isDoubted bool) (largest, offset int64, err error) {
	scan := PooledLongScanner()
	defer scan.Release()
	scan.Reset(o.File.Raw, o.Path, pos, o.Segment.Size.Load())
	largest, offset = NoTimestamp, o.Segment.BaseOffset
	for {
		if ok, err := scan.Scan(); !ok {
			return largest, offset, err
		}
		timestamp, err := o.set.BatchTimestamp(o.Segment, scan, isDoubted)
		if err != nil {
			return largest, offset, err
		}
		if timestamp > largest {
			largest, offset = timestamp, scan.Header.LastOffset
		}
	}
}

// BatchTimestamp returns the largest timestamp of the scanner's batch. If damage has lowered it, retention would delete the
// segment early. So a damaged batch counts as no older than its file.
//
// Verifying each checksum would read the whole segment. The header is trusted if its timestamp is not far below that of its first
// record, unless isDoubted says that the time index contradicts the segment.
func (set *Set) BatchTimestamp(s *Segment, scan *Scanner, isDoubted bool) (int64, error) {
	h := &scan.Header
	const clockSkewMs = 60_000 // with LogAppendTime, only the first timestamp is the producer's
	isPlausible := h.Magic >= 2 && h.MaxTime >= scan.Batch.BaseTimestamp-clockSkewMs
	if isPlausible && !isDoubted {
		return h.MaxTime, nil
	}
	b, err := scan.BatchBytes(new([]byte))
	if err != nil || protocol.CheckCRC(b) == nil {
		return h.MaxTime, err
	}
	modified, err := set.LastModified(s)
	return max(h.MaxTime, modified), err
}

// ConfirmsTimeIndexEntry reports whether the batch that a time index entry points to has the timestamp of the entry.
func (o *Handle) ConfirmsTimeIndexEntry(e index.Entry) (bool, error) {
	scan := PooledScanner()
	defer scan.Release()
	offset := o.Segment.BaseOffset + int64(e.Value)
	if err := o.SeekScannerToOffset(scan, offset, o.Segment.Size.Load()); err != nil {
		return false, err
	}
	found, err := scan.AdvanceToOffset(offset)
	h := &scan.Header
	return found && h.MaxTime == e.Key && (h.BaseOffset <= offset || h.Magic < 2), err
}

// RetentionTimestampLocked returns the time that retention uses: the segment's largest timestamp or, if its records have
// none, the time at which its file was last written.
func (set *Set) RetentionTimestampLocked(s *Segment) (int64, error) {
	t, err := set.maxTimestampOfLocked(s)
	if err == nil && t < 0 {
		t, err = set.LastModified(s)
	}
	if err != nil || set.KnownDamage() == nil {
		return t, err
	}
	// Damaged records may be younger than the rest of the segment. If the leader deleted it now, the followers would delete their good
	// copies early. So the segment is kept as long as the next one.
	segments := set.Segments()
	if i := segments.Floor(s.BaseOffset) + 1; i < len(segments) && set.DamageErrorIn(s.BaseOffset, segments[i].BaseOffset) != nil {
		later, err := set.RetentionTimestampLocked(segments[i])
		return max(t, later), err
	}
	if s == segments.Active() && set.DamageErrorIn(s.BaseOffset, set.LogEndOffset()) != nil {
		modified, err := set.LastModified(s)
		return max(t, modified), err
	}
	return t, nil
}

// LastModified returns the time of the last write to a segment's file. If that file has been removed from outside, the segment counts as
// written just now. Its records wait for a repair, and an error would take the whole log offline.
func (set *Set) LastModified(s *Segment) (int64, error) {
	info, err := set.FS.Stat(s.Path(set.Dir(), LogSuffix))
	switch {
	case err == nil:
		return info.ModTime().UnixMilli(), nil
	case !vfs.IsNotExist(err):
		return 0, err
	case s.Size.Load() == 0:
		return s.Created, nil
	case s.Gone.Load():
		return 0, ErrGone
	}
	return set.NowMs(), nil
}

// SegmentAgeMsLocked returns the age of the segment in milliseconds. It uses the timestamps of the records if they
// have any, so that replicas roll at the same offsets.
func (set *Set) SegmentAgeMsLocked(s *Segment, maxTimestamp, nowMs int64) (int64, error) {
	first, err := set.FirstTimestampLocked(s)
	if err != nil {
		return 0, err
	}
	if first >= 0 {
		return maxTimestamp - first, nil
	}
	return nowMs - s.Created, nil
}

// FirstTimestampLocked is the max timestamp of the first batch of a segment that is not
// empty.
func (set *Set) FirstTimestampLocked(s *Segment) (int64, error) {
	if s.FirstTimestamp != TimestampUnknown {
		return s.FirstTimestamp, nil
	}
	scan, err := set.OpenScanner(s)
	if err != nil {
		return 0, err
	}
	defer scan.Release()
	// If the batch is corrupt, the caller falls back to the segment's creation time. Reads of the batch report the error.
	ok, err := scan.Scan()
	if err != nil && !IsCorruptBatch(err) {
		return 0, err
	}
	s.FirstTimestamp = NoTimestamp
	if ok {
		s.FirstTimestamp = scan.Header.MaxTime
	}
	return s.FirstTimestamp, nil
}

// TimestampOffset is a record found by its timestamp.
type TimestampOffset struct {
	Timestamp   int64 // the record's timestamp; -1 for replica.TimestampEarliest and replica.TimestampLatest
	Offset      int64 // -1 if no record matches
	LeaderEpoch int32 // leader epoch of the record's batch; -1 if unknown
}

// NoTimestampOffset is the result of a search that has found no record.
var NoTimestampOffset = TimestampOffset{Timestamp: -1, Offset: -1, LeaderEpoch: -1}

// RecordWithMaxTimestamp finds the first record with the largest timestamp of all.
func (set *Set) RecordWithMaxTimestamp(segments List, codecs protocol.CodecUser) (TimestampOffset, error) {
	var in *Segment
	largest := int64(NoTimestamp)
	for _, s := range segments {
		if s.Size.Load() == 0 {
			continue
		}
		t, err := set.MaxTimestampOf(s)
		if err != nil {
			return NoTimestampOffset, err
		}
		if t > largest {
			in, largest = s, t
		}
	}
	if in == nil {
		return NoTimestampOffset, nil
	}
	return set.searchSegment(in, largest, 0, codecs)
}

// FirstRecordFromTimestamp finds the first record whose timestamp is not below timestamp.
func (set *Set) FirstRecordFromTimestamp(segments List, timestamp int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	start := set.LocalStartOffset()
	for i, s := range segments {
		if s.Size.Load() == 0 || (i+1 < len(segments) && segments[i+1].BaseOffset <= start) {
			continue
		}
		t, err := set.MaxTimestampOf(s)
		if err != nil {
			return NoTimestampOffset, err
		}
		if t < timestamp {
			continue
		}
		if found, err := set.searchSegment(s, timestamp, start, codecs); found.Offset >= 0 || err != nil {
			return found, err
		}
	}
	return NoTimestampOffset, nil
}

// searchSegment finds the first record in the segment with an offset >= from and a timestamp >= timestamp.
func (set *Set) searchSegment(s *Segment, timestamp, from int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	v, err := set.OpenVerifier(s)
	if err != nil {
		return NoTimestampOffset, err
	}
	defer v.Close()
	o := v.Open
	t, slot, err := o.LookupTime(timestamp)
	if err != nil {
		return NoTimestampOffset, err
	}
	// All batches before the one that a time index entry points to have smaller timestamps.
	offset := max(from, s.BaseOffset)
	if slot >= 0 {
		confirmed, err := o.ConfirmsTimeIndexEntry(t)
		if err != nil && !IsCorruptBatch(err) {
			return NoTimestampOffset, err
		}
		if confirmed {
			offset = max(offset, s.BaseOffset+int64(t.Value))
		}
	}
	if err := v.SeekOffset(offset); err != nil {
		return NoTimestampOffset, err
	}
	// A damaged header may have too low a timestamp, so the batches that are passed are verified too.
	for {
		ok, err := v.Advance(offset)
		if !ok {
			return NoTimestampOffset, err
		}
		h := v.Header
		if h.MaxTime < timestamp {
			continue
		}
		if found, err := set.SearchBatch(o, h, timestamp, from, codecs); found.Offset >= 0 || err != nil {
			return found, err
		}
	}
}

// SearchBatch is searchSegment within one batch.
func (set *Set) SearchBatch(o *Handle, h Header, timestamp, from int64, codecs protocol.CodecUser) (TimestampOffset, error) {
	found := NoTimestampOffset
	err := set.WalkBatch(o, h, codecs, func(r *protocol.Record) error {
		if r.Timestamp < timestamp || r.Offset < from {
			return nil
		}
		found = TimestampOffset{Timestamp: r.Timestamp, Offset: r.Offset, LeaderEpoch: h.Epoch}
		return ErrFound
	})
	return found, err
}

// ErrFound is returned by the callback of [Set.WalkBatch] to end the walk without an error.
var ErrFound = errors.New("found")

// WalkBatch calls visit for the records of a batch, until it returns ErrFound. They have only offsets and timestamps.
func (set *Set) WalkBatch(o *Handle, h Header, codecs protocol.CodecUser, visit func(*protocol.Record) error) error {
	// Any number of clients can search at the same time, and no pool of requests counts the batches that they read.
	release := codecs.Keep(int(h.Size))
	defer release()
	b := make([]byte, h.Size)
	if _, err := o.File.Raw.ReadAt(b, h.Pos); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return err
	}
	batch, err := protocol.ParseBatch(b)
	header := &batch
	if err == nil {
		header, b, err = new(BatchOpener).Open(set.Config(), set.Partition.Partition, header, b)
	}
	if err == nil {
		err = codecs.SkimRecords(b, header, visit)
	}
	if err != nil && err != ErrFound { //nolint:errorlint // only the bare sentinel is a success
		return &CorruptBatchError{Path: o.Path, Pos: h.Pos, Err: err}
	}
	return nil
}
