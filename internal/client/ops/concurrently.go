package ops

import (
	"sync"
	"sync/atomic"
	"time"
)

// callsAtOnce hides the round trips of a distant cluster. It is not higher, because a broker handles the requests of a connection
// one after another, and each of them has a time limit.
const callsAtOnce = 16

// QueuedTimeout returns the time limit for a call of [Concurrently] whose requests can be slow. It may wait behind all other calls.
func QueuedTimeout(each time.Duration) time.Duration { return callsAtOnce * each }

// Concurrently calls do with each item and its index, in their order and with several at a time. It is for work that cannot
// share a request. After an error it begins no further call, and waits for those that have begun, so that none is cut off.
// The result has the error of each call that has begun, so it can be shorter than items.
func Concurrently[T any](items []T, do func(i int, item T) error) []error {
	errs, slots := make([]error, len(items)), make(chan struct{}, callsAtOnce)
	var running sync.WaitGroup
	var hasFailed atomic.Bool
	begun := 0
	for i, item := range items {
		slots <- struct{}{}
		if hasFailed.Load() {
			break
		}
		begun++
		running.Go(func() {
			errs[i] = do(i, item)
			if errs[i] != nil {
				hasFailed.Store(true)
			}
			<-slots
		})
	}
	running.Wait()
	return errs[:begun]
}
