package prom

import (
	"hash/maphash"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// flushBytes is how much text an encoder collects for one write.
	flushBytes = 16 << 10

	// An encoder remembers the first checkedSeries series of a family, to leave out duplicates. Above that it remembers only series
	// with U+FFFD, which replaces invalid bytes and so makes different names equal. Above maxRemembered it leaves those out.
	checkedSeries = 4096
	maxRemembered = 50_000
)

// Family describes a metric family.
type Family struct{ Name, Help, Type string }

// encoder is an [exposition.Sink] that writes Prometheus' text format, version 0.0.4. Its memory does not grow with the series.
type encoder struct {
	out  io.Writer
	text []byte // not written yet
	err  error  // of the first write that failed

	families   []Family // samples go to the last one
	hasRepeats bool     // a family was begun twice

	// These describe the current family.
	isRepeat bool
	seen     map[uint64]struct{} // hashes of labels; empty until the header is written
	seed     maphash.Seed

	// These describe the current series.
	labels []byte // without braces
	order  []int  // the indexes of the labels' names, sorted by name
}

func newEncoder(out io.Writer) *encoder {
	return &encoder{out: out, seen: map[uint64]struct{}{}, seed: maphash.MakeSeed()}
}

// Gauge implements [exposition.Sink].
func (e *encoder) Gauge(name, help string, value ...int64) {
	e.beginFamily(Family{name, help, "gauge"}, value...)
}

// Counter implements [exposition.Sink].
func (e *encoder) Counter(name, help string, value ...int64) {
	e.beginFamily(Family{name, help, "counter"}, value...)
}

// Histogram implements [exposition.Sink].
func (e *encoder) Histogram(name, help string) { e.beginFamily(Family{name, help, "histogram"}) }

// Summary implements [exposition.Sink].
func (e *encoder) Summary(name, help string) { e.beginFamily(Family{name, help, "summary"}) }

// Int implements [exposition.Sink].
func (e *encoder) Int(value int64, labels ...string) { e.Float(float64(value), labels...) }

// Float implements [exposition.Sink].
func (e *encoder) Float(value float64, labels ...string) {
	if e.beginSeries(labels) {
		e.writeLine("", e.labels, value)
	}
}

// Bool implements [exposition.Sink].
func (e *encoder) Bool(value bool, labels ...string) {
	n := int64(0)
	if value {
		n = 1
	}
	e.Int(n, labels...)
}

// Buckets implements [exposition.Sink].
func (e *encoder) Buckets(bounds []float64, counts []int64, sum float64, labels ...string) {
	if !e.beginSeries(labels) {
		return
	}
	var total int64
	for i, count := range counts {
		bound := math.Inf(1)
		if i < len(bounds) {
			bound = bounds[i]
		}
		total += count
		e.writeLine("_bucket", append(appendNumber(beginLabel(e.labels, "le"), bound), '"'), float64(total))
	}
	e.writeLine("_sum", e.labels, sum)
	e.writeLine("_count", e.labels, float64(total))
}

// Total implements [exposition.Sink].
func (e *encoder) Total(count int64, sum float64, labels ...string) {
	if e.beginSeries(labels) {
		e.writeLine("_sum", e.labels, sum)
		e.writeLine("_count", e.labels, float64(count))
	}
}

// Err implements [exposition.Sink].
func (e *encoder) Err() error { return e.err }

// beginFamily leaves out a family whose name was used before, because parsers would reject the whole response.
func (e *encoder) beginFamily(f Family, value ...int64) {
	e.isRepeat = slices.ContainsFunc(e.families, func(other Family) bool { return other.Name == f.Name })
	e.hasRepeats = e.hasRepeats || e.isRepeat
	e.families = append(e.families, f)
	clear(e.seen)
	for _, v := range value {
		e.Int(v)
	}
}

// beginSeries sets e.labels, and writes the family's header before its first series. It returns false if the series is left out.
func (e *encoder) beginSeries(labels []string) bool {
	if e.isRepeat || e.err != nil {
		return false
	}
	if len(e.seen) == 0 {
		f := e.families[len(e.families)-1]
		help := strings.ReplaceAll(strings.ReplaceAll(f.Help, `\`, `\\`), "\n", `\n`)
		e.text = append(e.text, "# HELP "+f.Name+" "+help+"\n# TYPE "+f.Name+" "+f.Type+"\n"...)
	}
	hasReplacement := e.setLabels(labels)
	if len(e.seen) >= checkedSeries && !hasReplacement {
		return true
	}
	hash := maphash.Bytes(e.seed, e.labels)
	if _, isDuplicate := e.seen[hash]; isDuplicate || len(e.seen) >= maxRemembered {
		return false
	}
	e.seen[hash] = struct{}{}
	return true
}

// setLabels formats the labels in the order of their names. Clients choose some values, and Prometheus accepts only valid UTF-8.
func (e *encoder) setLabels(labels []string) (hasReplacement bool) {
	e.order = e.order[:0]
	for i := 0; i+1 < len(labels); i += 2 {
		e.order = append(e.order, i)
	}
	slices.SortFunc(e.order, func(a, b int) int { return strings.Compare(labels[a], labels[b]) })
	b := e.labels[:0]
	for _, i := range e.order {
		b = beginLabel(b, labels[i])
		for _, r := range strings.ToValidUTF8(labels[i+1], "\uFFFD") {
			switch r {
			case '\\', '"':
				b = append(b, '\\', byte(r))
			case '\n':
				b = append(b, '\\', 'n')
			default:
				hasReplacement = hasReplacement || r == utf8.RuneError
				b = utf8.AppendRune(b, r)
			}
		}
		b = append(b, '"')
	}
	e.labels = b
	return hasReplacement
}

// beginLabel appends all that precedes the value of a label.
func beginLabel(labels []byte, name string) []byte {
	if len(labels) > 0 {
		labels = append(labels, ',')
	}
	return append(append(labels, name...), '=', '"')
}

func (e *encoder) writeLine(suffix string, labels []byte, value float64) {
	b := append(append(e.text, e.families[len(e.families)-1].Name...), suffix...)
	if len(labels) > 0 {
		b = append(append(append(b, '{'), labels...), '}')
	}
	e.text = append(appendNumber(append(b, ' '), value), '\n')
	if len(e.text) >= flushBytes {
		e.flush()
	}
}

func appendNumber(b []byte, value float64) []byte { return strconv.AppendFloat(b, value, 'g', -1, 64) }

func (e *encoder) flush() {
	if e.err == nil {
		_, e.err = e.out.Write(e.text)
	}
	e.text = e.text[:0]
}
