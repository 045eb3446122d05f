package mirror

import (
	"sync/atomic"
	"time"
)

// One TCP connection cannot use the full bandwidth of a link with a long round trip. Apache Kafka's send buffer limits it to 200 KB for
// each round trip, and each lost packet halves its rate. So the mirror spreads the partitions of one source broker over more connections,
// as long as that raises the total rate.

const (
	maxConnections = 32 // to one broker of the source
	// sampleInterval is how often the rate of these connections is measured.
	sampleInterval = time.Second
	// Below minConnectionRate, in bytes a second, the link is the limit and not the connection.
	minConnectionRate = 200_000
	// idleLimit is the time without a backlog after which the number of connections falls by one step.
	idleLimit = 5 * time.Minute
	// backlogWindow is how long a full response counts as a backlog. It is longer than a response takes.
	backlogWindow = 3 * responseDuration
)

// meter counts for the fetchers of one broker of the source. It is safe for concurrent use.
type meter struct {
	bytes       atomic.Int64 // received since the last sample
	backlogAtNs atomic.Int64 // Unix time of the last response that left records behind
}

// sample is a measurement of all connections to one source broker during one interval.
type sample struct {
	duration   time.Duration
	rate       float64 // bytes a second
	hasBacklog bool
	limit      float64 // the mirror's rate; 0 if it has none
	partitions int
}

// takeSample returns what has happened between two times, and starts the next count.
func (m *meter) takeSample(since, now time.Time) sample {
	duration := now.Sub(since)
	return sample{duration: duration, rate: float64(m.bytes.Swap(0)) / duration.Seconds(),
		hasBacklog: now.Sub(time.Unix(0, m.backlogAtNs.Load())) < backlogWindow}
}

// connectionCount chooses the number of connections to one broker: 1, 4, 16 or 32. The zero value has one.
//
// It finds the number by trial: while records wait at the source, it goes one step up and measures the rate again. If a step does not
// raise the rate enough, it goes no further. It does not undo that step while records wait, because idle connections cost little, and each
// change needs new fetch sessions.
type connectionCount struct {
	steps      int
	rateBefore float64 // before the last step up
	idleFor    time.Duration
}

func (c *connectionCount) get() int { return min(1<<(2*c.steps), maxConnections) }

// observe takes a step up if records wait and the last step has raised the rate by half. It reports whether the number
// has changed.
func (c *connectionCount) observe(s sample) (hasChanged bool) {
	if !s.hasBacklog {
		c.idleFor += s.duration
		if c.idleFor < idleLimit || c.steps == 0 {
			return false
		}
		*c = connectionCount{steps: c.steps - 1}
		return true
	}
	c.idleFor = 0

	// A partition uses one connection, so more connections than partitions cannot help. Neither can they while the rate
	// limit is what holds the copy back.
	hasRoom := c.get() < min(s.partitions, maxConnections)
	rateHasRisen := s.rate >= 1.5*c.rateBefore && s.rate >= float64(c.get()*minConnectionRate)
	isThrottled := s.limit > 0 && s.rate >= 0.7*s.limit
	if !hasRoom || !rateHasRisen || isThrottled {
		return false
	}
	c.steps++
	c.rateBefore = s.rate
	return true
}

const (
	// responseDuration is how long a full response should take. Its records are appended only when it is complete, and are
	// fetched again if the connection ends before.
	responseDuration = 2 * time.Second

	firstResponseBytes = 256 << 10
	minResponseBytes   = 64 << 10
	maxResponseBytes   = 16 << 20
	// maxBytesInFlight bounds the responses of all connections to one broker together.
	maxBytesInFlight = 64 << 20
)

// response describes the response to a fetch.
type response struct {
	bytes        int // of its records
	largestBatch int
	isFull       bool // it has left records behind
	took         time.Duration
}

// fetchSize chooses the size of a connection's next response.
//
// The size follows the link between two limits. A small response wastes a round trip for few bytes. A large one on a slow
// link delays all its records, and is lost as a whole if the connection breaks.
type fetchSize struct {
	budget int // what the connection carries in responseDuration
	next   int
}

// newFetchSize begins small, so that the first records arrive within seconds on any link.
func newFetchSize() fetchSize { return fetchSize{firstResponseBytes, firstResponseBytes} }

// observe sets next from the last response. connections share maxBytesInFlight.
func (s *fetchSize) observe(a response, connections int) {
	// A response that is neither full nor slow has mostly waited for records, and says nothing of the link.
	measuresLink := a.isFull || (a.bytes >= minResponseBytes && a.took > responseDuration)
	if measuresLink {
		// The time includes the round trip, so a small response underrates the link. The next one is larger, and measures
		// it better.
		carried := float64(a.bytes) * responseDuration.Seconds() / max(a.took.Seconds(), 0.001)
		most := min(maxResponseBytes, maxBytesInFlight/connections)
		s.budget = max(minResponseBytes, int(min(carried, float64(most))))
	}
	s.next = s.budget
	// If the next batch does not fit, the source fills the rest of the response with a part of that batch, and the next fetch transfers
	// the batch again. With large batches that wastes much of the link. So the fetch then asks for less than one batch, and gets exactly
	// one, because a broker always returns the first batch whole.
	if a.isFull && a.largestBatch > s.budget/8 {
		s.next = a.largestBatch / 8
	}
}
