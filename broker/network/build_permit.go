package network

import (
	"math"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// maxPermitTime is how long a handler keeps its build permit. A handler that takes longer is probably blocked, for example
// by a stalled disk, and must not block the other requests of its API.
const maxPermitTime = 2 * time.Second

// buildPermits limit how many handlers of each [API.Repeatable] API run at a time. A handler needs a "build permit" to run.
//
// Such a handler, for example the one for ListGroups, first collects data from the broker's state. It cannot reserve memory for that
// data, because it does not know the size in advance. So we bound that memory by limiting the number of handlers. The permit is released
// when the handler returns, so a client that reads its response slowly does not keep the permit.
type buildPermits [APISlots]*limit.FairSemaphore

func newBuildPermits() *buildPermits {
	var permits buildPermits
	for i := range permits {
		permits[i] = limit.NewFairSemaphore(max(2, runtime.GOMAXPROCS(0)/2), math.MaxInt)
	}
	return &permits
}

// responseBuild is one run of the handler of a repeatable request.
type responseBuild struct {
	permits *limit.FairSemaphore
	client  limit.Client
	expiry  *time.Timer // releases the permit; used by the reading goroutine alone
	// missingBytes tells dispatch whether to repeat the request. It has three states:
	//
	//   - 0: the handler is running.
	//   - Positive: dropResponse has dropped a response of this size for lack of memory. dispatch will repeat the request.
	//   - -1: the handler has returned. A response that is dropped from now on cannot cause a repetition, because the buffer with the
	//     request's frame may have been reused.
	missingBytes atomic.Int64
}

func (b *responseBuild) acquire(r *Request) {
	began := time.Now()
	b.permits.Acquire(b.client) // cannot fail, because the number of waiters is not limited
	waited := time.Since(began)
	r.Outcome.Times[RequestQueue] += waited
	r.Received = r.Received.Add(waited) // the wait does not count against a quota
	b.expiry = time.AfterFunc(maxPermitTime, b.permits.Release)
}

// release returns the permit, unless the timer has done so already.
func (b *responseBuild) release() {
	if b.expiry.Stop() {
		b.permits.Release()
	}
}

// handleRepeatable calls the handler with a build permit. It returns the size of the response if that was dropped for lack
// of memory, and else 0.
func (c *Conn) handleRepeatable(r *Request) (missingBytes int) {
	b := &responseBuild{permits: c.server.permits[Slot(r.Key)], client: r.Session.Client()}
	r.build = b
	b.acquire(r)
	defer b.release()
	c.handler.Handle(r)
	return int(b.missingBytes.Swap(-1))
}
