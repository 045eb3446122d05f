package prom

import (
	"math"
	"runtime"
	"testing"
)

func TestSamplesAreInPrometheusTextFormat(t *testing.T) {
	var w Samples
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
	if got := string(w.Bytes()); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestRuntimeMetricsAllHaveValues(t *testing.T) {
	runtime.GC()
	var w Samples
	w.Runtime()
	for _, f := range w.Families() {
		if m := f.Metric[0]; m.GetGauge().GetValue()+m.GetCounter().GetValue() <= 0 {
			t.Errorf("%s has no value", f.GetName())
		}
	}
}
