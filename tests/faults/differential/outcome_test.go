package differential

import (
	"slices"
	"testing"
	"time"
)

// outcome is what one application has got.
type outcome struct {
	Lost     int // writes that were acknowledged, and are not in the topic
	Skipped  int // records that a reader has passed over, or that are missing before its end
	Repeated int // further copies in the topic, or further deliveries
	// Error is the first error that it has got, and Waited is for how long the application had got nothing before it.
	Error     string
	Waited    time.Duration
	IsFatal   bool // an error has ended it
	IsStalled bool // it has no fatal error, and has not resumed after the repair
	// Paused is its longest time without a record or an acknowledgement, from the fault on. It is reported, and not compared.
	Paused time.Duration
	// PausedInFault is the longest such time until the repair.
	PausedInFault time.Duration
}

// maxExtraPause is how much longer than on Apache Kafka an application may pause while a fault lasts. The clients' own backoffs and
// a busy machine stay below it. A request that waits for a proof or for the controller takes 25 to 30 s.
const maxExtraPause = 10 * time.Second

// The ways in which a cell can be worse.
const (
	lost     = "lost"
	skipped  = "skipped"
	repeated = "repeated"
	failed   = "failed"
	stalled  = "stalled"
	paused   = "paused"
)

// harms returns the ways in which an outcome is worse than Apache Kafka's. Only their presence counts, because their numbers depend
// on the moment of the fault.
func (o outcome) harms(apache outcome) (all []string) {
	hasEnded := apache.Error != "" || apache.IsStalled
	isWrong := apache.Lost+apache.Skipped > 0 // an error is better than that
	isOnlyOursFatal := o.IsFatal && !apache.IsFatal && !apache.IsStalled
	for harm, isWorse := range map[string]bool{
		lost:     o.Lost > 0 && apache.Lost == 0,
		skipped:  o.Skipped > 0 && apache.Skipped == 0,
		repeated: o.Repeated > 0 && apache.Repeated == 0 && !hasEnded && !isWrong,
		failed:   o.Error != "" && (!hasEnded || isOnlyOursFatal) && !isWrong,
		stalled:  o.IsStalled && !hasEnded,
		paused:   o.PausedInFault > apache.PausedInFault+maxExtraPause && !hasEnded,
	} {
		if isWorse {
			all = append(all, harm)
		}
	}
	slices.Sort(all)
	return all
}

// judgeReads counts for the offsets that a reader has got. It had to begin at from, and to get at least the offsets below end.
func judgeReads(offsets []int64, from, end int64) (o outcome) {
	seen := map[int64]bool{}
	for _, offset := range offsets {
		if seen[offset] || offset < from {
			o.Repeated++
		}
		seen[offset] = true
		end = max(end, offset+1)
	}
	for offset := from; offset < end; offset++ {
		if !seen[offset] {
			o.Skipped++
		}
	}
	return o
}

// judgeWrites counts for the numbers that a writer has had acknowledged, and those that its topic has.
func judgeWrites(acknowledged, stored []int64) (o outcome) {
	distinct := slices.Compact(slices.Sorted(slices.Values(stored)))
	o.Repeated = len(stored) - len(distinct)
	for _, number := range acknowledged {
		if !slices.Contains(distinct, number) {
			o.Lost++
		}
	}
	return o
}

func TestJudgement(t *testing.T) {
	for name, tt := range map[string]struct {
		ours, apache outcome
		want         []string
	}{
		"all records":          {ours: judgeReads([]int64{5, 6}, 5, 7)},
		"a reset to the end":   {ours: judgeReads([]int64{10}, 5, 0), want: []string{skipped}},
		"a reset to the start": {ours: judgeReads([]int64{0, 1}, 1, 0), want: []string{repeated}},
		"an early end":         {ours: judgeReads([]int64{0, 1}, 0, 3), apache: outcome{Error: "timeout"}, want: []string{skipped}},
		"a loss and a retry":   {ours: judgeWrites([]int64{0, 1}, []int64{1, 1}), want: []string{lost, repeated}},
		"an error":             {ours: outcome{Error: "timeout"}, want: []string{failed}},
		"an error for a loss":  {ours: outcome{Error: "timeout"}, apache: outcome{Lost: 1}},
		"a fatal error":        {ours: outcome{Error: "timeout", IsFatal: true}, apache: outcome{Error: "timeout"}, want: []string{failed}},
		"a stall":              {ours: outcome{IsStalled: true}, want: []string{stalled}},
		"a pause":              {ours: outcome{PausedInFault: 30 * time.Second}, apache: outcome{PausedInFault: time.Second}, want: []string{paused}},
		"a pause on both":      {ours: outcome{PausedInFault: 15 * time.Second}, apache: outcome{PausedInFault: 9 * time.Second}},
	} {
		if got := tt.ours.harms(tt.apache); !slices.Equal(got, tt.want) {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}
