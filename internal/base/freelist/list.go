package freelist

import (
	"runtime"
	"sync"
	"weak"
)

// List is a stack of idle objects. Like a sync.Pool, it loses those that stay idle for two garbage collections. The zero value is
// ready, and must not be copied.
type List[T any] struct {
	mu      sync.Mutex        // a leaf
	recent  []T               // the objects that have come since the last collection
	older   weak.Pointer[[]T] // those from before it, which the next collection frees
	isAging bool              // age runs after the next collection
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

func (l *List[T]) age() {
	l.mu.Lock()
	defer l.mu.Unlock()
	idle := l.recent
	l.recent, l.older, l.isAging = nil, weak.Make(&idle), false
}
