package exposition

import (
	"math"
	"slices"
	"strconv"
	"strings"
)

// ContentType is the HTTP content type of a metrics response.
const ContentType = "text/plain; version=0.0.4; charset=utf-8"

// Writer collects samples. The zero value is empty and ready.
type Writer struct {
	b    []byte
	name string // name of the metric family that the next samples belong to
}

// Bytes returns what was written.
func (w *Writer) Bytes() []byte { return w.b }

// Gauge begins a family of values that go up and down. If a value is passed, it is written as a sample without labels.
func (w *Writer) Gauge(name, help string, value ...int64) {
	w.beginFamily(name, "gauge", help, value...)
}

// Counter begins a family of values that only grow. Its name ends in _total. If a value is passed, it is written as a
// sample without labels.
func (w *Writer) Counter(name, help string, value ...int64) {
	w.beginFamily(name, "counter", help, value...)
}

// Histogram begins a family for [Writer.Buckets].
func (w *Writer) Histogram(name, help string) { w.beginFamily(name, "histogram", help) }

// Summary begins a family for [Writer.Total].
func (w *Writer) Summary(name, help string) { w.beginFamily(name, "summary", help) }

func (w *Writer) beginFamily(name, kind, help string, value ...int64) {
	w.name = name
	w.b = append(w.b, "# HELP "...)
	w.b = append(w.b, name...)
	w.b = append(w.b, ' ')
	w.b = appendEscaped(w.b, help, false)
	w.b = append(w.b, "\n# TYPE "...)
	w.b = append(w.b, name...)
	w.b = append(w.b, ' ')
	w.b = append(w.b, kind...)
	w.b = append(w.b, '\n')
	for _, v := range value {
		w.Int(v)
	}
}

// Int writes a sample. labels alternates between names and values.
func (w *Writer) Int(value int64, labels ...string) {
	w.beginSample("", labels, "")
	w.b = strconv.AppendInt(w.b, value, 10)
	w.b = append(w.b, '\n')
}

// Float writes a sample. labels alternates between names and values.
func (w *Writer) Float(value float64, labels ...string) {
	w.beginSample("", labels, "")
	w.b = appendFloat(w.b, value)
	w.b = append(w.b, '\n')
}

// Bool writes 1 or 0.
func (w *Writer) Bool(value bool, labels ...string) {
	n := int64(0)
	if value {
		n = 1
	}
	w.Int(n, labels...)
}

// Buckets writes one histogram. counts has one element more than bounds, for the values above the last bound. sum is the sum
// of all observed values.
func (w *Writer) Buckets(bounds []float64, counts []int64, sum float64, labels ...string) {
	total := int64(0)
	for i, n := range counts {
		total += n
		bound := math.Inf(1)
		if i < len(bounds) {
			bound = bounds[i]
		}
		w.beginSample("_bucket", labels, string(appendFloat(nil, bound)))
		w.b = strconv.AppendInt(w.b, total, 10)
		w.b = append(w.b, '\n')
	}
	w.Total(total, sum, labels...)
}

// Total writes one summary without quantiles: the number of observations and their sum.
func (w *Writer) Total(count int64, sum float64, labels ...string) {
	w.beginSample("_sum", labels, "")
	w.b = appendFloat(w.b, sum)
	w.b = append(w.b, '\n')
	w.beginSample("_count", labels, "")
	w.b = strconv.AppendInt(w.b, count, 10)
	w.b = append(w.b, '\n')
}

// beginSample writes a sample's name and labels, and the blank before its value.
func (w *Writer) beginSample(suffix string, labels []string, bound string) {
	if cap(w.b)-len(w.b) < 512 {
		w.b = slices.Grow(w.b, max(16<<10, len(w.b))) // grow in large steps; append alone would copy a large response many times
	}
	w.b = append(w.b, w.name...)
	w.b = append(w.b, suffix...)
	separator := byte('{')
	for i := 0; i+1 < len(labels); i += 2 {
		w.writeLabel(separator, labels[i], labels[i+1])
		separator = ','
	}
	if bound != "" {
		w.writeLabel(separator, "le", bound)
		separator = ','
	}
	if separator == ',' {
		w.b = append(w.b, '}')
	}
	w.b = append(w.b, ' ')
}

func (w *Writer) writeLabel(separator byte, name, value string) {
	w.b = append(w.b, separator)
	w.b = append(w.b, name...)
	w.b = append(w.b, `="`...)
	w.b = appendEscaped(w.b, value, true)
	w.b = append(w.b, '"')
}

func appendFloat(b []byte, value float64) []byte {
	switch {
	case math.IsInf(value, 1):
		return append(b, "+Inf"...)
	case math.IsInf(value, -1):
		return append(b, "-Inf"...)
	case math.IsNaN(value):
		return append(b, "NaN"...)
	}
	return strconv.AppendFloat(b, value, 'g', -1, 64)
}

// appendEscaped writes a help text or a label's value; values come from clients and may
// hold anything.
func appendEscaped(b []byte, s string, quotes bool) []byte {
	if needsNoEscaping(s) {
		return append(b, s...)
	}
	s = strings.ToValidUTF8(s, "\uFFFD")
	for i := range len(s) {
		switch c := s[i]; {
		case c == '\\':
			b = append(b, `\\`...)
		case c == '\n':
			b = append(b, `\n`...)
		case c == '"' && quotes:
			b = append(b, `\"`...)
		default:
			b = append(b, c)
		}
	}
	return b
}

// needsNoEscaping reports whether s can be written without escaping, as nearly all strings can.
func needsNoEscaping(s string) bool {
	for i := range len(s) {
		if c := s[i]; c == '\\' || c == '\n' || c == '"' || c >= 0x80 {
			return false
		}
	}
	return true
}
