package tiering

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// sweep lets enough sweeps pass for all garbage to go, and returns the number of objects with records.
func (p *tieredPartition) sweep() (left int, err error) {
	for range 4 {
		p.now = p.now.Add(time.Hour)
		_, err = p.CollectGarbage(p.t.Context())
	}
	return len(p.objects.list(dataPrefix)), err
}

func (p *tieredPartition) copyAndCheckpoint() {
	p.produce(1, 10)
	p.offload()
	_, err := p.WriteMetadataSnapshot(p.t.Context())
	p.must(err)
}

func (p *tieredPartition) restorer() Restorer {
	return Restorer{ObjectStore: p.objects, OperatorKeys: p.opts.OperatorKeys, Rand: rand.Uint64}
}

func TestSweepDeletesOnlyOurObjectsWithoutAnOwner(t *testing.T) {
	p := newTieredPartition(t, true)
	p.copyAndCheckpoint()
	p.copyAndCheckpoint()
	p.objects.all[p.segmentKey(0)+".saved"] = []byte("of a person")
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: 1})
	p.produce(1, 10)
	p.objects.afterPut = p.elect
	p.must(p.passMinute())
	if left, err := p.sweep(); left != 2 || err != nil {
		t.Errorf("%d objects are left, %v", left, err)
	}
	if listed, _ := listSnapshots(t.Context(), p.objects, allSnapshots); len(listed) != 2 {
		t.Errorf("%d checkpoints are left", len(listed))
	}
}

func TestSweepReportsAListThatHidesAPartition(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	p.objects.hidden = partitionPrefix(ordersID)
	if _, err := p.sweep(); !errors.Is(err, errShortList) {
		t.Errorf("with a short list: %v", err)
	}
	p.objects.hidden = ""
	if left, err := p.sweep(); left != 1 || err != nil {
		t.Errorf("with the whole list: %d objects are left, %v", left, err)
	}
	delete(p.objects.all, p.segmentKey(0))
	if _, err := p.sweep(); err != nil {
		t.Errorf("with a lost object: %v", err)
	}
}

func TestCheckpointShowsNoSecret(t *testing.T) {
	plain, sealed := newTieredPartition(t, false), newTieredPartition(t, true)
	for _, p := range []*tieredPartition{plain, sealed} {
		brokers := metadata.ConfigResource{Type: metadata.BrokerResource}
		p.record(&metadata.ScramCredentialRecord{ScramCredential: metadata.ScramCredential{User: "u", Mechanism: 1, StoredKey: []byte("hidden")}},
			&metadata.DelegationTokenRecord{DelegationToken: metadata.DelegationToken{ID: "hidden"}},
			&metadata.ConfigRecord{Resource: brokers, Name: "listener.name.a.ssl.key.password", Value: new("hidden")},
			&metadata.ConfigRecord{Resource: brokers, Name: "log.retention.ms", Value: new("-1")})
		p.copyAndCheckpoint()
		for key, body := range p.objects.all {
			if bytes.Contains(body, []byte("hidden")) || (p == sealed && bytes.Contains(body, []byte("orders"))) {
				t.Errorf("%s has %q", key, body)
			}
		}
		c, err := p.restorer().Inspect(t.Context())
		p.must(err)
		if c.Image.Config(brokers.Type, "")["log.retention.ms"] != "-1" || (c.Image.ScramCredential("u", 1) != nil) != (p == sealed) {
			t.Errorf("with a key %v: settings or users are wrong", p == sealed)
		}
	}
	_, noKey := Restorer{ObjectStore: sealed.objects}.Inspect(t.Context())
	_, inClear := Restorer{ObjectStore: plain.objects, OperatorKeys: sealed.opts.OperatorKeys}.Inspect(t.Context())
	if noKey == nil || inClear == nil || !strings.Contains(noKey.Error(), "lacks") || !strings.Contains(inClear.Error(), "in clear") {
		t.Errorf("the wrong keys: %v", errors.Join(noKey, inClear))
	}
}

func TestDecideDeletion(t *testing.T) {
	rules := deletionRules{generation: 2, floor: 5, inheritedEnds: map[int32]int64{1: 100}}
	for name, tt := range map[string]struct {
		generation             int32
		round, base, end       int64
		isNeeded, takesUnknown bool
		want                   deletion
	}{
		"of an old round":           {2, 4, 0, 10, false, false, isGarbage},
		"needed":                    {2, 4, 0, 10, true, false, isNeeded},
		"of the floor's round":      {2, 5, 0, 10, false, false, isRecent},
		"of a later owner":          {3, 0, 0, 10, false, true, isRecent},
		"inherited":                 {1, 9, 90, 100, false, false, isGarbage},
		"beyond what was inherited": {1, 0, 90, 101, false, false, isUnknown},
		"that, and given up":        {1, 0, 90, 101, false, true, isGarbage},
	} {
		rules.takesUnknown = tt.takesUnknown
		o := listedObject{objectName: objectName{id: metadata.ObjectID{Generation: tt.generation, Round: tt.round}, base: tt.base, end: tt.end},
			isNeeded: tt.isNeeded}
		if got := decideDeletion(o, rules); got != tt.want {
			t.Errorf("an object %s: %d, want %d", name, got, tt.want)
		}
		withLoss := rules
		withLoss.hasLoss = true
		if decideDeletion(o, withLoss) == isGarbage {
			t.Errorf("an object %s is deleted although its partition has a loss", name)
		}
	}
}

func TestObjectThatCannotBeDeletedStopsNoOther(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 3 {
		p.copyAndCheckpoint()
	}
	p.objects.locked = p.segmentKey(0)
	p.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if left, err := p.sweep(); left != 1 || err == nil {
		t.Errorf("%d objects are left, %v", left, err)
	}
	tries := p.Deletes.Requests.Load()
	if _, err := p.CollectGarbage(t.Context()); err == nil || p.Deletes.Requests.Load() != tries {
		t.Errorf("within the delay, the sweep is repeated or its failure is forgotten: %v", err)
	}
}

func TestPartsStayWhileTheirMergedSegmentIsLost(t *testing.T) {
	p := newTieredPartition(t, false)
	for range minMerged {
		p.copyAndCheckpoint()
	}
	if segments, _ := p.keys(); len(segments) != 1 {
		t.Fatalf("%d segments", len(segments))
	}
	delete(p.objects.all, p.segmentKey(0))
	if left, err := p.sweep(); left != minMerged || err != nil {
		t.Errorf("%d objects are left, %v", left, err)
	}
}

func TestWrongClockDoesNotDecideOnTheDelay(t *testing.T) {
	const year = 365 * 24 * time.Hour
	for _, wrongBy := range []time.Duration{-year, year} {
		p := newTieredPartition(t, false)
		p.copyAndCheckpoint()
		p.now = p.now.Add(wrongBy) // on the broker that writes the GC snapshot
		_, err := p.CollectGarbage(t.Context())
		p.must(err)
		p.now, p.gc = p.now.Add(-wrongBy), gcState{}
		for _, wantRound := range []int64{0, 1} {
			_, err = p.CollectGarbage(t.Context())
			if round := p.image.Load().BucketOwnership().Round; round != wantRound || err != nil {
				t.Errorf("wrong by %v: round %d, want %d, %v", wrongBy, round, wantRound, err)
			}
			p.now = p.now.Add(time.Hour)
		}
	}
}
