package tiering

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// restoreCompacted copies a compacted partition of the brokers 0 and 1 with three records, and restores the metadata.
func restoreCompacted(t *testing.T, topic string) *tieredPartition {
	p, id, cfg := newTieredPartition(t, false), protocol.UUID{2}, log.DefaultConfig()
	p.record(&metadata.TopicRecord{Name: topic, ID: id},
		&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: []int32{0, 1}, ISR: []int32{0, 1}}}})
	cfg.Compact = true
	var err error
	p.log, err = p.opts.Logs.Create(protocol.TopicPartition{Topic: topic}, id, cfg, "")
	p.must(err)
	_, err = p.log.BecomeLeader(0)
	p.must(err)
	for range 3 {
		p.append(protocol.BatchOptions{}, protocol.Record{Timestamp: p.now.UnixMilli(), Key: []byte("k")})
	}
	_, err = p.BackUpOnce(t.Context())
	p.must(err)
	_, err = p.WriteMetadataSnapshot(t.Context())
	p.must(err)
	contents, err := p.restorer().TakeOver(t.Context())
	p.must(err)
	p.Apply(nil, contents.Image)
	p.now = p.now.Add(time.Minute)
	return p
}

func TestUncleanElectionAfterARestoreFindsTheRecords(t *testing.T) {
	p, second := restoreCompacted(t, "prices"), newTieredPartition(t, false)
	second.opts.NodeID, second.opts.Store = 1, p.objects
	second.Apply(nil, p.image.Load())
	p.must(second.Refill(t.Context()))
	if l := second.opts.Logs.Get(p.log.Partition()); l == nil || l.LogEndOffset() != 3 {
		t.Error("the second replica would register before the first, and without the records")
	}
}

func TestDamagedBackupTakesOnlyItsPartitionOffline(t *testing.T) {
	p, restored := restoreCompacted(t, "prices"), newTieredPartition(t, false)
	object := p.objects.all[ObjectKey(idOf(p.log), p.remote().Objects[0])]
	object[0] ^= 1
	restored.opts.NodeID, restored.opts.Store = 0, p.objects
	restored.Apply(nil, p.image.Load())
	wantOffline := func(want bool, end int64) {
		t.Helper()
		p.must(restored.Refill(t.Context()))
		if l := restored.opts.Logs.Get(p.log.Partition()); (l.Err() != nil) != want || l.LogEndOffset() != end {
			t.Fatalf("the log ends at %d, with %v", l.LogEndOffset(), l.Err())
		}
	}
	restart := func() {
		logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{"/data"}, NoBackground: true, FS: restored.disk.AfterKill()})
		p.must(err)
		restored.opts.Logs = logs
	}
	wantOffline(true, 0)
	restored.record(&metadata.BrokerRecord{})
	restart()
	wantOffline(true, 0) // it must not lead with a part of the records
	object[0] ^= 1
	restart()
	wantOffline(false, 3)
}

func TestLoweredCommitsReplaceTheirCopy(t *testing.T) {
	p := restoreCompacted(t, metadata.OffsetsTopic)
	p.record(&metadata.BrokerRecord{}, &metadata.PartitionChangeRecord{TopicID: p.log.TopicID(), Leader: new(int32(0))})
	_, err := p.log.BecomeLeader(epochMargin + 1)
	p.must(err)
	_, err = p.BackUpOnce(t.Context())
	if l := p.remote(); err != nil || l.Backup.Generation != 2 {
		t.Errorf("the next restore would get the commits of generation %d, %v", l.Backup.Generation, err)
	}
}

func TestTimeBoundCountsRecordsBehindAnOpenTransaction(t *testing.T) {
	p := newTieredPartition(t, false)
	p.config.LocalRetentionSize = -1
	begin := func(producer int64) {
		p.append(protocol.BatchOptions{Producer: &protocol.Producer{ID: producer}, Transactional: true}, protocol.Record{Timestamp: p.now.UnixMilli()})
	}
	p.must(p.passMinute())
	p.produce(1, 10)
	begin(1)
	for producer := int64(1); producer < 4; producer++ {
		p.produce(1, 10)
		written := p.now.UnixMilli()
		p.must(p.passMinute())
		if got := p.remote().CompleteMs; got > written || (producer > 1 && got != written) {
			t.Errorf("the copies are complete up to %d, and the first record that they lack is from %d", got, written)
		}
		begin(producer + 1)
		marker := protocol.AppendEndTxnBatch(nil, producer, 0, p.now.UnixMilli(), protocol.EndTxnMarker{})
		_, err := p.log.Append(marker, log.AppendOptions{LeaderEpoch: p.log.LeaderEpoch(), RequestVersion: 9, Origin: log.OriginCoordinator})
		p.must(err)
	}
}

func TestEmptyLeaderKeepsTheCopyOfACompactedPartition(t *testing.T) {
	p := restoreCompacted(t, "prices")
	p.record(&metadata.BrokerRecord{}, &metadata.PartitionChangeRecord{TopicID: p.log.TopicID(), Leader: new(int32(0))})
	p.must(p.log.BecomeFollower(1))
	p.must(p.log.TruncateFullyAndStartAt(0, 1))
	_, err := p.log.BecomeLeader(epochMargin + 1)
	p.must(err)
	if _, err = p.BackUpOnce(t.Context()); err == nil || len(p.image.Load().RemoteLog(idOf(p.log)).Objects) == 0 {
		t.Errorf("the copy is gone, or nothing is reported: %v", err)
	}
}

func TestRestoreNamesWhatTheStoreHasLost(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 4 {
		p.copyAndCheckpoint()
	}
	lost := p.segmentKey(1)
	delete(p.objects.all, lost)
	r := p.restorer()
	r.AcceptMissing = true
	c, err := r.Inspect(t.Context())
	p.must(err)
	l := c.Image.RemoteLog(ordersID)
	if !slices.Equal(l.Accepted, []metadata.OffsetRange{{From: 1, To: 2}}) || l.EndOffset() != 4 || !slices.Equal(c.Missing["orders"], []string{lost}) {
		t.Errorf("%+v, missing %v", l, c.Missing)
	}
}

// A bucket that is copied while the cluster runs has checkpoints whose objects it lacks.
func TestRestoreTakesTheNewestCompleteCheckpoint(t *testing.T) {
	p := newTieredPartition(t, false)
	p.makeCompacted()
	p.produceKeys(10, 10)
	p.must(p.passMinutes(3))
	early := maps.Clone(p.objects.all)
	p.produceKeys(1, 10)
	p.must(p.passMinutes(3))
	maps.DeleteFunc(p.objects.all, func(key string, _ []byte) bool { return strings.HasPrefix(key, dataPrefix) && early[key] == nil })
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); l.EndOffset() != 10 || len(c.Missing) > 0 || c.Incomplete == "" {
		t.Errorf("%+v, missing %v", l, c.Missing)
	}
}

// The known loss is older than each checkpoint, so it must not make all of them count as incomplete.
func TestKnownLossBesideAMissingObjectHidesNoCompleteCheckpoint(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produceSegment()
	p.offload()
	delete(p.objects.all, p.segmentKey(0))
	p.requestCheck(ordersID)
	p.passMinutes(3)
	p.produceSegment()
	p.passMinutes(2)
	delete(p.objects.all, p.segmentKey(1))
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); len(l.Lost) != 1 || len(c.Missing) > 0 {
		t.Errorf("%+v, missing %v", l, c.Missing)
	}
}

func TestRestorePassesOverADamagedCheckpoint(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	newest := p.image.Load().BucketOwnership().Newest.Key
	p.objects.all[newest] = p.objects.all[newest][:50]
	c, err := p.restorer().Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); l.EndOffset() != 1 {
		t.Errorf("%+v", l)
	}
}

func TestRestoreUndoesADeletionForADay(t *testing.T) {
	p := newTieredPartition(t, true)
	p.settings.DeleteDelay = 24 * time.Hour
	p.produce(3, 10)
	p.offload()
	r := p.restorer()
	for hour := range 23 + 30 {
		if hour == 30 {
			p.must(p.passMinute())
			r.Before = p.now
			p.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
		}
		p.now = p.now.Add(59 * time.Minute)
		p.must(p.passMinute())
		_, err := p.CollectGarbage(t.Context())
		p.must(err)
	}
	c, err := r.TakeOver(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); l.EndOffset() != 3 || len(c.Missing) > 0 {
		t.Errorf("%+v, missing %v", l, c.Missing)
	}
}

func TestRestoreThatWouldFailIsRejectedByItsPlan(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	p.objects.all[p.image.Load().BucketOwnership().Newest.Key] = make([]byte, maxRestoreSize+1)
	if _, err := p.restorer().Inspect(t.Context()); !errors.Is(err, errTooLarge) {
		t.Error(err)
	}
}

func TestDrillChangesNothingInTheStore(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produce(3, 10)
	want, _ := p.readAll(1000)
	p.offload()
	before := len(p.objects.all)
	inspected, err := p.restorer().Inspect(t.Context())
	p.must(err)
	c, err := p.restorer().ForDrill(t.Context(), inspected)
	p.must(err)
	drill := p.clone()
	drill.Apply(nil, c.Image)
	drill.record(&metadata.BrokerRecord{})
	drill.elect()
	drill.wantRecords(want)
	drill.produce(3, 10)
	drill.must(drill.passMinutes(5))
	drill.record(&metadata.RemoveTopicRecord{ID: ordersID.TopicID})
	if _, err := drill.sweep(); err != nil || len(p.objects.all) != before || drill.takeOver() == nil {
		t.Errorf("%d objects for %d, %v", len(p.objects.all), before, err)
	}
	p.must(p.passMinute())
}

func TestMovedStoreHasTheSameOwner(t *testing.T) {
	p, target := newTieredPartition(t, true), &objectMap{all: map[string][]byte{}}
	var want []byte
	for round := range 2 {
		p.produce(3, 10)
		want, _ = p.readAll(1000)
		p.offload()
		missing := len(p.objects.all) - len(target.all)
		if move, err := CopyStore(t.Context(), p.objects, target, p.opts.OperatorKeys, 2, true); err != nil || move.Objects.Load() != int64(missing) {
			t.Fatalf("round %d has copied %d of %d objects, %v", round, move.Objects.Load(), missing, err)
		}
	}
	old := p.objects
	p.objects, p.opts.Store = target, target
	p.must(p.passMinutes(2))
	p.wantRecords(want)

	// A broker that still has the old store uploads and deletes nothing.
	p.opts.Store = old
	if err := p.checkOwnership(t.Context()); err != lacksSnapshot {
		t.Errorf("with the old store: %v", err)
	}
	other := newTieredPartition(t, false)
	other.copyAndCheckpoint()
	if _, err := CopyStore(t.Context(), target, other.objects, p.opts.OperatorKeys, 2, true); err == nil {
		t.Error("objects were copied into the store of another cluster")
	}
}

func TestRestoreThatWentTooFarBackCanBeRepeated(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	early := p.restorer()
	early.Before = p.now
	p.copyAndCheckpoint()
	for i, r := range []Restorer{early, p.restorer()} {
		c, err := r.TakeOver(t.Context())
		p.must(err)
		if l := c.Image.RemoteLog(ordersID); l.EndOffset() != int64(i+1) {
			t.Errorf("restore %d has %d records", i+1, l.EndOffset())
		}
		if c.Oldest.After(early.Before) || !c.Newest.After(early.Before) {
			t.Errorf("restore %d offers only the checkpoints from %v to %v", i+1, c.Oldest, c.Newest)
		}
	}
}

func TestUnknownObjectsOutliveASecondTakeover(t *testing.T) {
	p := newTieredPartition(t, false)
	p.copyAndCheckpoint()
	r := p.restorer()
	r.Before = p.now
	p.copyAndCheckpoint()
	unknown := p.segmentKey(1)
	c, err := r.TakeOver(t.Context())
	p.must(err)
	p.Apply(nil, c.Image)
	p.record(&metadata.BrokerRecord{})
	p.elect()
	p.copyAndCheckpoint()
	p.record(&metadata.RecoveryRecord{ID: protocol.NewUUID()})
	p.must(p.takeOver())
	if _, err := p.sweep(); err != nil || p.objects.all[unknown] == nil {
		t.Errorf("the object is gone, or: %v", err)
	}
}

// Consumers remember the offsets of the lost records, and pass over those whose loss was accepted.
func TestRestoreGivesNoLostOffsetToANewRecord(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 3 {
		p.copyAndCheckpoint()
	}
	delete(p.objects.all, p.segmentKey(2))
	r := p.restorer()
	r.AcceptMissing = true
	c, err := r.Inspect(t.Context())
	p.must(err)
	if l := c.Image.RemoteLog(ordersID); l.NextOffset() != 3 || l.SkipAccepted(2) != 3 || l.CompleteMs != 0 {
		t.Errorf("%+v", l)
	}
}

func TestSecondMoveKeepsAnObjectThatTheOldStoreHasShortened(t *testing.T) {
	p, target := newTieredPartition(t, false), &objectMap{all: map[string][]byte{}}
	p.copyAndCheckpoint()
	key := p.segmentKey(0)
	whole := p.objects.all[key]
	for range 2 {
		_, err := CopyStore(t.Context(), p.objects, target, p.opts.OperatorKeys, 2, true)
		p.must(err)
		p.objects.all[key] = whole[:10]
	}
	if len(target.all[key]) != len(whole) {
		t.Errorf("the new store has %d of %d bytes", len(target.all[key]), len(whole))
	}
}

// A manifest can begin inside a known loss.
func TestMissingObjectThatOverlapsAKnownLossIsANewLoss(t *testing.T) {
	p := newTieredPartition(t, false)
	for range 2 {
		p.produceSegment()
		p.produce(1, 10)
		p.offload()
	}
	remote := p.remote()
	remote.Lost = []metadata.OffsetRange{{From: 0, To: 3}}
	clear(p.objects.all)
	losses, err := p.restorer().findNewLosses(t.Context(), p.image.Load(), remote)
	if err != nil || len(losses) != 1 || losses[0].object != remote.Objects[1] {
		t.Errorf("%+v, %v", losses, err)
	}
}

func TestPurgeSetsNoRestoreBack(t *testing.T) {
	p, id := newTieredPartition(t, false), ordersID.TopicID
	p.must(p.passMinutes(2))
	p.copyAndCheckpoint()
	r := p.restorer()
	r.Before = p.now
	p.now = p.now.Add(time.Minute)
	p.record(&metadata.RemoveTopicRecord{ID: id}, &metadata.PurgeTopicRecord{ID: id, AwaitsObjectDeletion: true})
	_, err := p.DeleteObjectsOf(t.Context(), id, p.image.Load().Version())
	p.must(err)
	for _, when := range []string{"during", "after"} {
		c, err := r.Inspect(t.Context())
		p.must(err)
		if c.Incomplete != "" || len(c.Missing) > 0 || !c.Purged["orders"] || len(c.Lost) != 1 {
			t.Errorf("%s the purge: %+v", when, c)
		}
		p.record(&metadata.PurgeTopicRecord{ID: id})
		p.must(p.passMinute())
	}
}

func TestNameOfAnExpiredTopicOutlivesItsObjects(t *testing.T) {
	p, ids := newTieredPartition(t, true), []protocol.UUID{ordersID.TopicID}
	p.copyAndCheckpoint()
	p.record(&metadata.KeepTopicRecord{ID: ids[0]}, &metadata.RemoveTopicRecord{ID: ids[0]})
	p.record(&metadata.PurgeTopicRecord{ID: ids[0]}, &metadata.TopicRecord{Name: "orders", ID: protocol.UUID{2}})
	for _, want := range []int{1, 0} {
		empty, err := p.TopicsWithoutObjects(t.Context(), ids)
		p.must(err)
		records, err := p.decider.PurgeTopics(p.image.Load(), metadata.PurgeTopics{IDs: empty, Reason: metadata.PurgeObjectsDeleted})
		p.must(err)
		p.record(records...)
		if got := p.image.Load().ExpiredTopics(); len(got) != want {
			t.Fatalf("%d expired topics, want %d", len(got), want)
		}
		_, err = p.sweep()
		p.must(err)
	}
}
