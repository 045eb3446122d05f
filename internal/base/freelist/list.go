package freelist

import (
	"runtime"
	"sync"
	"weak"
)

// List is a stack of idle objects. As in a sync.Pool, an object that stays idle for two garbage collections is freed. The zero
// value is ready for use. A List must not be copied.
type List[T any] struct {
	mu      sync.Mutex        // no other lock is taken while it is held
	recent  []T               // the objects that were put since the last garbage collection
	older   weak.Pointer[[]T] // the objects that were put before it; the next collection frees them
	isAging bool              // a call of age is scheduled for after the next collection
}

// Get removes an object from the list. It returns the zero value if there is none.
func (l *List[T]) Get() (object T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	stack := &l.recent
	if len(l.recent) == 0 {
		stack = l.older.Value()
	}
	if stack == nil || len(*stack) == 0 {
		return object
	}
	last := len(*stack) - 1
	object, (*stack)[last] = (*stack)[last], object
	*stack = (*stack)[:last]
	return object
}

// Put adds an object, which the caller must not use afterwards.
func (l *List[T]) Put(object T) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.recent = append(l.recent, object)
	if !l.isAging {
		// Nothing refers to the new pointer, so its cleanup runs after the next collection.
		l.isAging = true
		runtime.AddCleanup(new(*byte), (*List[T]).age, l)
	}
}

// age runs after a garbage collection. It leaves only a weak reference to the idle objects, so that the next collection frees
// those that Get has not taken by then.
func (l *List[T]) age() {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := l.recent
	l.recent, l.older, l.isAging = nil, weak.Make(&idle), false
}
