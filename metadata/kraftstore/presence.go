package kraftstore

import "context"

// AwaitController returns nil once an active controller serves this broker. It returns an error if ctx ends first.
func (s *Store) AwaitController(ctx context.Context) error {
	return s.quorum.awaitController(ctx, true)
}

// AwaitNoController returns nil once no active controller serves this broker. It returns an error if ctx ends first.
func (s *Store) AwaitNoController(ctx context.Context) error {
	return s.quorum.awaitController(ctx, false)
}

// Committed returns how much of the log this broker knows to be committed: the epoch of the last such record, and the offset
// after it. After Close, it covers every image that the store has published.
func (s *Store) Committed() (epoch int32, end int64) {
	at := s.committed.Load()
	return at.epoch, at.offset
}

// awaitController waits until a controller is active, or until none is.
func (q *controllerTracker) awaitController(ctx context.Context, active bool) error {
	for {
		q.mu.Lock()
		is, changed := q.active != "", q.changed
		q.mu.Unlock()
		if is == active {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// contextWhileActive returns a context that also ends when no controller is active. It is for queries that this broker can serve
// from its own image, so that operators can look at a cluster whose controllers are down.
func (q *controllerTracker) contextWhileActive(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		_ = q.awaitController(ctx, false)
		cancel()
	}()
	return ctx, cancel
}
