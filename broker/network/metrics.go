package network

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// LatencyBuckets are the upper bounds of the request latency histogram.
var LatencyBuckets = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond,
	25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond,
	500 * time.Millisecond, time.Second, 5 * time.Second, 30 * time.Second,
}

// MaxAPIKey is an exclusive upper bound on the keys of Kafka's APIs.
const MaxAPIKey = 128

// APISlots is the length of an array with an element for each API; see [Slot].
const APISlots = MaxAPIKey + 2

// Slot returns the index of an API key in an array of length [APISlots]. Each of Kafka's keys is its own index, and [protocol.KeyAdmin] has
// the index MaxAPIKey. All other keys are invalid. They share the last index, so no API may be stored there.
func Slot(key int16) int {
	switch {
	case key >= 0 && key < MaxAPIKey:
		return int(key)
	case key == protocol.KeyAdmin:
		return MaxAPIKey
	}
	return APISlots - 1
}

// Metrics holds the counters of a server. Counters only grow.
type Metrics struct {
	APIs [APISlots]APIMetrics // by Slot

	SendfileBytes      atomic.Int64 // bytes of log files that were sent by sendfile
	Connections        atomic.Int64 // accepted since the start
	RefusedConnections atomic.Int64 // refused by a connection limit
	BadFrames          atomic.Int64
	SlowRequests       atomic.Int64 // connections closed because a request arrived too slowly
	StalledResponses   atomic.Int64 // connections closed because the client did not read its responses
	Panics             atomic.Int64 // panics that ended a connection

	Authentications       atomic.Int64 // successful authentications
	FailedAuthentications atomic.Int64
	ExpiredSessions       atomic.Int64
}

// versionSlots is one more than the number of versions that are counted separately. The last slot counts all higher
// versions, such as those of a newer client's ApiVersions request.
const versionSlots = 25

// APIMetrics holds the request counts and latencies of one API.
type APIMetrics struct {
	details  atomic.Pointer[apiDetails] // nil until the API is used
	Versions [versionSlots]atomic.Int64 // requests by version
	Micros   atomic.Int64               // the total time of the finished requests, in microseconds
	Buckets  [len(LatencyBuckets) + 1]atomic.Int64
}

func (m *Metrics) countStart(r *Request) { m.APIs[Slot(r.Key)].countStart(r.Version) }

func (a *APIMetrics) countStart(version int16) {
	a.Versions[min(int(uint16(version)), versionSlots-1)].Add(1)
}

// Requests returns how many requests there were, of all versions.
func (a *APIMetrics) Requests() (n int64) {
	for i := range a.Versions {
		n += a.Versions[i].Load()
	}
	return n
}

// Finished returns how many requests have completed.
func (a *APIMetrics) Finished() (n int64) {
	for i := range a.Buckets {
		n += a.Buckets[i].Load()
	}
	return n
}

// InFlight returns how many requests have begun but not finished.
func (a *APIMetrics) InFlight() int64 {
	finished := a.Finished() // read first, so that the difference cannot be negative
	return a.Requests() - finished
}

// finishedRequests batches the metric updates for requests whose responses have moved to the connection's output.
// Consecutive requests with the same API and latency bucket are added to the metrics in one step.
type finishedRequests struct {
	key, bucket int
	countedIn   *APIMetrics // see Request.CountIn
	count       int64
	nanos       int64

	shard                   int // the connection's shard; see shardCount
	times                   [ResponseSend]time.Duration
	throttle                time.Duration
	requestBytes, successes int
}

func (f *finishedRequests) add(m *Metrics, r *Request) {
	took := r.Outcome.Total
	bucket := 0
	for bucket < len(LatencyBuckets) && took > LatencyBuckets[bucket] {
		bucket++
	}
	if f.count > 0 && (f.key != int(r.Key) || f.bucket != bucket || f.countedIn != r.countedIn) {
		f.flushToMetrics(m)
	}
	f.key, f.bucket, f.countedIn = int(r.Key), bucket, r.countedIn
	f.count++
	f.nanos += int64(took)
	for phase, d := range r.Outcome.Times {
		f.times[phase] += d
	}
	f.throttle += r.Throttle
	f.requestBytes += r.Outcome.RequestBytes
	f.successes += r.Outcome.Successes
	m.APIs[Slot(r.Key)].countErrors(r.Outcome.Errors)
}

func (f *finishedRequests) flushToMetrics(m *Metrics) {
	if f.count == 0 {
		return
	}
	for _, a := range [...]*APIMetrics{&m.APIs[Slot(int16(f.key))], f.countedIn} {
		if a == nil {
			continue
		}
		addMicros(&a.Micros, time.Duration(f.nanos))
		a.Buckets[f.bucket].Add(f.count)
		shard := &a.ensureDetails().shards[f.shard]
		for phase, d := range f.times {
			addMicros(&shard.times[phase], d)
		}
		addMicros(&shard.throttle, f.throttle)
		shard.requestBytes.Add(int64(f.requestBytes))
		if a != f.countedIn {
			shard.successes.Add(int64(f.successes))
		}
	}
	*f = finishedRequests{shard: f.shard}
}
