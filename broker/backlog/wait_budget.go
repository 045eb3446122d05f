package backlog

import (
	"context"
	"time"
)

// maxTotalWait limits the waits of a [WaitBudget] together. They add up if different brokers are slow in different rounds.
const maxTotalWait = 2*timeout + timeout/3

// WaitBudget limits how long several rounds of requests wait for brokers. Each broker has three seconds for all rounds, so one
// that hangs delays the caller once, and takes no time from the others. The zero value has not waited yet.
type WaitBudget struct {
	used  map[int32]time.Duration // by broker
	total time.Duration
}

// Left returns how much longer the caller may wait for a broker. The caller sends it no request unless that is above zero.
func (w *WaitBudget) Left(broker int32) time.Duration {
	return min(timeout-w.used[broker], maxTotalWait-w.total)
}

// Await waits for the responses of one round, while a broker that owes one has time left. The map pending counts the requests to
// each broker, and Await modifies it. The function take handles a response, and returns the broker that has sent it.
func Await[R any](ctx context.Context, w *WaitBudget, pending map[int32]int, responses <-chan R, take func(R) int32) {
	if w.used == nil {
		w.used = map[int32]time.Duration{}
	}
	for len(pending) > 0 {
		var left time.Duration
		for broker := range pending {
			left = max(left, w.Left(broker))
		}
		if len(responses) == 0 && (left == 0 || ctx.Err() != nil) {
			return
		}
		began := time.Now()
		select {
		case r := <-responses:
			w.charge(pending, time.Since(began))
			broker := take(r)
			pending[broker]--
			if pending[broker] == 0 {
				delete(pending, broker)
			}
		case <-time.After(left):
			w.charge(pending, left)
		case <-ctx.Done():
		}
	}
}

func (w *WaitBudget) charge(pending map[int32]int, waited time.Duration) {
	w.total += waited
	for broker := range pending {
		w.used[broker] += waited
	}
}
