package locks

import (
	"slices"
	"testing"
)

func TestAcquisitionStopsAtItsLimits(t *testing.T) {
	three := []Range{{First: 0, Last: 3}, {First: 4, Last: 7}, {First: 8, Last: 11}}
	for _, tt := range []struct {
		name   string
		stored []Batch
		asked  Acquisition
		room   int64
		want   string
	}{
		{name: "whole batches up to MaxRecords", asked: Acquisition{MaxRecords: 5}, room: 100, want: "0-7 x1"},
		{name: "whole batches up to the group's limit", asked: Acquisition{MaxRecords: 100}, room: 5, want: "0-7 x1"},
		{name: "exactly the group's limit", asked: Acquisition{MaxRecords: 100, Exactly: true}, room: 5, want: "0-4 x1"},
		{name: "BatchSize", asked: Acquisition{MaxRecords: 100, BatchSize: 8}, room: 100, want: "0-7 x1 8-11 x1"},
		{name: "batches before From", asked: Acquisition{From: 9, MaxRecords: 100}, room: 100, want: "9-11 x1"},
		{name: "a last attempt is alone", stored: []Batch{{First: 0, Last: 7, Deliveries: 3}}, asked: Acquisition{MaxRecords: 100}, room: 100, want: "0-0 x4"},
	} {
		got, _ := NewPartition(State{Batches: tt.stored}).Acquire(tt.asked, three, Limits{Deliveries: 4, Records: tt.room})
		if show(got) != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, show(got), tt.want)
		}
	}
}

func TestRecordsNearTheLimitStayApart(t *testing.T) {
	l := Limits{Deliveries: 4, Records: 100}
	p := NewPartition(State{})
	deliver := func(from, count int64) string {
		got, _ := p.Acquire(Acquisition{Member: "a", From: from, MaxRecords: count, BatchSize: 8, Exactly: count == 1},
			[]Range{{First: 0, Last: 7}, {First: 8, Last: 15}}, l)
		if w := p.Release("a", 0, l); w.Tally.Abandoned != w.countRecords() {
			t.Errorf("the release counts %+v", w.Tally)
		}
		return show(got)
	}
	deliver(0, 100)
	deliver(0, 100)
	if got := deliver(8, 100); got != "8-11 x3" {
		t.Errorf("%s is not half of the in-flight batch", got)
	}
	deliver(2, 1)
	if got := deliver(0, 100); got != "0-1 x3" || p.NextDeliveries() != 3 {
		t.Errorf("before a record in its last attempt: %s, and then %d deliveries", got, p.NextDeliveries())
	}
}

func TestSkippedOffsetsAreStored(t *testing.T) {
	_, w := NewPartition(State{}).Acquire(Acquisition{MaxRecords: 10}, []Range{{First: 2, Last: 2, Skip: true}, {First: 3, Last: 4}}, limits)
	if w == nil || !slices.Equal(w.Batches, []Batch{{First: 0, Last: 2, State: Archived}}) {
		t.Errorf("stored: %+v", w)
	}
}

func TestOnlyItsOwnWriteEndsALock(t *testing.T) {
	p := NewPartition(State{StartOffset: 2})
	acquire(p, "a", 0, 10, Range{Last: 9})
	if w, err := p.Acknowledge("a", 0, []Acknowledgement{{First: 0, Last: 9, Types: []int8{Renew}}}, limits); w != nil || err != nil {
		t.Errorf("a renewal from below the start offset: %+v, %v", w, err)
	}
	p.Stored(&Write{})
	for i, want := range []error{nil, nil, errNotAcquired, errNotAcquired} { // the first one is not stored yet
		kind := []int8{Accept, Accept, Free, Renew}[i]
		if w, err := p.Acknowledge("a", 0, []Acknowledgement{{First: 2, Last: 9, Types: []int8{kind}}}, limits); err != want || (w != nil) != (err == nil) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestStoredBatchesBelowTheStartAreIgnored(t *testing.T) {
	old := []Batch{{First: 0, Last: 1, Deliveries: 1}}
	if p := NewPartition(State{StartOffset: 5, Batches: old}); p.EndOffset() != 5 {
		t.Errorf("the end offset is %d", p.EndOffset())
	}
	unordered := []Batch{{First: 9, Last: 9, Deliveries: 2}, {First: 5, Last: 7, Deliveries: 1},
		{First: 5, Last: 5, Deliveries: 3}, {First: 7, Last: 8, Deliveries: 4}}
	if got := show(Merge(old, unordered, 5)); got != "5-7 x1 8-8 x4 9-9 x2" {
		t.Errorf("merged: %s", got)
	}
	if got := show(Merge([]Batch{{Last: 9, Deliveries: 1}}, []Batch{{First: 4, Last: 5, Deliveries: 2}}, 0)); got != "0-3 x1 4-5 x2 6-9 x1" {
		t.Errorf("merged into the middle: %s", got)
	}
}

func TestUnstoredReleaseEndsWithItsLock(t *testing.T) {
	p := NewPartition(State{})
	acquire(p, "a", 0, 2, Range{Last: 1})
	if _, err := p.Acknowledge("a", 0, []Acknowledgement{{Last: 1, Types: []int8{Accept, Free}}}, limits); err != nil {
		t.Fatal(err)
	}
	p.Tick(p.Deadline(), limits)
	if next, _ := p.Next(limits); next != 1 {
		t.Errorf("the next delivery is offset %d, want 1", next)
	}
}
