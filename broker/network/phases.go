package network

import (
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Phase is a part of the time of a request, as in Apache Kafka's RequestMetrics.
type Phase int

// The phases, in their order. The time of a request does not include waits that its own connection causes before the request starts: for a
// quota, for the responses to earlier requests, or for the client to read those responses.
const (
	RequestQueue  Phase = iota // the request waits for memory, or for a permit to run (see buildPermits)
	Local                      // it is decoded, and its handler runs
	Remote                     // it waits for followers, a sync, records, a coordinator or anything else; see [Reason]
	ResponseQueue              // its response waits for the responses to earlier requests
	ResponseSend               // its response is being written to the socket, or waits for the writer
	Phases                     // the number of phases
)

// requestClock holds the times at which a request enters a new phase. To save calls of time.Now, waitBegan and responded are set only if
// the request has to wait.
type requestClock struct {
	began     time.Time
	waitBegan time.Time // zero unless the request was parked; written with conn.mu held
	responded time.Time // zero unless the response may have to wait for earlier responses; guarded by conn.mu
}

// noteQueued adds a wait that ends now to the phase [RequestQueue]. Only the reading goroutine calls it.
func (r *Request) noteQueued(since time.Time) {
	r.Conn.resumedAt = time.Now()
	waited := r.Conn.resumedAt.Sub(since)
	r.Outcome.Times[RequestQueue] += waited
	if r.workClock != nil {
		*r.workClock = r.workClock.Add(waited)
	}
}

// startClock sets the time at which the request began. It is called when the request joins the queue of its connection.
func (r *Request) startClock() {
	r.clock.began = r.Received
	// The reading goroutine may have waited since the request was received, for example for a quota. Such waits are not part of the
	// request's time, so the request begins when the last wait ended. Waits for memory are the exception, so we move the beginning back by
	// their length.
	if resumed := r.Conn.resumedAt; !resumed.Before(r.Received) {
		r.clock.began = resumed.Add(-r.Outcome.Times[RequestQueue])
	}
}

// stopClock completes Outcome.Times and Outcome.Total.
func (r *Request) stopClock(now time.Time) {
	times := &r.Outcome.Times
	r.Outcome.Total = now.Sub(r.clock.began)
	if !r.clock.responded.IsZero() {
		times[ResponseQueue] = now.Sub(r.clock.responded)
	}
	if !r.clock.waitBegan.IsZero() {
		times[Remote] += now.Sub(r.clock.waitBegan) - times[ResponseQueue]
	}
	times[Local] = max(0, r.Outcome.Total-times[RequestQueue]-times[Remote]-times[ResponseQueue])
}

// codeSlots is the number of error codes that are counted. The first of them is UNKNOWN_SERVER_ERROR (-1).
const codeSlots = 256

// apiDetails holds sums over the finished requests of one API. Its times are in microseconds, because a sum in nanoseconds would overflow
// after eleven days with 10,000 waiting fetches.
type apiDetails struct {
	shards [shardCount]detailShard
	errors [codeSlots]atomic.Int64 // the index is the code plus 1; NONE is counted in detailShard.successes instead
}

// detailShard is one shard of the sums; see shardCount. Its fields fill exactly one cache line of 64 bytes.
type detailShard struct {
	times                             [Phases]atomic.Int64
	throttle, requestBytes, successes atomic.Int64
}

func (a *APIMetrics) ensureDetails() *apiDetails {
	if a.details.Load() == nil {
		a.details.CompareAndSwap(nil, new(apiDetails))
	}
	return a.details.Load()
}

func addMicros(sum *atomic.Int64, d time.Duration) {
	if d > 0 {
		sum.Add((d + time.Microsecond/2).Microseconds())
	}
}

func (a *APIMetrics) countErrors(counts []ErrorCount) {
	for _, e := range counts {
		if slot := int(e.Code) + 1; slot >= 0 && slot < codeSlots {
			a.ensureDetails().errors[slot].Add(int64(e.Count))
		}
	}
}

// Totals are the sums of the finished requests of one API since the start.
type Totals struct {
	Name         string
	Count        int64
	Buckets      [len(LatencyBuckets) + 1]int64 // without the phase ResponseSend
	Millis       [Phases]float64
	ThrottleMs   float64
	RequestBytes int64
	Codes        map[protocol.ErrorCode]int64 // includes NONE; empty for the metrics of [Request.CountIn], as in Apache Kafka
}

// TotalMs returns the sum of all phases.
func (t *Totals) TotalMs() (sum float64) {
	for _, ms := range t.Millis {
		sum += ms
	}
	return sum
}

// Totals returns the current sums. The argument becomes Totals.Name.
func (a *APIMetrics) Totals(name string) Totals {
	t := Totals{Name: name, Codes: map[protocol.ErrorCode]int64{}}
	for i := range a.Buckets {
		t.Buckets[i] = a.Buckets[i].Load()
		t.Count += t.Buckets[i]
	}
	details := a.ensureDetails()
	for i := range details.shards {
		shard := &details.shards[i]
		for phase := range Phases {
			t.Millis[phase] += float64(shard.times[phase].Load()) / 1000
		}
		t.ThrottleMs += float64(shard.throttle.Load()) / 1000
		t.RequestBytes += shard.requestBytes.Load()
		if n := shard.successes.Load(); n > 0 {
			t.Codes[protocol.None] += n
		}
	}
	for slot := range details.errors {
		if n := details.errors[slot].Load(); n > 0 {
			t.Codes[protocol.ErrorCode(slot-1)] = n
		}
	}
	return t
}

// unsentResponses keeps what is needed to measure the phase [ResponseSend] of the responses in an [outputBuffer]. Their Request structs
// cannot do that, because they have been reused already. All responses that count in the same metrics share one unsentResponses.
type unsentResponses struct {
	metrics [2]*APIMetrics // the second may be nil
	count   int64
	// added is the sum of the times at which the responses were added, each measured from Server.started. An overflow does no harm, because
	// it cancels out in the subtraction in countSent.
	added time.Duration
}

// noteUnsent begins the phase [ResponseSend] of a request.
func (o *outputBuffer) noteUnsent(r *Request, sinceStart time.Duration) {
	metrics := [2]*APIMetrics{&r.Conn.server.Metrics.APIs[Slot(r.Key)], r.countedIn}
	for i := range o.responses {
		if u := &o.responses[i]; u.metrics == metrics {
			u.count++
			u.added += sinceStart
			return
		}
	}
	o.responses = append(o.responses, unsentResponses{metrics: metrics, count: 1, added: sinceStart})
}

// countSent ends the phase [ResponseSend] for all responses of the output.
func (o *outputBuffer) countSent(c *Conn) {
	for _, u := range o.responses {
		took := time.Duration(u.count)*time.Since(c.server.started) - u.added
		for _, a := range u.metrics {
			if a != nil {
				addMicros(&a.ensureDetails().shards[c.shard()].times[ResponseSend], took)
			}
		}
	}
}
