package records

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// DefaultBatchBytes is the largest batch that the client library writes by default.
	DefaultBatchBytes = 1_000_012
	// MaxBatchBytes is the largest batch that fits in a request of the size that brokers accept by default.
	MaxBatchBytes = 100<<20 - 1<<10
)

// BatchBytes returns an upper bound, a few bytes too high, for the size of an uncompressed batch that holds only r.
func BatchBytes(r *kgo.Record) int {
	const overhead = 90 // the header of a batch, and the lengths and deltas of a record
	size := overhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 2*binary.MaxVarintLen32
	}
	return size
}

// LeastBatchBytes is like [BatchBytes], but a lower bound.
func LeastBatchBytes(r *kgo.Record) int {
	const overhead = 68
	size := overhead + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		size += len(h.Key) + len(h.Value) + 2
	}
	return size
}
