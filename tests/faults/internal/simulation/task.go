package simulation

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing/synctest"
	"time"
)

// task runs real code that blocks, such as an upload, as a part of the history. Its goroutines run only while the simulation waits
// for them, from one call of the outside world to the next.
type task struct {
	host  *host
	began time.Duration

	mu    sync.Mutex
	calls []taskCall // that the simulation has yet to begin
}

type taskCall struct {
	name  string // orders the calls of several goroutines
	begin func()
}

type taskKey struct{}

// startTask runs work in a process, and calls done when it has ended. If the process dies first, work is blocked until ctx ends.
func (h *host) startTask(ctx context.Context, work func(context.Context) error, done func(error)) {
	t := &task{host: h, began: h.world.now}
	go func() {
		err := work(context.WithValue(ctx, taskKey{}, t))
		t.add(taskCall{begin: func() { done(err) }})
	}()
	t.advance()
}

func (t *task) add(c taskCall) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls = append(t.calls, c)
}

func (t *task) advance() {
	synctest.Wait()
	calls := t.calls
	t.calls = nil
	slices.SortFunc(calls, func(a, b taskCall) int { return cmp.Compare(a.name, b.name) })
	for _, c := range calls {
		c.begin()
	}
}

// callOutside blocks a task while begin and the events that follow from it run in the simulation. They end by calling reply.
func callOutside[T any](ctx context.Context, name string, begin func(h *host, reply func(T, error))) (result T, err error) {
	t, replied := ctx.Value(taskKey{}).(*task), make(chan struct{})
	t.add(taskCall{name, func() {
		life := t.host.life
		begin(t.host, func(r T, e error) {
			t.host.world.after(0, func() {
				t.host.do(life, func() {
					result, err = r, e
					close(replied)
					t.advance()
				})
			})
		})
	}})
	select {
	case <-replied:
		return result, err
	case <-ctx.Done():
		return result, ctx.Err()
	}
}
