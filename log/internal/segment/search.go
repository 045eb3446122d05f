package segment

import (
	"errors"
	"io"

	"github.com/barnabas-broker/barnabas/protocol"
)

// TimestampOffset is a record found by its timestamp.
type TimestampOffset struct {
	Timestamp   int64 // the record's timestamp; -1 for replica.TimestampEarliest and replica.TimestampLatest
	Offset      int64 // -1 if no record matches
	LeaderEpoch int32 // leader epoch of the record's batch; -1 if unknown
}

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
