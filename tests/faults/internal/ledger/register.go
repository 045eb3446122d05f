package ledger

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

// never is the time of the response to a write that has failed or is under way. Such a write may take effect at any later time.
const never = time.Duration(math.MaxInt64)

// operation is a write or a successful read. Its times are on the monotonic clock, and count from register.began.
type operation struct {
	sent, returned time.Duration
	value          int64 // 0 for an append that was not acknowledged
	broker         int32
	query          string // empty for a write
}

// register is the history of one end offset or one committed offset. No two writes may give it the same value.
type register struct {
	began   time.Time
	initial int64
	isEnd   bool        // the broker chooses the values, and they only grow
	writes  []operation // in the order in which they were sent
	reads   []operation // any subset of those that have succeeded
}

// check returns an error that names the first read with which the history is not linearizable.
func (r *register) check() error {
	if r.isLinearizable(r.reads) {
		return nil
	}
	slices.SortFunc(r.reads, func(a, b operation) int { return cmp.Compare(a.returned, b.returned) })
	i := sort.Search(len(r.reads), func(i int) bool { return !r.isLinearizable(r.reads[:i+1]) })
	read := r.reads[i]
	return fmt.Errorf("not linearizable: %s; before it: %s, and %s",
		r.describe(read), r.describe(lastBefore(r.writes, read.sent)), r.describe(lastBefore(r.reads, read.sent)))
}

func (r *register) describe(o operation) string {
	if o == (operation{}) {
		return "nothing"
	}
	return fmt.Sprintf("%s at broker %d gave %d (sent at %s, took %v)",
		cmp.Or(o.query, "a write"), o.broker, o.value, r.began.Add(o.sent).Format("15:04:05.000"), o.returned-o.sent)
}

// lastBefore returns the last operation of a list that has returned before a time, or the zero value.
func lastBefore(operations []operation, at time.Duration) operation {
	for _, o := range slices.Backward(operations) {
		if o.returned < at {
			return o
		}
	}
	return operation{}
}

func (r *register) isLinearizable(reads []operation) bool {
	if len(reads) == 0 {
		return true
	}
	var history []porcupine.Operation
	for _, o := range slices.Concat(outermostReads(reads), r.writesFor(reads)) {
		history = append(history, porcupine.Operation{Input: o, Call: int64(o.sent), Return: int64(o.returned)})
	}
	return porcupine.CheckOperations(porcupine.Model{Init: func() any { return r.initial }, Step: r.step}, history)
}

// step is the sequential specification.
func (r *register) step(state, input, _ any) (isLegal bool, next any) {
	value, o := state.(int64), input.(operation)
	if o.query != "" {
		return o.value == value, value
	}
	return !r.isEnd || o.value > value, o.value
}

// outermostReads returns for each value the read that returned first, and the one that was sent last. The other reads fit between
// these two. They would only slow the search, whose time is exponential in the number of concurrent operations.
func outermostReads(reads []operation) (kept []operation) {
	byValue := map[int64][]operation{}
	for _, o := range reads {
		byValue[o.value] = append(byValue[o.value], o)
	}
	for _, same := range byValue {
		first := slices.MinFunc(same, func(a, b operation) int { return cmp.Compare(a.returned, b.returned) })
		last := slices.MaxFunc(same, func(a, b operation) int { return cmp.Compare(a.sent, b.sent) })
		kept = append(kept, slices.Compact([]operation{first, last})...)
	}
	return kept
}

// writesFor returns the writes that matter to some reads. It omits those that were overwritten before the first read, and failed
// ones whose value no read has seen.
func (r *register) writesFor(reads []operation) (kept []operation) {
	unexplained, firstRead := map[int64]bool{}, never
	for _, o := range reads {
		unexplained[o.value] = true
		firstRead = min(firstRead, o.sent)
	}
	delete(unexplained, r.initial)
	from, firstFailure := lastBefore(r.writes, firstRead).sent, never
	for _, o := range r.writes {
		isNeeded := o.returned >= from
		if o.returned == never {
			firstFailure = min(firstFailure, o.sent)
			isNeeded = unexplained[o.value]
		}
		if isNeeded {
			kept = append(kept, o)
		}
		delete(unexplained, o.value)
	}
	// The offset of a failed append is unknown, so it explains any end that no acknowledged append has given.
	if r.isEnd && firstFailure != never {
		for value := range unexplained {
			kept = append(kept, operation{sent: firstFailure, returned: never, value: value})
		}
	}
	return kept
}
