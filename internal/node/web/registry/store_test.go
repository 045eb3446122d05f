package registry

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/schema/document"
	"github.com/barnabas-broker/barnabas/protocol"
)

// fakeTopic is the topic's leader, which several stores use. It keeps the rules for idempotent producers.
type fakeTopic struct {
	mu      sync.Mutex
	id      protocol.UUID
	batches [][]byte
	next    int64
	newest  []protocol.RecordBatch // at most five
	lose    func() bool            // reports whether a response gets lost

	hidden int    // for so many calls of End, nothing more is replicated
	shown  int64  // the end that they return
	late   int    // so many calls of Read reach a new leader, which does not know yet that there is more
	single bool   // Read returns one batch at a time
	onRead func() // called without mu
	onDone func() // called without mu after a batch was appended

	ends, reads int
}

func (t *fakeTopic) ID() protocol.UUID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.id
}

func (t *fakeTopic) End(context.Context) (protocol.UUID, int64, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ends++
	if t.hidden > 0 {
		t.hidden--
		return t.id, t.shown, nil
	}
	return t.id, t.next, nil
}

func (t *fakeTopic) Read(_ context.Context, from int64) (all []byte, end int64, _ error) {
	if t.onRead != nil {
		t.onRead()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.reads++
	if t.late > 0 {
		t.late--
		return nil, from, nil
	}
	end = t.next
	if t.hidden > 0 {
		end = t.shown
	}
	for _, b := range t.batches {
		if h, err := protocol.ParseRecordBatch(b); err != nil {
			return nil, 0, err
		} else if h.LastOffset() >= from && h.LastOffset() < end && !(t.single && all != nil) {
			all = append(all, b...)
		}
	}
	return all, end, nil
}

func (*fakeTopic) DeleteRetention() time.Duration { return 24 * time.Hour }

var errLost = errors.New("the response is lost")

func (t *fakeTopic) Append(_ context.Context, batch []byte) error {
	if t.onDone != nil {
		defer t.onDone()
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.id = protocol.UUID{1}
	h, err := protocol.ParseRecordBatch(batch)
	if err != nil {
		return err
	}
	if n := len(t.newest); n > 0 {
		last := &t.newest[n-1]
		known := slices.ContainsFunc(t.newest, func(b protocol.RecordBatch) bool {
			return b.ProducerEpoch == h.ProducerEpoch && b.BaseSequence == h.BaseSequence && b.LastOffsetDelta == h.LastOffsetDelta
		})
		switch {
		case known:
			return nil
		case h.ProducerEpoch == last.ProducerEpoch && h.BaseSequence != last.LastSequence()+1, h.ProducerEpoch > last.ProducerEpoch && h.BaseSequence != 0:
			return protocol.ErrOutOfOrderSequenceNumber
		case h.ProducerEpoch < last.ProducerEpoch:
			return protocol.ErrInvalidProducerEpoch
		}
	}
	protocol.SetBatchOffset(batch, t.next, 0)
	t.next += int64(h.RecordCount)
	t.batches = append(t.batches, batch)
	t.newest = append(t.newest, h)
	t.newest = t.newest[max(0, len(t.newest)-5):]
	if t.lose != nil && t.lose() {
		return errLost
	}
	return nil
}

var discarded = slog.New(slog.DiscardHandler)

func newTestStore(t *fakeTopic) *Store { return NewStore(t, testMemory(), discarded) }

func parsed(t testing.TB, text string) submittedSchema {
	t.Helper()
	s, err := parse(document.Options{}, typeAvro, text, nil)
	if err != nil {
		t.Fatal(err)
	}
	return submittedSchema{kind: typeAvro, text: s.Text(false), form: canonicalDigest(typeAvro, s.Text(false), nil), parsed: s}
}

func recordWith(field string) string {
	return fmt.Sprintf(`{"type":"record","name":"R","fields":[{"name":%q,"type":"int","default":0}]}`, field)
}

// Each broker decides alone which id a schema gets.
func TestBrokersNeverGiveOneIDTwice(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	topic := &fakeTopic{lose: func() bool { return r.IntN(5) == 0 }}
	const brokers, schemas = 3, 40
	ids := make([][schemas]int, brokers)
	var wg sync.WaitGroup
	orders := [brokers][]int{r.Perm(schemas), r.Perm(schemas), r.Perm(schemas)} // before the topic uses r
	for b, order := range orders {
		s := newTestStore(topic)
		wg.Go(func() {
			for _, n := range order {
				id, err := s.register(t.Context(), workLimiter{}, fmt.Sprintf("t%d-value", n%7), parsed(t, recordWith(fmt.Sprintf("f%d", n))))
				if err != nil {
					t.Errorf("seed %d: broker %d, schema %d: %v", seed, b, n, err)
				}
				ids[b][n] = id
			}
		})
	}
	wg.Wait()
	seen := map[int]bool{}
	for n := range schemas {
		if seen[ids[0][n]] || ids[0][n] != ids[1][n] || ids[0][n] != ids[2][n] {
			t.Errorf("seed %d: schema %d has the ids %d, %d and %d", seed, n, ids[0][n], ids[1][n], ids[2][n])
		}
		seen[ids[0][n]] = true
	}
	s := newTestStore(topic) // after a restart
	if err := s.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.View(func(s *State) {
		for n := range schemas {
			if found := s.lookUp(fmt.Sprintf("t%d-value", n%7), parsed(t, recordWith(fmt.Sprintf("f%d", n))), false); found == nil || found.Schema.ID != ids[0][n] {
				t.Errorf("seed %d: schema %d is %+v after a restart, not %d", seed, n, found, ids[0][n])
			}
		}
		if s.idSpaceOf("").maxID != schemas {
			t.Errorf("seed %d: the highest id is %d", seed, s.idSpaceOf("").maxID)
		}
	})
}

// The leader can remember other batches than the topic has, as after records were deleted.
func TestWritesGoOnWhereTheLeaderRemembersAnotherSequence(t *testing.T) {
	for name, last := range map[string]protocol.RecordBatch{
		"a higher sequence":       {BaseSequence: 100},
		"the same sequence":       {},
		"a later epoch":           {ProducerEpoch: 3, BaseSequence: 5},
		"a much later epoch":      {ProducerEpoch: 300},
		"a batch of more records": {LastOffsetDelta: 4},
	} {
		last.ProducerID = producerID
		s := newTestStore(&fakeTopic{newest: []protocol.RecordBatch{last}})
		for i, text := range []string{`"int"`, `"long"`} {
			if id, err := s.register(t.Context(), workLimiter{}, "t-value", parsed(t, text)); id != i+1 || err != nil {
				t.Errorf("%s: id %d, %v", name, id, err)
			}
			if err := s.change(t.Context(), func(*State) ([]record, error) {
				return []record{{key: mustEncode(settingRecordKey("CONFIG", "t-value")), value: []byte(`{"compatibilityLevel":"NONE"}`)}}, nil
			}); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
}

func mustRegister(t testing.TB, s *Store, subject, text string, want int) {
	t.Helper()
	if id, err := s.register(t.Context(), workLimiter{}, subject, parsed(t, text)); id != want || err != nil {
		t.Errorf("%s: id %d, %v, want %d", subject, id, err, want)
	}
}

// After a change of leaders, the new leader does not know yet that the newest records are replicated. A broker that left
// them out would give their ids again.
func TestRecordsThatANewLeaderHidesAreNotLeftOut(t *testing.T) {
	topic := &fakeTopic{}
	one, other := newTestStore(topic), newTestStore(topic)
	mustRegister(t, one, "a-value", `"int"`, 1)
	mustRegister(t, other, "b-value", `"long"`, 2)
	mustRegister(t, one, "c-value", `"string"`, 3)
	topic.late = 2
	mustRegister(t, other, "d-value", `"bytes"`, 4)
	other.View(func(s *State) {
		if names := s.Subjects(true); len(names) != 4 {
			t.Errorf("subjects: %v", names)
		}
	})
}

// The leader has a batch of another broker that is not replicated yet, and rejects each other one.
func TestUnreplicatedChangeIsNotOverlooked(t *testing.T) {
	topic := &fakeTopic{}
	mustRegister(t, newTestStore(topic), "a-value", `"int"`, 1)
	records := []record{{mustEncode(schemaKey{KeyType: "SCHEMA", Subject: "b-value", Version: 1, Magic: 1}),
		mustEncode(schemaValue{Subject: "b-value", Version: 1, ID: 2, Schema: `"long"`})},
		{mustEncode(settingRecordKey("CONFIG", "b-value")), []byte(`{"compatibilityLevel":"NONE"}`)}}
	w, err := newPendingWrite(protocol.Producer{BaseSequence: 1}, records...)
	if err != nil {
		t.Fatal(err)
	}
	topic.shown, topic.hidden = topic.next, 12
	if err := topic.Append(t.Context(), w.batch); err != nil {
		t.Fatal(err)
	}
	mustRegister(t, newTestStore(topic), "c-value", `"string"`, 3)
}

// The leader appends a deletion, but its response is lost and the deletion is replicated only later.
func TestLateDeletionIsNoError(t *testing.T) {
	topic := &fakeTopic{}
	s := newTestStore(topic)
	mustRegister(t, s, "a-value", `"int"`, 1)
	topic.lose = func() bool { topic.shown, topic.hidden, topic.lose = topic.next-1, 3, nil; return true }
	if err := s.change(t.Context(), func(s *State) (records []record, err error) {
		_, records, err = s.planDeleteSubject("a-value", false)
		return records, err
	}); err != nil {
		t.Error(err)
	}
}

// Another request reads the topic after a change was appended, and before the change's own request does.
func TestChangeThatAnotherRequestReadsFirstSucceeds(t *testing.T) {
	topic := &fakeTopic{}
	s := newTestStore(topic)
	mustRegister(t, s, "a-value", `"int"`, 1)
	topic.onDone = func() {
		if err := s.Refresh(t.Context()); err != nil {
			t.Error(err)
		}
	}
	for _, forGood := range []bool{false, true} {
		if err := s.change(t.Context(), func(s *State) (records []record, err error) {
			_, records, err = s.planDeleteSubject("a-value", forGood)
			return records, err
		}); err != nil {
			t.Errorf("permanently: %v: %v", forGood, err)
		}
	}
}

// While a topic that was created anew is read, requests see the State of before.
func TestStateIsSeenOnlyWhole(t *testing.T) {
	topic := &fakeTopic{single: true}
	writer, s := newTestStore(topic), newTestStore(topic)
	for i, text := range []string{`"int"`, `"long"`, `"string"`} {
		mustRegister(t, writer, string(rune('a'+i))+"-value", text, i+1)
	}
	check := func(want int) {
		s.View(func(s *State) {
			if names := s.Subjects(true); len(names) != want {
				t.Errorf("subjects are %v, want %d", names, want)
			}
		})
	}
	topic.onRead = func() { check(0) }
	if err := s.Refresh(t.Context()); err != nil {
		t.Fatal(err)
	}
	topic.id, topic.onRead = protocol.UUID{2}, func() { check(3) }
	if err := s.Refresh(t.Context()); err != nil || topic.reads < 6 {
		t.Fatalf("%d reads, %v", topic.reads, err)
	}
	check(3)
}

// Compaction removes records that delete something after delete.retention.ms. A broker without requests for that long
// has not read them.
func TestDeletionIsSeenAfterALongPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := &fakeTopic{}
		one, other := newTestStore(topic), newTestStore(topic)
		mustRegister(t, one, "a-value", `"int"`, 1)
		if err := other.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		for _, forGood := range []bool{false, true} {
			if err := one.change(t.Context(), func(s *State) (records []record, err error) {
				_, records, err = s.planDeleteVersion("a-value", 1, forGood)
				return records, err
			}); err != nil {
				t.Fatal(err)
			}
		}
		mustRegister(t, one, "b-value", `"long"`, 2)
		time.Sleep(30 * time.Hour)
		topic.batches = topic.batches[len(topic.batches)-1:] // compacted
		if err := other.Refresh(t.Context()); err != nil {
			t.Fatal(err)
		}
		other.View(func(s *State) {
			if names := s.Subjects(true); !slices.Equal(names, []string{"b-value"}) {
				t.Errorf("subjects: %v", names)
			}
		})
	})
}

// Clients may have written records with the ids of lost schemas.
func TestIDsOfLostRecordsStayTaken(t *testing.T) {
	topic := &fakeTopic{}
	s := newTestStore(topic)
	mustRegister(t, s, "a-value", `"int"`, 1)
	mustRegister(t, s, "b-value", `"long"`, 2)
	topic.batches, topic.newest, topic.next = topic.batches[:1], topic.newest[:1], 1
	s.behind = time.Now().Add(-time.Hour)
	mustRegister(t, s, "c-value", `"string"`, 3)
	s.View(func(s *State) {
		if names := s.Subjects(true); !slices.Equal(names, []string{"a-value", "c-value"}) {
			t.Errorf("subjects: %v", names)
		}
	})
}

func TestDamagedTopicIsNotReadByEachRequest(t *testing.T) {
	topic := &fakeTopic{}
	mustRegister(t, newTestStore(topic), "a-value", `"int"`, 1)
	topic.batches[0][len(topic.batches[0])-1]++
	topic.reads = 0
	s := newTestStore(topic)
	for range 3 {
		if err := s.Refresh(t.Context()); !isNonRetriable(err) {
			t.Errorf("%v", err)
		}
	}
	if topic.reads != 1 {
		t.Errorf("the topic was read %d times", topic.reads)
	}
}

// Requests that wait for the topic at the same time share its response, also if that is an error.
func TestWaitingRequestsShareOneAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := &fakeTopic{late: 1 << 30, next: 1}
		s := newTestStore(topic)
		s.turn <- struct{}{}
		for range 50 {
			go func() {
				if err := s.readToEnd(t.Context()); err == nil {
					t.Error("no error")
				}
			}()
		}
		synctest.Wait()
		<-s.turn
		synctest.Wait()
		if topic.ends != 1 {
			t.Errorf("%d attempts for 50 requests", topic.ends)
		}
	})
}

// What is known is served while the topic cannot be read. What is not known is an error, because it may be new.
func TestKnownSchemasAreServedWithoutTheTopic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		topic := &fakeTopic{late: 1 << 30, next: 1} // it has a record that no leader returns
		s := newTestStore(topic)
		view := func(subject string) error {
			ctx, cancel := context.WithTimeout(t.Context(), requestTimeout)
			defer cancel()
			c := &apiRequest{Request: httptest.NewRequestWithContext(ctx, "GET", "/", nil), h: &Handler{store: s}}
			return c.withFreshState(func(s *State) error {
				_, err := s.Version(subject, latest, false)
				return err
			})
		}
		if err := view("a-value"); err == nil || isNonRetriable(err) {
			t.Errorf("before the topic was read: %v", err)
		}
		topic.late, topic.next = 0, 0
		mustRegister(t, s, "a-value", `"int"`, 1)
		topic.late, topic.next = 1<<30, 2
		if err := view("a-value"); err != nil {
			t.Errorf("a known subject: %v", err)
		}
		if err := view("b-value"); err == nil || isNonRetriable(err) {
			t.Errorf("an unknown subject: %v", err)
		}
	})
}

func TestIDsOfDeletedSchemasStayTaken(t *testing.T) {
	topic := &fakeTopic{}
	s := newTestStore(topic)
	for i, text := range []string{`"int"`, `"long"`} {
		if id, err := s.register(t.Context(), workLimiter{}, fmt.Sprintf("t%d-value", i), parsed(t, text)); id != i+1 || err != nil {
			t.Fatalf("id %d, %v", id, err)
		}
	}
	for _, forGood := range []bool{false, true} {
		err := s.change(t.Context(), func(s *State) (records []record, err error) {
			_, records, err = s.planDeleteSubject("t1-value", forGood)
			return records, err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	// What compaction leaves in the end: the newest value of each key.
	latest := map[string][]byte{}
	var keys []string
	for _, b := range topic.batches {
		records, err := protocol.ReadRecords(b)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			keys = append(slices.DeleteFunc(keys, func(k string) bool { return k == string(r.Key) }), string(r.Key))
			latest[string(r.Key)] = r.Value
		}
	}
	compacted := newState(testMemory())
	for _, k := range keys {
		if latest[k] != nil {
			if err := compacted.apply([]byte(k), latest[k], 0); err != nil {
				t.Error(err)
			}
		}
	}
	id, _, err := compacted.planRegistration("t2-value", parsed(t, `"string"`))
	if id != 3 || err != nil {
		t.Errorf("the next schema gets the id %d, %v: records written with an id of before would be read with it", id, err)
	}
	if names := compacted.Subjects(true); !slices.Equal(names, []string{"t0-value"}) {
		t.Errorf("subjects: %v", names)
	}
}

// Records as other registries write them.
func TestTopicOfAnotherRegistryIsRead(t *testing.T) {
	s := newState(testMemory())
	for _, r := range [][2]string{
		{`{"keytype":"NOOP","magic":0}`, ``},
		{`{"keytype":"CONFIG","magic":0}`, `{"compatibilityLevel":"FULL"}`},
		{`{"magic":1,"version":1,"subject":"a-value","keytype":"SCHEMA"}`,
			`{"subject":"a-value","version":1,"id":7,"schema":"{\"name\": \"R\", \"type\": \"record\", \"fields\": []}","deleted":false}`},
		{`{"keytype":"SCHEMA","subject":"b-value","version":1,"magic":1}`,
			`{"subject":"b-value","version":1,"id":8,"schema":"syntax = \"proto3\";","schemaType":"PROTOBUF","deleted":false}`},
		{`{"keytype":"SCHEMA","subject":":.dev:c-value","version":1,"magic":1}`, `{"subject":":.dev:c-value","version":1,"id":7,"schema":"\"int\"","deleted":false}`},
		{`{"keytype":"SCHEMA","subject":"d-value","version":1,"magic":1}`,
			`{"subject":"d-value","version":1,"id":9,"schema":"\"int\"","deleted":false,"ruleSet":{"domainRules":[]}}`},
		{`{"keytype":"DELETE_SUBJECT","subject":"d-value","magic":0}`, `{"subject":"d-value","version":1}`},
	} {
		var value []byte
		if r[1] != "" {
			value = []byte(r[1])
		}
		if err := s.apply([]byte(r[0]), value, 0); err != nil {
			t.Errorf("%s: %v", r[0], err)
		}
	}
	if names := s.Subjects(false); !slices.Equal(names, []string{":.dev:c-value", "a-value", "b-value"}) {
		t.Errorf("subjects: %v", names)
	}
	if id, _, _ := s.planRegistration("e-value", parsed(t, `{"type":"record","name":"R","fields":[]}`)); id != 7 {
		t.Errorf("an equal schema gets the id %d, not 7", id)
	}
	if id, _, _ := s.planRegistration("e-value", parsed(t, `"int"`)); id != 10 {
		t.Errorf("a schema without rules gets the id %d of one with rules", id)
	}
	if level := s.Settings("").Level; level != Full {
		t.Errorf("level %s", level)
	}
	// A record that is replaced keeps the bytes of its key, and what this registry does not know.
	_, records, err := s.planDeleteVersion("a-value", 1, false)
	if err != nil || string(records[0].key) != `{"magic":1,"version":1,"subject":"a-value","keytype":"SCHEMA"}` {
		t.Errorf("%v, %s", err, records)
	}
}

// unprovenTopic is a leader that cannot confirm its leadership.
type unprovenTopic struct{ *fakeTopic }

func (t unprovenTopic) End(ctx context.Context) (protocol.UUID, int64, error) {
	id, end, _ := t.fakeTopic.End(ctx)
	return id, end, protocol.ErrNotLeaderOrFollower
}

func TestIsolatedLeaderLoadsItsSchemasAndStaysOutdated(t *testing.T) {
	topic := &fakeTopic{id: protocol.UUID{1}}
	s := NewStore(unprovenTopic{topic}, testMemory(), slog.New(slog.DiscardHandler))
	w, err := s.fencingBatch(1)
	if err != nil {
		t.Fatal(err)
	}
	if err := topic.Append(t.Context(), w.batch); err != nil {
		t.Fatal(err)
	}
	if err := s.readToEnd(t.Context()); err == nil || !s.IsLoaded() {
		t.Errorf("error %v, loaded: %v", err, s.IsLoaded())
	}
}
