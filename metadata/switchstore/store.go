package switchstore

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Source is the store that serves before the change.
type Source interface {
	metadata.QuorumStore
	// AwaitController returns nil once a controller is active, and an error if ctx ends first.
	AwaitController(ctx context.Context) error
}

// Store implements [metadata.QuorumStore]. Retire, Continue and Close must not be called at the same time. All other methods
// may be called from any goroutine.
type Store struct {
	publisher   *metadata.Publisher
	first       Source
	unsubscribe func() // from the first store

	retired    context.Context // ends when the first store stops serving
	retire     context.CancelFunc
	closeFirst func() error

	second    metadata.QuorumStore // read after continued is closed
	continued chan struct{}
	closed    chan struct{}
	closeOnce sync.Once
}

// New returns a Store that first serves. The Store closes first.
func New(first Source) *Store {
	s := &Store{publisher: metadata.NewPublisher(first.Image()), first: first, closeFirst: sync.OnceValue(first.Close),
		continued: make(chan struct{}), closed: make(chan struct{})}
	s.retired, s.retire = context.WithCancel(context.Background())
	s.unsubscribe = first.Subscribe(s.publish)
	return s
}

// publish passes an image on. The first delta of a subscription begins at an empty image, so it is replaced.
func (s *Store) publish(delta *metadata.Delta, image *metadata.Image) {
	if current := s.publisher.Image(); delta.Before != current {
		delta = metadata.Diff(current, image)
	}
	s.publisher.Publish(delta, image)
}

// Retire closes the first store. When it returns, the image does not change until Continue is called.
func (s *Store) Retire() error {
	s.retire()
	err := s.closeFirst()
	s.unsubscribe() // a command that the store has begun may still publish
	return err
}

// Continue lets second serve. It is called once, after Retire. It returns an error if the image of second cannot follow the
// current image. Otherwise the Store closes second.
func (s *Store) Continue(second metadata.QuorumStore) error {
	last, next := s.Image(), second.Image()
	switch {
	case s.retired.Err() == nil:
		return errors.New("the first metadata store still serves")
	case next.ClusterID() != last.ClusterID():
		return fmt.Errorf("the new metadata belongs to cluster %s, not to %s", next.ClusterID(), last.ClusterID())
	case next.Version() <= last.Version() || next.ControllerEpoch() < last.ControllerEpoch():
		return fmt.Errorf("the new metadata has version %d of controller epoch %d, and this broker already has version %d of epoch %d",
			next.Version(), next.ControllerEpoch(), last.Version(), last.ControllerEpoch())
	}
	second.Subscribe(s.publish)
	s.second = second
	close(s.continued)
	return nil
}

// Current returns the second store once it serves, and the first store until then. It is for methods that only one of them
// has.
func (s *Store) Current() metadata.QuorumStore {
	if isClosed(s.continued) {
		return s.second
	}
	return s.first
}

// Serving returns Current, for [metadata.Serving].
func (s *Store) Serving() metadata.Store { return s.Current() }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Image implements metadata.Store.
func (s *Store) Image() *metadata.Image { return s.publisher.Image() }

// Supports implements metadata.Store. It asks the store that serves now.
func (s *Store) Supports(c metadata.Capability) error { return s.Current().Supports(c) }

// Budget returns the budget of the current store; see [metadata.BudgetOf].
func (s *Store) Budget() metadata.Budget { return metadata.BudgetOf(s.Current()) }

// Subscribe implements metadata.Store.
func (s *Store) Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func()) {
	return s.publisher.Subscribe(fn)
}

// Close implements metadata.Store.
func (s *Store) Close() error {
	s.closeOnce.Do(func() { close(s.closed) })
	err := s.Retire()
	if isClosed(s.continued) {
		err = errors.Join(err, s.second.Close())
	}
	return err
}

// waitLimit limits how long a command waits for a store with a controller, even if the caller sets no deadline.
const waitLimit = 30 * time.Second

// runOnOneStore executes a command on one of the two stores, never on both.
func runOnOneStore[Out any](ctx context.Context, s *Store, command func(context.Context, metadata.QuorumStore) (Out, error)) (nothing Out, err error) {
	if isClosed(s.continued) {
		return command(ctx, s.second)
	}
	waiting, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	if s.awaitFirstStoreController(waiting) {
		ctx, cancel := s.contextUntilRetired(ctx)
		defer cancel()
		out, err := command(ctx, s.first)
		switch {
		case err == nil || s.retired.Err() == nil:
			return out, err
		case isClosed(s.closed):
			return nothing, metadata.ErrClosed
		}
		return nothing, protocol.ErrRequestTimedOut
	}
	select {
	case <-s.continued:
		return command(ctx, s.second)
	case <-s.closed:
		return nothing, metadata.ErrClosed
	case <-waiting.Done():
		return nothing, protocol.ErrRequestTimedOut
	}
}

// awaitFirstStoreController waits until the first store has a controller. It returns false if the store is retired, or if ctx ends.
func (s *Store) awaitFirstStoreController(ctx context.Context) bool {
	ctx, cancel := s.contextUntilRetired(ctx)
	defer cancel()
	return s.first.AwaitController(ctx) == nil && s.retired.Err() == nil
}

// contextUntilRetired returns a context that also ends when the first store is retired.
func (s *Store) contextUntilRetired(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(s.retired, cancel)
	return ctx, func() { stop(); cancel() }
}

// runWithoutResult is runOnOneStore for a command that returns only an error.
func (s *Store) runWithoutResult(ctx context.Context, command func(context.Context, metadata.QuorumStore) error) error {
	_, err := runOnOneStore(ctx, s, func(ctx context.Context, store metadata.QuorumStore) (struct{}, error) {
		return struct{}{}, command(ctx, store)
	})
	return err
}
