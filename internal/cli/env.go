package cli

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Streams connect a command to its process: the standard streams and the environment variables.
type Streams = session.Streams

// env is the session of one administration command.
type env struct {
	*session.Env
	output string // table or json

	execute, validateOnly bool  // the flags of a command that changes something; see [command]
	allowedError          error // is no failure of a plan, because of a flag such as --if-exists
}

func newEnv(s Streams) *env { return &env{Env: session.NewEnv(s)} }

// admin is an env with its connection to the cluster.
type admin struct {
	*ops.Admin
	*env
}

// withAdmin is [session.Env.WithAdmin] for an admin of this package.
func (e *env) withAdmin(fn func(ctx context.Context, a *admin) error) error {
	return e.WithAdmin(func(ctx context.Context, a *ops.Admin) error { return fn(ctx, &admin{a, e}) })
}

// withQueuingAdmin is withAdmin for a command whose calls have [ops.QueuedTimeout], because they wait for each other at the controller.
// The client library would otherwise close a connection after --timeout without a response, and fail all calls on it.
func (e *env) withQueuingAdmin(fn func(ctx context.Context, a *admin) error) error {
	const longest = 15 * time.Minute // that the library accepts
	once := func(ctx context.Context, a *ops.Admin) (bool, error) { return true, fn(ctx, &admin{a, e}) }
	return e.PollWithAdmin(0, 0, once, kgo.RequestTimeoutOverhead(min(max(ops.QueuedTimeout(e.Timeout), time.Second), longest)))
}

// stepContext gives one step of a long command its own --timeout.
func (a *admin) stepContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(a.Ctx, a.Timeout)
}

// pollWithAdmin is [session.Env.PollWithAdmin] for an admin of this package.
func (e *env) pollWithAdmin(interval, timeout time.Duration, fn func(ctx context.Context, a *admin) (done bool, err error)) error {
	return e.PollWithAdmin(interval, timeout, func(ctx context.Context, a *ops.Admin) (bool, error) { return fn(ctx, &admin{a, e}) })
}
