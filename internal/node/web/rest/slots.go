package rest

import (
	"context"
	"sync"
)

// keyedSemaphore is a semaphore for each key. Any number of goroutines may use it.
type keyedSemaphore struct {
	size int // slots of each key; constant

	mu sync.Mutex         // a leaf
	of map[any]*semaphore // Invariant: each has a user
}

type semaphore struct {
	taken chan struct{}
	users int // goroutines that hold a slot or wait for one; guarded by keyedSemaphore.mu
}

// acquire waits for a slot of a comparable key, and returns the function that releases it. It fails if ctx ends first.
func (s *keyedSemaphore) acquire(ctx context.Context, key any) (release func(), err error) {
	own := s.addUsers(key, 1)
	select {
	case own.taken <- struct{}{}:
		return func() {
			<-own.taken
			s.addUsers(key, -1)
		}, nil
	case <-ctx.Done():
		s.addUsers(key, -1)
		return nil, ctx.Err()
	}
}

func (s *keyedSemaphore) addUsers(key any, n int) *semaphore {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.of == nil {
		s.of = map[any]*semaphore{}
	}
	own := s.of[key]
	if own == nil {
		own = &semaphore{taken: make(chan struct{}, s.size)}
		s.of[key] = own
	}
	own.users += n
	if own.users == 0 {
		delete(s.of, key)
	}
	return own
}
