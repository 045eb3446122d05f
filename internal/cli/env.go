package cli

import (
	"context"
	"time"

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

// pollWithAdmin is [session.Env.PollWithAdmin] for an admin of this package.
func (e *env) pollWithAdmin(interval, timeout time.Duration, fn func(ctx context.Context, a *admin) (done bool, err error)) error {
	return e.PollWithAdmin(interval, timeout, func(ctx context.Context, a *ops.Admin) (bool, error) { return fn(ctx, &admin{a, e}) })
}
