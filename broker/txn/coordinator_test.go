package txn

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// memoryStorage is a __transaction_state in memory, and all partitions that get markers.
type memoryStorage struct {
	async bool // responds from another goroutine

	mu      sync.Mutex
	batches map[int32][][]byte
	markers map[string]int
	failing int // so many markers fail
	appends int
}

func (s *memoryStorage) HasMoved(int32) bool     { return false }
func (s *memoryStorage) PartitionCount() int32   { return 3 }
func (s *memoryStorage) MaxBatchBytes(int32) int { return 1 << 20 }

func (s *memoryStorage) Append(a coordinator.Append, done func(int64, error)) {
	if len(a.Batch) > 0 {
		s.mu.Lock()
		s.appends++
		s.batches[a.Partition] = append(s.batches[a.Partition], slices.Clone(a.Batch))
		s.mu.Unlock()
	}
	s.respond(func(err error) { done(0, err) }, nil)
}

func (s *memoryStorage) respond(done func(error), err error) {
	if s.async {
		go done(err)
	} else {
		done(err)
	}
}

func (s *memoryStorage) Load(_ context.Context, partition int32, fn func([]byte) error) error {
	s.mu.Lock()
	batches := s.batches[partition]
	s.mu.Unlock()
	for _, b := range batches {
		if err := fn(b); err != nil {
			return err
		}
	}
	return nil
}

func (s *memoryStorage) WriteMarker(p protocol.TopicPartition, m Marker, done func(error)) {
	s.mu.Lock()
	var err error
	if s.failing > 0 {
		s.failing--
		err = errors.New("no leader")
	} else {
		s.markers[fmt.Sprintf("%s commit=%v", p, m.Commit)]++
	}
	s.mu.Unlock()
	s.respond(done, err)
}

func startCoordinator(t *testing.T, s *memoryStorage) *Coordinator {
	if s.batches == nil {
		s.batches, s.markers = map[int32][][]byte{}, map[string]int{}
	}
	var next atomic.Int64
	c := New(Options{Storage: s, Markers: s, ProducerID: func(context.Context) (int64, error) { return next.Add(1), nil }})
	t.Cleanup(c.Close)
	for p := range s.PartitionCount() {
		c.BecomeLeader(p, 4)
	}
	if err := c.WaitLoaded(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

type outcome struct {
	Producer
	code protocol.ErrorCode
}

func initProducer(c *Coordinator, id string) outcome {
	got := make(chan outcome, 1)
	c.InitProducerID(context.Background(), "", id, 1000, NoProducer, func(p Producer, code protocol.ErrorCode) { got <- outcome{p, code} })
	return <-got
}

func endTxn(c *Coordinator, id string, p Producer, commit bool) outcome {
	got := make(chan outcome, 1)
	c.EndTxn(context.Background(), id, p, commit, 2, func(p Producer, code protocol.ErrorCode) { got <- outcome{p, code} })
	return <-got
}

func addPartition(c *Coordinator, id string, p Producer, topic string) protocol.ErrorCode {
	got := make(chan protocol.ErrorCode, 1)
	c.AddPartitions(Partitions{TransactionalID: id, Producer: p, Partitions: []protocol.TopicPartition{{Topic: topic}}, TransactionVersion: 2, Wait: true},
		func(code protocol.ErrorCode, _ []protocol.TopicPartition) { got <- code })
	return <-got
}

func TestManyProducersAtOnce(t *testing.T) {
	for _, async := range []bool{false, true} {
		s := &memoryStorage{async: async}
		c := startCoordinator(t, s)
		const producers, transactions = 20, 50
		var all sync.WaitGroup
		for i := range producers {
			all.Go(func() {
				id := fmt.Sprint("tx-", i)
				p := initProducer(c, id)
				for n := range transactions {
					if code := addPartition(c, id, p.Producer, "t"); code != protocol.None {
						t.Errorf("%s adds a partition: %v", id, code)
						return
					}
					if p = endTxn(c, id, p.Producer, n%2 == 0); p.code != protocol.None {
						t.Errorf("%s ends its transaction %d: %v", id, n, p.code)
						return
					}
				}
			})
		}
		all.Wait()
		testkit.Eventually(t, "the last markers", func() bool {
			list, _ := c.List(func(d *Description) bool { return d.State != CompleteAbort })
			return len(list) == 0
		})
		s.mu.Lock()
		if s.markers["t-0 commit=true"] != producers*transactions/2 || s.markers["t-0 commit=false"] != producers*transactions/2 {
			t.Errorf("markers: %v", s.markers)
		}
		s.mu.Unlock()
		c.Close()
	}
}

func TestMarkersAreTriedAgainAndTimeoutsAbort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &memoryStorage{failing: 3}
		c := startCoordinator(t, s)
		p := initProducer(c, "tx")
		addPartition(c, "tx", p.Producer, "t")
		if p = endTxn(c, "tx", p.Producer, true); p.code != protocol.None {
			t.Fatal(p)
		}
		if d, _ := c.Describe("tx"); d.State != PrepareCommit {
			t.Errorf("before its marker is written the transaction is %v", d.State)
		}
		time.Sleep(time.Second)
		if d, _ := c.Describe("tx"); d.State != CompleteCommit || s.markers["t-0 commit=true"] != 1 {
			t.Errorf("%v, markers %v", d.State, s.markers)
		}
		addPartition(c, "tx", p.Producer, "t")
		time.Sleep(12 * time.Second)
		if d, _ := c.Describe("tx"); d.State != CompleteAbort || d.Producer.Epoch != 2 {
			t.Errorf("after its timeout the transaction is %v, epoch %d", d.State, d.Producer.Epoch)
		}
	})
}

func TestAnotherCoordinatorGoesOn(t *testing.T) {
	s := &memoryStorage{}
	first := startCoordinator(t, s)
	p := initProducer(first, "tx")
	addPartition(first, "tx", p.Producer, "t")
	for n := range s.PartitionCount() {
		first.Resign(n, 5)
	}
	if got := endTxn(first, "tx", p.Producer, true); got.code != protocol.ErrNotCoordinator {
		t.Errorf("the coordinator that resigned returns %v", got.code)
	}
	second := startCoordinator(t, s)
	d, code := second.Describe("tx")
	if code != protocol.None || d.State != Ongoing || d.Producer != p.Producer || len(d.Topics) != 1 {
		t.Errorf("loaded %+v, %v", d, code)
	}
	if got := endTxn(second, "tx", p.Producer, true); got.code != protocol.None || s.markers["t-0 commit=true"] != 1 {
		t.Errorf("%+v, markers %v", got, s.markers)
	}
	if _, code := second.Describe("other"); code != protocol.ErrTransactionalIDNotFound {
		t.Errorf("an unknown id: %v", code)
	}
}

func startStuck(t *testing.T, s *stuckStorage) *Coordinator {
	var next atomic.Int64
	c := New(Options{Storage: s, Markers: s, ProducerID: func(context.Context) (int64, error) { return next.Add(1), nil }})
	t.Cleanup(c.Close)
	for p := range s.PartitionCount() {
		c.BecomeLeader(p, 0)
	}
	if err := c.WaitLoaded(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// Every waiting request gets its response when the leadership ends during an append.
func TestResigningCompletesAllWaitingRequests(t *testing.T) {
	s := &stuckStorage{memoryStorage: memoryStorage{batches: map[int32][][]byte{}, markers: map[string]int{}}}
	c := startStuck(t, s)
	p := initProducer(c, "tx")
	s.stuck.Store(true)
	codes := make(chan protocol.ErrorCode, 2)
	for range 2 { // the second waits for the first
		c.AddPartitions(Partitions{TransactionalID: "tx", Producer: p.Producer, Partitions: []protocol.TopicPartition{{Topic: "t"}}, Wait: true},
			func(code protocol.ErrorCode, _ []protocol.TopicPartition) { codes <- code })
	}
	for n := range s.PartitionCount() {
		c.Resign(n, -1)
	}
	for range 2 {
		if code := <-codes; code != protocol.ErrNotCoordinator {
			t.Errorf("got %v", code)
		}
	}
}

// A decision stands while its outcome cannot be written, which is tried ten times a second and logged every ten seconds.
func TestLogIsNotFloodedWhileReplicasAreOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &stuckStorage{memoryStorage: memoryStorage{batches: map[int32][][]byte{}, markers: map[string]int{}, failing: 1}, err: protocol.ErrNotEnoughReplicas}
		var out bytes.Buffer
		c := New(Options{Storage: s, Markers: s, ProducerID: func(context.Context) (int64, error) { return 1, nil },
			Logger: slog.New(slog.NewTextHandler(&out, nil))})
		c.BecomeLeader(0, 0)
		c.BecomeLeader(1, 0)
		c.BecomeLeader(2, 0)
		synctest.Wait()
		p := initProducer(c, "tx")
		addPartition(c, "tx", p.Producer, "t")
		endTxn(c, "tx", p.Producer, true)
		s.stuck.Store(true)
		time.Sleep(59 * time.Second)
		s.stuck.Store(false)
		time.Sleep(time.Second)
		if d, _ := c.Describe("tx"); d.State != CompleteCommit {
			t.Errorf("the transaction is %v", d.State)
		}
		c.Close()
		if n := strings.Count(out.String(), "cannot write the state of a coordinator"); n != 6 {
			t.Errorf("%d warnings in a minute", n)
		}
	})
}

// stuckStorage does not respond while it is stuck, or responds with an error.
type stuckStorage struct {
	memoryStorage
	stuck atomic.Bool
	err   error
}

func (s *stuckStorage) Append(a coordinator.Append, done func(int64, error)) {
	if !s.stuck.Load() {
		s.memoryStorage.Append(a, done)
	} else if s.err != nil {
		done(-1, s.err)
	}
}

// Partitions whose other replicas are offline for long do not keep the rest from being loaded.
func TestUnreplicatedPartitionsDoNotDelayOtherLoads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &lonelyStorage{memoryStorage: memoryStorage{batches: map[int32][][]byte{}, markers: map[string]int{}}}
		c := New(Options{Storage: s, Markers: s, ProducerID: func(context.Context) (int64, error) { return 1, nil }})
		defer c.Close()
		for p := range s.PartitionCount() {
			c.BecomeLeader(p, 0)
			synctest.Wait()
		}
		for id := 0; ; id++ {
			id := fmt.Sprint(id)
			if p, _ := c.PartitionFor(id); p == s.PartitionCount()-1 {
				if got := initProducer(c, id); got.code != protocol.None {
					t.Errorf("the last partition returns %v", got.code)
				}
				if list, code := c.List(func(*Description) bool { return true }); code != protocol.None || len(list) != 1 {
					t.Errorf("listed are %v, %v", list, code)
				}
				return
			}
		}
	})
}

// lonelyStorage has replicas of its last partition only.
type lonelyStorage struct{ memoryStorage }

func (s *lonelyStorage) PartitionCount() int32 { return 5 } // more than are read at the same time

func (s *lonelyStorage) Append(a coordinator.Append, done func(int64, error)) {
	if a.Partition == s.PartitionCount()-1 {
		s.memoryStorage.Append(a, done)
	}
}

// movingStorage has a leader epoch that ends during the first load.
type movingStorage struct {
	memoryStorage
	loads atomic.Int32
}

func (s *movingStorage) Load(ctx context.Context, partition int32, fn func([]byte) error) error {
	if s.loads.Add(1) == 1 {
		return protocol.ErrNotLeaderOrFollower
	}
	return s.memoryStorage.Load(ctx, partition, fn)
}

// Where a controller begins another leader epoch for each broker that goes, the leader stays the same, and producers wait for it.
func TestLoadGoesOnInTheNextLeaderEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &movingStorage{}
		c := New(Options{Storage: s, Markers: s})
		defer c.Close()
		c.BecomeLeader(0, 4)
		c.BecomeLeader(0, 5)
		time.Sleep(time.Second)
		if _, code := c.List(func(*Description) bool { return true }); code != protocol.None {
			t.Errorf("a second later: %v", code)
		}
	})
}

// A request that waits for a producer id gets its response when the broker stops, although the controller is offline.
func TestCloseDoesNotWaitForProducerIDs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &memoryStorage{batches: map[int32][][]byte{}, markers: map[string]int{}}
		c := New(Options{Storage: s, Markers: s, ProducerID: func(ctx context.Context) (int64, error) {
			<-ctx.Done()
			return -1, ctx.Err()
		}})
		for partition := range s.PartitionCount() {
			c.BecomeLeader(partition, 0)
		}
		if err := c.WaitLoaded(t.Context()); err != nil {
			t.Fatal(err)
		}
		responded := make(chan protocol.ErrorCode, 1)
		c.InitProducerID(context.WithoutCancel(t.Context()), "", "id", 1000, NoProducer, func(_ Producer, code protocol.ErrorCode) { responded <- code })
		synctest.Wait()
		c.Close()
		if code := <-responded; code == protocol.None {
			t.Error("a producer has got an id")
		}
	})
}

// A producer writes with its next epoch while the end of its transaction is being written, and the coordinator resigns. The
// producer must look for the next coordinator: the code for a producer that has been replaced would end it.
func TestResigningFencesNoProducer(t *testing.T) {
	s := &stuckStorage{memoryStorage: memoryStorage{batches: map[int32][][]byte{}, markers: map[string]int{}}}
	c := startStuck(t, s)
	p := initProducer(c, "tx")
	s.stuck.Store(true)
	codes := make(chan protocol.ErrorCode, 2)
	c.EndTxn(t.Context(), "tx", p.Producer, false, 2, func(_ Producer, code protocol.ErrorCode) { codes <- code })
	c.AddPartitions(Partitions{TransactionalID: "tx", Producer: Producer{ID: p.ID, Epoch: p.Epoch + 1},
		Partitions: []protocol.TopicPartition{{Topic: "t"}}, Wait: true},
		func(code protocol.ErrorCode, _ []protocol.TopicPartition) { codes <- code })
	for n := range s.PartitionCount() {
		c.Resign(n, -1)
	}
	for range 2 {
		if code := <-codes; code != protocol.ErrNotCoordinator {
			t.Errorf("got %v", code)
		}
	}
}
