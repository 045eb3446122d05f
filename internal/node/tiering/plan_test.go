package tiering

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestQuietPartitionHasFewObjects(t *testing.T) {
	for _, localSize := range []int64{-1, 0} { // the merges read the disk, or the store
		p := newTieredPartition(t, false)
		p.config.LocalRetentionSize = localSize
		var want []byte
		for range 600 {
			p.produce(1, 500)
			want = append(want, p.readLastBatch()...)
			p.must(p.passMinute())
			p.CollectGarbage(t.Context())
		}
		p.must(p.passMinutes(3))
		segments, _ := p.keys()
		if size := p.remote().Size(); len(segments) > 16 || size != int64(len(want)) || p.Copies.Bytes.Load() > 8*size {
			t.Errorf("%d segments have %d of %d bytes, and %d were uploaded", len(segments), size, len(want), p.Copies.Bytes.Load())
		}
		p.wantRecords(want)
	}
}

func TestSegmentsOfTheTimerAreMergedUntilTheyAreLarge(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 12 {
		p.produce(5, 500_000)
		p.must(p.passMinute())
	}
	p.must(p.passMinutes(3))
	if segments, _ := p.keys(); len(segments) != 3 {
		t.Errorf("30 MB are %d segments", len(segments))
	}
}

func TestRetentionIsExactWithinManifests(t *testing.T) {
	const count = 2*maxChildren + 40
	p := newTieredPartition(t, false)
	var batches [][]byte
	for range count {
		p.produceSegment() // eight days after the one before
		batches = append(batches, p.readLastBatch())
		p.must(p.passMinute())
	}
	p.offload()
	if top := p.remote().Objects; top[0].Height != 2 || len(top) > shortLength {
		t.Fatalf("%d entries, of which the first is %+v", len(top), top[0])
	}
	size := int64(len(batches[0]))
	for _, step := range []struct {
		change func()
		kept   int64
	}{
		{func() { p.config.RetentionSize = 500 * size }, 500},
		{func() { p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: count - 400}) }, 400},
		{func() { p.config.RetentionSize = 399 * size }, 399},
		{func() { p.config.RetentionAge = 200 * 8 * day }, 200},
	} {
		step.change()
		p.must(p.passMinutes(3))
		if start := p.log.LogStartOffset(); start != count-step.kept || p.remote().Size() != step.kept*size {
			t.Fatalf("%d records with %d bytes are kept, want %d", count-start, p.remote().Size(), step.kept)
		}
		left, err := p.sweep()
		if segments, manifests := p.keys(); err != nil || left != len(segments)+len(manifests) {
			t.Errorf("%d objects for %d segments, %v", left, len(segments), err)
		}
		p.wantRecords(slices.Concat(batches[count-step.kept:]...))
	}
}
