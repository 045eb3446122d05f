package log

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/clock"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/protocol"
)

// limitedProducers is two leaders with a limit on their producers.
type limitedProducers struct {
	*Manager
	t     *testing.T
	logs  []*Log
	clock clock.Clock
	age   time.Duration // of the timestamps
}

func newLimitedProducers(t *testing.T, most int) *limitedProducers {
	p := &limitedProducers{t: t, age: time.Hour}
	p.Manager, p.logs = openPartitions(t, newFaultyFS(), 2, func(o *ManagerOptions) {
		o.NoBackground, o.MaxProducers, o.Now = true, most, p.clock.Now
	})
	t.Cleanup(func() { kill(p.Manager) })
	return p
}

// write appends a record with an old timestamp. Users that begin with "flink" write in transactions, and "" is the broker.
func (p *limitedProducers) write(partition int, user string, id int64, sequence int32) (AppendInfo, error) {
	batch, err := protocol.AppendBatch(nil,
		protocol.BatchOptions{LeaderEpoch: -1, Producer: &protocol.Producer{ID: id, BaseSequence: sequence}, Transactional: strings.HasPrefix(user, "flink")},
		protocol.Record{Timestamp: time.Now().Add(-p.age).UnixMilli(), Value: []byte("x")})
	if err != nil {
		p.t.Fatal(err)
	}
	opts := AppendOptions{RequestVersion: 9}
	if user != "" {
		opts.Principal = &limit.Principal{Type: "User", Name: user}
	}
	return appendAsLeader(p.logs[partition], batch, opts)
}

// add writes with up to count new producers, and returns how many did not have to wait.
func (p *limitedProducers) add(partition int, user string, firstID, count int64) int64 {
	p.t.Helper()
	for i := range count {
		if _, err := p.write(partition, user, firstID+i, 0); errors.Is(err, protocol.ErrNotEnoughReplicas) {
			return i
		} else if err != nil {
			p.t.Fatal(err)
		}
		p.RunProducerLimit()
	}
	return count
}

func (p *limitedProducers) pass(minutes int) {
	for range minutes {
		p.clock.Advance(time.Minute, func() {})
		p.RunProducerLimit()
	}
}

func (p *limitedProducers) wantDuplicate(partition int, id int64, sequence int32, want bool) {
	p.t.Helper()
	if info, err := p.write(partition, "ann", id, sequence); err != nil || info.Duplicate != want {
		p.t.Errorf("producer %d, sequence %d: duplicate %t, error %v", id, sequence, info.Duplicate, err)
	}
}

func TestNewProducersWaitUntilOthersAreIdle(t *testing.T) {
	p := newLimitedProducers(t, 320)
	p.add(1, "bob", 0, 20)
	p.add(0, "flink", 1, 1)
	admitted := p.add(0, "ann", 100, 1000)
	if usage := p.ProducerUsage(); admitted < 240 || admitted > 280 || usage.WaitingPrincipal.Name != "ann" {
		t.Fatalf("%d producers are admitted: %+v", admitted, usage)
	}
	if p.add(0, "bob", 2000, 10) != 10 {
		t.Error("another principal has to wait")
	}
	p.pass(14)
	p.wantDuplicate(0, 100, 0, true)
	p.wantDuplicate(0, 101, 1, false)
	if p.add(0, "ann", 3000, 1) != 0 || !p.ProducerUsage().Forgot.IsZero() {
		t.Errorf("room was made within the retry window: %+v", p.ProducerUsage())
	}

	p.pass(2)
	if _, err := p.write(0, "ann", 3000, 1); err == nil {
		t.Error("a second batch has overtaken the one that waits")
	}
	p.wantDuplicate(0, 3000, 0, false)
	p.wantDuplicate(0, 101, 1, true)
	p.wantDuplicate(0, 100, 1, false) // it was forgotten, and goes on
	if usage := p.ProducerUsage(); usage.Count > usage.ForgetFrom || usage.Forgot.IsZero() || !usage.ForgotActive.IsZero() {
		t.Errorf("usage: %+v", usage)
	}
	if n := len(p.logs[1].ActiveProducers()); n != 20 {
		t.Errorf("the other log remembers %d of its 20 producers", n)
	}
	if open := p.logs[0].ActiveProducers()[0]; open.ProducerID != 1 || open.TxnStartOffset != 0 {
		t.Errorf("the producer with an open transaction is forgotten: %+v", open)
	}
	if !producersOf(p.logs[0]).SnapshotDue() {
		t.Error("a start after a kill would load the forgotten producers")
	}
}

func TestOnlyFollowersForgetActiveProducers(t *testing.T) {
	p := newLimitedProducers(t, 320)
	p.age = 0
	p.add(0, "", 0, 200)
	p.add(1, "", 0, 200)
	producersOf(p.logs[0]).Live = nil // it is loaded again, as after a restart
	p.wantDuplicate(0, 0, 0, true)
	p.pass(1)
	if ann, bob, flink := p.add(0, "ann", 1000, 50), p.add(0, "bob", 2000, 50), p.add(0, "flink", 3000, 30); ann != 10 || bob != 5 || flink != 30 {
		t.Errorf("above the limit, %d, %d and %d producers are admitted", ann, bob, flink)
	}
	if err := p.logs[1].BecomeFollower(p.logs[1].LeaderEpoch() + 1); err != nil {
		t.Fatal(err)
	}
	p.pass(1)
	leader, follower := p.logs[0].ActiveProducers(), p.logs[1].ActiveProducers()
	if len(leader) != 245 || len(follower) != 55 || follower[0].ProducerID != 145 || p.ProducerUsage().ForgotActive.IsZero() {
		t.Errorf("the leader has %d producers, and the follower %d: %+v", len(leader), len(follower), p.ProducerUsage())
	}
}

// commit writes the markers of count producers.
func (p *limitedProducers) commit(partition int, firstID, count int64) {
	p.t.Helper()
	for i := range count {
		marker := protocol.AppendEndTxnBatch(nil, firstID+i, 0, time.Now().UnixMilli(), protocol.EndTxnMarker{Commit: true})
		if _, err := appendAsLeader(p.logs[partition], marker, AppendOptions{RequestVersion: 9, Origin: OriginCoordinator}); err != nil {
			p.t.Fatal(err)
		}
	}
}

func TestEndedTransactionsMakeRoomForNewProducers(t *testing.T) {
	p := newLimitedProducers(t, 320)
	p.commit(0, 0, p.add(0, "flink", 0, 300))
	p.pass(1)
	if !p.ProducerUsage().Forgot.IsZero() {
		t.Error("producers are forgotten although nobody needs their memory")
	}
	if admitted := p.add(1, "ann", 1000, 200); admitted != 200 {
		t.Errorf("%d of 200 producers are admitted", admitted)
	}
	p.wantDuplicate(1, 1000, 0, true)
}

func TestOpenTransactionsCannotExhaustTheMemory(t *testing.T) {
	p := newLimitedProducers(t, 320)
	*private[*mempool.Budget](p.node.Limit, "memory") = mempool.New(1000 * replay.ProducerSize)
	if admitted := p.add(0, "flink", 0, 1000); admitted != 400 {
		t.Fatalf("%d transactions are open, want 400", admitted)
	}
	p.commit(0, 2000, 1)
	if _, err := p.write(0, "flink", 2000, 0); !errors.Is(err, protocol.ErrNotEnoughReplicas) {
		t.Errorf("a producer that is known only from a marker gets %v", err)
	}
	if _, err := p.write(0, "flink", 0, 1); err != nil {
		t.Errorf("an open transaction cannot continue: %v", err)
	}
	if p.add(1, "flink-2", 3000, 10) != 10 || p.add(1, "ann", 4000, 10) != 10 {
		t.Error("another principal has to wait")
	}
	p.commit(0, 0, 400)
	p.pass(1)
	if p.add(0, "flink", 400, 50) != 50 {
		t.Error("transactions still wait after the others have ended")
	}
}

func TestProducerSizeMatchesHeap(t *testing.T) {
	if testkit.RanInChildProcess(t) {
		return
	}
	for _, count := range []int64{850, 1000} { // before and after the map has grown
		p := newLimitedProducers(t, 0)
		p.add(0, "ann", 0, count)
		with := testkit.LiveHeap()
		producersOf(p.logs[0]).Live = nil
		testkit.CheckCharge(t, fmt.Sprint(count, " producers"), count*replay.ProducerSize, with-testkit.LiveHeap())
		p.pass(1)
		if held := p.opts.Memory.Account(mempool.Producers).Held(); held != 0 {
			t.Errorf("%d bytes count without producers", held)
		}
	}
}

func TestFairLimit(t *testing.T) {
	for _, tt := range []struct {
		counts []int
		total  int
		want   int
	}{{[]int{100}, 90, 90}, {[]int{100, 10}, 90, 80}, {[]int{50, 10, 50}, 90, 40}, {[]int{0, 0, 500}, 90, 90}, {[]int{30, 30, 31}, 90, 30}} {
		if got := replay.MaxMinFairCap(tt.counts, tt.total); got != tt.want {
			t.Errorf("%v limited to %d: %d each, not %d", tt.counts, tt.total, got, tt.want)
		}
	}
}
