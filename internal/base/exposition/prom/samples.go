package prom

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"

	"github.com/barnabas-broker/barnabas/internal/base/exposition"
)

// Samples collects the samples of one scrape. The zero value is ready to use. It is not safe for concurrent use.
//
// It builds the library's data model itself, so that series can share their labels. The library's constant metrics
// allocate the labels of each series, and a broker has two series for each committed offset.
type Samples struct {
	families []*dto.MetricFamily // samples go to the last one
	pairs    map[label]*dto.LabelPair
}

type label struct{ name, value string }

// Writer returns a writer that adds to the samples.
func (w *Samples) Writer() *exposition.Writer { return &exposition.Writer{Sink: w} }

// Gauge implements [exposition.Sink].
func (w *Samples) Gauge(name, help string, value ...int64) {
	w.beginFamily(name, help, dto.MetricType_GAUGE, value...)
}

// Counter implements [exposition.Sink].
func (w *Samples) Counter(name, help string, value ...int64) {
	w.beginFamily(name, help, dto.MetricType_COUNTER, value...)
}

// Histogram implements [exposition.Sink].
func (w *Samples) Histogram(name, help string) { w.beginFamily(name, help, dto.MetricType_HISTOGRAM) }

// Summary implements [exposition.Sink].
func (w *Samples) Summary(name, help string) { w.beginFamily(name, help, dto.MetricType_SUMMARY) }

func (w *Samples) beginFamily(name, help string, kind dto.MetricType, value ...int64) {
	w.families = append(w.families, &dto.MetricFamily{Name: &name, Help: &help, Type: &kind})
	for _, v := range value {
		w.Int(v)
	}
}

func (w *Samples) currentFamily() *dto.MetricFamily { return w.families[len(w.families)-1] }

// Int implements [exposition.Sink].
func (w *Samples) Int(value int64, labels ...string) { w.Float(float64(value), labels...) }

// Float implements [exposition.Sink].
func (w *Samples) Float(value float64, labels ...string) {
	if w.currentFamily().GetType() == dto.MetricType_COUNTER {
		w.add(&dto.Metric{Counter: &dto.Counter{Value: &value}}, labels)
	} else {
		w.add(&dto.Metric{Gauge: &dto.Gauge{Value: &value}}, labels)
	}
}

// Bool implements [exposition.Sink].
func (w *Samples) Bool(value bool, labels ...string) {
	n := int64(0)
	if value {
		n = 1
	}
	w.Int(n, labels...)
}

// Buckets implements [exposition.Sink].
func (w *Samples) Buckets(bounds []float64, counts []int64, sum float64, labels ...string) {
	var total uint64
	buckets := make([]*dto.Bucket, len(bounds))
	for i, bound := range bounds {
		total += uint64(counts[i])
		buckets[i] = &dto.Bucket{UpperBound: new(bound), CumulativeCount: new(total)}
	}
	total += uint64(counts[len(bounds)])
	w.add(&dto.Metric{Histogram: &dto.Histogram{Bucket: buckets, SampleCount: &total, SampleSum: &sum}}, labels)
}

// Total implements [exposition.Sink].
func (w *Samples) Total(count int64, sum float64, labels ...string) {
	w.add(&dto.Metric{Summary: &dto.Summary{SampleCount: new(uint64(count)), SampleSum: &sum}}, labels)
}

func (w *Samples) add(m *dto.Metric, labels []string) {
	m.Label = make([]*dto.LabelPair, len(labels)/2)
	for i := range m.Label {
		m.Label[i] = w.pair(label{name: labels[2*i], value: labels[2*i+1]})
	}
	slices.SortFunc(m.Label, comparePairs)
	family := w.currentFamily()
	family.Metric = append(family.Metric, m)
}

// pair returns the shared form of a label. Clients choose some values, and Prometheus accepts only valid UTF-8.
func (w *Samples) pair(l label) *dto.LabelPair {
	if w.pairs == nil {
		w.pairs = map[label]*dto.LabelPair{}
	}
	p := w.pairs[l]
	if p == nil {
		p = &dto.LabelPair{Name: new(l.name), Value: new(strings.ToValidUTF8(l.value, "\uFFFD"))}
		w.pairs[l] = p
	}
	return p
}

func comparePairs(a, b *dto.LabelPair) int {
	if a == b {
		return 0
	}
	return cmp.Or(strings.Compare(a.GetName(), b.GetName()), strings.Compare(a.GetValue(), b.GetValue()))
}

// Families returns the metric families in the order in which they were begun, including those without samples.
//
// Only one of several series with equal labels is kept. A client can cause any number of them, by group ids that differ
// only in invalid bytes. The library would drop them too, but it formats an error for each.
func (w *Samples) Families() []*dto.MetricFamily {
	compare := func(a, b *dto.Metric) int { return slices.CompareFunc(a.Label, b.Label, comparePairs) }
	for _, f := range w.families {
		slices.SortFunc(f.Metric, compare)
		f.Metric = slices.CompactFunc(f.Metric, func(a, b *dto.Metric) bool { return compare(a, b) == 0 })
	}
	return w.families
}

// Gather returns the families for [prometheus.Gatherers], which checks, merges and sorts them. It never fails.
func (w *Samples) Gather() ([]*dto.MetricFamily, error) { return w.Families(), nil }

// Bytes returns the samples in the text format, as a scrape would show them.
func (w *Samples) Bytes() []byte {
	families, _ := prometheus.Gatherers{w}.Gather() // like a scrape, leave out what the library rejects
	var text bytes.Buffer
	for _, f := range families {
		_, _ = expfmt.MetricFamilyToText(&text, f) // the family is valid, and a buffer does not fail
	}
	return text.Bytes()
}
