package sharestate

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// memory is a topic of one partition.
type memory struct {
	mu      sync.Mutex
	batches [][]byte
	next    int64 // offset
	fails   bool
	hold    chan error // if set, the outcome of each append comes from there
}

func (m *memory) HasMoved(int32) bool     { return false }
func (m *memory) PartitionCount() int32   { return 1 }
func (m *memory) MaxBatchBytes(int32) int { return 1 << 20 }

func (m *memory) Append(a coordinator.Append, done func(int64, error)) {
	if len(a.Batch) == 0 {
		done(-1, nil)
		return
	}
	batch := slices.Clone(a.Batch)
	m.mu.Lock()
	fails, first := m.fails, m.next
	m.fails = false
	if !fails {
		binary.BigEndian.PutUint64(batch, uint64(first))
		h, err := protocol.ParseBatch(batch)
		if err != nil {
			panic(err)
		}
		m.next = h.NextOffset()
		m.batches = append(m.batches, batch)
	}
	m.mu.Unlock()
	if m.hold != nil {
		go func() { done(first, <-m.hold) }()
		return
	}
	if fails {
		done(-1, errors.New("the disk is full"))
		return
	}
	done(first, nil)
}

// DeleteBefore drops whole batches.
func (m *memory) DeleteBefore(_ int32, offset int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.batches = slices.DeleteFunc(m.batches, func(b []byte) bool {
		h, err := protocol.ParseBatch(b)
		return err == nil && h.NextOffset() <= offset
	})
	return nil
}

func (m *memory) size() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.batches)
}

func (m *memory) Load(_ context.Context, _ int32, fn func([]byte) error) error {
	m.mu.Lock()
	batches := slices.Clone(m.batches)
	m.mu.Unlock()
	for _, b := range batches {
		if err := fn(b); err != nil {
			return err
		}
	}
	return nil
}

func start(t *testing.T, m *memory) *Coordinator {
	c := New(Options{Storage: m, PruneInterval: 10 * time.Millisecond})
	t.Cleanup(c.Close)
	c.BecomeLeader(0, 1)
	if err := c.WaitLoaded(t.Context()); err != nil {
		t.Fatal(err)
	}
	return c
}

// callWhenLoaded repeats f while the states are being loaded, and returns its first other result.
func callWhenLoaded(t *testing.T, f func(done func(error))) error {
	t.Helper()
	var err error
	testkit.Eventually(t, "the states to be loaded", func() bool {
		result := make(chan error, 1)
		f(func(err error) { result <- err })
		err = <-result
		return !errors.Is(err, protocol.ErrCoordinatorLoadInProgress)
	})
	return err
}

func read(t *testing.T, c *Coordinator, k Key, leaderEpoch int32) (found locks.State, err error) {
	err = callWhenLoaded(t, func(done func(error)) {
		c.Read(k, leaderEpoch, func(s locks.State, err error) { found = s; done(err) })
	})
	return found, err
}

func TestStaleWritersAreRejected(t *testing.T) {
	c, k := start(t, &memory{}), Key{Group: "workers", Topic: protocol.UUID{1}}
	write := func(stateEpoch, leaderEpoch int32) error {
		u := Update{StateEpoch: stateEpoch, LeaderEpoch: leaderEpoch, Write: locks.Write{StartOffset: 3}}
		return callWhenLoaded(t, func(done func(error)) { c.Write(k, u, done) })
	}
	if err := write(2, 5); !errors.Is(err, protocol.ErrInvalidRequest) {
		t.Errorf("a write without a state: %v", err)
	}
	if err := callWhenLoaded(t, func(done func(error)) { c.Initialize(k, 2, locks.NoOffset, done) }); err != nil {
		t.Fatal(err)
	}
	if s, err := read(t, c, k, 5); err != nil || s.Epoch != 2 || s.StartOffset != locks.NoOffset {
		t.Errorf("%+v %v", s, err)
	}
	for _, tt := range []struct {
		stateEpoch, leaderEpoch int32
		want                    error
	}{{2, 5, nil}, {2, 4, protocol.ErrFencedLeaderEpoch}, {1, 5, protocol.ErrFencedStateEpoch},
		{2, -1, protocol.ErrInvalidRequest}, {-1, 5, protocol.ErrInvalidRequest}} {
		if err := write(tt.stateEpoch, tt.leaderEpoch); !errors.Is(err, tt.want) {
			t.Errorf("a write in state epoch %d and leader epoch %d: %v, want %v", tt.stateEpoch, tt.leaderEpoch, err, tt.want)
		}
	}
	if _, err := read(t, c, k, 4); !errors.Is(err, protocol.ErrFencedLeaderEpoch) {
		t.Errorf("a read in an old leader epoch: %v", err)
	}
}

// What is read is what was written last at each offset, also after restarts and after writes that failed.
func TestStatesSimulation(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	m := &memory{}
	c := start(t, m)
	const offsets = 60
	type model struct {
		start   int64
		batches [offsets]locks.Batch
	}
	keys := []Key{{"a", protocol.UUID{1}, 0}, {"a", protocol.UUID{1}, 1}, {"b", protocol.UUID{2}, 0}}
	want := map[Key]*model{}
	for step := range 1500 {
		k := keys[r.IntN(len(keys))]
		w := want[k]
		switch n := r.IntN(100); {
		case n == 0:
			c.Close()
			c = start(t, m)
		case n == 1:
			if err := callWhenLoaded(t, func(done func(error)) { c.Delete(k, done) }); err != nil {
				t.Fatal(err)
			}
			delete(want, k)
		case w == nil:
			if err := callWhenLoaded(t, func(done func(error)) { c.Initialize(k, 1, 0, done) }); err != nil {
				t.Fatal(err)
			}
			want[k] = &model{}
		case n < 80:
			next := *w
			u := Update{StateEpoch: 1, LeaderEpoch: 1}
			for at := r.Int64N(10); at < offsets; at += 1 + r.Int64N(40) {
				b := locks.Batch{First: at, Last: min(at+r.Int64N(9), offsets-1), State: locks.DeliveryState(2 * r.IntN(3)), Deliveries: int16(1 + r.IntN(2))}
				for at = b.First; at <= b.Last; at++ {
					next.batches[at] = b
				}
				u.Batches = append(u.Batches, b)
			}
			if r.IntN(50) == 0 && next.start < offsets-1 {
				next.start++
			}
			u.StartOffset = next.start
			fails := r.IntN(30) == 0
			m.mu.Lock()
			m.fails = fails
			m.mu.Unlock()
			// The failure may meet a snapshot that the pruning writes, and this write then succeeds.
			err := callWhenLoaded(t, func(done func(error)) { c.Write(k, u, done) })
			if err == nil {
				*w = next
			} else if !fails {
				t.Fatal(err)
			}
		default:
			s, err := read(t, c, k, 1)
			if err != nil || s.StartOffset != w.start {
				t.Fatalf("step %d: the start offset is %d, not %d, %v", step, s.StartOffset, w.start, err)
			}
			var have model
			have.start = w.start
			for i, b := range s.Batches {
				if i > 0 && b.First <= s.Batches[i-1].Last {
					t.Fatalf("step %d: %+v", step, s.Batches)
				}
				for at := b.First; at <= b.Last; at++ {
					have.batches[at] = b
				}
			}
			for at := range int64(offsets) {
				x, y := have.batches[at], w.batches[at]
				done := x.State != locks.Available && y.State != locks.Available // how does not matter
				if at >= w.start && !done && (x.State != y.State || x.Deliveries != y.Deliveries) {
					t.Fatalf("step %d: offset %d is %+v, not %+v", step, at, x, y)
				}
			}
		}
	}
}

// The records are those of Apache Kafka 4.4.0.
func TestRecordsAsApacheKafka(t *testing.T) {
	k := Key{Group: "g", Topic: protocol.UUID{9}, Partition: 3}
	m := stateTable{}
	first, _ := m.initialize(k, 2, 7, 1000)
	second, _ := m.write(k, &Update{StateEpoch: 2, LeaderEpoch: 4, Write: locks.Write{StartOffset: 7, Finished: 2,
		Batches: []locks.Batch{{First: 8, Last: 9, State: locks.Acknowledged, Deliveries: 1}}}}, 1001)
	again := stateTable{}
	for _, r := range []*record{first, second} {
		if err := again.apply(r.key, r.value); err != nil {
			t.Fatal(err)
		}
	}
	if !reflect.DeepEqual(m, again) {
		t.Errorf("%+v came back as %+v", m[k], again[k])
	}
}

func TestKeyIsParsed(t *testing.T) {
	for _, want := range []Key{{"g", protocol.UUID{1}, 0}, {"a:b", protocol.UUID{2}, 17}} {
		if got, ok := ParseKey(want.String()); !ok || got != want {
			t.Errorf("%v became %v, %v", want, got, ok)
		}
	}
	topic := protocol.UUID{1}.String()
	for _, bad := range []string{"", "g", ":", "::", "g:1", ":" + topic + ":1", "g:" + topic + ":", "g:" + topic + ":-1", "g:" + topic + ":x", "g:x:1"} {
		if got, ok := ParseKey(bad); ok {
			t.Errorf("%q became %v", bad, got)
		}
	}
}

// A read during a write returns the outcome of that write.
func TestReadWaitsForWritesBeforeIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, k := &memory{}, Key{Group: "g", Topic: protocol.UUID{1}}
		c := start(t, m)
		if err := callWhenLoaded(t, func(done func(error)) { c.Initialize(k, 1, 7, done) }); err != nil {
			t.Fatal(err)
		}
		m.hold = make(chan error)
		responses := make(chan error, 2)
		c.Write(k, Update{StateEpoch: 1, LeaderEpoch: 1, Write: locks.Write{StartOffset: 9}}, func(err error) { responses <- err })
		synctest.Wait()
		c.Read(k, 1, func(_ locks.State, err error) { responses <- err })
		synctest.Wait()
		if len(responses) > 0 {
			t.Error("responded before the write has ended")
		}
		m.hold <- protocol.ErrNotLeaderOrFollower
		for range 2 {
			if err := <-responses; err == nil {
				t.Error("the state is given out though it could not be written")
			}
		}
		m.hold = nil
		c.Close()
	})
}

// A topic is deleted while its states have no coordinator. They are removed later.
func TestStatesOfDeletedTopicAreRemovedLater(t *testing.T) {
	m, gone, kept := &memory{}, Key{Group: "g", Topic: protocol.UUID{1}}, Key{Group: "g", Topic: protocol.UUID{2}}
	c := start(t, m)
	for _, k := range []Key{gone, kept} {
		if err := callWhenLoaded(t, func(done func(error)) { c.Initialize(k, 1, 7, done) }); err != nil {
			t.Fatal(err)
		}
	}
	c.Close()
	c = New(Options{Storage: m, PruneInterval: time.Millisecond, HasTopic: func(id protocol.UUID) bool { return id == kept.Topic }})
	t.Cleanup(c.Close)
	c.BecomeLeader(0, 1)
	exists := func(k Key) (found bool) {
		if err := callWhenLoaded(t, func(done func(error)) { c.Summarize(k, func(_ Summary, ok bool, err error) { found = ok; done(err) }) }); err != nil {
			t.Fatal(err)
		}
		return found
	}
	testkit.Eventually(t, "the removal of the deleted topic's state", func() bool { return !exists(gone) })
	if !exists(kept) {
		t.Error("the state of the other topic is gone")
	}
}

// One group is busy and another one has not changed since: the log stays short, and both are found again.
func TestOldStatesAreDeleted(t *testing.T) {
	m := &memory{}
	c := start(t, m)
	busy, quiet := Key{Group: "busy", Topic: protocol.UUID{1}}, Key{Group: "quiet", Topic: protocol.UUID{1}}
	for _, k := range []Key{quiet, busy} {
		if err := callWhenLoaded(t, func(done func(error)) { c.Initialize(k, 1, 7, done) }); err != nil {
			t.Fatal(err)
		}
	}
	const writes = 5 * snapshotEvery
	for i := range int64(writes) {
		u := Update{StateEpoch: 1, LeaderEpoch: 1, Write: locks.Write{StartOffset: 8 + i}}
		if err := callWhenLoaded(t, func(done func(error)) { c.Write(busy, u, done) }); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "the log to be pruned", func() error {
		if size := m.size(); size > 2*snapshotEvery {
			return fmt.Errorf("the log has %d batches after %d writes", size, writes)
		}
		return nil
	})
	c.Close()
	c = start(t, m)
	for k, want := range map[Key]int64{busy: 7 + writes, quiet: 7} {
		if s, err := read(t, c, k, 1); err != nil || s.StartOffset != want {
			t.Errorf("%s: %+v, %v, want %d", k.Group, s, err, want)
		}
	}
}
