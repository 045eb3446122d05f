package stats

import (
	"math/bits"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/statsapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

const (
	// Limits on the number of time series for group lag and for topics. They are soft limits: limit.FairShare keeps a
	// reserve of the same size, so that one group or topic cannot crowd out the others. The total can reach twice these
	// numbers.
	lagSeries   = 6000
	topicSeries = 3000

	// MaxBytes is an upper bound on the memory of the history and the denials, not counting the names of groups and
	// topics.
	MaxBytes = 10 << 20
)

const (
	// liveBrokers follows the metrics of Response.Curves. It counts the brokers that are not fenced; see Response.LiveBrokers.
	liveBrokers = statsapi.DiskUsed + 1
	// produceMicros is for Response.ProduceMicros.
	produceMicros = liveBrokers + 1
	// groupGaps is for Response.GroupGaps.
	groupGaps = produceMicros + 1
	// lagSeconds has no series. Its reading follows that of Lag, and goes to seriesBuffer.seconds.
	lagSeconds = groupGaps + 1
	figures    = lagSeconds + 1
)

// seriesKey identifies a series. A key without a topic refers to the whole broker: either to its disks, or to the sum of all
// series that the history had no room for.
type seriesKey struct {
	figure       statsapi.Metric
	partition    int32 // set only if figure is Lag
	group, topic string
}

// reading is the value of a series in one sample.
type reading struct {
	seriesKey
	value int64 // negative if unknown
}

// seriesBuffer is a time series, stored in a ring buffer. The value of sample n is at index n % Samples.
type seriesBuffer struct {
	values  [statsapi.Samples]float16
	used    int   // number of the last sample whose value was above zero, or unknown
	seconds int64 // in a series of Lag: the lag in time of that sample
	newest  int64 // the value of the newest sample, not rounded: pages show it beside exact figures
}

// float16 is a non-negative number in 16 bits: a 5-bit exponent and an 11-bit mantissa. It is exact below 2,048. Larger
// numbers, up to 2^42, are rounded down by at most 0.1 %.
type float16 uint16

// unknown marks a sample that is not known. Its value is 0, and toFloat16 never returns it.
const unknown float16 = 1 << 11

func toFloat16(n int64) float16 {
	if n < 0 {
		return unknown
	}
	n = min(n, 1<<42-1)
	shift := max(0, bits.Len64(uint64(n))-11)
	return float16(int64(shift)<<11 | n>>shift)
}

func (s float16) value() int64 { return int64(s&(1<<11-1)) << (s >> 11) }

// history holds the most recent samples of every series. A series exists only while one of its values is above zero, so
// topics without traffic and groups without lag cost nothing.
type history struct {
	mu     sync.RWMutex
	series map[seriesKey]*seriesBuffer
	count  int                     // samples taken so far
	newest time.Time               // when the last sample was taken
	lags   limit.FairShare[string] // counts and limits the lag series of each group
	topics limit.FairShare[string] // counts and limits the other series of each topic
}

func newHistory() *history {
	h := &history{series: map[seriesKey]*seriesBuffer{}}
	h.lags.Max, h.topics.Max = lagSeries, topicSeries
	return h
}

// seriesLimitAndOwner returns the table that limits the number of series of k's kind, and the owner that the series counts against. k
// must have a topic.
func (h *history) seriesLimitAndOwner(k seriesKey) (*limit.FairShare[string], string) {
	if k.figure == statsapi.Lag {
		return &h.lags, k.group
	}
	return &h.topics, k.topic
}

// newLagFilter returns a function that reports whether a series of Lag exists, or has room after those that it has admitted. It
// does not change the history.
func (h *history) newLagFilter() (admit func(seriesKey) bool) {
	room := limit.FairShare[string]{Max: lagSeries}
	h.mu.RLock()
	defer h.mu.RUnlock()
	for k := range h.series {
		if k.figure == statsapi.Lag && k.topic != "" {
			room.Add(k.group, 1)
		}
	}
	return func(k seriesKey) bool {
		h.mu.RLock()
		defer h.mu.RUnlock()
		return h.series[k] != nil || (len(k.group) <= maxNameBytes && room.Take(k.group))
	}
}

// add adds a sample to the history. A series without a reading in the sample gets the value zero.
func (h *history) add(sample []reading) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for k, s := range h.series {
		s.values[h.count%statsapi.Samples], s.newest = 0, 0
		if h.count-s.used >= statsapi.Samples {
			delete(h.series, k)
			if k.topic != "" {
				table, owner := h.seriesLimitAndOwner(k)
				table.Add(owner, -1)
			}
		}
	}
	var rest [figures]int64
	for _, r := range sample {
		isRest := r.seriesKey == seriesKey{figure: statsapi.Lag}
		if isRest || !h.putLocked(r) {
			rest[r.figure] += max(0, r.value)
		}
	}
	for f, sum := range rest {
		h.putLocked(reading{seriesKey{figure: statsapi.Metric(f)}, sum})
	}
	h.count++
	h.newest = time.Now()
}

// putLocked stores a value of the sample that is being added. It returns false if there is no room for a new series.
func (h *history) putLocked(r reading) bool {
	if r.figure == lagSeconds {
		r.figure = statsapi.Lag
		if s := h.series[r.seriesKey]; s != nil {
			s.seconds = r.value
		}
		return true
	}
	s := h.series[r.seriesKey]
	if r.value == 0 {
		return true
	}
	if s == nil {
		if table, owner := h.seriesLimitAndOwner(r.seriesKey); r.topic != "" && (len(r.group) > maxNameBytes || !table.Take(owner)) {
			return false
		}
		s = new(seriesBuffer)
		h.series[r.seriesKey] = s
	}
	s.values[h.count%statsapi.Samples], s.used = toFloat16(r.value), h.count
	s.newest = max(0, r.value)
	return true
}

// zeroCurveLocked returns a curve that has one zero for each sample in the history.
func (h *history) zeroCurveLocked() statsapi.Series {
	return make(statsapi.Series, min(h.count, statsapi.Samples))
}

// addGapsLocked adds 1 to gaps for each unknown sample of a series. It returns nil as long as there is no gap.
func (h *history) addGapsLocked(gaps statsapi.Series, s *seriesBuffer) statsapi.Series {
	for age := range min(h.count, statsapi.Samples) {
		if s.values[(h.count-1-age)%statsapi.Samples] != unknown {
			continue
		}
		if gaps == nil {
			gaps = h.zeroCurveLocked()
		}
		gaps[age]++
	}
	return gaps
}

// addToCurveLocked adds the values of a series to a curve, which may be shorter than the history.
func (h *history) addToCurveLocked(c statsapi.Series, s *seriesBuffer) {
	at := h.count % statsapi.Samples
	for age := range c {
		at--
		if at < 0 {
			at = statsapi.Samples - 1
		}
		if age == 0 {
			c[age] += s.newest
		} else {
			c[age] += s.values[at].value()
		}
	}
}
