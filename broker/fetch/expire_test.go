package fetch

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/replication"
)

// Two goroutines call expire: one ends the waits of all requests, the other closes idle connections. A fetch that waits
// for a disk must not delay them.
func TestAFetchThatReadsDoesNotHoldUpTheEndOfOtherWaits(t *testing.T) {
	f := new(fetch)
	f.mu.Lock() // as a look does while it reads
	waiter := replication.Wait(nil, log.UpToHighWatermark, 1, func() {})
	over := make(chan struct{})
	go func() {
		f.expire(waiter)
		close(over)
	}()
	select {
	case <-over:
	case <-time.After(time.Minute):
		t.Error("expire waits for the read")
	}
	f.mu.Unlock()
	<-over
}

// The timer of a fetch may fire while the fetch looks again because its records have come. Run this test with the race
// detector.
func TestALargeFetchMayLookWhileItsTimerFires(t *testing.T) {
	f := new(fetch)
	over := make(chan struct{})
	go func() {
		f.onTimerFired(replication.Wait(nil, log.UpToHighWatermark, 1, func() {}), f.deadline)
		close(over)
	}()
	f.mu.Lock()
	f.held.Store(false) // as a look begins
	f.mu.Unlock()
	<-over
}

func TestFetchDoesNotWaitForReplicaThatClosedAfterTheRead(t *testing.T) {
	closed := new(replication.Partition) // it has no log
	f := &fetch{minBytes: 1, fetchBuffers: &fetchBuffers{partitions: make([]fetchPartition, 1), results: []fetchResult{{source: closed}}}}
	if f.availableBytes() < f.minBytes {
		t.Error("the fetch would wait until its deadline")
	}
}
