package locks

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
)

// worker drains a partition. It gives back all records of a delivery that has a bad one.
type worker struct {
	p       *Partition
	limits  Limits
	request Acquisition
	found   []Range
	stored  State

	giveBack func(w *worker, got []Batch)
	reloads  bool // the partition is rebuilt from the stored state after each delivery

	sizes []int64 // of the deliveries
	dead  []int64
}

var waysToGiveBack = map[string]func(w *worker, got []Batch){
	"release":        func(w *worker, got []Batch) { w.acknowledge(got, Free) },
	"closed session": func(w *worker, _ []Batch) { w.store(w.p.Release("", 0, w.limits)) },
	"expired lock":   func(w *worker, _ []Batch) { w.store(w.p.Tick(w.limits.LockMs, w.limits)) },
}

func newWorker(limit int16, records, perBatch int64) *worker {
	w := &worker{p: NewPartition(State{}), limits: Limits{Deliveries: limit, Records: 2000, LockMs: 10},
		request: Acquisition{MaxRecords: 500, BatchSize: 500}, giveBack: waysToGiveBack["release"]}
	for at := int64(0); at < records; at += perBatch {
		w.found = append(w.found, Range{First: at, Last: min(at+perBatch, records) - 1})
	}
	return w
}

func (w *worker) store(write *Write) {
	w.stored = State{StartOffset: write.StartOffset, Batches: Merge(w.stored.Batches, write.Batches, write.StartOffset)}
	for _, d := range write.Dead {
		for offset := d.First; offset <= d.Last; offset++ {
			w.dead = append(w.dead, offset)
		}
	}
}

func (w *worker) acknowledge(got []Batch, kind int8) {
	for _, b := range got {
		write, err := w.p.Acknowledge("", 0, []Acknowledgement{{b.First, b.Last, []int8{kind}}}, w.limits)
		if err != nil {
			panic(err)
		}
		w.p.Stored(write)
		w.store(write)
	}
}

func (w *worker) drain(t *testing.T, isBad func(offset int64) bool) {
	t.Helper()
	for w.p.StartOffset() <= w.found[len(w.found)-1].Last {
		w.request.From, _ = w.p.Next(w.limits)
		preview := w.p.Preview(w.request, w.found, w.limits)
		got, _ := w.p.Acquire(w.request, w.found, w.limits)
		if len(got) == 0 || !slices.Equal(got, preview) {
			t.Fatalf("from %d: acquired %v, the preview was %v", w.request.From, got, preview)
		}
		size, fails := int64(0), false
		for _, b := range got {
			for offset := b.First; offset <= b.Last; offset++ {
				size++
				fails = fails || isBad(offset)
			}
		}
		w.sizes = append(w.sizes, size)
		if fails {
			w.giveBack(w, got)
		} else {
			w.acknowledge(got, Accept)
		}
		if w.reloads {
			w.p = NewPartition(w.stored)
		}
	}
}

func TestDeliveriesShrinkNearTheLimit(t *testing.T) {
	for _, tt := range []struct {
		limit int16
		want  string
	}{
		{2, "8 8"},
		{3, "8 8 1 1 1 1 1 1 1 1"},
		{5, "8 8 8 4 1 1 1 1 4 1 1 1 1"},
		{7, "8 8 8 8 4 2 1 1 2 1 1 4 2 1 1 2 1 1"},
	} {
		for _, perBatch := range []int64{1, 8} {
			w := newWorker(tt.limit, 8, perBatch)
			w.drain(t, func(int64) bool { return true })
			if got := strings.Trim(fmt.Sprint(w.sizes), "[]"); got != tt.want {
				t.Errorf("limit %d, batches of %d: deliveries of %s records, want %s", tt.limit, perBatch, got, tt.want)
			}
		}
	}
}

func TestOnlyBadRecordsAreGivenUp(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	for way, giveBack := range waysToGiveBack {
		for range 100 {
			w := newWorker(int16(3+r.IntN(8)), 100, 1+r.Int64N(100))
			w.request = Acquisition{MaxRecords: 1 + r.Int64N(150), BatchSize: r.Int64N(50), Exactly: r.IntN(2) == 0}
			w.giveBack, w.reloads = giveBack, r.IntN(2) == 0
			bad := []int64{r.Int64N(50), 50 + r.Int64N(50)}
			w.drain(t, func(offset int64) bool { return slices.Contains(bad, offset) })
			if !slices.Equal(w.dead, bad) {
				t.Fatalf("%s, %+v, %+v, reloads %v: %v are given up, want %v", way, w.limits, w.request, w.reloads, w.dead, bad)
			}
		}
	}
}

func TestResponseWithOtherRecordsStopsBeforeOneNearTheLimit(t *testing.T) {
	limits := Limits{Deliveries: 5, Records: 100, LockMs: 10}
	p := NewPartition(State{Batches: []Batch{{0, 1, Available, 1}, {2, 5, Available, 3}, {6, 7, Available, 4}}})
	for i, step := range []struct {
		hasOthers bool
		want      string
	}{
		{true, "0-1 x2"}, {true, ""}, {false, "2-3 x4"}, {false, "4-5 x4"}, {true, ""}, {false, "6-6 x5"}, {false, "7-7 x5"},
		{true, "8-9 x1"},
	} {
		from, _ := p.Next(limits)
		got, _ := p.Acquire(Acquisition{From: from, MaxRecords: 100, HasOthers: step.hasOthers}, []Range{{First: 0, Last: 9}}, limits)
		if show(got) != step.want {
			t.Errorf("step %d: %q, want %q", i, show(got), step.want)
		}
	}
}
