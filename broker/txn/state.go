package txn

import "fmt"

// State is the state of a transactional id. The values are those of Kafka's records.
// The type transaction describes the transitions. An id is Dead while its tombstone is written. This coordinator never
// enters PrepareEpochFence, which exists because Apache Kafka defines it.
type State int8

// The states. In Ongoing the transaction is open. In a Prepare state its outcome is final. In a Complete state all its
// markers have been written.
const (
	Empty State = iota
	Ongoing
	PrepareCommit
	PrepareAbort
	CompleteCommit
	CompleteAbort
	Dead
	PrepareEpochFence
)

var stateNames = [...]string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence"}

// String is the name as DescribeTransactions and ListTransactions show it.
func (s State) String() string {
	if s < 0 || int(s) >= len(stateNames) {
		return fmt.Sprintf("State(%d)", int8(s))
	}
	return stateNames[s]
}

func (s State) isPrepared() bool  { return s == PrepareCommit || s == PrepareAbort }
func (s State) isCompleted() bool { return s == CompleteCommit || s == CompleteAbort }

// prepareStateFor is the state in which an outcome has been decided and not yet applied.
func prepareStateFor(commit bool) State {
	if commit {
		return PrepareCommit
	}
	return PrepareAbort
}

// completeState returns the Complete state that follows the Prepare state s.
func (s State) completeState() State {
	if s == PrepareCommit {
		return CompleteCommit
	}
	return CompleteAbort
}

// ParseState finds a state by its name.
func ParseState(name string) (State, bool) {
	for i, n := range stateNames {
		if n == name {
			return State(i), true
		}
	}
	return 0, false
}
