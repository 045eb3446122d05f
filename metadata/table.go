package metadata

import (
	"encoding/binary"
	"hash/maphash"
	"iter"
	"math/bits"

	"github.com/barnabas-broker/barnabas/protocol"
)

// persistentMap is a persistent hash table of pointers: a change copies one shard and the list of shards, and leaves the old table
// as it was. Shards are open-addressed arrays of pointers, at most three quarters full, so an entry costs somewhat more than
// eight bytes. Keys are stored in the entries themselves.
//
// Within one [Draft] shards are copied at most once: a shard that carries the draft's token
// is the draft's own and is written in place.
//
// The changes are functions and not methods, because Go compiles the methods of a generic type again in each package that
// can reach the type. For the tables of an Image, that is about forty packages.
type persistentMap[K comparable, T any] struct {
	kind   *persistentMapFuncs[K, T]
	shards []*tableShard[T] // the length is a power of two; nil shards are empty
	owner  *draftToken      // the draft that may modify the shards slice in place
	count  int
}

type tableShard[T any] struct {
	slots []*T // the length is a power of two
	count int
	owner *draftToken
}

// persistentMapFuncs holds the functions that a table shares with all its later versions.
type persistentMapFuncs[K comparable, T any] struct {
	key  func(*T) K
	hash func(K) uint64
}

// draftToken is the identity of a draft; it is not empty so that each has its own address.
type draftToken struct{ _ byte }

const (
	tableShardTarget  = 64 // mean entries per shard at which the number of shards doubles
	tableShardMinimum = 4  // slots of the smallest shard
)

// tableSeed is the same for all tables of the process. No result depends on its value.
var tableSeed = maphash.MakeSeed()

func hashString(s string) uint64 { return maphash.String(tableSeed, s) }

// hashUUID mixes both halves of an id. That is enough because the controller chooses ids at random.
func hashUUID(id protocol.UUID) uint64 {
	h := binary.LittleEndian.Uint64(id[8:]) ^ bits.RotateLeft64(binary.LittleEndian.Uint64(id[:]), 29)
	h *= 0x9e3779b97f4a7c15
	return h ^ h>>32
}

func hashComparable[K comparable](k K) uint64 { return maphash.Comparable(tableSeed, k) }

func newPersistentMap[K comparable, T any](key func(*T) K, hash func(K) uint64) persistentMap[K, T] {
	return persistentMap[K, T]{kind: &persistentMapFuncs[K, T]{key: key, hash: hash}}
}

// get returns the entry of key k, or nil.
func (t *persistentMap[K, T]) get(k K) *T {
	if t.count == 0 {
		return nil
	}
	h := t.kind.hash(k)
	shard := t.shards[h&uint64(len(t.shards)-1)]
	if shard == nil {
		return nil
	}
	mask := uint64(len(shard.slots) - 1)
	for i := h >> 32 & mask; ; i = (i + 1) & mask {
		entry := shard.slots[i]
		if entry == nil || t.kind.key(entry) == k {
			return entry
		}
	}
}

// all yields every entry in no order.
func (t *persistentMap[K, T]) all() iter.Seq[*T] {
	return func(yield func(*T) bool) {
		for _, shard := range t.shards {
			if shard == nil {
				continue
			}
			for _, entry := range shard.slots {
				if entry != nil && !yield(entry) {
					return
				}
			}
		}
	}
}

// putEntry adds the entry, or replaces the entry with the same key. It modifies only memory that the draft owns, see writableShard.
func putEntry[K comparable, T any](t *persistentMap[K, T], entry *T, draft *draftToken) {
	k := t.kind.key(entry)
	h := t.kind.hash(k)
	shard := writableShard(t, h, draft)
	if 4*(shard.count+1) > 3*len(shard.slots) {
		growShard(t, shard)
	}
	mask := uint64(len(shard.slots) - 1)
	for i := h >> 32 & mask; ; i = (i + 1) & mask {
		if shard.slots[i] == nil {
			shard.slots[i] = entry
			shard.count++
			t.count++
			break
		}
		if t.kind.key(shard.slots[i]) == k {
			shard.slots[i] = entry
			return
		}
	}
	if t.count > tableShardTarget*len(t.shards) {
		doubleShards(t, draft)
	}
}

// removeEntry removes the entry with key k. It modifies only memory that the draft owns, see writableShard.
func removeEntry[K comparable, T any](t *persistentMap[K, T], k K, draft *draftToken) {
	if t.get(k) == nil {
		return
	}
	h := t.kind.hash(k)
	shard := writableShard(t, h, draft)
	mask := uint64(len(shard.slots) - 1)
	i := h >> 32 & mask
	for t.kind.key(shard.slots[i]) != k {
		i = (i + 1) & mask
	}
	// Later entries of the same run move into the hole if their probe sequence passes it. Otherwise get would stop at the
	// hole and miss them.
	for j := i; ; {
		j = (j + 1) & mask
		entry := shard.slots[j]
		if entry == nil {
			break
		}
		home := t.kind.hash(t.kind.key(entry)) >> 32 & mask
		if (j-home)&mask >= (j-i)&mask {
			shard.slots[i] = entry
			i = j
		}
	}
	shard.slots[i] = nil
	shard.count--
	t.count--
}

// writableShard returns the shard for hash h. It copies the shard first if it does not belong to the draft, so that the draft may
// write to it.
func writableShard[K comparable, T any](t *persistentMap[K, T], h uint64, draft *draftToken) *tableShard[T] {
	if len(t.shards) == 0 {
		t.shards, t.owner = make([]*tableShard[T], 1), draft
	}
	if t.owner != draft {
		t.shards = append([]*tableShard[T](nil), t.shards...)
		t.owner = draft
	}
	at := h & uint64(len(t.shards)-1)
	shard := t.shards[at]
	switch {
	case shard == nil:
		shard = &tableShard[T]{slots: make([]*T, tableShardMinimum), owner: draft}
		t.shards[at] = shard
	case shard.owner != draft:
		shard = &tableShard[T]{slots: append([]*T(nil), shard.slots...), count: shard.count, owner: draft}
		t.shards[at] = shard
	}
	return shard
}

func growShard[K comparable, T any](t *persistentMap[K, T], shard *tableShard[T]) {
	old := shard.slots
	shard.slots = make([]*T, 2*len(old))
	for _, entry := range old {
		if entry != nil {
			insertNew(t, shard, entry)
		}
	}
}

// insertNew inserts a new entry into a shard that has room for it.
func insertNew[K comparable, T any](t *persistentMap[K, T], shard *tableShard[T], entry *T) {
	mask := uint64(len(shard.slots) - 1)
	i := t.kind.hash(t.kind.key(entry)) >> 32 & mask
	for shard.slots[i] != nil {
		i = (i + 1) & mask
	}
	shard.slots[i] = entry
}

// doubleShards doubles the number of shards.
func doubleShards[K comparable, T any](t *persistentMap[K, T], draft *draftToken) {
	old := t.shards
	t.shards = make([]*tableShard[T], 2*len(old))
	t.owner = draft
	for _, shard := range old {
		if shard == nil {
			continue
		}
		for _, entry := range shard.slots {
			if entry == nil {
				continue
			}
			at := t.kind.hash(t.kind.key(entry)) & uint64(len(t.shards)-1)
			to := t.shards[at]
			if to == nil {
				to = &tableShard[T]{slots: make([]*T, tableShardMinimum), owner: draft}
				t.shards[at] = to
			}
			if 4*(to.count+1) > 3*len(to.slots) {
				growShard(t, to)
			}
			insertNew(t, to, entry)
			to.count++
		}
	}
}
