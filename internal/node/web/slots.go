package web

import (
	"context"
	"sync"
)

// KeyedSemaphore is a semaphore for each key. Its zero value is ready, and any number of goroutines may use it.
type KeyedSemaphore struct {
	mu sync.Mutex         // a leaf
	of map[any]*semaphore // Invariant: each has a user
}

type semaphore struct {
	taken chan struct{}
	users int // goroutines that hold a slot or wait for one; guarded by KeyedSemaphore.mu
}

// Acquire waits for a slot of a comparable key, and returns the function that releases it. It fails if ctx ends first.
// size is the number of slots, and must be the same in all calls for a key.
func (s *KeyedSemaphore) Acquire(ctx context.Context, key any, size int) (release func(), err error) {
	own := s.addUsers(key, size, 1)
	select {
	case own.taken <- struct{}{}:
		return func() {
			<-own.taken
			s.addUsers(key, size, -1)
		}, nil
	case <-ctx.Done():
		s.addUsers(key, size, -1)
		return nil, ctx.Err()
	}
}

func (s *KeyedSemaphore) addUsers(key any, size, n int) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[any]*semaphore{}
	}
	own := s.of[key]
	if own == nil {
		own = &semaphore{taken: make(chan struct{}, size)}
		s.of[key] = own
	}
	own.users += n
	if own.users == 0 {
		delete(s.of, key)
	}
	return own
}
