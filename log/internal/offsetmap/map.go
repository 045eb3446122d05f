// Package offsetmap maps record keys to their newest offsets, in bounded memory. A pass of compaction fills one [Map],
// and then drops the records that it shows to be outdated. A Map is not safe for concurrent use.
package offsetmap

import (
	"encoding/binary"
	"math/bits"

	"github.com/dchest/siphash"
)

// Map knows the newest offset of each key in the dirty part of a log.
//
// The map is split by hash into parts that grow independently. That keeps memory use proportional to the number of keys,
// and growing needs only a little extra memory at a time. The total never exceeds the configured limit. Keys are stored as
// 128-bit hashes, so an entry takes 24 bytes including its offset.
type Map struct {
	seed         [16]byte
	maxKeys      int // number of slots times the load factor, as in Apache Kafka
	maxPartSlots int
	keyCount     int
	latestOffset int64 // newest offset whose key, if it has one, is in the map; -1 if none
	parts        [offsetMapParts]offsetMapPart
}

// SlotSize is the number of bytes that one key takes.
const SlotSize = 24

const (
	offsetMapParts     = 64 // the 6 highest bits of a key's hash select the part
	offsetMapPartBits  = 6
	offsetMapFirstSize = 16 // initial number of slots in a part
)

// offsetMapPart is a hash table with linear probing. A slot stores its offset plus one, so that 0 can mark an empty slot.
type offsetMapPart struct {
	slots    []offsetMapSlot
	keyCount int
}

type offsetMapSlot struct {
	hash          keyHash
	offsetPlusOne int64
}

// New returns an empty map that will take at most maxSize bytes and fill at most
// loadFactor of its slots.
func New(maxSize int64, loadFactor float64, seed [16]byte) *Map {
	partSlots := int(max(maxSize/SlotSize/offsetMapParts, 2))
	return &Map{
		seed:         seed,
		maxPartSlots: partSlots,
		maxKeys:      max(int(float64(partSlots*offsetMapParts)*loadFactor), 1),
		latestOffset: -1,
	}
}

// keyHash is the hash by which compaction identifies a record key.
type keyHash struct{ hi, lo uint64 }

// hashOf computes SipHash-2-4, whose collisions cannot be found without the seed. Compaction treats two keys with the same hash as one, and
// drops the older record, so a producer must not be able to construct such a pair. With MD5, which Apache Kafka uses, it can.
func (m *Map) hashOf(key []byte) (h keyHash) {
	h.lo, h.hi = siphash.Hash128(binary.LittleEndian.Uint64(m.seed[:8]), binary.LittleEndian.Uint64(m.seed[8:]), key)
	return h
}

// Put records that key occurs at offset. Offsets must be passed in increasing order. If the map is full, Put records
// nothing and returns false.
func (m *Map) Put(key []byte, offset int64) bool {
	if m.keyCount >= m.maxKeys {
		return false // even if the key is already in the map, as in Apache Kafka
	}
	hash := m.hashOf(key)
	part := &m.parts[hash.hi>>(64-offsetMapPartBits)]
	if len(part.slots) == 0 || part.keyCount >= len(part.slots)-len(part.slots)/8 {
		part.grow(m.maxPartSlots)
	}
	slot := part.find(hash)
	if slot.offsetPlusOne == 0 {
		// Always leave one slot empty, so that the probe loop in find terminates.
		if part.keyCount >= len(part.slots)-1 {
			return false
		}
		slot.hash = hash
		part.keyCount++
		m.keyCount++
	}
	slot.offsetPlusOne = offset + 1
	m.latestOffset = max(m.latestOffset, offset)
	return true
}

// Get returns the newest offset of the key, or -1.
func (m *Map) Get(key []byte) int64 {
	hash := m.hashOf(key)
	part := &m.parts[hash.hi>>(64-offsetMapPartBits)]
	if len(part.slots) == 0 {
		return -1
	}
	return part.find(hash).offsetPlusOne - 1
}

// Len returns the number of keys.
func (m *Map) Len() int { return m.keyCount }

// Utilization returns how full the map is, from 0 to 1.
func (m *Map) Utilization() float64 { return float64(m.keyCount) / float64(m.maxKeys) }

// LatestOffset returns the highest offset that the map covers, or -1.
func (m *Map) LatestOffset() int64 { return m.latestOffset }

// RaiseLatest records that the map covers the log up to and including offset.
func (m *Map) RaiseLatest(offset int64) { m.latestOffset = max(m.latestOffset, offset) }

// find returns the slot of the hash, or the empty one where it belongs.
func (p *offsetMapPart) find(hash keyHash) *offsetMapSlot {
	// Map the low word of the hash to a slot by multiplication, which works for any number of slots.
	i, _ := bits.Mul64(hash.lo, uint64(len(p.slots)))
	for {
		slot := &p.slots[i]
		if slot.offsetPlusOne == 0 || slot.hash == hash {
			return slot
		}
		i++
		if i == uint64(len(p.slots)) {
			i = 0
		}
	}
}

func (p *offsetMapPart) grow(maxSlots int) {
	size := min(max(2*len(p.slots), offsetMapFirstSize), maxSlots)
	if size == len(p.slots) {
		return
	}
	old := p.slots
	p.slots = make([]offsetMapSlot, size)
	for _, slot := range old {
		if slot.offsetPlusOne != 0 {
			*p.find(slot.hash) = slot
		}
	}
}
