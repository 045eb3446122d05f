package syncmap

import (
	"iter"
	"sync"
	"sync/atomic"
)

// Map maps keys to pointers. The zero value is an empty map. Each method is safe for concurrent use. But a sequence of calls,
// such as Get and then Set, is not atomic, so writers that need that must share a lock.
type Map[K comparable, V any] struct {
	entries sync.Map
	count   atomic.Int64
}

// Get returns the value of a key, or nil.
func (m *Map[K, V]) Get(key K) *V {
	found, _ := m.entries.Load(key)
	value, _ := found.(*V)
	return value
}

// Set adds a key or replaces its value.
func (m *Map[K, V]) Set(key K, value *V) {
	if _, replaced := m.entries.Swap(key, value); !replaced {
		m.count.Add(1)
	}
}

// Remove removes a key if it has the given value.
func (m *Map[K, V]) Remove(key K, value *V) {
	if removed := m.entries.CompareAndDelete(key, value); removed {
		m.count.Add(-1)
	}
}

// Len returns the number of keys. It is exact while no change is under way.
func (m *Map[K, V]) Len() int { return int(m.count.Load()) }

// All yields each key at most once, in no order. It may leave out a key that is added or removed during the loop.
func (m *Map[K, V]) All() iter.Seq2[K, *V] {
	return func(yield func(K, *V) bool) {
		m.entries.Range(func(key, value any) bool { return yield(key.(K), value.(*V)) })
	}
}
