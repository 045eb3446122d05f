package replication

import (
	"testing"

	"github.com/barnabas-broker/barnabas/log"
)

var tenBytes = readableGrowth{10, 10, 10}

func TestFeedOfAClientThatIsGoneLeavesItsPartitions(t *testing.T) {
	p, feed := new(Partition), &Feed{Follower: -1}
	feed.Add(p, nil)
	feed.Take(nil)
	for range 2 {
		p.waiters.notifyGrowth(tenBytes)
	}
	if n := p.waiters.count.Load(); n != 0 {
		t.Errorf("each append still visits %d feeds", n)
	}
	for round := range 2 { // the client returns
		if changed := feed.Take(nil); len(changed) != 1 {
			t.Errorf("round %d: %d partitions have changed", round, len(changed))
		}
		p.waiters.notifyGrowth(tenBytes)
	}
}

func TestFeedCountsWhatHasGrownBeforeItsFetchWaits(t *testing.T) {
	first, second, feed := new(Partition), new(Partition), &Feed{Follower: -1}
	feed.Add(first, nil)
	feed.Add(second, nil)
	feed.Take(nil)
	first.waiters.notifyGrowth(tenBytes)
	woken := false
	feed.Notify(Wait(nil, log.UpToHighWatermark, 30, func() { woken = true }))
	for i, p := range []*Partition{first, second} {
		if woken {
			t.Fatalf("the fetch is woken after %d bytes", 10+10*i)
		}
		p.waiters.notifyGrowth(tenBytes)
	}
	if !woken {
		t.Error("the fetch still waits")
	}
}

func TestClosedFeedsDoNotPileUpInAQuietPartition(t *testing.T) {
	p := new(Partition)
	feeds := make([]Feed, 1000)
	for i := range feeds {
		feeds[i].Add(p, nil)
		feeds[i].Take(nil)
	}
	for i := range feeds {
		feeds[i].Close()
		feeds[i].Add(p, nil) // by a fetch that is under way
		feeds[i].Take(nil)
	}
	if n := cap(p.waiters.feeds); n > 0 {
		t.Errorf("the partition has %d entries", n)
	}
}

func TestHighWatermarkWakesOnlyAFollowerThatServesConsumers(t *testing.T) {
	for _, servesConsumers := range []bool{false, true} {
		p, feed := new(Partition), &Feed{Follower: 2, WakesForHighWatermark: servesConsumers}
		feed.Add(p, nil)
		feed.Take(nil)
		woken := false
		feed.Notify(Wait(nil, log.UpToLogEnd, 1, func() { woken = true }))
		p.waiters.notifyGrowth(readableGrowth{log.UpToHighWatermark: 10, log.UpToLastStable: 10})
		if changed := feed.Take(nil); woken != servesConsumers || len(changed) != 1 {
			t.Errorf("serves consumers: %t; woken: %t, with %d changed partitions", servesConsumers, woken, len(changed))
		}
	}
}
