package console

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// timeline says when the samples of a curve were taken. The age of a sample is its index in the curve.
type timeline struct {
	newest  time.Time
	step    time.Duration
	partial []bool // by age: the sample lacks the part of a broker, so its value is only a lower bound
}

func (t *timeline) isPartial(age int) bool { return age < len(t.partial) && t.partial[age] }

// withGaps returns a copy in which the samples are partial for which a broker, with the given interval, has reported a gap.
func (t *timeline) withGaps(gaps statsapi.Series, interval time.Duration) timeline {
	out := *t
	out.partial = slices.Clone(t.partial)
	for age, n := range mergeSeries(nil, gaps, statsapi.Lag, t.step, interval) {
		out.partial[age] = out.partial[age] || n > 0
	}
	return out
}

// clock returns the time of day of a sample, in UTC.
func (t *timeline) clock(age int) string {
	layout := "15:04"
	if t.step < time.Minute {
		layout = time.TimeOnly
	}
	return t.newest.Add(-time.Duration(age) * t.step).UTC().Format(layout)
}

// chart is a curve over time, as the parts of an SVG picture.
type chart struct {
	Title, Now, Peak, Span string
	Width, Height          int

	// SVG path data. Line and Area cover the complete samples, Gaps the others, and Least those of the others that are above zero.
	Line, Area, Gaps, Least string

	curve statsapi.Series
	times timeline
	text  func(int64) string
}

const chartHeight = 100

// chartOf draws a non-empty curve. The upper edge of the chart is the larger of the curve's maximum and the argument top.
func chartOf(title string, c statsapi.Series, top int64, times timeline, text func(int64) string) chart {
	peak, last := slices.Max(c), len(c)-1
	out := chart{Title: title, Peak: text(peak), Span: spanText(time.Duration(len(c)) * times.step), Width: max(1, last), Height: chartHeight,
		curve: c, times: times, text: text}
	out.Now = out.valueAt(0)
	ys := make([]int64, len(c)) // oldest first, as x counts
	for x := range ys {
		ys[x] = chartHeight - 1 - c[last-x]*(chartHeight-2)/max(peak, top, 1)
	}
	for _, r := range runsOf(len(c), func(x int) bool { return !times.isPartial(last - x) }) {
		line := linePath(ys, r)
		out.Line += line
		out.Area += fmt.Sprintf("%sV%dH%dZ", line, chartHeight, r.first)
	}
	for _, r := range runsOf(len(c), func(x int) bool { return times.isPartial(last - x) }) {
		out.Gaps += fmt.Sprintf("M%d 0H%dV%dH%[1]dZ", r.first-1, r.last+1, chartHeight) // from one complete sample to the next
	}
	for _, r := range runsOf(len(c), func(x int) bool { return times.isPartial(last-x) && c[last-x] > 0 }) {
		out.Least += linePath(ys, r)
	}
	return out
}

// sampleRun is a range of samples, with both ends.
type sampleRun struct{ first, last int }

// runsOf returns the longest ranges of the numbers below n for which is returns true.
func runsOf(n int, is func(x int) bool) (all []sampleRun) {
	for x := range n {
		switch {
		case !is(x):
		case len(all) > 0 && all[len(all)-1].last == x-1:
			all[len(all)-1].last = x
		default:
			all = append(all, sampleRun{x, x})
		}
	}
	return all
}

// linePath returns the SVG path through a range of points.
func linePath(ys []int64, r sampleRun) string {
	var line strings.Builder
	fmt.Fprintf(&line, "M%d %d", r.first, ys[r.first])
	for x := r.first + 1; x <= r.last; x++ {
		if x == r.last || ys[x] != ys[x-1] || ys[x] != ys[x+1] { // a flat segment needs no points inside
			fmt.Fprintf(&line, "L%d %d", x, ys[x])
		}
	}
	switch {
	case r.first < r.last:
	case r.first == 0: // a single point would not be drawn
		line.WriteString("h1")
	default:
		line.WriteString("h-0.5")
	}
	return line.String()
}

// valueAt returns the value of a sample in words.
func (c chart) valueAt(age int) string {
	switch {
	case !c.times.isPartial(age) && c.showsRounding(age):
		return "about " + c.text(c.curve[age])
	case !c.times.isPartial(age):
		return c.text(c.curve[age])
	case c.curve[age] == 0:
		return "not known"
	}
	return "at least " + c.text(c.curve[age])
}

// showsRounding reports whether the text of a sample may differ from what was measured. The history rounds large values down by up
// to 0.1 %, except for the newest.
func (c chart) showsRounding(age int) bool {
	n := c.curve[age]
	return age > 0 && n >= 2048 && c.text(n+n/1000) != c.text(n)
}

// Bound returns the highest value in words. It is no upper bound if a sample is partial.
func (c chart) Bound() string {
	switch {
	case c.Gaps == "" && c.showsRounding(slices.Index(c.curve, slices.Max(c.curve))):
		return "at most about " + c.Peak
	case c.Gaps == "":
		return "at most " + c.Peak
	case c.Line == "" && c.Least == "":
		return "not known"
	}
	return "highest known " + c.Peak
}

// Axis returns the times at the left edge, the middle and the right edge.
func (c chart) Axis() []string {
	last := len(c.curve) - 1
	if last < 10 { // the middle sample would be far from the middle
		return []string{c.times.clock(last), c.times.clock(0) + " UTC"}
	}
	return []string{c.times.clock(last), c.times.clock(last / 2), c.times.clock(0) + " UTC"}
}

// Samples returns the time and the value of each sample, oldest first and separated by |. The browser shows the one under the pointer.
func (c chart) Samples() string {
	var all []string
	for age := range slices.Backward(c.curve) {
		all = append(all, c.times.clock(age)+" UTC: "+c.valueAt(age))
	}
	return strings.Join(all, "|")
}

func spanText(d time.Duration) string {
	switch {
	case d < 90*time.Second:
		return "last minute"
	case d < 2*time.Hour:
		return "last " + ops.FormatCount(int(d.Minutes()+0.5), "minute")
	}
	return "last " + ops.FormatCount(int(d.Hours()+0.5), "hour")
}
