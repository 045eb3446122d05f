package log

import (
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestNextRecord(t *testing.T) {
	batch := func(at int64, timestamps ...int64) []byte {
		var records []protocol.Record
		for _, ms := range timestamps {
			records = append(records, protocol.Record{Timestamp: ms, Value: []byte("v")})
		}
		b, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: at}, records...)
		noError(t, err)
		return b
	}
	for _, segmentSize := range []int64{150, 1 << 20} {
		m := testManager(t, "/a", func(o *ManagerOptions) { o.FS = twoDisks() })
		l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = segmentSize }))
		noError(t, l.BecomeFollower(0))
		appendCommitted(t, l, batch(0, 1000, 5000, 9000),
			transactionalBatch(t, 3, 7, 0), transactionalBatch(t, 4, 8, 0), markerAt(5, 7, false), markerAt(6, 8, true),
			transactionalBatch(t, 7, 7, 1), markerAt(8, 7, true),
			batch(20, -1), transactionalBatch(t, 21, 9, 0), markerAt(22, 9, false), markerAt(23, 10, true), batch(24, 7))
		producersOf(l).SetHighWatermark(24)
		noError(t, errorOf(l.RaiseLocalStartOffset(1)))
		for from, want := range map[int64]NextRecord{
			0:  {Offset: 1, TimestampMs: 5000, IsFound: true}, // below the log start offset
			2:  {Offset: 2, TimestampMs: 9000, IsFound: true}, // inside a batch
			3:  {Offset: 4, TimestampMs: 1, IsFound: true},    // an aborted batch
			5:  {Offset: 7, TimestampMs: 1, IsFound: true},    // two markers, and a producer that has aborted before
			8:  {Offset: 20, TimestampMs: -1, IsFound: true},  // a gap, and no timestamp
			21: {Offset: 24},                                  // the only record lies above the high watermark
			30: {Offset: 30},
		} {
			if got, err := l.NextRecord(from); got != want || err != nil {
				t.Errorf("segments of %d bytes, from %d: %+v, %v; want %+v", segmentSize, from, got, err, want)
			}
		}
	}
}

func TestNextRecordExaminesABoundedNumberOfBatches(t *testing.T) {
	l := testLog(t, testManager(t, t.TempDir(), nil), nil)
	noError(t, l.BecomeFollower(0))
	for at := range int64(replica.MaxSkippedBatches + 5) {
		appendCommitted(t, l, markerAt(at, 7, true))
	}
	if got, err := l.NextRecord(0); got != (NextRecord{Offset: replica.MaxSkippedBatches}) || err != nil {
		t.Error(got, err)
	}
}
