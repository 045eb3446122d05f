package produce

import (
	"errors"
	"fmt"
	"slices"
	"unsafe"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/protocol"
)

// decode decodes the request into p.req, whose slices then point into the request's body. A large request first waits until memory has
// been reserved for its topics and partitions. isLarge reports whether memory was reserved.
func (p *produce) decode() (isLarge bool, _ error) {
	r := p.r
	// Most requests fit into the small amount that may be decoded without a reservation.
	err := p.req.Decode(r.Version, r.Body, network.SmallDecodeBytes)
	if err == nil {
		return r.ReserveElements(p.countElements())
	}
	if !errors.Is(err, protocol.ErrRequestMemory) {
		return false, err
	}
	// This request does not fit. We count its elements without allocating, reserve their memory, and then decode it again.
	elements, nameBytes, err := countEncodedElements(r.Version, r.Body)
	if err != nil {
		return false, fmt.Errorf("decode Produce v%d request: %w", r.Version, err)
	}
	isLarge, err = r.ReserveElements(elements, nameBytes)
	if err != nil {
		return false, err
	}
	p.resp.Partitions = slices.Grow(p.resp.Partitions, elements) // growing by append would allocate five times as much
	const largestElement = int(unsafe.Sizeof(protocol.ProduceTopic{}))
	return isLarge, p.req.Decode(r.Version, r.Body, elements*largestElement)
}

// countElements returns how many topics and partitions the request has, and the size of its topic names.
func (p *produce) countElements() (elements, nameBytes int) {
	for i := range p.req.Topics {
		elements += 1 + len(p.req.Topics[i].Partitions)
		nameBytes += len(p.req.Topics[i].Name)
	}
	return elements, nameBytes
}

// countEncodedElements is like countElements, for a body that has not been decoded. It allocates nothing.
func countEncodedElements(version int16, body []byte) (elements, nameBytes int, _ error) {
	b, flexible := protocol.NewReader(body), version >= 9
	if version >= 3 {
		b.NullableString(flexible) // the transactional id
	}
	b.Int16() // acks
	b.Int32() // the timeout
	for topics := b.ArrayLength(flexible, 1); topics > 0 && b.Err() == nil; topics-- {
		if version >= 13 {
			b.UUID()
		} else {
			nameBytes += len(b.String(flexible))
		}
		partitions := b.ArrayLength(flexible, 1)
		elements += 1 + partitions
		for ; partitions > 0 && b.Err() == nil; partitions-- {
			b.Int32()
			b.NullableBytes(flexible)
			if flexible {
				b.SkipTags()
			}
		}
		if flexible {
			b.SkipTags()
		}
	}
	return elements, nameBytes, b.Err()
}
