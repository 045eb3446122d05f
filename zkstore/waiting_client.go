package zkstore

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A command can wait long for ZooKeeper. Whether it is still executed then depends on whether its client is still connected.

// clientCheckInterval is how often a command that waits asks its [metadata.WaitingClient].
const clientCheckInterval = 100 * time.Millisecond

// whileClientWaits returns the context for a command of the controller. It outlasts the deadline of ctx for as long as the command's
// client is connected. It is ctx itself if that has no waiting client, or has ended already.
//
// An election in the ensemble, or a server that hangs, can take longer than the timeout in a request such as CreateTopics. Apache
// Kafka does not count the wait for ZooKeeper against that timeout, so its clients succeed afterwards. They do not retry
// REQUEST_TIMED_OUT, which would therefore reach the application.
//
// If only this broker is cut off, the others elect a new controller. A client keeps asking the old one until it gets
// NOT_CONTROLLER, and would use up its retries here. So the context ends with that error as its cause, as soon as the broker knows
// that it is fenced.
func (s *Store) whileClientWaits(ctx context.Context) (context.Context, context.CancelFunc) {
	client, ok := metadata.WaitingClientOf(ctx)
	if !ok || ctx.Err() != nil {
		return ctx, func() {}
	}
	extended, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	go func() {
		for pace.Sleep(extended, clientCheckInterval) == nil {
			isLate := errors.Is(ctx.Err(), context.DeadlineExceeded)
			switch {
			case !s.currentSession.Load().isConnected() && client.IsAtFencedBroker():
				cancel(protocol.ErrNotController)
			case errors.Is(ctx.Err(), context.Canceled), isLate && client.HasLeft():
				cancel(context.Cause(ctx))
			}
		}
	}()
	return extended, func() { cancel(nil) }
}

// errObsolete says that a command is not executed; see newObsoleteCheck.
var errObsolete = errors.New("the client has disconnected while its change waited for the connection to ZooKeeper")

// stallTime is the wait after which ZooKeeper counts as out, although the connection to it has not ended.
const stallTime = time.Second

// newObsoleteCheck is called at the start of a command that any broker may write. The function that it returns reports whether
// the command has met an outage of ZooKeeper, and its client has left.
//
// Such a command must not be written any more. Its client may have repeated it at another broker, and undone it since. For example,
// a grant would otherwise come back after its revocation.
func (s *Store) newObsoleteCheck(ctx context.Context) (isObsolete func() bool) {
	began, connects := time.Now(), s.opts.events.connects.Load()
	client, hasClient := metadata.WaitingClientOf(ctx)
	return func() bool {
		hasLostConnection := s.opts.events.connects.Load() != connects || !s.currentSession.Load().isConnected()
		hasMetOutage := hasLostConnection || time.Since(began) > stallTime
		return hasMetOutage && hasClient && client.HasLeft()
	}
}
