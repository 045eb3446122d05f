package replication

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

var transactionRuns = flag.Int("transactions.runs", 1, "histories of TestReplicasAgreeOnTransactions")

// As TestReplicasLoseNothing, with transactions, batches of several records and DeleteRecords. In the end all replicas have the same log, and
// give readers the same aborted transactions: those whose marker in the log says so.
func TestReplicasAgreeOnTransactions(t *testing.T) {
	seed := testSeed(t)
	for run := range uint64(*transactionRuns) {
		synctest.Test(t, func(t *testing.T) { replicateTransactions(t, seed+run) })
		if t.Failed() {
			t.Logf("the history of -seed=%d -transactions.runs=1", seed+run)
			return
		}
	}
}

func replicateTransactions(t *testing.T, seed uint64) {
	c := newTestCluster(t, seed, seed%2 == 0)
	defer func() {
		for id := int32(1); id <= 3; id++ {
			c.stop(id)
		}
	}()
	stop := make(chan struct{})
	stopped := func() bool {
		select {
		case <-stop:
			return true
		case <-time.After(10 * time.Millisecond):
			return false
		}
	}
	append1 := func(b []byte, origin log.AppendOrigin) bool { // on a broker that believes it leads; true if it is acknowledged
		for id := int32(1); id <= 3; id++ {
			p := c.partitionOf(id)
			if p == nil {
				continue
			}
			info, err := p.Append(slices.Clone(b), -1, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 11, Origin: origin})
			if err != nil {
				continue
			}
			done := make(chan error, 1)
			p.When(Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true}, func(err error) { done <- err })
			if <-done == nil {
				return true
			}
		}
		return false
	}
	var ids atomic.Int64
	var producing sync.WaitGroup
	for range 4 {
		producing.Go(func() {
			for !stopped() {
				id := ids.Add(1)
				b, err := protocol.AppendBatch(nil, protocol.BatchOptions{LeaderEpoch: -1, Producer: &protocol.Producer{ID: id}, Transactional: true},
					protocol.Record{Timestamp: 1, Value: []byte("a")}, protocol.Record{Timestamp: 1, Value: []byte("b")})
				if err != nil {
					t.Error(err)
				}
				append1(b, log.OriginClient)
				for !append1(protocol.AppendEndTxnBatch(nil, id, 0, 1, protocol.EndTxnMarker{Commit: c.intN(2) == 0}), log.OriginCoordinator) {
					time.Sleep(time.Millisecond) // the coordinator goes on until it is written
				}
			}
		})
	}
	producing.Go(func() {
		for n := 0; !stopped(); n++ {
			append1(batchOf(t, fmt.Sprint(n, " "), 1+c.intN(5)), log.OriginClient)
		}
	})
	producing.Go(func() {
		for !stopped() {
			time.Sleep(300 * time.Millisecond)
			for id := int32(1); id <= 3; id++ {
				if p := c.partitionOf(id); p != nil {
					if l, _, err := p.Leader(-1); err == nil && l.HighWatermark() > l.LocalStartOffset() {
						l.DeleteRecordsTo(l.LocalStartOffset() + int64(c.intN(int(l.HighWatermark()-l.LocalStartOffset()+1))))
					}
				}
			}
		}
	})
	time.Sleep(200 * time.Millisecond)
	c.mu.Lock()
	c.faulty = true
	c.mu.Unlock()
	for range 20 {
		if c.intN(3) == 0 {
			c.elect()
		} else {
			c.restart(1 + int32(c.intN(3)))
		}
		c.delay(400 * time.Millisecond)
	}
	c.mu.Lock()
	c.faulty = false
	c.mu.Unlock()
	time.Sleep(time.Second)
	close(stop)
	producing.Wait()
	time.Sleep(10 * time.Second)
	c.checkTransactions()
}

func (c *testCluster) checkTransactions() {
	t := c.t
	if len(c.state.ISR) != 3 {
		t.Errorf("the ISR is %v", c.state.ISR)
	}
	var ends [4]int64
	for id := int32(1); id <= 3; id++ {
		l, err := c.partitionOf(id).Log()
		if err != nil {
			t.Fatal(err)
		}
		ends[id] = l.LogEndOffset()
		if l.LogEndOffset() != ends[1] || l.HighWatermark() != l.LogEndOffset() || l.LastStableOffset() != l.LogEndOffset() {
			t.Errorf("broker %d: log %d..%d, high watermark %d, last stable offset %d; broker 1 ends at %d",
				id, l.LocalStartOffset(), l.LogEndOffset(), l.HighWatermark(), l.LastStableOffset(), ends[1])
			continue
		}
		data, aborted := map[int64]int64{}, map[int64]int64{} // first offset by producer
		var batches []protocol.RecordBatch
		for next := l.LocalStartOffset(); next < l.LogEndOffset(); {
			read, err := l.ReadLocal(next, 1<<20, log.UpToLogEnd, true)
			if err != nil {
				t.Fatal(err)
			}
			b, err := read.Region.AppendStored(nil)
			read.Region.Release()
			if err != nil {
				t.Fatal(err)
			}
			for len(b) > 0 {
				h, err := protocol.ParseRecordBatch(b)
				if err != nil {
					t.Fatal(err)
				}
				batches = append(batches, h)
				if h.IsControl() {
					if first, ok := data[h.ProducerID]; ok {
						records, _ := protocol.ReadRecords(b[:h.Size()])
						if m, err := protocol.ParseEndTxnMarker(records[0].Key, records[0].Value); err == nil && !m.Commit {
							aborted[h.ProducerID] = first
						}
						delete(data, h.ProducerID)
					}
				} else if _, ok := data[h.ProducerID]; h.HasProducerID() && !ok {
					data[h.ProducerID] = h.BaseOffset
				}
				b = b[h.Size():]
			}
			next = read.NextOffset
		}
		wrong := 0
		for _, h := range batches {
			if !h.HasProducerID() || h.IsControl() || h.BaseOffset < l.LocalStartOffset() {
				continue
			}
			read, err := l.ReadLocal(h.BaseOffset, 1, log.UpToLastStable, true)
			if err != nil {
				t.Fatal(err)
			}
			read.Region.Release()
			_, is := aborted[h.ProducerID]
			if reported := slices.ContainsFunc(read.AbortedTransactions, func(a log.AbortedTransaction) bool { return a.ProducerID == h.ProducerID }); reported != is {
				wrong++
				if wrong == 1 {
					t.Errorf("broker %d: the transaction of producer %d at %d is aborted=%v, but readers get %v: %v",
						id, h.ProducerID, h.BaseOffset, is, reported, read.AbortedTransactions)
				}
			}
		}
		if wrong > 0 {
			t.Errorf("broker %d: %d of %d aborted transactions are wrong", id, wrong, len(aborted))
		}
	}
}
