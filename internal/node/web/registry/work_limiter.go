package registry

import (
	"net/http"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Parsing and comparing hostile schemas can take tens of megabytes and about a second. So only a few requests do it at a
// time, and callers are served in rotation.
const (
	maxWorking = 2
	maxWaiting = 64 // waiting requests per caller
)

// workLimiter runs costly functions for one client, each after waiting for one of the maxWorking slots. The zero value runs them
// at once.
type workLimiter struct {
	turns *limit.FairSemaphore
	from  limit.Client
	meter *workMeter
}

func (w workLimiter) do(fn func()) error {
	defer w.meter.set(w.meter.set(false))
	if w.turns != nil {
		if !w.turns.Acquire(w.from) {
			return errorf(http.StatusServiceUnavailable, "Too many pending schema comparisons of this user")
		}
		defer w.turns.Release()
	}
	w.meter.set(true)
	fn()
	return nil
}
