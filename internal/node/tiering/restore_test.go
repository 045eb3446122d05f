package tiering

import (
	"testing"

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
	_, err = p.CopyWholeOnce(t.Context())
	p.must(err)
	_, err = p.WriteMetadataSnapshot(t.Context())
	p.must(err)
	contents, err := p.restorer().TakeOver(t.Context())
	p.must(err)
	p.Apply(nil, contents.Image)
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

func TestLoweredCommitsReplaceTheirCopy(t *testing.T) {
	p := restoreCompacted(t, metadata.OffsetsTopic)
	p.record(&metadata.BrokerRecord{}, &metadata.PartitionChangeRecord{TopicID: p.log.TopicID(), Leader: new(int32(0))})
	_, err := p.log.BecomeLeader(epochMargin + 1)
	p.must(err)
	_, err = p.CopyWholeOnce(t.Context())
	if l := p.image.Load().RemoteLog(idOf(p.log)); err != nil || l.LastID().Generation != 2 {
		t.Errorf("the next restore would get the commits of generation %d, %v", l.LastID().Generation, err)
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
		copies := p.remoteLog(ordersID).Segments
		if got := copies[len(copies)-1].CompleteMs; got > written || producer > 1 && got != written {
			t.Errorf("the copies are complete up to %d, and the first record that they lack is from %d", got, written)
		}
		begin(producer + 1)
		marker := protocol.AppendEndTxnBatch(nil, producer, 0, p.now.UnixMilli(), protocol.EndTxnMarker{})
		_, err := p.log.Append(marker, log.AppendOptions{LeaderEpoch: p.log.LeaderEpoch(), RequestVersion: 9, Origin: log.OriginCoordinator})
		p.must(err)
	}
}

func TestCopyThatIsLostForGoodDoesNotFillTheDisk(t *testing.T) {
	p := newTieredPartition(t, false)
	p.produce(3, 10)
	p.must(p.passMinute())
	delete(p.objects.all, ObjectName(ordersID, p.remoteLog(ordersID).Segments[0]))
	p.must(p.log.BecomeFollower(p.log.LeaderEpoch()))
	p.must(p.log.TruncateFullyAndStartAt(0, p.log.LeaderEpoch()))
	p.elect()
	p.produce(3, 10)
	if p.passMinute() == nil {
		t.Error("the loss is not reported")
	}
	p.offload()
	if _, err := p.readAll(1000); err == nil {
		t.Error("a consumer skips the lost records")
	}
}

func TestEmptyLeaderKeepsTheCopyOfACompactedPartition(t *testing.T) {
	p := restoreCompacted(t, "prices")
	p.record(&metadata.BrokerRecord{}, &metadata.PartitionChangeRecord{TopicID: p.log.TopicID(), Leader: new(int32(0))})
	p.must(p.log.BecomeFollower(1))
	p.must(p.log.TruncateFullyAndStartAt(0, 1))
	_, err := p.log.BecomeLeader(epochMargin + 1)
	p.must(err)
	if _, err = p.CopyWholeOnce(t.Context()); err == nil || len(p.image.Load().RemoteLog(idOf(p.log)).Segments) == 0 {
		t.Errorf("the copy is gone, or nothing is reported: %v", err)
	}
}
