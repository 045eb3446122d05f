package locks

import (
	"slices"
	"testing"
)

func TestRecordsWaitForTheirDeadLetters(t *testing.T) {
	l := Limits{Deliveries: 1, Records: 3, LockMs: 10, HasDeadLetters: true}
	p := NewPartition(State{})
	p.Acquire(Acquisition{Member: "m", MaxRecords: 100}, []Range{{First: 0, Last: 4}}, l)
	w, _ := p.Acknowledge("m", 1, []Acknowledgement{{First: 0, Last: 3, Types: []int8{Reject, Accept, Free, Gap}}}, l)
	if pending := p.PendingDeadLetters(l); pending != nil {
		t.Errorf("%+v are pending before the acknowledgement is stored", pending)
	}
	p.Stored(w)
	reloaded := NewPartition(State{Batches: Merge(w.Batches, p.Tick(10, l).Batches, 0)})
	for i, p := range []*Partition{p, reloaded} {
		p.LogStartsAt(7)
		pending := p.PendingDeadLetters(l)
		want := []DeadLetters{{Deliveries: 1, Rejected: i == 0}, {First: 2, Last: 2, Deliveries: 1}, {First: 4, Last: 4, Deliveries: 1}}
		if next, ok := p.Next(l); !slices.Equal(pending, want) || ok || next != 7 || p.StartOffset() != 0 {
			t.Fatalf("pending are %+v, the next record is %d (%v), the start offset is %d", pending, next, ok, p.StartOffset())
		}
		if w := p.Archive(pending, 3); w.StartOffset != 4 || show(w.Batches) != "0-0 x1 2-2 x1" {
			t.Errorf("after two dead letters: %+v", w)
		}
		if w := p.Archive(pending, 3); w != nil {
			t.Errorf("archived twice: %+v", w)
		}
		if w := p.Archive(pending, 4); w.StartOffset != 7 || w.Finished != 0 {
			t.Errorf("after all dead letters: %+v", w)
		}
	}
}
