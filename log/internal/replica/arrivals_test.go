package replica

import "testing"

// A backfill writes a record each second for a day.
func TestMergedArrivalsNeverOverstateAnAge(t *testing.T) {
	const seconds = 24 * 3600
	var l Log
	a := new(arrivals)
	l.arrivals.Store(a)
	for second := range int64(seconds) {
		a.addMarkLocked(arrivalMark{second, 1000 * second})
	}
	for offset := range int64(seconds) {
		age, got := seconds-offset, seconds-l.ArrivalMs(offset)/1000
		if got > age || got < age*3/4-5 || cap(a.marks) > maxArrivalMarks {
			t.Fatalf("a record of %d s seems %d s old, with room for %d marks", age, got, cap(a.marks))
		}
	}
}

func TestArrivalsOfTruncatedRecordsAreReplaced(t *testing.T) {
	var l Log
	a := new(arrivals)
	l.arrivals.Store(a)
	for _, m := range []arrivalMark{{0, 1000}, {10, 2000}, {20, 3000}, {5, 9000}} {
		a.addMarkLocked(m)
	}
	if before, after := l.ArrivalMs(4), l.ArrivalMs(25); before != 1000 || after != 9000 {
		t.Error(before, after)
	}
}
