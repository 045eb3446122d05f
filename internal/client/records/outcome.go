package records

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Outcome says how the transaction of a record has ended.
type Outcome string

// The outcomes, as the output shows them.
const (
	Committed Outcome = "" // also a record outside of transactions
	Aborted   Outcome = "aborted"
	Unknown   Outcome = "unknown" // the record was above the last stable offset, or its reader has not asked
)

type outcomeKey struct{}

// The Context of a record carries its outcome, so each copy of the record has it too.
var (
	inCommitted = context.WithValue(context.Background(), outcomeKey{}, Committed)
	inAborted   = context.WithValue(context.Background(), outcomeKey{}, Aborted)
)

// OutcomeOf returns the outcome of a consumed record. That of a transactional one is Unknown until the record is marked.
func OutcomeOf(r *kgo.Record) Outcome {
	if !r.Attrs.IsTransactional() {
		return Committed
	}
	if r.Context != nil {
		if outcome, isMarked := r.Context.Value(outcomeKey{}).(Outcome); isMarked {
			return outcome
		}
	}
	return Unknown
}

// MarkCommitted marks a record that a consumer of committed records has got.
func MarkCommitted(r *kgo.Record) { r.Context = inCommitted }

// Mark gives a record the outcome of the chunk's batch with this base offset.
func (c *Chunk) Mark(r *kgo.Record, baseOffset int64) {
	switch _, isAborted := slices.BinarySearch(c.aborted, baseOffset); {
	case isAborted:
		r.Context = inAborted
	case c.isStable:
		r.Context = inCommitted
	default:
		r.Context = nil
	}
}
