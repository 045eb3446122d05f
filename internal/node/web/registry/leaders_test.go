package registry

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// changingTopic is a topic whose leader changes at random. The next leader has only the batches that are replicated, and
// learns later which of them the others have too. Requests and responses get lost.
type changingTopic struct {
	mu         sync.Mutex
	random     *rand.Rand
	batches    [][]byte
	replicated int // batches that no change of leaders loses
	known      int // of these, how many the leader knows to be replicated
	epoch      int // of the leader
}

// passTime is called with mu.
func (t *changingTopic) passTime() {
	switch t.random.IntN(12) {
	case 0:
		t.batches, t.known = t.batches[:t.replicated], t.random.IntN(t.replicated+1)
		t.epoch++
	case 1, 2, 3, 4:
		t.replicated = len(t.batches)
		t.known = t.replicated
	case 5:
		t.known = t.replicated
	}
}

func (t *changingTopic) header(n int) protocol.RecordBatch {
	h, err := protocol.ParseRecordBatch(t.batches[n])
	if err != nil {
		panic(err)
	}
	return h
}

func (t *changingTopic) end(batches int) int64 {
	if batches == 0 {
		return 0
	}
	h := t.header(batches - 1)
	return h.NextOffset()
}

func (t *changingTopic) ID() protocol.UUID {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.batches) == 0 {
		return protocol.UUID{}
	}
	return protocol.UUID{1}
}

func (t *changingTopic) End(context.Context) (protocol.UUID, int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.passTime()
	switch {
	case t.known < t.replicated:
		return protocol.UUID{}, 0, protocol.ErrOffsetNotAvailable
	case len(t.batches) == 0:
		return protocol.UUID{}, 0, nil
	}
	return protocol.UUID{1}, t.end(t.known), nil
}

func (t *changingTopic) Read(_ context.Context, from int64) (all []byte, end int64, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.passTime()
	for n, b := range t.batches[:t.known] {
		if h := t.header(n); h.LastOffset() >= from {
			all = append(all, b...)
			if t.random.IntN(2) == 0 {
				break
			}
		}
	}
	return all, t.end(t.known), nil
}

// append adds a batch by the rules for idempotent producers, and returns its place.
func (t *changingTopic) append(batch []byte) (place int, err error) {
	h, err := protocol.ParseRecordBatch(batch)
	if err != nil {
		return 0, err
	}
	if place = len(t.batches); place > 0 {
		last := t.header(place - 1)
		for n := place - 1; n >= max(0, place-5); n-- {
			if b := t.header(n); b.ProducerEpoch == h.ProducerEpoch && b.BaseSequence == h.BaseSequence && b.LastOffsetDelta == h.LastOffsetDelta {
				return n, nil
			}
		}
		switch {
		case h.ProducerEpoch < last.ProducerEpoch:
			return 0, protocol.ErrInvalidProducerEpoch
		case h.ProducerEpoch == last.ProducerEpoch && h.BaseSequence != last.LastSequence()+1, h.ProducerEpoch > last.ProducerEpoch && h.BaseSequence != 0:
			return 0, protocol.ErrOutOfOrderSequenceNumber
		}
	}
	batch = slices.Clone(batch)
	protocol.SetBatchOffset(batch, t.end(place), 0)
	t.batches = append(t.batches, batch)
	return place, nil
}

func (t *changingTopic) Append(ctx context.Context, batch []byte) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.passTime()
	if t.random.IntN(8) == 0 {
		return errLost // the request
	}
	place, err := t.append(batch)
	epoch, isLost := t.epoch, t.random.IntN(5) == 0
	for err == nil && t.replicated <= place {
		t.mu.Unlock()
		time.Sleep(time.Millisecond)
		t.mu.Lock()
		t.passTime()
		if t.epoch != epoch {
			return protocol.ErrNotLeaderOrFollower
		}
		err = ctx.Err()
	}
	if err == nil && isLost {
		return errLost // the response
	}
	return err
}

func (*changingTopic) Close() {}

func (*changingTopic) DeleteRetention() time.Duration { return 24 * time.Hour }

// Clients of three brokers change subjects of their own and common ones. Each gets the responses that it would get alone.
func TestResponsesAreCorrectWhileLeadersChange(t *testing.T) {
	first := rand.Uint64()
	for seed := first; seed < first+25 && !t.Failed(); seed++ {
		synctest.Test(t, func(t *testing.T) {
			topic := &changingTopic{random: rand.New(rand.NewPCG(seed, 0))}
			stores := [3]*Store{}
			for i := range stores {
				stores[i] = NewStore(topic, testMemory(), discarded)
			}
			h := history{texts: map[int]string{}}
			var wg sync.WaitGroup
			for n := range 5 {
				c := historyClient{t: t, seed: seed, store: stores[n%len(stores)], history: &h,
					own: fmt.Sprintf("own%d-value", n), random: rand.New(rand.NewPCG(seed, uint64(n+1)))}
				wg.Go(func() {
					for range 12 {
						c.step()
					}
				})
			}
			wg.Wait()
			var states [len(stores)]string
			for i, s := range stores {
				if err := s.Refresh(t.Context()); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
				s.View(func(s *State) {
					for _, name := range s.Subjects(true) {
						for _, v := range s.Versions(name, true) {
							states[i] += fmt.Sprintf("%s %d deleted %t: id %d %s\n", name, v.Number, v.Deleted, v.Schema.ID, v.Schema.Text)
						}
					}
				})
			}
			if states[0] != states[1] || states[0] != states[2] {
				t.Errorf("seed %d: brokers have different subjects: %q", seed, states)
			}
		})
	}
}

// history is what all clients know together.
type history struct {
	mu    sync.Mutex
	texts map[int]string // schemas by id
}

// historyClient checks each response against what it has done before. No other client changes its own subject.
type historyClient struct {
	t       *testing.T
	seed    uint64
	store   *Store
	history *history
	random  *rand.Rand

	own     string // a subject
	alive   bool   // it has versions
	deleted bool   // it has only deleted versions
}

func (c *historyClient) step() {
	remove := func(forGood, want bool) {
		err := c.store.change(c.t.Context(), func(s *State) (records []record, err error) {
			_, records, err = s.planDeleteSubject(c.own, forGood)
			return records, err
		})
		if (err == nil) != want {
			c.t.Errorf("seed %d: %s is alive %t, deleted %t; deletion, permanently %t: %v", c.seed, c.own, c.alive, c.deleted, forGood, err)
		}
	}
	switch c.random.IntN(6) {
	case 0:
		remove(false, c.alive)
		c.alive, c.deleted = false, c.alive || c.deleted
	case 1:
		remove(true, !c.alive && c.deleted)
		c.deleted = c.alive && c.deleted
	case 2:
		if err := c.store.Refresh(c.t.Context()); err != nil {
			c.t.Errorf("seed %d: %v", c.seed, err)
		}
		c.store.View(func(s *State) {
			if n := len(s.Versions(c.own, false)); n > 0 != c.alive {
				c.t.Errorf("seed %d: %s has %d versions, but is alive %t", c.seed, c.own, n, c.alive)
			}
		})
	default:
		subject, text := c.own, recordWith(fmt.Sprintf("f%d", c.random.IntN(15)))
		if c.random.IntN(2) == 0 {
			subject = fmt.Sprintf("common%d-value", c.random.IntN(3))
		}
		id, err := c.store.register(c.t.Context(), workLimiter{}, subject, parsed(c.t, text))
		c.history.mu.Lock()
		defer c.history.mu.Unlock()
		if have := c.history.texts[id]; err != nil || (have != "" && have != text) {
			c.t.Errorf("seed %d: %s gets the id %d of %s, %v", c.seed, text, id, have, err)
		}
		c.history.texts[id] = text
		c.alive = c.alive || subject == c.own
	}
}
