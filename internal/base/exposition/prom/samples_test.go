package prom

import (
	"math"
	"runtime"
	"strconv"
	"strings"
	"testing"
)

func TestSamplesAreInPrometheusTextFormat(t *testing.T) {
	var s Samples
	w := s.Writer()
	w.Gauge("a", "help with \\ and\nnewline")
	w.Int(-3)
	w.Float(math.Inf(-1), "label", "quote \" backslash \\ newline \n bad \xff")
	w.Bool(true, "b", "2", "a", "1")
	w.Counter("c_count", "z", 24<<20)
	w.Gauge("empty", "no samples")
	w.Histogram("h", "x")
	w.Buckets([]float64{0.5, 1}, []int64{1, 0, 2}, 4.25, "api", "Fetch")
	w.Summary("s", "y")
	w.Total(2, 1.5)
	want := `# HELP a help with \\ and\nnewline
# TYPE a gauge
a -3
a{label="quote \" backslash \\ newline \n bad ` + "\uFFFD" + `"} -Inf
a{a="1",b="2"} 1
# HELP c_count z
# TYPE c_count counter
c_count 2.5165824e+07
# HELP h x
# TYPE h histogram
h_bucket{api="Fetch",le="0.5"} 1
h_bucket{api="Fetch",le="1"} 1
h_bucket{api="Fetch",le="+Inf"} 3
h_sum{api="Fetch"} 4.25
h_count{api="Fetch"} 3
# HELP s y
# TYPE s summary
s_sum 1.5
s_count 2
`
	if got := string(s.Bytes()); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestRuntimeMetricsAllHaveValues(t *testing.T) {
	runtime.GC()
	var s Samples
	WriteRuntime(s.Writer())
	if text := string(s.Bytes()); strings.Contains(text, " 0\n") || strings.Count(text, "\ngo_") != len(s.Families()) {
		t.Errorf("a value is missing in\n%s", text)
	}
}

func TestLargeFamilyHasNoDuplicatesAndBoundedMemory(t *testing.T) {
	var s Samples
	w := s.Writer()
	w.Gauge("a", "x")
	for i := range maxRemembered {
		for _, suffix := range []string{"", "\xff", "\uFFFD"} {
			w.Int(1, "group", strconv.Itoa(i)+suffix)
		}
	}
	if e := s.scrapes[0]; len(e.seen) > maxRemembered || cap(e.text) > 2*flushBytes {
		t.Errorf("the encoder holds %d series and %d bytes", len(e.seen), cap(e.text))
	}
	seen, valid := map[string]bool{}, 0
	for line := range strings.Lines(string(s.Bytes())) {
		if seen[line] {
			t.Fatalf("%q occurs twice", line)
		}
		seen[line] = true
		if line[0] == 'a' && !strings.Contains(line, "\uFFFD") {
			valid++
		}
	}
	if valid != maxRemembered {
		t.Errorf("%d series with valid names", valid)
	}
}
