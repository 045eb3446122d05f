package tiering

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLocalFilesOutliveWhatTheStoreLoses(t *testing.T) {
	for name, damage := range map[string]func([]byte) []byte{
		"gone":  func([]byte) []byte { return nil },
		"half":  func(b []byte) []byte { return b[:len(b)/2] },
		"zeros": func(b []byte) []byte { return make([]byte, len(b)) },
	} {
		for _, kind := range []string{"new segment", "old segment", "manifest"} {
			p := newTieredPartition(t, false)
			p.config.LocalRetentionSize, p.settings.CheckInterval = -1, 100*365*24*time.Hour
			for range 12 {
				p.produceSegment()
			}
			want, _ := p.readAll(1000)
			p.must(p.passMinute())
			if kind != "new segment" {
				p.must(p.passMinutes(10))
			}
			keys, manifests := p.keys()
			if kind == "manifest" {
				keys = manifests
			}
			p.objects.all[keys[0]] = damage(p.objects.all[keys[0]])
			p.config.LocalRetentionSize = 0
			p.passMinute()
			if p.log.LocalStartOffset() != 0 {
				t.Fatalf("%s, %s: the log starts at %d", kind, name, p.log.LocalStartOffset())
			}
			p.offload()
			p.wantRecords(want)
		}
	}
}

func TestLocalFilesGoOnlyAfterAMetadataSnapshot(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produce(3, 10)
	for range 10 {
		p.now = p.now.Add(time.Minute)
		_, err := p.UploadOnce(t.Context())
		p.must(err)
		_, err = p.TrimLeadersOnce(t.Context())
		p.must(err)
	}
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); p.log.LocalStartOffset() != 3 || l.EndOffset() != 3 {
		t.Errorf("the log starts at %d, and a restore has %d records", p.log.LocalStartOffset(), l.EndOffset())
	}
}

func TestFutureTimestampKeepsNoLocalFile(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize, p.config.LocalRetentionAge = -1, time.Second
	p.config.RetentionAge = time.Hour
	p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.AddDate(1, 0, 0).UnixMilli()})
	p.offload()
	p.must(p.passMinutes(70))
	if p.log.LogStartOffset() != 0 {
		t.Error("retention.ms has not gone by the timestamp")
	}
}

func TestEmptiedStoreGetsWhatTheDiskHas(t *testing.T) {
	p := newTieredPartition(t, true)
	for range 5 {
		p.produceSegment()
	}
	p.offload()
	p.config.LocalRetentionSize = -1
	lost, _ := p.readAll(1000)
	for range 10 {
		p.produceSegment()
	}
	all, _ := p.readAll(1000)
	p.must(p.passMinutes(10))
	old := p.objects.all
	p.objects.all, p.config.LocalRetentionSize = map[string][]byte{}, 0
	if err := p.passMinutes(10); !errors.Is(err, isOtherStore) || p.log.LocalStartOffset() != 5 {
		t.Fatalf("the log starts at %d, %v", p.log.LocalStartOffset(), err)
	}
	p.must(p.takeOver())
	p.offload()
	p.emptyCaches()
	wantLost := []metadata.OffsetRange{{From: 0, To: 5}}
	if got, err := p.readAll(1000); len(got) > 0 || err == nil || !slices.Equal(p.remote().Lost, wantLost) || len(p.Incidents()) != 1 {
		t.Fatalf("a consumer gets %d bytes, %v; lost are %v; incidents: %v", len(got), err, p.remote().Lost, p.Incidents())
	}

	// The operator of one cluster finds the objects again. That of another gives them up.
	image := p.image.Load()
	for key, body := range old {
		p.objects.all[key] = body
	}
	p.must(p.passMinutes(2))
	p.wantRecords(all)
	if len(p.remote().Lost) > 0 {
		t.Errorf("%v are still lost", p.remote().Lost)
	}
	p.Apply(nil, image)
	for key := range old {
		delete(p.objects.all, key)
	}
	loss := adminapi.RemoteLoss{Topic: "orders", OffsetRange: metadata.OffsetRange{From: 0, To: 6}}
	if p.AcceptLoss(t.Context(), loss) == nil {
		t.Error("a record that is not lost was given up")
	}
	loss.To = 5
	p.must(p.AcceptLoss(t.Context(), loss))
	p.wantRecords(all[len(lost):])
	if got := p.search(0).Offset; got != 5 || len(p.Incidents()) > 0 {
		t.Errorf("a search finds offset %d; incidents: %v", got, p.Incidents())
	}
}

func TestStartOffsetDoesNotPassOverAGapInAManifest(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
	p.must(p.log.TruncateFullyAndStartAt(5, p.log.LeaderEpoch()))
	p.elect()
	for range 20 {
		p.produceSegment()
		p.offload()
	}
	if first := p.remote().Objects[0]; !first.IsManifest() || first.EndOffset <= 5 {
		t.Fatalf("no manifest spans the gap: %+v", first)
	}
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: 1})
	p.passMinutes(3)
	if start := p.log.LogStartOffset(); start != 1 {
		t.Errorf("the partition starts at %d", start)
	}
}

func TestConsumerStopsAtAGap(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	first, _ := p.readAll(1000)
	p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
	p.must(p.log.TruncateFullyAndStartAt(5, p.log.LeaderEpoch()))
	p.elect()
	p.produce(1, 10)
	for _, next := range []func(){func() {}, p.offload} {
		next()
		got, err := p.readAll(1000)
		if !bytes.Equal(got, first) || !errors.Is(err, protocol.ErrKafkaStorageError) {
			t.Errorf("%d bytes, %v", len(got), err)
		}
	}
	p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: metadata.OffsetRange{From: 1, To: 5}}))
	if got, err := p.readAll(1000); len(got) != 2*len(first) || err != nil {
		t.Errorf("after the loss was accepted: %d bytes, %v", len(got), err)
	}
}

func TestLossBelowTheLocalStartDoesNotFillTheDisk(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	delete(p.objects.all, p.segmentKey(0))
	for range 30 {
		p.copyAndCheckpoint()
	}
	if _, err := p.readAll(1000); err == nil || len(p.remote().Lost) != 1 || len(p.remote().Objects) > 20 {
		t.Errorf("%d objects, of which %v are lost; %v", len(p.remote().Objects), p.remote().Lost, err)
	}
}

func TestRewriteWhoseObjectIsLostIsNotCommitted(t *testing.T) {
	p := newTieredPartition(t, false)
	for range minMerged - 1 {
		p.copyAndCheckpoint()
	}
	p.produce(1, 10)
	want, _ := p.readAll(1000)
	p.must(p.passMinute())
	delete(p.objects.all, ObjectKey(ordersID, p.leaderships[ordersID].pending.written[0]))
	p.passMinutes(10)
	p.wantRecords(want)
}

// Each history has manifests, retention, losses that can be repaired from the disk, and garbage collections.
func TestRandomHistoriesKeepAllRecords(t *testing.T) {
	for range 4 {
		seed := rand.Uint64()
		t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		p := newTieredPartition(t, r.IntN(2) == 0)
		p.opts.Rand = rand.New(rand.NewPCG(seed, 1)).Uint64
		p.config.SegmentSize, p.config.LocalRetentionSize = 1000, r.Int64N(20_000)
		var batches [][]byte
		var times []int64
		for range 500 {
			switch n := r.IntN(100); {
			case n < 60:
				p.now = p.now.Add(time.Duration(r.IntN(6*24)) * time.Hour)
				times = append(times, p.now.UnixMilli()-r.Int64N(1e9))
				p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: times[len(times)-1], Value: make([]byte, r.IntN(500))})
				batches = append(batches, p.readLastBatch())
			case n < 63:
				p.elect()
			case n < 65:
				start := p.remote().StartOffset + r.Int64N(5)
				p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: min(start, p.log.HighWatermark())})
			case n < 66:
				p.config.RetentionSize = 20_000 + r.Int64N(100_000)
			case n < 72:
				p.loseObjectThatTheDiskHas(r)
			case n < 76:
				p.CollectGarbage(t.Context())
			}
			p.passMinute()
		}
		p.config.RetentionSize, p.config.LocalRetentionSize = -1, 0
		p.offload()
		p.must(p.passMinutes(70))
		left, err := p.sweep()
		p.must(err)
		start := p.log.LogStartOffset()
		p.wantRecords(slices.Concat(batches[start:]...))
		segments, manifests := p.keys()
		needed := slices.Compact(slices.Sorted(slices.Values(slices.Concat(segments, manifests))))
		if left != len(needed) || len(p.remote().Objects) > 2*shortLength {
			t.Errorf("%d objects for %d, of which %d are in the metadata", left, len(needed), len(p.remote().Objects))
		}
		for _, timestamp := range times {
			want := slices.IndexFunc(times[start:], func(t int64) bool { return t >= timestamp })
			if got := p.search(timestamp).Offset; want >= 0 && got != start+int64(want) {
				t.Fatalf("the search for %d finds offset %d, want %d", timestamp, got, start+int64(want))
			}
		}
	}
}

func (p *tieredPartition) readLastBatch() []byte {
	data, err := p.log.ReadLocal(p.log.LogEndOffset()-1, 1, log.UpToLogEnd, true)
	p.must(err)
	defer data.Region.Release()
	batch, err := data.Region.AppendOpened(nil)
	p.must(err)
	return batch
}

func (p *tieredPartition) loseObjectThatTheDiskHas(r *rand.Rand) {
	candidates := slices.DeleteFunc(p.objects.list(dataPrefix), func(o objectstore.Object) bool {
		_, name, _ := parseObjectKey(o.Key)
		return name.base < p.log.LocalStartOffset()
	})
	if len(candidates) > 0 {
		delete(p.objects.all, candidates[r.IntN(len(candidates))].Key)
	}
}

func TestNewRecordsGetNoOffsetOfAnAcceptedLoss(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	restart := func(offset int64) {
		p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
		p.must(p.log.TruncateFullyAndStartAt(offset, p.log.LeaderEpoch()))
		p.elect()
	}
	restart(5)
	p.must(p.passMinutes(2))
	p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: metadata.OffsetRange{From: 1, To: 5}}))
	restart(0)
	if end := p.log.LogEndOffset(); end != 5 {
		t.Errorf("an empty leader continues at offset %d", end)
	}
}

func TestSearchStopsAtAGapThatMayHaveItsRecord(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
	p.must(p.log.TruncateFullyAndStartAt(5, p.log.LeaderEpoch()))
	p.elect()
	p.produceSegment()
	first := p.now.UnixMilli()
	p.produceSegment()
	if found, err := p.log.OffsetForClient(first-1, log.UpToHighWatermark, p.log.Codecs("")); !errors.Is(err, protocol.ErrKafkaStorageError) {
		t.Errorf("%+v, %v", found, err)
	}
	if got := p.search(first + 1).Offset; got != 6 {
		t.Errorf("a search for a later time finds offset %d", got)
	}
}

// The cleaners of two replicas leave different batches of a topic that was compacted before it was tiered.
func TestLeaderThatLacksCleanedBatchesRepairsWhatItCan(t *testing.T) {
	for _, lacksWholeObject := range []bool{false, true} {
		p := newTieredPartition(t, false)
		p.config.LocalRetentionSize = -1
		for _, batches := range []int{2, 1, 1} {
			p.produceSegment()
			p.produce(batches-1, 10)
			p.must(p.passMinutes(3))
		}
		kept := []int64{0, 2, 3}
		lost := p.segmentKey(0)
		if lacksWholeObject {
			kept, lost = []int64{0, 1, 3}, p.segmentKey(1)
		}
		var want []byte
		for _, offset := range kept {
			data, err := p.log.ReadLocal(offset, 1, log.UpToLogEnd, true)
			p.must(err)
			want, err = data.Region.AppendStored(want)
			data.Region.Release()
			p.must(err)
		}
		p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
		p.must(p.log.TruncateFullyAndStartAt(0, p.log.LeaderEpoch()))
		_, err := p.log.AppendAsFollower(want, p.log.LeaderEpoch())
		p.must(err)
		p.elect()
		p.log.RaiseHighWatermark(p.log.LogEndOffset(), p.log.LeaderEpoch())

		delete(p.objects.all, lost)
		p.config.LocalRetentionSize = 0
		p.passMinutes(10)
		if lacksWholeObject {
			loss := adminapi.RemoteLoss{Topic: "orders", OffsetRange: metadata.OffsetRange{From: 2, To: 3}}
			p.must(p.AcceptLoss(t.Context(), loss))
		}
		p.offload()
		p.emptyCaches()
		if got, err := p.readAll(1); err != nil || !bytes.Equal(got, want) {
			t.Errorf("a consumer gets %d of %d bytes, %v", len(got), len(want), err)
		}
	}
}
