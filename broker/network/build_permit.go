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

// buildPermits limit how many handlers of each [API.Repeatable] API run at a time. A build permit is the permission to run one such
// handler. The handler collects stored state before the size of its response is known, so it cannot reserve memory for that state. Limiting
// the number of handlers bounds that memory instead. The permit is released when the handler returns, so a client that reads slowly does
// not keep it.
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
	// missingBytes is 0 at first. dropResponse sets it to the size of the dropped response, which makes dispatch repeat the request. It
	// becomes -1 when the handler has returned. After that the request cannot be repeated, because the buffer with its frame may have been
	// reused.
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
