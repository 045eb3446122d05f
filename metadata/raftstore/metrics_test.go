package raftstore

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestRecentValuesEndAfterAMinute(t *testing.T) {
	var r recentValues
	r.add(500, time.Unix(1000, 0))
	r.add(90, time.Unix(1030, 0))
	r.add(30, time.Unix(1060, 0))
	if rate, mean, largest := r.read(time.Unix(1061, 0)); rate != 2 || mean != 60 || largest != 90 {
		t.Error(rate, mean, largest)
	}
	if rate, mean, _ := r.read(time.Unix(1120, 0)); rate != 0 || !math.IsNaN(mean) {
		t.Error(rate, mean)
	}
}

func TestMetricsOfLeaderAndFollower(t *testing.T) {
	stores := openCluster(t)
	registerAll(t, stores)
	testkit.Eventually(t, "the metrics of a quorum", func() error {
		leader, rest := leaderOf(t, stores)
		m := &leader.metrics
		appended, _, _ := m.appended.read(time.Now())
		committed, _, _ := m.commitMs.read(time.Now())
		fetched, _, _ := rest[0].metrics.fetched.read(time.Now())
		got := fmt.Sprintln(leader.stateName(), rest[0].stateName(), leader.currentVote(), min(appended, committed, fetched) > 0,
			min(m.requests.Load(), m.responses.Load(), m.sentBytes.Load(), m.receivedBytes.Load()) > 0)
		if want := fmt.Sprintln("leader follower", leader.opts.NodeID, true, true); got != want {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}
