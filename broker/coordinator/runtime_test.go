package coordinator

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// topic is an internal topic of one partition whose replicas are as slow as the test wants.
type topic struct {
	t *testing.T

	mu         sync.Mutex
	batches    [][]byte
	replicated int // so many of them
	pending    []pendingAppend
	rejects    bool // the next batch
}

// pendingAppend waits for its outcome.
type pendingAppend struct {
	batches int // of the log after the append
	done    func(int64, error)
}

func (s *topic) HasMoved(int32) bool     { return false }
func (s *topic) PartitionCount() int32   { return 1 }
func (s *topic) MaxBatchBytes(int32) int { return 300 }

func (s *topic) Load(_ context.Context, _ int32, fn func([]byte) error) error {
	s.mu.Lock()
	batches := slices.Clone(s.batches)
	s.mu.Unlock()
	for _, b := range batches {
		if err := fn(b); err != nil {
			return err
		}
	}
	return nil
}

func (s *topic) Append(a Append, done func(int64, error)) {
	s.mu.Lock()
	if s.rejects && len(a.Batch) > 0 {
		s.rejects = false
		s.mu.Unlock()
		done(-1, protocol.ErrNotEnoughReplicas)
		return
	}
	defer s.mu.Unlock()
	if len(a.Batch) > 0 {
		s.batches = append(s.batches, slices.Clone(a.Batch))
	}
	s.pending = append(s.pending, pendingAppend{batches: len(s.batches), done: done})
}

// end ends one of the appends that are under way: the oldest for index 0.
func (s *topic) end(index int, err error) {
	s.mu.Lock()
	if len(s.pending) == 0 {
		s.mu.Unlock()
		return
	}
	index %= len(s.pending)
	a := s.pending[index]
	s.pending = slices.Delete(s.pending, index, index+1)
	if err == nil {
		s.replicated = max(s.replicated, a.batches)
	}
	s.mu.Unlock()
	a.done(0, err)
}

// numbers is a [Machine] with a number for each key.
type numbers struct {
	eager     bool // changes a number before it is written, and loads the partition again after a failure
	reader    Reader
	values    map[string]int
	unwritten int
}

type (
	// setNumber is an event, and the write that follows from it. Without a key it only waits.
	setNumber struct {
		key   string
		value int
		done  func(error)
	}
	// getNumber is an event.
	getNumber struct {
		key  string
		done func(int, error)
	}
)

func (w *setNumber) Size() (records, bytes int) {
	if w.key == "" {
		return 0, 0
	}
	return 1, RecordBytes([]byte(w.key), make([]byte, 8))
}

func (w *setNumber) AppendTo(b *protocol.BatchBuilder) error {
	if w.key == "" {
		return nil
	}
	return b.Append(1, []byte(w.key), []byte(strconv.Itoa(w.value)))
}

func (w *setNumber) Transaction() *Transaction { return nil }

func (m *numbers) Load(batch []byte) error {
	m.reader.Batch(batch, func(_ *protocol.RecordBatch, r *protocol.Record) (err error) {
		m.values[string(r.Key)], err = strconv.Atoi(string(r.Value))
		return err
	})
	return nil
}

func (m *numbers) Begin() (Loaded, Actions[*setNumber]) {
	return Loaded{Keys: len(m.values), Skipped: m.reader.Skipped, Failure: m.reader.Failure}, Actions[*setNumber]{}
}

func (m *numbers) Step(event any) Actions[*setNumber] {
	switch e := event.(type) {
	case *setNumber:
		if m.eager {
			m.values[e.key] = e.value
		}
		m.unwritten++
		return Actions[*setNumber]{Writes: []*setNumber{e}}
	case getNumber:
		value := m.values[e.key]
		if m.eager && m.unwritten > 0 {
			m.unwritten++
			return Actions[*setNumber]{Writes: []*setNumber{{done: func(err error) { e.done(value, err) }}}}
		}
		return Actions[*setNumber]{Replies: []func(){func() { e.done(value, nil) }}}
	}
	panic("unknown event")
}

func (m *numbers) Written(w *setNumber, _ int64, err error) Actions[*setNumber] {
	m.unwritten--
	if err == nil && w.key != "" {
		m.values[w.key] = w.value
	}
	return Actions[*setNumber]{Replies: []func(){func() { w.done(err) }}, Reload: m.eager && err != nil}
}

func (m *numbers) Unload() Actions[*setNumber] { return Actions[*setNumber]{} }

func newNumbers(s Storage, eager bool) *Runtime[*numbers, *setNumber] {
	return New(Options[*numbers, *setNumber]{Topic: "numbers", Keys: "numbers", Storage: s, Logger: slog.New(slog.DiscardHandler),
		New: func(*Partition[*numbers, *setNumber]) *numbers {
			return &numbers{eager: eager, values: map[string]int{}}
		}})
}

// Clients raise numbers and read them, while appends fail, time out or do not end, and other brokers take over with what is
// replicated and perhaps more. No client ever reads a lower number than one has read or has successfully set before, and each
// request gets exactly one response.
func TestNoResponseBeforeReplication(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	for round := range uint64(50) {
		synctest.Test(t, func(t *testing.T) { simulate(t, rand.New(rand.NewPCG(seed, round)), round%2 == 0) })
	}
}

func simulate(t *testing.T, r *rand.Rand, eager bool) {
	s := &topic{t: t}
	var c *Runtime[*numbers, *setNumber]
	lead := func() {
		c = newNumbers(s, eager)
		c.BecomeLeader(0, 1)
		synctest.Wait()
	}
	lead()
	tried, sure, asked, responded := map[string]int{}, map[string]int{}, 0, 0
	once := func() func() {
		asked++
		done := false
		return func() {
			if done {
				t.Error("a request got two responses")
			}
			done = true
			responded++
		}
	}
	for range 300 {
		key := fmt.Sprint("key", r.IntN(3))
		switch n := r.IntN(20); {
		case n < 6:
			tried[key]++
			value, done := tried[key], once()
			code := c.Do(key, &setNumber{key: key, value: value, done: func(err error) {
				done()
				if err == nil {
					sure[key] = max(sure[key], value)
				}
			}})
			if code != protocol.None {
				done()
			}
		case n < 12:
			done, least := once(), sure[key]
			code := c.Do(key, getNumber{key, func(value int, err error) {
				done()
				if err == nil && value < least {
					t.Errorf("eager %v: %s is %d after it was %d", eager, key, value, least)
				}
				if err == nil {
					sure[key] = max(sure[key], value)
				}
			}})
			if code != protocol.None {
				done()
			}
		case n < 17:
			s.end(r.IntN(3), nil)
		case n == 17:
			s.end(r.IntN(3), protocol.ErrRequestTimedOut)
		case n == 18:
			s.mu.Lock()
			s.rejects = true
			s.mu.Unlock()
		default:
			c.Close()
			if responded != asked {
				t.Errorf("%d of %d requests have a response after the coordinator has resigned", responded, asked)
			}
			s.mu.Lock()
			s.pending = nil
			s.batches = s.batches[:s.replicated+r.IntN(len(s.batches)-s.replicated+1)]
			s.mu.Unlock()
			lead()
		}
		synctest.Wait()
		if r.IntN(10) == 0 {
			time.Sleep(LoadRetry)
			synctest.Wait()
		}
	}
	c.Close()
}

// What happens to a partition while it is loaded is handled before the first request.
func TestEventsAreKeptDuringLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &topic{t: t}
		c := newNumbers(s, false)
		defer c.Close()
		c.BecomeLeader(0, 1)
		synctest.Wait()
		if code := c.Do("key", getNumber{}); code != protocol.ErrCoordinatorLoadInProgress {
			t.Errorf("a request gets %v before the log is replicated", code)
		}
		written := false
		c.Deliver(0, &setNumber{key: "key", value: 7, done: func(err error) { written = err == nil }})
		s.end(0, nil)
		synctest.Wait()
		s.end(0, nil)
		if !written {
			t.Error("the event is lost")
		}
	})
}

// startNumbers returns a loaded topic, a function that writes a number, and the numbers whose writes have succeeded.
func startNumbers(t *testing.T) (s *topic, set func(int), written *[]int) {
	s, written = &topic{t: t}, new([]int)
	c := newNumbers(s, true)
	t.Cleanup(c.Close)
	c.BecomeLeader(0, 1)
	synctest.Wait()
	s.end(0, nil)
	synctest.Wait()
	return s, func(value int) {
		c.Do("key", &setNumber{key: "key", value: value, done: func(err error) {
			if err == nil {
				*written = append(*written, value)
			}
		}})
	}, written
}

func TestAppendsOverlapAndEndInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, set, written := startNumbers(t)
		for value := range maxAppends + 3 {
			set(value)
		}
		s.end(1, nil)
		if len(s.batches) != maxAppends || len(*written) != 0 {
			t.Fatalf("%d batches and the responses %v before the first outcome", len(s.batches), *written)
		}
		s.end(0, nil)
		if len(s.batches) != maxAppends+1 || !slices.Equal(*written, []int{0, 1}) {
			t.Errorf("%d batches and the responses %v after it", len(s.batches), *written)
		}
	})
}

func TestNothingIsAppendedBehindARejectedBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, set, written := startNumbers(t)
		set(1)
		s.rejects = true
		set(2)
		set(3)
		s.end(0, nil)
		synctest.Wait()
		if len(s.batches) != 1 || !slices.Equal(*written, []int{1}) {
			t.Errorf("%d batches, and the writes %v have succeeded", len(s.batches), *written)
		}
	})
}

func TestPartitionOfIsJavasHash(t *testing.T) {
	// By Java: Math.abs(id.hashCode()) % 50.
	for id, want := range map[string]int32{
		"":                   0,
		"a":                  47,
		"test-group":         12,
		"connect-cluster":    13,
		"analytics":          10,
		"\u00e4":             28,
		"\U0001f600":         49,
		"polygenelubricants": 0, // hash -2147483648, which has no absolute value
	} {
		if got := PartitionOf(id, 50); got != want {
			t.Errorf("%q: %d, want %d", id, got, want)
		}
	}
}

// onlyReplica is a topic whose appends end at once, as where this broker has the only replica.
type onlyReplica struct{ topic }

func (s *onlyReplica) Append(_ Append, done func(int64, error)) { done(0, nil) }

// The goroutine that handles a request also reads the next one of that client. Other clients, which write all the time, must
// not keep it.
func TestRequestReturnsWhileOthersWrite(t *testing.T) {
	c := newNumbers(&onlyReplica{topic{t: t}}, false)
	defer c.Close()
	c.BecomeLeader(0, 1)
	if err := c.WaitLoaded(t.Context()); err != nil {
		t.Fatal(err)
	}
	const most = 10_000
	var returned atomic.Bool
	writes, ended := 0, make(chan struct{})
	var next func(error)
	next = func(error) {
		writes++
		if returned.Load() || writes == most {
			close(ended)
			return
		}
		queued := make(chan struct{})
		go func() { // another client sends a request as soon as it has the response to the one before
			c.Do("key", &setNumber{key: "key", value: writes, done: next})
			close(queued)
		}()
		<-queued
	}
	c.Do("key", &setNumber{key: "key", value: 0, done: next})
	returned.Store(true)
	<-ended
	if writes == most {
		t.Errorf("a request returned only after %d writes of others", writes)
	}
}

// slowTopic is a topic whose reads end only when the test lets them.
type slowTopic struct {
	onlyReplica
	reading atomic.Int32
	proceed chan struct{}
}

func (s *slowTopic) Load(context.Context, int32, func([]byte) error) error {
	s.reading.Add(1)
	defer s.reading.Add(-1)
	<-s.proceed
	return nil
}

func TestFourPartitionsAreReadAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &slowTopic{proceed: make(chan struct{})}
		c := newNumbers(s, false)
		defer c.Close()
		for partition := range int32(6) {
			c.BecomeLeader(partition, 1)
		}
		for left := int32(6); left > 0; left-- {
			synctest.Wait()
			if got := s.reading.Load(); got != min(left, 4) {
				t.Errorf("%d of %d partitions are being read", got, left)
			}
			s.proceed <- struct{}{}
		}
	})
}

func TestDoAllMaySkipAPartitionThatWaitsForItsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &topic{t: t}
		c := newNumbers(s, false)
		defer c.Close()
		check := func(maySkip bool, wantCovered int, wantsError bool) {
			t.Helper()
			synctest.Wait()
			read := func(done func(error)) any { return getNumber{done: func(_ int, err error) { done(err) }} }
			covered, err := c.DoAll(t.Context(), read, func(*Partition[*numbers, *setNumber]) bool { return maySkip })
			if len(covered) != wantCovered || (err != nil) != wantsError {
				t.Errorf("got %v and %v", covered, err)
			}
		}
		c.BecomeLeader(0, 1)
		check(true, 0, false)
		check(false, 0, true)
		s.end(0, nil)
		check(true, 1, false)
	})
}
