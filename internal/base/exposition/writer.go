package exposition

// Writer takes the samples of one scrape. It is not safe for concurrent use.
//
// Any call can wait for a slow scraper, so the caller must hold no lock. It begins each family once, and writes each series once.
type Writer struct{ Sink }

// Sink encodes the samples of a Writer. It neither keeps nor modifies the labels.
type Sink interface {
	// Gauge begins a family of values that go up and down. If a value is passed, it is written as a sample without labels.
	Gauge(name, help string, value ...int64)
	// Counter begins a family of values that only grow. Its name ends in _total. If a value is passed, it is written as a
	// sample without labels.
	Counter(name, help string, value ...int64)
	// Histogram begins a family for Buckets.
	Histogram(name, help string)
	// Summary begins a family for Total.
	Summary(name, help string)
	// Int writes a sample. labels alternates between names and values.
	Int(value int64, labels ...string)
	// Float writes a sample. labels alternates between names and values.
	Float(value float64, labels ...string)
	// Bool writes 1 or 0.
	Bool(value bool, labels ...string)
	// Buckets writes one histogram. counts has one element more than bounds, for the values above the last bound. sum is the sum
	// of all observed values.
	Buckets(bounds []float64, counts []int64, sum float64, labels ...string)
	// Total writes one summary without quantiles: the number of observations and their sum.
	Total(count int64, sum float64, labels ...string)
	// Err returns why the scraper gets no more samples, or nil. A caller with much work left can then stop.
	Err() error
}
