package locks

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

var limits = Limits{Deliveries: 3, Records: 2000, LockMs: 15_000}

func acquire(p *Partition, member string, nowMs int64, most int64, found ...Range) string {
	from, ok := p.Next(limits)
	if !ok {
		return "none"
	}
	acquired, _ := p.Acquire(Acquisition{Member: member, NowMs: nowMs, From: from, MaxRecords: most}, found, limits)
	return show(acquired)
}

func show(batches []Batch) string {
	var b strings.Builder
	for _, x := range batches {
		fmt.Fprintf(&b, "%d-%d x%d ", x.First, x.Last, x.Deliveries)
	}
	return strings.TrimSpace(b.String())
}

func ack(t *testing.T, p *Partition, member string, acks ...Acknowledgement) string {
	t.Helper()
	if err := CheckAcknowledgements(acks, false); err != nil {
		return err.Error()
	}
	w, err := p.Acknowledge(member, 0, acks, limits)
	if err != nil {
		return err.Error()
	}
	p.Stored(w)
	var b strings.Builder
	fmt.Fprintf(&b, "start %d finished %d:", w.StartOffset, w.Finished)
	for _, x := range w.Batches {
		fmt.Fprintf(&b, " %d-%d s%d x%d", x.First, x.Last, x.State, x.Deliveries)
	}
	return b.String()
}

// The life of a share partition as Apache Kafka 4.3.1 was seen to lead it, with what it stored.
func TestPartitionAsApacheKafka(t *testing.T) {
	p := NewPartition(State{StartOffset: 0})
	batch := Range{First: 0, Last: 9}
	for i, step := range []struct{ have, want string }{
		{acquire(p, "a", 0, 500, batch), "0-9 x1"},
		{ack(t, p, "a", Acknowledgement{First: 0, Last: 3, Types: []int8{Accept}},
			Acknowledgement{First: 4, Last: 5, Types: []int8{Free}}, Acknowledgement{First: 6, Last: 6, Types: []int8{Reject}}),
			"start 0 finished 5: 0-3 s2 x1 4-5 s0 x1 6-6 s4 x1"},
		{acquire(p, "b", 0, 500, batch), "4-5 x2"},
		{ack(t, p, "b", Acknowledgement{First: 4, Last: 5, Types: []int8{Accept, Free}}), "start 4 finished 2: 4-4 s2 x2 5-5 s0 x2"},
		{acquire(p, "b", 0, 500, batch), "5-5 x3"},
		{ack(t, p, "b", Acknowledgement{First: 7, Last: 7, Types: []int8{Accept}}), errNotOwner.Error()},
		{show(p.Tick(15_000, limits).Batches), "5-5 x3 7-9 x1"},
	} {
		if step.have != step.want {
			t.Errorf("step %d: %s, want %s", i, step.have, step.want)
		}
	}
	if p.StartOffset() != 7 { // 5 was delivered three times
		t.Errorf("the start offset is %d", p.StartOffset())
	}
	if got := acquire(p, "b", 20_000, 500, batch); got != "7-9 x2" {
		t.Errorf("after the locks: %s", got)
	}
	p.Release("b", 20_000, limits)
	if got := acquire(p, "a", 20_000, 500, batch); got != "7-7 x3" { // alone in its last delivery
		t.Errorf("after the end of the session: %s", got)
	}
}

func TestAcknowledgementsThatMakeNoSense(t *testing.T) {
	for _, acks := range [][]Acknowledgement{
		{{5, 4, []int8{Accept}}},
		{{0, 4, []int8{Accept}}, {4, 6, []int8{Accept}}},
		{{0, 4, nil}},
		{{0, 4, []int8{Accept, Accept}}},
		{{0, 0, []int8{5}}},
		{{0, 0, []int8{-1}}},
		{{0, 0, []int8{Renew}}},
	} {
		if CheckAcknowledgements(acks, false) == nil {
			t.Errorf("%v is taken", acks)
		}
	}
}

func TestAcknowledgementUpToTheLastOffsetOfAll(t *testing.T) {
	p := NewPartition(State{})
	acquire(p, "a", 0, 10, Range{First: 0, Last: 9})
	for _, a := range []Acknowledgement{
		{0, math.MaxInt64, []int8{Accept}},
		{math.MaxInt64 - 1, math.MaxInt64, []int8{Accept, Reject}},
	} {
		if got := ack(t, p, "a", a); got != errPastEnd.Error() {
			t.Errorf("%v: %s", a, got)
		}
	}
}

// record is what the simulation knows of one offset.
type record struct {
	exists     bool
	state      DeliveryState
	deliveries int16
	holder     string
	lockMs     int64
	retryMs    int64 // an available record is not delivered before this time
}

// Members acquire, acknowledge, release, vanish and are too slow; writes fail, and the partition is
// loaded anew. All along it agrees with a model that looks at each offset alone, and in the end each
// record was accepted or given up.
func TestPartitionSimulation(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for range 200 {
		simulate(t, r)
	}
}

// lockModel drives a Partition with random steps, and keeps the expected state of each record beside it.
type lockModel struct {
	t       *testing.T
	r       *rand.Rand
	p       *Partition
	limits  Limits
	nowMs   int64
	start   int64    // the first start offset
	log     []record // by offset
	batches []Range

	// What the share coordinator would have stored.
	stored      map[int64]Batch // by offset
	storedStart int64
}

func newLockModel(t *testing.T, r *rand.Rand) *lockModel {
	start := r.Int64N(5)
	limits := Limits{Deliveries: int16(2 + r.IntN(3)), Records: 10 + r.Int64N(100), LockMs: 100}
	if r.IntN(2) == 0 {
		limits.BackoffMs, limits.MaxBackoffMs = 1+r.Int64N(40), 1+r.Int64N(150)
	}
	log := make([]record, 300)
	var batches []Range
	for at := int64(0); at < int64(len(log)); {
		if r.IntN(6) == 0 {
			at += 1 + r.Int64N(5) // compacted away
		}
		b := Range{First: at, Last: min(at+r.Int64N(12), int64(len(log))-1), Skip: r.IntN(8) == 0}
		if b.First > b.Last {
			break
		}
		for i := b.First; i <= b.Last; i++ {
			log[i].exists = !b.Skip
		}
		batches, at = append(batches, b), b.Last+1
	}
	return &lockModel{t: t, r: r, p: NewPartition(State{StartOffset: start}), limits: limits, nowMs: 1, start: start,
		log: log, batches: batches, stored: map[int64]Batch{}, storedStart: start}
}

func simulate(t *testing.T, r *rand.Rand) {
	m := newLockModel(t, r)
	members := []string{"a", "b", "c"}
	for step := 0; m.p.StartOffset() < m.batches[len(m.batches)-1].Last+1; step++ {
		if step > 100_000 {
			t.Fatalf("no end: %+v", m.p)
		}
		member := members[r.IntN(len(members))]
		m.nowMs += r.Int64N(10)
		m.store(m.p.Tick(m.nowMs, m.limits))
		m.takeBack(true, func(x *record) bool { return x.lockMs <= m.nowMs })
		switch n := r.IntN(20); {
		case n == 0:
			m.store(m.p.Release(member, m.nowMs, m.limits))
			m.takeBack(false, func(x *record) bool { return x.holder == member })
		case n == 1 && r.IntN(4) == 0: // another broker leads the partition
			m.changeLeader()
		case n < 10:
			m.acquire(member)
		default:
			m.acknowledge(member)
		}
		m.checkSpans()
		m.checkDelays()
	}
	for i := m.start; i < int64(len(m.log)); i++ {
		if m.log[i].exists && !m.log[i].state.isFinal() {
			t.Fatalf("%d is %+v in the end", i, m.log[i])
		}
	}
}

func (m *lockModel) store(w *Write) {
	if w == nil {
		return
	}
	m.storedStart = max(m.storedStart, w.StartOffset)
	for _, b := range w.Batches {
		for i := b.First; i <= b.Last; i++ {
			m.stored[i] = b
		}
	}
}

func (m *lockModel) takeBack(delaysFirst bool, which func(*record) bool) {
	for i := range m.log {
		if x := &m.log[i]; x.state == Acquired && which(x) {
			m.release(x)
			if x.deliveries == 1 && !delaysFirst {
				x.retryMs = 0
			}
		}
	}
}

func (m *lockModel) release(x *record) {
	x.state = stateAfterRelease(x.deliveries, m.limits)
	x.retryMs = m.nowMs + min(m.limits.BackoffMs<<(x.deliveries-1), m.limits.MaxBackoffMs)
}

// checkDelays checks that no record waits too long: the next read includes those that are due, and the deadline is exact.
func (m *lockModel) checkDelays() {
	next, ok := m.p.Next(m.limits)
	deadline := int64(math.MaxInt64)
	for i := m.p.StartOffset(); i < m.p.EndOffset(); i++ {
		switch x := &m.log[i]; {
		case x.state == Acquired:
			deadline = min(deadline, x.lockMs)
		case x.state != Available || !x.exists:
		case x.retryMs > m.nowMs:
			deadline = min(deadline, x.retryMs)
			if next == i {
				m.t.Fatalf("at %d the next record is %d, which is delayed: %+v", m.nowMs, i, x)
			}
		case !ok || next > i:
			m.t.Fatalf("at %d the next record is %d (%v), but %d is due: %+v", m.nowMs, next, ok, i, x)
		}
	}
	if have := cmp.Or(m.p.Deadline(), math.MaxInt64); have != deadline {
		m.t.Fatalf("the deadline is %d, want %d", have, deadline)
	}
}

func (m *lockModel) changeLeader() {
	state := State{StartOffset: m.storedStart}
	for i := m.storedStart; i < int64(len(m.log)); i++ {
		if b, ok := m.stored[i]; ok {
			state.Batches = append(state.Batches, Batch{First: i, Last: i, State: b.State, Deliveries: b.Deliveries})
		}
	}
	m.p = NewPartition(state)
	for i := range m.log {
		b := m.stored[int64(i)]
		if !m.log[i].state.isFinal() || m.log[i].exists { // gaps are found again
			m.log[i].state, m.log[i].deliveries, m.log[i].retryMs = b.State, b.Deliveries, 0
		}
	}
}

func (m *lockModel) acquire(member string) {
	t, r := m.t, m.r
	from, ok := m.p.Next(m.limits)
	if !ok {
		return
	}
	var found []Range
	for _, b := range m.batches {
		if b.Last >= from && len(found) < 5 {
			found = append(found, b)
		}
	}
	a := Acquisition{Member: member, NowMs: m.nowMs, From: from, MaxRecords: 1 + r.Int64N(20), Exactly: r.IntN(2) == 0, BatchSize: r.Int64N(5)}
	acquired, w := m.p.Acquire(a, found, m.limits)
	m.store(w)
	count := int64(0)
	for _, b := range acquired {
		for i := b.First; i <= b.Last; i++ {
			x := &m.log[i]
			if !x.exists || x.state != Available || b.Deliveries != x.deliveries+1 || i < m.start || x.retryMs > m.nowMs {
				t.Fatalf("%s acquires %d, delivery %d, of %+v", member, i, b.Deliveries, x)
			}
			*x = record{exists: true, state: Acquired, deliveries: b.Deliveries, holder: member, lockMs: m.nowMs + m.limits.LockMs}
			count++
		}
	}
	if a.Exactly && count > a.MaxRecords {
		t.Fatalf("%d records, %d were asked for", count, a.MaxRecords)
	}
}

func (m *lockModel) acknowledge(member string) {
	t, r := m.t, m.r
	at := r.Int64N(int64(len(m.log)))
	a := Acknowledgement{First: at, Last: min(at+r.Int64N(6), int64(len(m.log))-1)}
	mine, below := true, a.First < m.p.StartOffset()
	for i := a.First; i <= a.Last; i++ {
		a.Types = append(a.Types, int8(r.IntN(5)))
		mine = mine && (i < m.p.StartOffset() || (m.log[i].state == Acquired && m.log[i].holder == member))
	}
	w, err := m.p.Acknowledge(member, m.nowMs, []Acknowledgement{a}, m.limits)
	if (err == nil) != mine {
		t.Fatalf("%s acknowledges %+v: %v, but held is %v (below %v)", member, a, err, mine, below)
	}
	if err != nil {
		return
	}
	before := m.p.StartOffset()
	if w != nil {
		m.p.Stored(w)
		m.store(w)
	}
	for i := max(a.First, before); i <= a.Last; i++ {
		x := &m.log[i]
		switch a.Types[i-a.First] {
		case Renew:
			x.lockMs = m.nowMs + m.limits.LockMs
		case Accept:
			x.state = Acknowledged
		case Free:
			m.release(x)
		default:
			x.state = Archived
		}
	}
}

func (m *lockModel) checkSpans() {
	t := m.t
	at := m.p.StartOffset()
	for i := range m.p.spans {
		s := &m.p.spans[i]
		if s.first != at || s.last < s.first || (i > 0 && m.p.spans[i-1].canJoin(s)) {
			t.Fatalf("spans from %d: %+v", m.p.StartOffset(), m.p.spans)
		}
		at = s.last + 1
	}
	if at != m.p.end {
		t.Fatalf("the spans end at %d, not %d: %+v", at, m.p.end, m.p.spans)
	}
}

// A record that a member works on for long does not have all that come after it remembered one by one.
func TestOneRecordIsHeldForLong(t *testing.T) {
	p, stored := NewPartition(State{}), []Batch(nil)
	acquire(p, "slow", 0, 1, Range{First: 0, Last: 0})
	for at := int64(1); at < 10_000; at += 100 {
		acquire(p, "quick", 0, 100, Range{First: at, Last: at + 99})
		a := Acknowledgement{First: at, Last: at + 99}
		for range 50 {
			a.Types = append(a.Types, Accept, Reject)
		}
		w, err := p.Acknowledge("quick", 0, []Acknowledgement{a}, limits)
		if err != nil {
			t.Fatal(err)
		}
		p.Stored(w)
		stored = Merge(stored, w.Batches, w.StartOffset)
	}
	if len(p.spans) > 2 || len(stored) > 2 {
		t.Errorf("%d spans, %d stored batches", len(p.spans), len(stored))
	}
}

func TestGivenUpRecordsAreDeadLetters(t *testing.T) {
	limits := Limits{Deliveries: 2, Records: 100, LockMs: 10}
	p := NewPartition(State{Batches: []Batch{{First: 0, Last: 0, State: Available, Deliveries: 1}}})
	acquire := func(nowMs int64) {
		t.Helper()
		if from, _ := p.Next(limits); from != 0 {
			t.Fatalf("the next record is %d", from)
		}
		p.Acquire(Acquisition{Member: "m", NowMs: nowMs, MaxRecords: 100}, []Range{{First: 0, Last: 9}}, limits)
	}
	acquire(0)
	w, err := p.Acknowledge("m", 1, []Acknowledgement{{First: 3, Last: 5, Types: []int8{Reject, Gap, Free}}}, limits)
	if err != nil || !slices.Equal(w.Dead, []DeadLetters{{First: 3, Last: 3, Deliveries: 1, Rejected: true}}) {
		t.Errorf("%+v, %v", w, err)
	}
	p.Stored(w)
	w = p.Tick(10, limits)
	if !slices.Equal(w.Dead, []DeadLetters{{First: 0, Last: 0, Deliveries: 2}}) {
		t.Errorf("%+v", w.Dead)
	}
}

func TestDelayedRecordsAreInFlightUntilTheBackoffIsLowered(t *testing.T) {
	l := Limits{Deliveries: 5, Records: 10, LockMs: 100, BackoffMs: 1000, MaxBackoffMs: 1000}
	p := NewPartition(State{})
	for i, batch := range []Range{{First: 0, Last: 8}, {First: 9, Last: 9}} {
		p.Acquire(Acquisition{Member: "m", NowMs: 1, From: batch.First, MaxRecords: 100}, []Range{batch}, l)
		w, err := p.Acknowledge("m", 1, []Acknowledgement{{First: batch.First, Last: batch.Last, Types: []int8{Free}}}, l)
		if err != nil {
			t.Fatal(err)
		}
		p.Stored(w)
		if next, ok := p.Next(l); next != batch.Last+1 || ok != (i == 0) {
			t.Fatalf("with %d delayed records the next one is %d, %v", batch.Last+1, next, ok)
		}
	}
	for _, step := range []struct{ backoffMs, deadline int64 }{{1000, 1001}, {50, 60}, {1000, 60}, {0, 0}} {
		l.BackoffMs = step.backoffMs
		if w := p.Tick(10, l); w != nil || p.Deadline() != step.deadline {
			t.Errorf("%+v: the deadline is %d, and %v is stored", step, p.Deadline(), w)
		}
	}
	if next, ok := p.Next(l); next != 0 || !ok {
		t.Errorf("without a backoff the next record is %d, %v", next, ok)
	}
}
