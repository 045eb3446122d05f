package zkstore

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A command can wait long for ZooKeeper. Whether it is still executed then depends on whether its client is still connected.

// disconnectCheckInterval is how often a command that is past its deadline looks whether its client has left.
const disconnectCheckInterval = 100 * time.Millisecond

// whileClientWaits returns a context that outlasts the deadline of ctx for as long as the command's client is connected. It is ctx
// itself if that has no such client, or has ended already.
//
// An election in the ensemble, or a server that hangs, can take longer than the timeout in a request such as CreateTopics. Apache
// Kafka does not count the wait for ZooKeeper against that timeout. So its clients succeed afterwards, or give up the connection and
// retry. They do not retry REQUEST_TIMED_OUT, which would therefore reach the application.
func whileClientWaits(ctx context.Context) (context.Context, context.CancelFunc) {
	isAbandoned := metadata.AbandonedCheckOf(ctx)
	if isAbandoned == nil || ctx.Err() != nil {
		return ctx, func() {}
	}
	extended, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer cancel()
		for errors.Is(ctx.Err(), context.DeadlineExceeded) && extended.Err() == nil && !isAbandoned() {
			_ = pace.Sleep(extended, disconnectCheckInterval)
		}
	})
	return extended, func() {
		stop()
		cancel()
	}
}

// errObsolete says that a command is not executed; see newObsoleteCheck.
var errObsolete = errors.New("the client has disconnected while its change waited for the connection to ZooKeeper")

// newObsoleteCheck is called at the start of a command that any broker may write. The function that it returns reports whether
// the command has met an outage of ZooKeeper, and its client has left.
//
// Such a command must not be written any more. Its client may have repeated it at another broker, and undone it since. For example,
// a grant would otherwise come back after its revocation.
func (s *Store) newObsoleteCheck(ctx context.Context) (isObsolete func() bool) {
	connects, isAbandoned := s.opts.events.connects.Load(), metadata.AbandonedCheckOf(ctx)
	return func() bool {
		hasMetOutage := s.opts.events.connects.Load() != connects || !s.currentSession.Load().isConnected()
		return hasMetOutage && isAbandoned != nil && isAbandoned()
	}
}
