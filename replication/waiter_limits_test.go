package replication

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A commit marker of 78 bytes makes a transaction of 5,000 bytes readable. A request that waits for 1,000 bytes of
// committed records must be woken.
func TestCommitMarkerWakesReaders(t *testing.T) {
	p := mustApply(t, testManager(t, 1), command(1, 1, 0, 0, 1))
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now().UnixMilli()
	b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Transactional: true, Producer: &protocol.Producer{ID: 7}},
		protocol.Record{Timestamp: now, Value: bytes.Repeat([]byte("v"), 5000)})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Append(b, -1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9}); err != nil {
		t.Fatal(err)
	}
	if n := l.BytesFrom(0, log.UpToLastStable); n != 0 {
		t.Fatalf("%d bytes can be read before the marker", n)
	}
	woken := 0
	defer Wait([]*Partition{p}, log.UpToLastStable, 1000, func() { woken++ }).Cancel()
	if _, err := p.Append(commitMarker(7, now), -1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 13, Origin: log.OriginCoordinator}); err != nil {
		t.Fatal(err)
	}
	if woken != 1 {
		t.Errorf("%d bytes can be read now, but a reader that waits for 1000 was woken %d times", l.BytesFrom(0, log.UpToLastStable), woken)
	}
}

// commitMarker is the control batch that commits a producer's transaction.
func commitMarker(producerID, timestamp int64) []byte {
	record := []byte{0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0}
	record = append([]byte{byte(len(record) * 2)}, record...)
	h := protocol.RecordBatch{
		Magic: 2, ProducerID: producerID, BaseSequence: -1, RecordCount: 1, Attributes: 0x30, BaseTimestamp: timestamp, MaxTimestamp: timestamp,
		Length: int32(protocol.BatchOverhead - protocol.BatchLogOverhead + len(record)),
	}
	marker := append(h.AppendHeader(nil), record...)
	binary.BigEndian.PutUint32(marker[17:], crc32.Checksum(marker[21:], crc32.MakeTable(crc32.Castagnoli)))
	return marker
}

// An append wakes followers. Consumers wait until it is committed.
func TestWaitersWakeByTheirOwnLimit(t *testing.T) {
	p := mustApply(t, testManager(t, 1), command(1, 1, 0, 0, 1, 2))
	var followers, consumers int
	wait := func(upTo log.UpTo, count *int) { Wait([]*Partition{p}, upTo, 1, func() { *count++ }) }
	wait(log.UpToLogEnd, &followers)
	wait(log.UpToHighWatermark, &consumers)
	appendTo(t, p, "v")
	if followers != 1 || consumers != 0 {
		t.Fatalf("after the append %d followers and %d consumers were woken", followers, consumers)
	}
	wait(log.UpToLogEnd, &followers)
	if err := p.NoteFetch(0, FollowerFetch{Broker: 2, BrokerEpoch: 5, Offset: 1}); err != nil {
		t.Fatal(err)
	}
	if followers != 1 || consumers != 1 {
		t.Errorf("after the commit %d followers and %d consumers were woken", followers, consumers)
	}
}
