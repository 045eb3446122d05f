package ledger

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const committedGroup = "committed"

// Offsets commits ever higher offsets of a group. None that was acknowledged may go back.
type Offsets struct {
	base
	c    *cluster.Cluster
	stop context.CancelFunc
	done sync.WaitGroup

	mu        sync.Mutex
	committed int64
	uncertain map[int64]bool // commits without a response: a broker that was frozen may apply them late
}

// NewOffsets returns a ledger for committed offsets.
func NewOffsets(c *cluster.Cluster) *Offsets { return &Offsets{c: c, uncertain: map[int64]bool{}} }

// Start implements [Ledger].
func (l *Offsets) Start() error {
	if err := l.c.CreateTopic(committedGroup, 1, nil); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	l.done.Go(func() {
		for next := int64(1); ctx.Err() == nil; next++ {
			var offsets kadm.Offsets
			offsets.AddOffset(committedGroup, 0, next, -1)
			one, cancel := context.WithTimeout(ctx, 3*time.Second)
			response, err := l.c.Admin.CommitOffsets(one, committedGroup, offsets)
			cancel()
			l.mu.Lock()
			if err == nil && response.Error() == nil {
				l.committed = next
			} else {
				l.uncertain[next] = true
			}
			l.mu.Unlock()
			time.Sleep(10 * time.Millisecond)
			l.c.Pace()
		}
	})
	return nil
}

// Check implements [Ledger].
func (l *Offsets) Check() error {
	l.mu.Lock()
	committed := l.committed
	l.mu.Unlock()
	if committed == 0 {
		return nil
	}
	return l.c.WaitFor("the offset of a group", func(ctx context.Context) error {
		offsets, err := l.c.Admin.FetchOffsets(ctx, committedGroup)
		if err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if got, ok := offsets.Lookup(committedGroup, 0); !ok || (got.Err == nil && got.At < committed && !l.uncertain[got.At]) {
			l.c.Fail(fmt.Errorf("the offset of the group is %d (there: %v), and %d was acknowledged", got.At, ok, committed))
		} else {
			return got.Err
		}
		return nil
	})
}

// Finish implements [Ledger].
func (l *Offsets) Finish() error {
	l.stop()
	l.done.Wait()
	return l.Check()
}

// ReadAgain implements [Ledger].
func (l *Offsets) ReadAgain() error { return l.Check() }

func (l *Offsets) String() string { return fmt.Sprintf("%d offsets of a group committed", l.committed) }
