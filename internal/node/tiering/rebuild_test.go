package tiering

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// offloadSegments moves count more records to the store, each in a final segment, and returns their batches.
func (p *tieredPartition) offloadSegments(count int) (batches [][]byte) {
	for range count {
		p.produceSegment()
		batches = append(batches, p.readLastBatch())
		p.must(p.passMinute())
	}
	p.offload()
	p.must(p.passMinutes(3))
	return batches
}

// checkNow makes the leader compare the partition with the store.
func (p *tieredPartition) checkNow() {
	p.requestCheck(ordersID)
	p.passMinutes(3)
}

func TestStoreThatIsBehindLosesOnlyWhatItLacks(t *testing.T) {
	for _, hasKey := range []bool{false, true} {
		p := newTieredPartition(t, hasKey)
		old := p.offloadSegments(30)
		copied := maps.Clone(p.objects.all)
		p.offloadSegments(10)
		p.objects.all = copied
		p.checkNow()
		if want := []metadata.OffsetRange{{From: 30, To: 40}}; !slices.Equal(p.remote().Lost, want) {
			t.Fatalf("%v are lost, want %v", p.remote().Lost, want)
		}
		p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: p.remote().Lost[0]}))
		_, err := p.sweep()
		p.must(err)
		p.wantRecords(slices.Concat(old...))
	}
}

func TestLostMergedSegmentIsReplacedByItsParts(t *testing.T) {
	p := newTieredPartition(t, false)
	for range minMerged {
		p.copyAndCheckpoint()
	}
	want, _ := p.readAll(1000)
	delete(p.objects.all, p.segmentKey(0))
	p.checkNow()
	p.wantRecords(want)
}

// The oracle is the segments that the partition had before the damage. A checkpoint from the time of each is still there.
func TestRecordsOutliveAnyLossOfManifests(t *testing.T) {
	for range 10 {
		seed := rand.Uint64()
		t.Log("seed", seed)
		r := rand.New(rand.NewPCG(seed, 0))
		p := newTieredPartition(t, false)
		batches := p.offloadSegments(20 + r.IntN(30))
		segments, _ := p.keys()
		var want []byte
		for _, o := range p.objects.list(dataPrefix) {
			i := slices.Index(segments, o.Key)
			if i < 0 && r.IntN(2) == 0 || i >= 0 && r.IntN(10) == 0 {
				delete(p.objects.all, o.Key)
			} else if i >= 0 {
				want = append(want, batches[i]...)
			}
		}
		p.checkNow()
		for _, lost := range p.remote().Lost {
			p.must(p.AcceptLoss(t.Context(), adminapi.RemoteLoss{Topic: "orders", OffsetRange: lost}))
		}
		_, err := p.sweep()
		p.must(err)
		p.wantRecords(want)
	}
}

func TestRestoreGivesUpOnlyTheRecordsOfMissingSegments(t *testing.T) {
	p := newTieredPartition(t, false)
	p.offloadSegments(30)
	early := maps.Clone(p.objects.all)
	p.offloadSegments(10)
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool { return strings.HasPrefix(key, dataPrefix) && early[key] == nil })
	r := p.restorer()
	r.AcceptMissing = true
	c, err := r.Inspect(t.Context())
	p.must(err)
	lost := metadata.OffsetRange{From: 30, To: 40}
	accepted := c.Image.RemoteLog(ordersID).Accepted
	isDescribed := len(c.Lost) == 1 && c.Lost[0].OffsetRange == lost && c.Lost[0].Bytes > 0 && c.Lost[0].OldestMs > 0
	if !slices.Equal(accepted, []metadata.OffsetRange{lost}) || !isDescribed {
		t.Errorf("the restore gives up %v, and its plan names %v", accepted, c.Lost)
	}
}

func TestRestoreSearchesForEachOfAdjacentLosses(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 2 {
		p.produceSegment()
		p.offload()
		for range 2 {
			p.copyAndCheckpoint()
		}
	}
	p.offloadSegments(1)
	segments, _ := p.keys()
	if len(segments) != 3 {
		t.Fatalf("%d segments", len(segments))
	}
	delete(p.objects.all, segments[0])
	delete(p.objects.all, segments[1])
	r := p.restorer()
	r.AcceptMissing = true
	if c, err := r.Inspect(t.Context()); err != nil || len(c.Lost) > 0 {
		t.Errorf("%+v, %v", c, err)
	}
}

func TestCheckpointThatFailsStopsNoRebuild(t *testing.T) {
	p := newTieredPartition(t, false)
	want := p.offloadSegments(12)
	_, manifests := p.keys()
	delete(p.objects.all, manifests[0])
	h, err := p.readHistory(t.Context())
	p.must(err)
	p.failReads(h.names[h.firstAfter(p.remote().Objects[0].TimeMs)].Key)
	p.checkNow()
	p.wantRecords(slices.Concat(want...))
}

// The sweep finds the parts of a merged segment, which is lost before they are deleted.
func TestSweepSparesWhatARebuildHasTaken(t *testing.T) {
	p := newTieredPartition(t, false)
	for range minMerged {
		p.copyAndCheckpoint()
	}
	want, _ := p.readAll(1000)
	listed, err := partitionStore{store: p.objects, id: ordersID}.list(t.Context())
	p.must(err)
	p.must(p.ChangeBucketOwnership(t.Context(), func() metadata.BucketOwnership {
		b := p.image.Load().BucketOwnership().Next(p.random())
		b.Floor, b.Round = 5, 5
		return b
	}()))
	s := sweep{m: p.Manager, own: ownerOf(p.image.Load().BucketOwnership()), gcImage: p.image.Load(),
		listedToEnd: map[metadata.PartitionID]bool{}, judged: map[metadata.PartitionID][]*metadata.RemoteObject{}}
	p.must(s.sweepPartition(t.Context(), ordersID, listed))
	if len(s.garbage) != minMerged {
		t.Fatalf("the garbage is %v", s.garbage)
	}
	delete(p.objects.all, p.segmentKey(0))
	p.checkNow()
	p.must(s.deleteGarbage(t.Context()))
	p.wantRecords(want)
}

func TestSealedSegmentIsNotReplacedByOneInClear(t *testing.T) {
	inClear := &metadata.RemoteLog{Objects: []*metadata.RemoteObject{{EndOffset: 10}}}
	lost := search{OffsetRange: metadata.OffsetRange{To: 10}, object: &metadata.RemoteObject{IsSealed: true}}
	listed := listing{{objectName: nameOf(inClear.Objects[0])}}
	if intact, _, err := (partitionStore{}).findIntactParts(t.Context(), inClear, lost, listed); len(intact) > 0 || err != nil {
		t.Errorf("%v, %v", intact, err)
	}
}

func TestOtherHistoryFillsNoLoss(t *testing.T) {
	stateWith := func(epoch int32) *metadata.RemoteLog {
		return &metadata.RemoteLog{Objects: []*metadata.RemoteObject{{EndOffset: 10}}, Epochs: []metadata.EpochStart{{}, {Epoch: epoch, StartOffset: 5}}}
	}
	if !isEarlierStateOf(stateWith(1), stateWith(1)) || isEarlierStateOf(stateWith(1), stateWith(2)) {
		t.Error("the leader epoch of the last record must decide")
	}
	b := metadata.BucketOwnership{Generation: 2, Claim: 7, Revision: 5}
	listed := []snapshotName{{owner: ownerOf(b), revision: 6}, {owner: owner{generation: 1, claim: 7}}, {owner: owner{generation: 2, claim: 8}}}
	if names := earlierSnapshots(listed, b); len(names) > 0 {
		t.Errorf("the history has %v", names)
	}
}

func TestSomeCheckpointsStayWhileALossIsOpen(t *testing.T) {
	p := newTieredPartition(t, false)
	want := p.offloadSegments(12)
	segments, manifests := p.keys()
	saved := maps.Clone(p.objects.all)
	p.must(p.passMinutes(1))
	for _, key := range slices.Concat(segments, manifests) {
		delete(p.objects.all, key)
	}
	p.checkNow()
	_, err := p.sweep()
	p.must(err)
	for _, key := range segments {
		p.objects.all[key] = saved[key]
	}
	p.checkNow()
	if got, _ := p.readAll(1000); !bytes.Equal(slices.Concat(want...), got) {
		t.Errorf("a consumer gets %d bytes; lost are %v", len(got), p.remote().Lost)
	}
}

// failReads makes the reads of some objects fail as a server with a failed disk does.
func (p *tieredPartition) failReads(prefix string) {
	p.opts.Store = hookedStore{p.objects, func(method, key string) error {
		if method == "GET" && strings.HasPrefix(key, prefix) {
			return errors.New("HTTP 500")
		}
		return nil
	}}
}

func TestScrubRepairsWhatAListHides(t *testing.T) {
	for name, damage := range map[string]func(*tieredPartition, string){
		"a wrong bit":     func(p *tieredPartition, key string) { p.objects.all[key][3] ^= 1 },
		"a lasting error": (*tieredPartition).failReads,
	} {
		p := newTieredPartition(t, false)
		p.config.LocalRetentionSize = -1
		p.produce(3, 10)
		want, _ := p.readAll(1000)
		p.must(p.passMinutes(5))
		damaged := p.segmentKey(0)
		damage(p, damaged)
		p.passMinutes(70)
		if p.segmentKey(0) == damaged {
			t.Fatalf("%s is not repaired", name)
		}
		p.config.LocalRetentionSize = 0
		p.offload()
		p.wantRecords(want)
	}
}

func TestOnlyAnObjectThatFailsAloneIsLost(t *testing.T) {
	p := newTieredPartition(t, false)
	p.offloadSegments(2)
	first := p.segmentKey(0)
	for _, tt := range []struct {
		failing string
		lost    []metadata.OffsetRange
	}{{failing: "v1/"}, {failing: first, lost: []metadata.OffsetRange{{From: 0, To: 1}}}, {failing: "nothing"}} {
		p.failReads(tt.failing)
		p.emptyCaches()
		p.readAll(1000)
		p.passMinutes(2 * lastingFailures)
		if !slices.Equal(p.remote().Lost, tt.lost) {
			t.Errorf("the reads of %s fail, and %v are lost", tt.failing, p.remote().Lost)
		}
	}
}

func TestMoveCopiesWhatAShortListHides(t *testing.T) {
	p, target := newTieredPartition(t, true), &objectMap{all: map[string][]byte{}}
	want := p.offloadSegments(12)
	p.objects.listLimit = 3
	move, err := CopyStore(t.Context(), p.objects, target, p.opts.OperatorKeys, 2, true)
	if err != nil || move.Lacking.Load() > 0 {
		t.Fatalf("%+v, %v", move, err)
	}
	p.objects, p.opts.Store = target, target
	p.wantRecords(slices.Concat(want...))
}

func TestMoveReportsThatAllCheckpointsAreDamaged(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	checkpoints := p.objects.list(statePrefix)
	for i, o := range checkpoints {
		p.objects.all[o.Key][3] ^= 1
		move, err := CopyStore(t.Context(), p.objects, &objectMap{all: map[string][]byte{}}, nil, 2, true)
		if err != nil || move.LacksSnapshot != (i == len(checkpoints)-1) {
			t.Fatalf("with %d of %d damaged checkpoints: %+v, %v", i+1, len(checkpoints), move, err)
		}
	}
}

func TestDrillGivesAllPartitionsToItsOnlyBroker(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	r := p.restorer()
	r.OnlyBroker = new(int32(4))
	inspected, err := r.Inspect(t.Context())
	p.must(err)
	drill, err := r.ForDrill(t.Context(), inspected)
	p.must(err)
	restored, err := r.TakeOver(t.Context())
	p.must(err)
	if !drill.Image.Topic("orders").Partitions[0].InISR(4) || !restored.Image.Topic("orders").Partitions[0].InISR(0) {
		t.Error("exactly the drill must change the replicas")
	}
}

func TestRestoreFindsWhatAShorterRetentionWouldDrop(t *testing.T) {
	p := newTieredPartition(t, false)
	batches := p.offloadSegments(12) // eight days apart
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	for age, want := range map[time.Duration][]ops.Dropped{
		log.Forever: nil,
		100 * day:   nil,
		60 * day:    {{Topic: "orders", OffsetRange: metadata.OffsetRange{To: 4}, Remote: 4, Bytes: 4 * int64(len(batches[0]))}},
	} {
		cfg := *p.config
		cfg.RetentionAge = age
		got, err := p.restorer().FindExpiry(t.Context(), c, func(string) *log.Config { return &cfg })
		for i, d := range got {
			if oldest := time.UnixMilli(d.OldestMs); d.OldestMs < 0 || c.Time.Sub(oldest) < age {
				t.Errorf("a retention of %v drops records from %v on", age, oldest)
			}
			got[i].OldestMs, got[i].NewestMs = 0, 0
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("a retention of %v drops %v, want %v; %v", age, got, want, err)
		}
	}
}
