package tiering

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// sweep lets enough sweeps pass for all garbage to go, and returns the number of objects with records.
func (p *tieredPartition) sweep() (left int, err error) {
	for range 4 {
		p.now = p.now.Add(time.Hour)
		_, err = p.CollectGarbage(p.t.Context())
	}
	listed, _ := p.objects.List(p.t.Context(), dataPrefix)
	return len(listed), err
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
	p.objects.all[ObjectName(ordersID, p.remoteLog(ordersID).Segments[0])+".saved"] = []byte("of a person")
	p.record(&metadata.RemoteLogRecord{PartitionID: ordersID, StartOffset: 1})
	p.produce(1, 10)
	p.objects.afterPut = p.elect
	p.must(p.passMinute())
	if left, err := p.sweep(); left != 2 || err != nil {
		t.Errorf("%d objects are left, %v", left, err)
	}
	if listed, _ := listCheckpoints(t.Context(), p.objects); len(listed) != 2 {
		t.Errorf("%d checkpoints are left", len(listed))
	}
}

func TestMetadataFromThePastDeletesNothing(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	past := p.image.Load()
	p.copyAndCheckpoint()
	p.Apply(nil, past)
	if left, err := p.sweep(); left != 2 || err != errStaleMetadata {
		t.Errorf("from an old disk: %d objects, %v", left, err)
	}
	p.record(&metadata.RecoveryRecord{ID: protocol.NewUUID()})
	if left, err := p.sweep(); left != 2 || err != nil {
		t.Errorf("after a recovery: %d objects, %v", left, err)
	}
}

func TestStoreHasOneOwner(t *testing.T) {
	p, other := newTieredPartition(t, true), newTieredPartition(t, false)
	p.copyAndCheckpoint()
	other.opts.Store = p.objects
	if _, err := other.sweep(); err != errForeignStore {
		t.Errorf("a new cluster: %v", err)
	}
	p.opts.Store = other.objects
	if _, err := p.sweep(); !errors.Is(err, errOtherStore) || len(other.objects.all) > 0 {
		t.Errorf("an empty store: %v", err)
	}
	p.opts.Store = p.objects
	p.produce(1, 10)
	p.offload() // no checkpoint has this copy
	contents, err := p.restorer().TakeOver(t.Context())
	p.must(err)
	p.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if left, err := p.sweep(); left != 2 || err != errTakenOver {
		t.Errorf("the old cluster leaves %d objects, %v", left, err)
	}
	p.Apply(nil, contents.Image)
	p.record(&metadata.BrokerRecord{}, &metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if left, err := p.sweep(); left != 1 || err != nil {
		t.Errorf("the new cluster leaves %d objects, %v", left, err)
	}
	p.opts.Settings = func() Settings { return Settings{DeleteOlderGenerations: true} }
	if left, err := p.sweep(); left != 0 || err != nil {
		t.Errorf("with the operator's word it leaves %d objects, %v", left, err)
	}
}

func TestRestoreNamesWhatTheStoreHasLost(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 4 {
		p.copyAndCheckpoint()
	}
	listed, _ := listCheckpoints(t.Context(), p.objects)
	p.objects.all[listed[3].Key] = p.objects.all[listed[3].Key][:50]
	lost := ObjectName(ordersID, p.remoteLog(ordersID).Segments[1])
	delete(p.objects.all, lost)
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); len(l.Segments) != 2 || l.EndOffset() != 3 || !slices.Equal(c.Missing["orders"], []string{lost}) {
		t.Errorf("%+v, missing %v", l, c.Missing)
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
			if bytes.Contains(body, []byte("hidden")) || p == sealed && bytes.Contains(body, []byte("orders")) {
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

func TestBrokersWithDifferentStoresClaimOnlyOne(t *testing.T) {
	p := newTieredPartition(t, false)
	p.record(&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1}}, &metadata.BucketOwnershipRecord{BucketOwnership: metadata.BucketOwnership{Generation: 1, Claim: 7, Claimer: 1}})
	if err := p.checkOwnership(t.Context()); err == nil || len(p.objects.all) > 0 {
		t.Errorf("while another broker claims its store: %v", err)
	}
	p.record(&metadata.BrokerChangeRecord{ID: 1, Fenced: new(true)})
	if err := p.checkOwnership(t.Context()); err != nil || p.image.Load().BucketOwnership().Claim == 7 {
		t.Errorf("after that broker has died: %+v, %v", p.image.Load().BucketOwnership(), err)
	}
}
