package protocol

import (
	"errors"
	"fmt"
	"unsafe"

	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// ErrRequestMemory means that a decoded request would need more memory than the caller allowed.
var ErrRequestMemory = errors.New("decoded request exceeds the admitted memory")

// ProduceRequest is the request of API key 0, v0-v13 (KIP-98, KIP-467, KIP-516). Names, ids and records are views into the
// decoded body and are valid as long as the body is.
//
// A ProduceRequest can be reused for many bodies. It keeps its topic and partition slices, so after the first few requests
// decoding allocates nothing.
type ProduceRequest struct {
	Version         int16
	TransactionalID []byte // nil if null or below v3
	Acks            int16
	TimeoutMs       int32
	Topics          []ProduceTopic

	partitions []ProducePartition // the partitions of all topics; each ProduceTopic.Partitions is a part of it
}

// ProduceTopic is one topic of a ProduceRequest. From v13 on it has an id and no name. To look up a topic by name without
// allocating, index a map with string(t.Name).
type ProduceTopic struct {
	Name       []byte
	ID         UUID
	Partitions []ProducePartition

	count int
}

// ProducePartition is one partition's records.
type ProducePartition struct {
	Index   int32
	Records []byte // nil if null, which Apache's decoder accepts too
}

// keepElements limits the memory that a reused request retains: a slice with a larger capacity is not kept for the next
// Decode.
const keepElements = 1024

// Decode reads a request body into r. It rejects the same bodies as schema.Check, and the error includes the byte position. Bytes
// after the last field are ignored, as in Apache Kafka.
//
// A small body can need much memory: the smallest topic takes 3 bytes on the wire, but 72 in memory. So Decode returns
// ErrRequestMemory if the topics and partitions need more than memoryMax bytes (0: no limit). Because slices grow in steps, the
// actual allocation can be twice that limit.
func (r *ProduceRequest) Decode(version int16, body []byte, memoryMax int) (err error) {
	defer fault.Recover(&err)
	r.reset(version)
	b := NewReader(body)
	flexible := version >= 9
	if version < 0 || version > 13 {
		return fmt.Errorf("decode Produce v%d request: %w", version, ErrUnsupportedVersion)
	}
	budget := newDecodeBudget(memoryMax)
	if version >= 3 {
		r.TransactionalID = b.NullableString(flexible)
	}
	r.Acks = b.Int16()
	r.TimeoutMs = b.Int32()
	for range b.ArrayLength(flexible, 1) {
		if b.err != nil || !budget.take(int(unsafe.Sizeof(ProduceTopic{}))) {
			break
		}
		var t ProduceTopic
		if version >= 13 {
			t.ID = b.UUID()
		} else {
			t.Name = b.String(flexible)
		}
		t.count = b.ArrayLength(flexible, 1)
		for range t.count {
			if b.err != nil || !budget.take(int(unsafe.Sizeof(ProducePartition{}))) {
				break
			}
			p := ProducePartition{Index: b.Int32(), Records: b.NullableBytes(flexible)}
			if flexible {
				b.SkipTags()
			}
			r.partitions = append(r.partitions, p)
		}
		if flexible {
			b.SkipTags()
		}
		r.Topics = append(r.Topics, t)
	}
	if flexible {
		b.SkipTags()
	}
	if err := budget.err(&b); err != nil {
		at := b.at
		r.reset(version)
		return fmt.Errorf("decode Produce v%d request at byte %d: %w", version, at, err)
	}
	// Give each topic its part of r.partitions only now, because the appends above may have moved that slice.
	rest := r.partitions
	for i := range r.Topics {
		t := &r.Topics[i]
		t.Partitions, rest = rest[:t.count:t.count], rest[t.count:]
	}
	return nil
}

// Reset drops all references to the body. Call it before the body's buffer goes back to its pool. Slices with room for
// more than 1024 elements are dropped too.
func (r *ProduceRequest) Reset() { r.reset(0) }

func (r *ProduceRequest) reset(version int16) {
	topics, partitions := r.Topics, r.partitions
	clear(topics)
	clear(partitions)
	if cap(topics) > keepElements {
		topics = nil
	}
	if cap(partitions) > keepElements {
		partitions = nil
	}
	*r = ProduceRequest{Version: version, Topics: topics[:0], partitions: partitions[:0]}
}

// decodeBudget counts down the memory that a decoder may still use for topics and partitions.
type decodeBudget struct {
	limited bool
	left    int
	spent   bool
}

func newDecodeBudget(memoryMax int) decodeBudget {
	return decodeBudget{limited: memoryMax > 0, left: memoryMax}
}

func (m *decodeBudget) take(n int) bool {
	if m.limited {
		m.left -= n
		if m.left < 0 {
			m.spent = true
		}
	}
	return !m.spent
}

func (m *decodeBudget) err(b *Reader) error {
	if m.spent {
		return ErrRequestMemory
	}
	return b.err
}
