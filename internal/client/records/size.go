package records

import (
	"bytes"
	"encoding/binary"
	"slices"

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

// LeastCompressedBytes is like [LeastBatchBytes], for a compressed batch. It compresses the record's contents without their lengths. That
// can change the result a little in either direction, so a hundredth is taken off.
func LeastCompressedBytes(r *kgo.Record, codec kgo.CompressionCodec) int {
	contents := slices.Concat(r.Key, r.Value)
	for _, h := range r.Headers {
		contents = append(append(contents, h.Key...), h.Value...)
	}
	compressor, _ := kgo.DefaultCompressor(codec) // it is nil without compression, and fails only for a codec that does not exist
	if compressor == nil {
		return len(contents)
	}
	compressed, _ := compressor.Compress(new(bytes.Buffer), contents)
	return min(len(compressed), len(contents)) * 99 / 100
}
