package tiering

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestDecideOwnership(t *testing.T) {
	own, earlier, later, sibling := owner{2, 7}, owner{1, 3}, owner{3, 9}, owner{2, 8}
	snapshotOf := func(o owner, revision, token int64) snapshotName {
		return snapshotName{Object: objectstore.Object{Key: "other"}, owner: o, revision: revision, token: token}
	}
	type change = func(*ownershipFacts)
	state := func(s metadata.BucketState) change { return func(f *ownershipFacts) { f.bucket.State = s } }
	addClaim := func(c claim) change { return func(f *ownershipFacts) { f.store.claims = append(f.store.claims, c) } }
	add := func(n snapshotName) change {
		return func(f *ownershipFacts) { f.store.snapshots = append(f.store.snapshots, n) }
	}
	empty := func(f *ownershipFacts) { f.store = storeView{} }
	noClaims := func(f *ownershipFacts) { f.store.claims = nil }
	noSnapshots := func(f *ownershipFacts) { f.store.snapshots = nil }
	noneWritten := func(f *ownershipFacts) { f.expected = "" }
	recovered := func(f *ownershipFacts) { f.recovery = protocol.UUID{1} }
	otherNode := func(f *ownershipFacts) { f.nodeID = 2 }
	claimerDied := func(f *ownershipFacts) { f.isClaimerAlive = false }
	claiming, twin := state(metadata.BucketClaiming), add(snapshotOf(own, 11, 0))

	for name, tt := range map[string]struct {
		changes []change
		want    ownership
	}{
		"all is well":                       {nil, owned},
		"before the first snapshot":         {[]change{noSnapshots, noneWritten}, owned},
		"an earlier owner's objects":        {[]change{addClaim(claim{owner: earlier}), add(snapshotOf(earlier, 99, 0))}, owned},
		"an earlier owner's dispute":        {[]change{addClaim(claim{owner: earlier, isDispute: true})}, owned},
		"an own snapshot that is very old":  {[]change{add(snapshotOf(own, 1, 55))}, owned},
		"a later claim":                     {[]change{addClaim(claim{owner: later})}, isTakenOver},
		"a later snapshot, its claim lost":  {[]change{add(snapshotOf(later, 1, 0))}, isTakenOver},
		"two claims of one generation":      {[]change{addClaim(claim{owner: sibling})}, isTakenOver},
		"a snapshot from the future":        {[]change{twin}, seesTwin},
		"a snapshot with another token":     {[]change{add(snapshotOf(own, 9, 55))}, seesTwin},
		"a dispute":                         {[]change{addClaim(claim{owner: own, isDispute: true})}, isDisputed},
		"recovered":                         {[]change{recovered}, isRecovered},
		"recovered beside the real cluster": {[]change{recovered, twin}, isRecovered},
		"an emptied store":                  {[]change{empty}, isOtherStore},
		"the store of another cluster":      {[]change{empty, addClaim(claim{owner: earlier})}, isOtherStore},
		"a lost claim":                      {[]change{noClaims}, lacksClaim},
		"the newest snapshot is not listed": {[]change{noSnapshots, add(snapshotOf(own, 8, 108))}, lacksSnapshot},
		"a new cluster, an empty store":     {[]change{state(metadata.BucketUnclaimed), empty}, mayBeginClaim},
		"a new cluster, a used store":       {[]change{state(metadata.BucketUnclaimed)}, isForeign},
		"a new cluster, only snapshots":     {[]change{state(metadata.BucketUnclaimed), noClaims}, isForeign},
		"left":                              {[]change{state(metadata.BucketLeft)}, hasLeft},
		"left, an empty store":              {[]change{state(metadata.BucketLeft), empty}, mayBeginClaim},
		"a drill":                           {[]change{state(metadata.BucketReadOnly), empty}, readsOnly},
		"the claimer":                       {[]change{claiming, empty}, mayFinishClaim},
		"the claimer has lost the race":     {[]change{claiming, empty, addClaim(claim{owner: sibling})}, isForeign},
		"another broker, no claim yet":      {[]change{claiming, otherNode, empty}, awaitsClaim},
		"another broker, the claim":         {[]change{claiming, otherNode}, mayFinishClaim},
		"the claimer has died":              {[]change{claiming, otherNode, claimerDied, empty}, mayBeginClaim},
		"it has died during a takeover":     {[]change{claiming, otherNode, claimerDied, empty, addClaim(claim{owner: earlier})}, awaitsClaim},
	} {
		newest := snapshotOf(own, 9, 109)
		newest.Key = "newest"
		f := ownershipFacts{
			expected: "newest", store: storeView{[]claim{{owner: own}}, []snapshotName{newest}}, nodeID: 1, isClaimerAlive: true,
			bucket: metadata.BucketOwnership{State: metadata.BucketClaimed, Generation: 2, Claim: 7, Claimer: 1, Revision: 10, Tokens: []int64{108, 109, 110}},
		}
		for _, change := range tt.changes {
			change(&f)
		}
		if got := decideOwnership(f); got != tt.want {
			t.Errorf("%s: %q, want %q", name, got, tt.want)
		}
	}
}

func (p *tieredPartition) takeOver() error {
	return p.TakeOver(p.t.Context(), adminapi.RemoteTakeOver{Force: true, LeaveOutNewer: true})
}

func TestCloneAndOriginalStopUntilAnOperatorDecides(t *testing.T) {
	for _, cloneIsFirst := range []bool{false, true} {
		p := newTieredPartition(t, true)
		p.copyAndCheckpoint()
		clone := p.clone()
		if cloneIsFirst {
			clone.must(clone.passMinute())
		}
		p.produce(3, 10)
		p.passMinutes(5)
		clone.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
		_, cloneErr := clone.sweep()
		p.produce(1, 10)
		want, _ := p.readAll(1000)
		if err := p.passMinutes(5); !errors.Is(err, isDisputed) || cloneErr != isDisputed || p.log.Size() == 0 {
			t.Fatalf("the original has %d bytes on its disk, %v; the clone: %v", p.log.Size(), err, cloneErr)
		}
		p.wantRecords(want)

		p.must(p.takeOver())
		p.offload()
		if _, err := clone.sweep(); err != isTakenOver {
			t.Errorf("the clone: %v", err)
		}
		_, err := p.sweep()
		p.must(err)
		p.wantRecords(want)
	}
}

func TestRecoveredClusterDoesNotDisturbTheRealOne(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produce(3, 10)
	want, _ := p.readAll(1000)
	p.offload()
	drill := p.clone()
	p.must(p.passMinute())
	drill.record(&metadata.RecoveryRecord{ID: protocol.NewUUID()})
	drill.wantRecords(want)
	if err := drill.TakeOver(t.Context(), adminapi.RemoteTakeOver{}); err == nil || !strings.Contains(err.Error(), "may still run") {
		t.Errorf("a takeover without force: %v", err)
	}
	drill.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if _, err := drill.sweep(); err != isRecovered {
		t.Error(err)
	}
	p.wantRecords(want)
	p.copyAndCheckpoint()
}

func TestTakeOverAdoptsWhatOldMetadataHasForgotten(t *testing.T) {
	for name, early := range map[string]int{"no object": 0, "some objects": 3, "a manifest": 12} {
		p := newTieredPartition(t, false)
		p.must(p.passMinute())
		write := func(count int) {
			for range count {
				p.produceSegment()
				p.offload()
			}
		}
		write(early)
		backup := p.clone()
		write(20)
		_, err := p.sweep()
		p.must(err)
		want, _ := p.readAll(1000)

		// The metadata comes from the backup, and the disk with the records is whole.
		backup.now = p.now.Add(time.Hour)
		backup.takeDiskOf(p)
		backup.record(&metadata.RecoveryRecord{ID: protocol.NewUUID()})
		if _, err := backup.readAll(1000); !errors.Is(err, protocol.ErrKafkaStorageError) {
			t.Errorf("with %s, a consumer passes over the hole: %v", name, err)
		}
		backup.results = map[protocol.TopicPartition]int64{backup.log.Partition(): backup.log.HighWatermark()}
		backup.must(backup.TakeOver(t.Context(), adminapi.RemoteTakeOver{}))
		backup.produce(1, 10)
		backup.offload()
		_, err = backup.sweep()
		backup.must(err)
		backup.emptyCaches()
		if got, err := backup.readAll(1000); err != nil || len(got) <= len(want) || !slices.Equal(got[:len(want)], want) {
			t.Errorf("with %s: %d of %d bytes, %v", name, len(got), len(want), err)
		}
	}
}

func TestTakeOverAdoptsNothingFromATwin(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	twin := p.clone()
	twin.copyAndCheckpoint()
	p.must(p.ChangeBucketOwnership(t.Context(), p.image.Load().BucketOwnership().Next(p.random())))
	p.must(p.TakeOver(t.Context(), adminapi.RemoteTakeOver{Force: true}))
	if key := p.image.Load().BucketOwnership().Predecessor.Key; key != "" {
		t.Errorf("the cluster would fill its gaps from %s", key)
	}
}

func TestNodeFromABackupKeepsItsRecords(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize = -1
	write := func(count int) {
		for range count {
			p.produce(1, 10)
			p.must(p.passMinutes(2))
		}
	}
	write(3)
	want, _ := p.readAll(1000)
	backup, first := p.clone(), p.segmentKey(0)
	write(10)
	if _, err := p.sweep(); err != nil || p.objects.all[first] != nil {
		t.Fatalf("nothing was merged and deleted, %v", err)
	}
	backup.now, backup.config.LocalRetentionSize = p.now.Add(time.Hour), 0
	backup.passMinutes(10)
	backup.wantRecords(want)
	backup.must(backup.takeOver())
	backup.offload()
	backup.wantRecords(want)
}

func TestStoreHasOneOwner(t *testing.T) {
	p, other := newTieredPartition(t, true), newTieredPartition(t, false)
	p.copyAndCheckpoint()
	other.opts.Store = p.objects
	if _, err := other.sweep(); err != isForeign || other.takeOver() != isForeign {
		t.Errorf("a new cluster: %v", err)
	}
	p.opts.Store = other.objects
	if _, err := p.sweep(); err != isOtherStore || len(other.objects.all) > 0 {
		t.Errorf("an empty store: %v", err)
	}
	p.opts.Store = p.objects
	p.produce(1, 10)
	_, err := p.UploadOnce(t.Context()) // no snapshot has this segment
	p.must(err)
	contents, err := p.restorer().TakeOver(t.Context())
	p.must(err)
	p.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if left, err := p.sweep(); left != 2 || err != isTakenOver {
		t.Errorf("the old cluster leaves %d objects, %v", left, err)
	}
	p.Apply(nil, contents.Image)
	p.record(&metadata.BrokerRecord{}, &metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if left, err := p.sweep(); left != 1 || err != nil {
		t.Errorf("the new cluster leaves %d objects, %v", left, err)
	}
	p.settings.DeleteOlderGenerations = true
	if left, err := p.sweep(); left != 0 || err != nil {
		t.Errorf("with the operator's word it leaves %d objects, %v", left, err)
	}
}

func TestBrokersWithDifferentStoresClaimOnlyOne(t *testing.T) {
	p := newTieredPartition(t, false)
	begun := metadata.BucketOwnership{Revision: 1, State: metadata.BucketClaiming, Generation: 1, Claim: 7, Claimer: 1}
	p.record(&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1}}, &metadata.BucketOwnershipRecord{BucketOwnership: begun})
	if err := p.checkOwnership(t.Context()); err == nil || len(p.objects.all) > 0 {
		t.Errorf("while another broker claims its store: %v", err)
	}
	p.record(&metadata.BrokerChangeRecord{ID: 1, Fenced: new(true)})
	if err := p.checkOwnership(t.Context()); err != nil || p.image.Load().BucketOwnership().Claim == 7 {
		t.Errorf("after that broker has died: %+v, %v", p.image.Load().BucketOwnership(), err)
	}
}

func TestClusterLeavesItsStoreForAnother(t *testing.T) {
	p := newTieredPartition(t, false)
	if p.Leave(t.Context(), adminapi.RemoteLeave{}) == nil {
		t.Fatal("a cluster with a tiered topic has left")
	}
	p.makeCompacted()
	p.produceKeys(3, 10)
	p.must(p.passMinute())
	old, had := p.objects, len(p.objects.all)
	p.isOvertaken = true // by a checkpoint
	p.must(p.Leave(t.Context(), adminapi.RemoteLeave{}))
	for _, old.err = range []error{nil, errors.New("no such bucket")} {
		if err := p.passMinutes(3); err != nil || len(old.all) != had {
			t.Errorf("%d objects for %d, %v", len(old.all), had, err)
		}
	}
	p.objects = &objectMap{all: map[string][]byte{}}
	p.opts.Store = p.objects
	p.must(p.passMinute())
	if c, err := p.restorer().Inspect(t.Context()); err != nil || len(c.Missing) > 0 || p.remote().EndOffset() != 3 {
		t.Errorf("the new store: %+v, %v", c, err)
	}
}

func TestClusterNoticesThatItsCheckpointIsNotListed(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	p.objects.listLimit = 2 // the newest snapshots come first
	p.copyAndCheckpoint()
	p.objects.hidden = statePrefix
	p.produce(1, 10)
	if err := p.passMinutes(5); !errors.Is(err, lacksSnapshot) || p.log.Size() == 0 {
		t.Errorf("%d bytes on the disk, %v", p.log.Size(), err)
	}
}

func TestTakeOverFromABackupLeavesOutNoRecordsUnasked(t *testing.T) {
	for name, later := range map[string]func(*tieredPartition){
		"the same key":                func(*tieredPartition) {},
		"a key that the backup lacks": func(p *tieredPartition) { p.giveNodeAKey()() },
	} {
		p := newTieredPartition(t, false)
		p.copyAndCheckpoint()
		backup := p.clone()
		later(p)
		p.copyAndCheckpoint()
		backup.results = map[protocol.TopicPartition]int64{backup.log.Partition(): 1}
		err := backup.TakeOver(t.Context(), adminapi.RemoteTakeOver{Force: true})
		if err == nil || !strings.Contains(err.Error(), "--leave-out-newer") {
			t.Errorf("with %s: %v", name, err)
		}
		backup.must(backup.takeOver())
	}
}

func TestIdleBrokerFinishesItsInterruptedTakeover(t *testing.T) {
	p := newTieredPartition(t, false)
	p.opts.NodeID = 1 // it is not the keeper, and leads nothing
	begun := metadata.BucketOwnership{Revision: 1, State: metadata.BucketClaiming, Generation: 2, Claim: 7, Claimer: 1}
	p.record(&metadata.BrokerRecord{Broker: metadata.Broker{ID: 1}}, &metadata.BucketOwnershipRecord{BucketOwnership: begun})
	p.must(p.passMinute())
	if b := p.image.Load().BucketOwnership(); b.State != metadata.BucketClaimed {
		t.Errorf("the ownership is %+v", b)
	}
}
