package fetch

import (
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/replication"
)

var here, there = netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")

var longName = strings.Repeat("n", 30_000)

// createFor creates a session of a follower or, with noFollower, of a consumer. Each of its partitions holds 30 kB.
func createFor(s *sessionCache, user string, from netip.Addr, follower int32, partitions int) *session {
	list := make([]fetchPartition, partitions)
	for i := range list {
		list[i] = fetchPartition{name: longName, key: fetchKey{partition: int32(i)}}
	}
	return s.create(list, auth.User(user), from, false, &replication.Feed{Follower: follower})
}

// createAllFor creates consumers' sessions until one is rejected, and returns how many it got.
func createAllFor(s *sessionCache, user string, from netip.Addr, partitions int) (count int) {
	for count < 10_000 && createFor(s, user, from, noFollower, partitions) != nil {
		count++
	}
	return count
}

// fullCaches are the two ways to fill a cache with 20 sessions.
var fullCaches = map[string]struct{ slots, partitions int }{
	"slots":  {20, 1},
	"memory": {1000, testSessionBytes / 20 / (30_000 + request.SessionPartitionMemory)},
}

func TestFollowerGetsASessionInAFullCache(t *testing.T) {
	for name, tt := range fullCaches {
		s := newSessionCache(tt.slots, mempool.Fixed(testSessionBytes))
		createAllFor(s, "mallory", here, tt.partitions)
		follower := createFor(s, "broker", here, 2, tt.partitions)
		if follower == nil {
			t.Fatalf("%s: the follower gets no session", name)
		}
		for i := range 2 * tt.partitions {
			follower.put(fetchPartition{name: longName, key: fetchKey{partition: int32(i)}})
		}
		if !s.updateTotals(follower) {
			t.Errorf("%s: the follower's session cannot grow", name)
		}
		createAllFor(s, "alice", here, tt.partitions)
		if s.get(follower.id, follower.owner) == nil {
			t.Errorf("%s: a consumer has evicted the follower", name)
		}
		if s.byID.Len() > tt.slots || s.memory.Held() > s.memory.Limit() {
			t.Errorf("%s: %d sessions hold %d bytes", name, s.byID.Len(), s.memory.Held())
		}
	}
}

func TestFollowersHaveABoundedReserveOfSessions(t *testing.T) {
	s := newSessionCache(0, mempool.Fixed(testSessionBytes))
	for i := range followerReserve + 1 {
		if got := createFor(s, "broker", here, 2, 0) != nil; got != (i < followerReserve) {
			t.Fatalf("session %d is created: %v", i, got)
		}
	}
}

func TestFetchSessionsAreSharedFairly(t *testing.T) {
	for name, tt := range fullCaches {
		s := newSessionCache(tt.slots, mempool.Fixed(testSessionBytes))
		for i, step := range []struct {
			user string
			from netip.Addr
			want int
		}{
			{"mallory", here, 20},
			{"alice", here, 10},
			{"mallory", here, 0},
			{"mallory", there, 5}, // from its own principal
		} {
			if got := createAllFor(s, step.user, step.from, tt.partitions); got != step.want {
				t.Errorf("%s, step %d: %s gets %d sessions, want %d", name, i, step.user, got, step.want)
			}
		}
		for id, session := range s.byID.All() {
			s.remove(id, session.owner)
		}
		if len(s.holders) != 0 || s.memory.Held() != 0 {
			t.Errorf("%s: %d holders and %d bytes are left", name, len(s.holders), s.memory.Held())
		}
	}
}

func TestLargerSessionsEvictNoPrincipalThatHoldsFewer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSessionCache(3, mempool.Fixed(testSessionBytes))
		small := createFor(s, "alice", here, noFollower, 1)
		createAllFor(s, "mallory", here, 2)
		time.Sleep(sessionEvictionAge)
		for id, session := range s.byID.All() {
			s.get(id, session.owner) // all are in use
		}
		if got := createAllFor(s, "mallory", here, 3); got != 2 || s.get(small.id, small.owner) == nil {
			t.Errorf("%d larger sessions were created, want 2 in the place of the principal's own", got)
		}
	})
}

func TestSessionsGiveMemoryBack(t *testing.T) {
	budget := mempool.New(64 << 20)
	s := newSessionCache(1000, budget.Open(mempool.Caches))
	follower, modest := createFor(s, "broker", here, 2, 2), createFor(s, "modest", here, noFollower, 1)
	createAllFor(s, "greedy", here, 1)
	budget.Account(mempool.Groups).Add(64 << 20)
	s.shrink()
	if s.memory.Held() > s.memory.Reserve() || s.byID.Get(follower.id) == nil || s.byID.Get(modest.id) == nil {
		t.Errorf("%d sessions keep %d bytes", s.byID.Len(), s.memory.Held())
	}
}
