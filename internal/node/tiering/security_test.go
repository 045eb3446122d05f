package tiering

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// giveNodeAKey returns a function that makes the cluster use the key.
func (p *tieredPartition) giveNodeAKey() (use func()) {
	other := newTieredPartition(p.t, true)
	p.empty, p.opts.OperatorKeys = other.empty, other.opts.OperatorKeys
	p.record()
	return func() { p.record(p.image.Load().RotationRecords(p.opts.OperatorKeys.Known()[0], keys.New())...) }
}

func (p *tieredPartition) makeCompacted() {
	p.setTiered("false")
	cfg := *p.config
	cfg.RemoteStorage, cfg.Compact = false, true
	p.log.SetConfig(&cfg)
}

// produceSegment appends a record whose timestamp begins a new segment.
func (p *tieredPartition) produceSegment() {
	p.now = p.now.Add(8 * 24 * time.Hour)
	p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte("k"), Value: []byte("secret")})
}

func TestClusterWithAKeyDecodesNoCheckpointInClear(t *testing.T) {
	p := newTieredPartition(t, true)
	_, err := p.sweep()
	p.must(err)
	f := framer{name: p.image.Load().BucketOwnership().GCSnapshot}
	p.objects.all[f.name] = f.appendFrame([]byte{clearCheckpoint}, []byte("the time, and no records"))
	if _, err := p.restorer().Inspect(t.Context()); err == nil || errors.Is(err, metadata.ErrCorruptRecord) {
		t.Errorf("the restore: %v", err)
	}
	if _, err := p.sweep(); err != nil {
		t.Errorf("the sweep: %v", err)
	}
}

func TestNodeWithAKeyWritesNothingInClear(t *testing.T) {
	p := newTieredPartition(t, false)
	use := p.giveNodeAKey()
	p.produce(1, 10)
	copyErr := p.passMinute()
	if _, err := p.WriteMetadataSnapshot(t.Context()); err == nil || copyErr == nil || len(p.objects.all) > 0 {
		t.Errorf("%d objects, %v, %v", len(p.objects.all), copyErr, err)
	}
	use()
	p.copyAndCheckpoint()
}

func TestFirstKeyReplacesWholeCopiesInClear(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceSegment()
	for _, next := range []func(){func() { p.giveNodeAKey()() }, func() {}} {
		_, copyErr := p.CopyWholeOnce(t.Context())
		if left, err := p.sweep(); left != 1 || err != nil || copyErr != nil {
			t.Fatalf("%d objects, %v, %v", left, copyErr, err)
		}
		next()
	}
	for key, body := range p.objects.all {
		if bytes.Contains(body, []byte("secret")) || bytes.Contains(body, []byte("orders")) {
			t.Errorf("%s is in clear", key)
		}
	}
}

func TestProducerCannotKeepAWholeCopyGoing(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceSegment()
	uploads := 0
	p.objects.afterPut = func() {
		if uploads++; uploads < 100 {
			p.produceSegment()
		}
	}
	if _, err := p.CopyWholeOnce(t.Context()); err == nil || uploads >= 100 {
		t.Errorf("%d uploads, %v", uploads, err)
	}
}

func TestManySmallSegmentsShareObjects(t *testing.T) {
	const had = 1000
	p := newTieredPartition(t, false)
	p.produce(had, 10)
	r := &metadata.RemoteLogRecord{PartitionID: ordersID, VerifiedOffset: had}
	for i := range int64(had) {
		r.Segments = append(r.Segments, &metadata.RemoteSegment{BaseOffset: i, EndOffset: i + 1, Size: 80, ObjectSize: 100})
	}
	p.record(r)
	for range 20 {
		p.produceSegment()
	}
	p.offload()
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: had})
	all, err := p.readAll(blockSize)
	if copies, records := len(p.remoteLog(ordersID).Segments), bytes.Count(all, []byte("secret")); copies > 2 || records != 20 {
		t.Errorf("%d copies with %d records, %v", copies, records, err)
	}
}

func TestDownloadsOfOnePrincipalAreBounded(t *testing.T) {
	var begun []func()
	c, pos := newCache(128<<20, func(run func()) { begun = append(begun, run) }), int64(0)
	begins := func(reader string) bool {
		before := len(begun)
		pos++
		c.get(download{id: frameID{pos: pos}, size: 100, reader: reader, wake: func() {}, run: func([]byte) (frame, error) { return frame{}, nil }})
		return len(begun) > before
	}
	for begins("greedy") {
	}
	if len(begun) > 1000 || !begins("other") {
		t.Errorf("%d downloads are under way", len(begun))
	}
	if begun[0](); !begins("greedy") {
		t.Error("a finished download still counts")
	}
}

func TestEverySpellingOfTrueKeepsTheCopies(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	for _, value := range []string{"TRUE", " true\n", "true\x01"} {
		if p.setTiered(value); !config.IsTiered(map[string]string{config.RemoteTopicKey: value}) || len(p.remoteLog(ordersID).Segments) == 0 {
			t.Errorf("%q ends tiering", value)
		}
	}
}
