package datadir

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Env is what the data directories of a node, and all logs in them, get from the node. log.ManagerOptions describes the first fields.
type Env struct {
	FS                   vfs.FS
	Logger               *slog.Logger
	Now, ExpiryTime      func() time.Time
	Rand                 func(n int64) int64
	BootID               string
	Overdue, DelayWindow time.Duration
	NoBackground         bool
	SharedSyncFrom       int        // if it is not 0, it replaces the number of logs from which their whole file system is synced
	OnDirFailure         func(*Dir) // called once for a directory that has gone offline

	RunningSince         time.Time    // when the start was complete
	Running              atomic.Bool  // the start is complete, so only disk errors take a directory offline
	Failures, Recoveries atomic.Int64 // how often a log or a directory has gone offline, and a log has come back
	FlushThreads         atomic.Int64
	Stopped              <-chan struct{} // closed when the background work must end
	Background           sync.WaitGroup
}

// NowMs returns the present time in milliseconds.
func (e *Env) NowMs() int64 { return e.Now().UnixMilli() }

// GoUnlessNoBackground calls do in a goroutine that a shutdown waits for. With NoBackground it calls do itself.
func (e *Env) GoUnlessNoBackground(do func()) {
	if e.NoBackground {
		do()
	} else {
		e.Background.Go(do)
	}
}

// ParallelSyncs limits how many logs of a directory sync their own files at a time. The file system commits concurrent syncs together.
const ParallelSyncs = 16

// InParallel calls do for each log, with a bounded number of concurrent calls. With NoBackground the calls are made one after the
// other, so that a simulation is deterministic.
func InParallel[L any](ctx context.Context, e *Env, logs []L, do func(L) error) error {
	workers := max(ParallelSyncs, int(e.FlushThreads.Load()))
	if e.NoBackground {
		workers = 1
	}
	var g errgroup.Group
	g.SetLimit(workers)
	for _, l := range logs {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() error { return do(l) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	return ctx.Err()
}
