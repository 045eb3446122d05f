package backlog

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// countingLog has a record at each offset below 100, and then markers.
type countingLog struct {
	config log.Config
	stable int64
	reads  int
}

func (l *countingLog) Config() *log.Config     { return &l.config }
func (l *countingLog) LocalStartOffset() int64 { return 10 }
func (l *countingLog) LastStableOffset() int64 { return l.stable }
func (l *countingLog) HighWatermark() int64    { return 103 }

func (l *countingLog) NextRecord(offset int64) (log.NextRecord, error) {
	l.reads++
	if offset >= 100 {
		return log.NextRecord{Offset: 103}, nil
	}
	return log.NextRecord{Offset: offset, IsFound: true}, nil
}

func TestReadsOfThreeScrapes(t *testing.T) {
	const partitions = 10_000
	for name, tt := range map[string]struct {
		plog   countingLog
		offset int64
		reads  int
	}{
		"a record":            {countingLog{stable: 103}, 50, 1},
		"markers":             {countingLog{stable: 103}, 100, 1},
		"a remote record":     {countingLog{stable: 103}, 5, 0},
		"an open transaction": {countingLog{stable: 50}, 50, 3},
		"a compacted log":     {countingLog{stable: 103, config: log.Config{Compact: true}}, 50, 2},
	} {
		var c cache
		for scrape := range time.Duration(3) {
			for p := range int32(partitions) {
				key := cacheKey{partition: metadata.PartitionID{Partition: p}, offset: tt.offset}
				c.nextRecord(t.Context(), &tt.plog, key, time.Unix(0, 0).Add(scrape*compactedLife))
			}
		}
		if tt.plog.reads != tt.reads*partitions {
			t.Errorf("%s: %d reads", name, tt.plog.reads)
		}
	}
}

func TestCacheAndReadsAreBounded(t *testing.T) {
	var c cache
	var plog countingLog
	ctx, cancel := context.WithCancel(t.Context())
	for epoch := range int32(3 * generationSize) {
		c.nextRecord(ctx, &plog, cacheKey{leaderEpoch: epoch, offset: 50}, time.Time{})
	}
	cancel()
	if next := c.nextRecord(ctx, &plog, cacheKey{offset: 51}, time.Time{}); next.IsFound || len(c.young)+len(c.old) > 2*generationSize {
		t.Errorf("%+v after the timeout; %d entries", next, len(c.young)+len(c.old))
	}
}

func TestAgeSeconds(t *testing.T) {
	for timestampMs, want := range map[int64]int64{-1: 0, 40_000: 60, 100_000: 1, 110_000: 1, 900_000: 0} {
		if got := ageSeconds(timestampMs, time.Unix(100, 0)); got != want {
			t.Errorf("timestamp %d: %d, want %d", timestampMs, got, want)
		}
	}
}

func TestRetentionUse(t *testing.T) {
	for i, tt := range []struct {
		config     log.Config
		time, size int8
	}{
		{log.Config{Delete: true, RetentionAge: time.Second, RetentionSize: 1000}, 90, 50},
		{log.Config{Delete: true, RetentionAge: -1, RetentionSize: -1}, 0, 0},
		{log.Config{Delete: true}, 100, 100},
		{log.Config{Compact: true}, 0, 0},
	} {
		if byTime, bySize := retentionUse(&tt.config, 900, 500); byTime != tt.time || bySize != tt.size {
			t.Errorf("case %d: %d%% and %d%%", i, byTime, bySize)
		}
	}
}

func TestEstimateRemote(t *testing.T) {
	remote := &metadata.RemoteLog{Objects: []*metadata.RemoteObject{
		{EndOffset: 100, OldestMs: 1000, NewestMs: 5000, Size: 400}, {BaseOffset: 100, EndOffset: 200, Size: 7}}}
	if timeMs, laterBytes, ok := estimateRemote(remote, 25); timeMs != 2000 || laterBytes != 307 || !ok {
		t.Error(timeMs, laterBytes, ok)
	}
}

func TestHangingDiskLeavesTheBacklogUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := New(brokerclient.New(&request.Context{Ctx: t.Context()}, nil), nil)
		reads, repaired := make(chan struct{}, 100), make(chan struct{})
		state := func() adminapi.BacklogState {
			backlogs := map[adminapi.LogOffset]adminapi.Backlog{{}: {}}
			f.fill(new(WaitBudget), backlogs, metadata.EmptyImage(), func(ctx context.Context, _ adminapi.LogOffset) adminapi.Backlog {
				reads <- struct{}{}
				<-repaired
				<-ctx.Done() // the disk is still slow
				return adminapi.Backlog{State: adminapi.BacklogReadable}
			})
			return backlogs[adminapi.LogOffset{}].State
		}
		for range 20 {
			if got := state(); got != adminapi.BacklogUnknown || len(reads) > maxPending/localWeight {
				t.Errorf("state %d, and %d reads wait", got, len(reads))
			}
		}
		close(repaired)
		synctest.Wait()
		if got := state(); got != adminapi.BacklogReadable {
			t.Errorf("state %d after the repair", got)
		}
	})
}

func TestSlowBrokersDelayManyRoundsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var waits WaitBudget
		var taken [3]int
		began := time.Now()
		for range 100 {
			responses, sent := make(chan int32, 3), map[int32]int{}
			for broker, delay := range map[int32]time.Duration{0: time.Millisecond, 1: 700 * time.Millisecond, 2: time.Hour} {
				if waits.Left(broker) > 0 {
					sent[broker]++
					time.AfterFunc(delay, func() { responses <- broker })
				}
			}
			Await(t.Context(), &waits, sent, responses, func(broker int32) int32 {
				taken[broker]++
				return broker
			})
		}
		if taken != [3]int{100, 4, 0} || time.Since(began) > 2*timeout {
			t.Errorf("responses %v after %v", taken, time.Since(began))
		}
		for broker := range int32(10) { // another broker hangs in each round
			Await(t.Context(), &waits, map[int32]int{broker: 1}, nil, func(broker int32) int32 { return broker })
		}
		if time.Since(began) != maxTotalWait {
			t.Errorf("waited %v", time.Since(began))
		}
	})
}
