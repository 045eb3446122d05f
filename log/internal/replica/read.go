package replica

import (
	"errors"
	"fmt"
	"math"
	"os"

	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// FetchData is the result of a read, such as [Log.ReadLocal]. The receiver must release Region.
type FetchData struct {
	Region              segment.Region
	FirstOffset         int64 // the offset asked for
	NextOffset          int64 // one past the last record in the region; FirstOffset if the region is empty
	LogStartOffset      int64 // the local start offset, except from [Log.ReadForClient]
	HighWatermark       int64
	LastStableOffset    int64
	FirstBatchTooBig    bool // the first batch exceeds maxBytes, so the region holds only a part of it
	IsRemote            bool // the region holds a block from the object store in memory, see [segment.Region.InMemory]
	AbortedTransactions []AbortedTransaction
}

// AbortedTransaction makes a read_committed consumer skip a producer's records from FirstOffset up to that producer's
// next abort marker.
type AbortedTransaction struct {
	ProducerID  int64
	FirstOffset int64
}

// OffsetOutOfRangeError says that the requested offset is outside the log. It unwraps to OFFSET_OUT_OF_RANGE.
type OffsetOutOfRangeError struct {
	Partition protocol.TopicPartition
	Asked     int64
	LogStart  int64 // the lowest valid offset
	End       int64 // the highest valid offset
}

func (e *OffsetOutOfRangeError) Error() string {
	return fmt.Sprintf("%v: offset %d is not within %d and %d", e.Partition, e.Asked, e.LogStart, e.End)
}

// Unwrap returns OFFSET_OUT_OF_RANGE.
func (e *OffsetOutOfRangeError) Unwrap() error { return protocol.ErrOffsetOutOfRange }

// ReadLocal returns whole batches, starting with the one that contains offset. It returns at most about maxBytes, and stops at
// the limit that upTo selects. If the first batch is larger than maxBytes, it returns all of it when minOneBatch is set,
// and otherwise only its first maxBytes bytes, which is what old consumers expect. Aborted transactions are looked up only
// for [segment.UpToLastStable].
//
// If offset is between the limit and the log end offset, inclusive, the returned region is empty. If offset is above the
// log end offset or below [Log.LocalStartOffset], the error is an [OffsetOutOfRangeError]. [Log.ReadForClient] also reads
// the object store.
//
// The batches are verified, unless they are trusted (see [segment.TrustPeriod]). The region ends before any damage, and a read that
// begins at damage fails with a [segment.DamageError].
func (l *Log) ReadLocal(offset int64, maxBytes int, upTo segment.UpTo, minOneBatch bool) (FetchData, error) {
	return l.readLocal(segment.ReadRequest{Offset: offset, MaxBytes: int64(maxBytes), UpTo: upTo, MinOneBatch: minOneBatch})
}

// ReadVerified is [Log.ReadLocal] with at least one batch, but it verifies trusted batches too. It is for readers that keep what
// they read, such as an upload.
func (l *Log) ReadVerified(offset int64, maxBytes int, upTo segment.UpTo) (FetchData, error) {
	return l.readLocal(segment.ReadRequest{Offset: offset, MaxBytes: int64(maxBytes), UpTo: upTo, MinOneBatch: true, TrustsNothing: true})
}

func (l *Log) readLocal(q segment.ReadRequest) (FetchData, error) {
	q.MaxBytes = max(q.MaxBytes, 0)
	data, err := l.retryRead(func(seen segment.ReaderView) (FetchData, error) {
		data, err := l.read(q)
		if q.UpTo == segment.UpToLastStable && err == nil && (seen.Truncating || l.files.Truncations.Load() != seen.Truncations) {
			// A truncation ran during the read, so retry. It may have removed an abort marker and its index entry after the
			// last stable offset was loaded, and the aborted records would then appear to be committed.
			data.Region.Release()
			err = segment.ErrGone
		}
		return data, err
	})
	return data, l.files.Fail("read", err)
}

// retryRead repeats a read for as long as it fails because the log has changed under it. Readers take no lock, so retention, compaction or
// a truncation can remove the files that they are reading. The function read gets the view that was taken before it began.
func (l *Log) retryRead[T any](read func(seen segment.ReaderView) (T, error)) (T, error) {
	for {
		seen := l.files.CaptureReaderView()
		result, err := read(seen)
		if err == nil || !l.changedSince(seen, err) {
			return result, err
		}
	}
}

// changedSince reports whether err may have been caused by a change to the log since v was taken: a segment was deleted
// before its file was opened, or batches were truncated while they were being read. If so, the reader should retry.
func (l *Log) changedSince(v segment.ReaderView, err error) bool {
	if _, isOutOfRange := errors.AsType[*OffsetOutOfRangeError](err); isOutOfRange {
		return false
	}
	if errors.Is(err, segment.ErrGone) || v.Truncating {
		// The goroutine that removes segments or truncates their files holds the lock until it is done. Wait for that.
		l.files.Mu.Lock()
		defer l.files.Mu.Unlock()
		return l.Err() == nil
	}
	return l.files.CaptureReaderView() != v && l.Err() == nil
}

// read makes one attempt to read. The result comes from a single segment, even if MaxBytes would allow more.
func (l *Log) read(q segment.ReadRequest) (FetchData, error) {
	offset, upTo := q.Offset, q.UpTo
	data := FetchData{FirstOffset: offset, NextOffset: offset, HighWatermark: l.HighWatermark(), LastStableOffset: l.LastStableOffset()}
	// Load the segments after the last stable offset, so that they contain the markers of all transactions below that offset. An
	// older list could lack the segment with an abort marker, and the aborted records would appear to be committed.
	segments, end, activeSize := l.files.SegmentsAndEnd()
	// Load this after the segments. Deletion raises the log start offset before it removes segments, so this value is
	// never older than the list.
	data.LogStartOffset = l.LocalStartOffset()
	if err := l.Err(); err != nil {
		return data, err
	}
	if offset < data.LogStartOffset || offset > end || offset < segments[0].BaseOffset {
		return data, &OffsetOutOfRangeError{Partition: l.files.Partition, Asked: offset, LogStart: data.LogStartOffset, End: end}
	}
	limit := end
	switch upTo {
	case segment.UpToHighWatermark:
		limit = min(data.HighWatermark, end)
	case segment.UpToLastStable:
		limit = min(data.LastStableOffset, end)
	}
	if q.MaxBytes == 0 && !q.MinOneBatch {
		return data, nil
	}
	// Read up to the next hole. If there is no batch before it, fail or go on behind it.
	for list := l.files.KnownDamage(); q.Offset < limit; {
		barrier, damage := list.FirstFrom(q.Offset)
		rebuilds := l.aborts.rebuilds.Load()
		if upTo == segment.UpToLastStable {
			first, cause, err := l.aborts.firstUndecided(list, q.Offset)
			if err != nil {
				return data, err
			}
			if first < barrier.From {
				barrier.From, damage = first, cause
			}
		}
		r := segment.Read{ReadRequest: q, Set: &l.files, Limit: min(limit, barrier.From)}
		r.TrustsNothing = q.TrustsNothing || barrier.From < limit
		i, err := r.RunOnSegments(segments, end, activeSize)
		switch {
		case err != nil:
			return data, err
		case r.Region.Size() > 0:
			if upTo == segment.UpToLastStable {
				// A transaction whose abort marker is in an accepted loss must not be listed behind that marker. The consumer would never see the
				// marker, and would skip the producer's later records too. So the search begins at q.Offset.
				data.AbortedTransactions, err = l.abortedBetween(segments, i, q.Offset, r.NextOffset)
				if err == nil && (l.files.KnownDamage() != list || l.aborts.rebuilds.Load() != rebuilds) {
					err = segment.ErrGone // an index may have been rebuilt without batches that the old list has as intact
				}
				if err != nil {
					r.Region.Release()
					return data, err
				}
			}
			data.Region, data.NextOffset, data.FirstBatchTooBig = r.Region, r.NextOffset, r.FirstTooBig
			return data, nil
		case barrier.From >= limit:
			return data, nil
		case damage != nil:
			return data, damage
		}
		q.Offset = barrier.To
	}
	return data, nil
}

// abortedBetween returns the aborted transactions that overlap the offset range [first, end). segments[place] is the
// segment from which the first batch of that range was read.
func (l *Log) abortedBetween(segments segment.List, place int, first, end int64) ([]AbortedTransaction, error) {
	txns, err := l.aborts.collect(segments[place:], first, end)
	if err != nil || len(txns) == 0 {
		return nil, err
	}
	aborted := make([]AbortedTransaction, len(txns))
	for i, t := range txns {
		aborted[i] = AbortedTransaction{ProducerID: t.ProducerID, FirstOffset: t.FirstOffset}
	}
	return aborted, nil
}

// BytesFrom returns the total number of bytes that can be read between offset and the limit that upTo selects. Callers use it to decide
// whether a waiting fetch can be completed. It does no I/O while offset is at the limit.
//
// It returns [EnoughBytes] if waiting would be useless, which happens in two cases. The first is that a read would fail. The second is that
// offset is in an earlier segment than the limit: a read stops at the end of its segment, so new records would not make it larger.
func (l *Log) BytesFrom(offset int64, upTo segment.UpTo) int64 {
	n, err := l.retryRead(func(segment.ReaderView) (int64, error) { return l.bytesFrom(offset, upTo) })
	if err != nil {
		return EnoughBytes
	}
	return n
}

// EnoughBytes is returned by [Log.BytesFrom] if a fetch has nothing to wait for.
const EnoughBytes = math.MaxInt64

func (l *Log) bytesFrom(offset int64, upTo segment.UpTo) (int64, error) {
	segments, end, activeSize := l.files.SegmentsAndEnd()
	limit := min(l.limitFor(upTo, end), end)
	offset = l.files.KnownDamage().PassAccepted(offset)
	if offset >= limit {
		return 0, nil
	}
	offset = max(offset, l.LocalStartOffset())
	first, last := segments.Floor(offset), segments.Floor(limit)
	if first < 0 {
		return 0, os.ErrNotExist // the log has just been truncated
	}
	var n int64
	for i := first; i <= last; i++ {
		s := segments[i]
		size := s.Size.Load()
		if i == len(segments)-1 {
			size = activeSize
		}
		if i == last && limit < end {
			pos, err := l.files.PositionOf(s, limit, size, int(upTo)&1)
			if err != nil {
				return 0, err
			}
			size = pos
		}
		if i == first && offset > s.BaseOffset {
			pos, err := l.files.PositionOf(s, offset, size, -1)
			if err != nil {
				return 0, err
			}
			size -= min(pos, size)
		}
		if i < last && size > 0 {
			return EnoughBytes, nil
		}
		n += size
	}
	return n, nil
}

// limitFor returns the offset that upTo selects. end is the log end offset that the caller has seen. The other two offsets may have passed it
// since then.
func (l *Log) limitFor(upTo segment.UpTo, end int64) int64 {
	switch upTo {
	case segment.UpToHighWatermark:
		return l.HighWatermark()
	case segment.UpToLastStable:
		return l.LastStableOffset()
	}
	return end
}

// SeparateEmptyBatches shortens the result of a read. If the region begins with empty batches, only the last of these remains, and
// isEmpty is true. Otherwise the region ends before the first empty batch that follows another one.
//
// A header that cannot be read ends the search. Sending the region will fail at the same place.
func (l *Log) SeparateEmptyBatches(data *FetchData) (isEmpty bool) {
	if data.FirstBatchTooBig || !(data.IsRemote || l.files.MayHaveEmptyBatches(data.FirstOffset)) {
		return false
	}
	return segment.SeparateEmptyBatches(&data.Region, &data.NextOffset)
}

// eachBatchReadSize is how many bytes [Log.EachBatch] reads at once.
const eachBatchReadSize = 512 << 10

// EachBatch calls fn for each batch up to the current end of the log, beginning with the batch that holds offset from. It is
// for data that the broker needs completely, like the state of a coordinator. It verifies and opens the batches, and stops at
// damage with a [segment.DamageError]. The batch is valid until fn returns.
func (l *Log) EachBatch(from int64, fn func(batch []byte) error) error {
	return l.eachBatch(from, l.LogEndOffset(), (*segment.Region).AppendOpened, fn)
}

// eachBatch is [Log.EachBatch] up to the offset stop. load appends the bytes of a region to a buffer.
func (l *Log) eachBatch(from, stop int64, load func(*segment.Region, []byte) ([]byte, error), fn func(batch []byte) error) error {
	var buf []byte
	for from < stop {
		data, err := l.ReadVerified(max(from, l.LocalStartOffset()), eachBatchReadSize, segment.UpToLogEnd)
		if outside, ok := errors.AsType[*OffsetOutOfRangeError](err); ok {
			if outside.Asked > outside.End {
				return nil // the log was truncated during the scan
			}
			continue // its start offset has risen
		}
		if err != nil || data.Region.Size() == 0 {
			return err
		}
		buf, err = load(&data.Region, buf[:0])
		data.Region.Release()
		if err != nil {
			return err
		}
		for rest := buf; len(rest) > 0; {
			offset, _, size, err := protocol.PeekBatch(rest)
			if err == nil && size > len(rest) {
				err = durable.ErrTruncated
			}
			if err != nil || offset >= stop {
				return err
			}
			if err := fn(rest[:size]); err != nil {
				return err
			}
			rest = rest[size:]
		}
		from = data.NextOffset
	}
	return nil
}
