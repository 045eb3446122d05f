package progress

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestHistory(t *testing.T) {
	// All times are in seconds.
	for _, tt := range []struct {
		name            string
		reports, fenced []int
		now             int
		isKnown         bool
		silence, steady int
	}{
		{name: "no report"},
		{name: "the first report", reports: []int{0}, now: 1, isKnown: true, silence: 1},
		{name: "regular reports", reports: []int{0, 2, 4, 8}, now: 12, isKnown: true, silence: 4, steady: 8},
		{name: "the last report is too old", reports: []int{0, 2}, now: 7},
		{name: "a gap begins a new steady time", reports: []int{0, 2, 7, 9}, now: 9, isKnown: true, steady: 2},
		{name: "a fenced broker is not steady", reports: []int{0, 2, 4, 6}, fenced: []int{2, 4}, now: 6, isKnown: true, steady: 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			seconds := func(n int) time.Duration { return time.Duration(n) * time.Second }
			var h History
			var last metadata.Progress
			for _, at := range tt.reports {
				last = metadata.Progress{WriteRate: int64(at)}
				h.Note(limits, last, !slices.Contains(tt.fenced, at), start.Add(seconds(at)))
			}
			n, isKnown := h.Node(limits, 7, start.Add(seconds(tt.now)))
			if isKnown != tt.isKnown || n.Silence != seconds(tt.silence) || n.Steady != seconds(tt.steady) {
				t.Errorf("%+v, %v", n, isKnown)
			}
			if isKnown && (n.ID != 7 || n.WriteRate != last.WriteRate) {
				t.Errorf("%+v does not have the last report", n)
			}
		})
	}
}
