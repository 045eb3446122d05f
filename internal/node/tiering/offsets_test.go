package tiering

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestNoUploadIsPendingWhenAllIsCopied(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produce(2, 10)
	p.offload()
	if got := p.search(log.TimestampEarliestPendingUpload).Offset; got != -1 {
		t.Errorf("offset %d, want -1", got)
	}
}

func TestSearchFindsNoExpiredRecord(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.RetentionAge = time.Second
	p.produce(2, 10)
	p.now = p.now.Add(time.Minute)
	_, err := p.UploadOnce(t.Context())
	p.must(err)
	if got := p.search(log.TimestampMax).Offset; got != -1 {
		t.Errorf("offset %d, and the log starts at %d", got, p.log.LogStartOffset())
	}
}

func TestLargestTimestampIsThatOfARecordWhichIsNotDeleted(t *testing.T) {
	p := newTieredPartition(t, false)
	var times []int64
	for _, copied := range [][][]int64{{{9, 2, 8}, {7}, {3, 4}}, {{5}, {1}}} {
		for _, deltas := range copied {
			var records []protocol.Record
			for i, delta := range deltas {
				times = append(times, 1_800_000_000_000+delta)
				records = append(records, protocol.Record{Offset: int64(i), Timestamp: times[len(times)-1], Value: make([]byte, blockSize/len(deltas)/2)})
			}
			p.append(protocol.BatchOptions{}, records...)
		}
		p.offload()
	}
	for start := range times {
		p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: int64(start)})
		if got, want := p.search(log.TimestampMax).Offset, slices.Index(times, slices.Max(times[start:])); got != int64(want) {
			t.Errorf("from offset %d on: %d, want %d", start, got, want)
		}
	}
}
