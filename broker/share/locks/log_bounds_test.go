package locks

import "testing"

// partlyFinished has the offsets 10 to 19. Those from 14 to 15 are finished, and the others wait for their second delivery.
func partlyFinished() *Partition {
	return NewPartition(State{StartOffset: 10, Batches: []Batch{{First: 10, Last: 13, Deliveries: 1},
		{First: 14, Last: 15, State: Acknowledged, Deliveries: 1}, {First: 16, Last: 19, Deliveries: 1}}})
}

func TestLogStartRemovesOffsetsBelowIt(t *testing.T) {
	for _, tt := range []struct {
		offset, start, end int64
		delivered          string
	}{
		{5, 10, 20, "10-13 x2 16-19 x2 20-29 x1"},
		{10, 10, 20, "10-13 x2 16-19 x2 20-29 x1"},
		{13, 13, 20, "13-13 x2 16-19 x2 20-29 x1"},
		{14, 16, 20, "16-19 x2 20-29 x1"},
		{20, 20, 20, "20-29 x1"},
		{25, 25, 25, "25-29 x1"},
	} {
		p := partlyFinished()
		p.LogStartsAt(tt.offset)
		start, end := p.StartOffset(), p.EndOffset()
		if got := acquire(p, "a", 0, 100, Range{Last: 29}); start != tt.start || end != tt.end || got != tt.delivered {
			t.Errorf("%+v: offsets %d to %d, delivered %s", tt, start, end, got)
		}
	}
}

func TestLogEndForgetsOffsetsThatWillBeReused(t *testing.T) {
	for _, tt := range []struct {
		offset            int64
		stored, delivered string
	}{
		{9, "", "10-13 x2 16-19 x2 20-29 x1"}, // the caller resets the whole state
		{10, "10-19 x0", "10-29 x1"},
		{14, "14-19 x0", "10-13 x2 14-29 x1"},
		{15, "15-19 x0", "10-13 x2 15-29 x1"},
		{19, "19-19 x0", "10-13 x2 16-18 x2 19-29 x1"},
		{20, "", "10-13 x2 16-19 x2 20-29 x1"},
	} {
		p, stored := partlyFinished(), ""
		if w := p.LogEndsAt(tt.offset); w != nil {
			stored = show(w.Batches)
		}
		if got := acquire(p, "a", 0, 100, Range{Last: 29}); stored != tt.stored || got != tt.delivered {
			t.Errorf("%+v: stored %s, delivered %s", tt, stored, got)
		}
	}
}
