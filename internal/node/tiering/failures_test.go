package tiering

import (
	"context"
	"io"
	"log/slog"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

func TestOnlyRepeatedRecentReadFailuresLast(t *testing.T) {
	now := time.Now()
	m := &Manager{ctx: t.Context(), failures: map[string]Failure{}, opts: Options{Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return now }}}
	m.image.Store(metadata.EmptyImage())
	for i, step := range []struct {
		after time.Duration
		fails bool
		want  int
	}{{0, true, 0}, {time.Minute, false, 0}, {0, true, 1}, {time.Hour, false, 0}, {0, true, 0}} {
		now = now.Add(step.after)
		if step.fails {
			m.report(readTask, now, io.ErrUnexpectedEOF)
		}
		if got := m.LastingFailures(); len(got) != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}

func TestTaskThatHangsIsAnIncident(t *testing.T) {
	p := newTieredPartition(t, false)
	p.runWatched(t.Context(), "upload", func(ctx context.Context) (bool, error) {
		for _, wait := range []time.Duration{4 * time.Minute, 4 * time.Minute} {
			p.now = p.now.Add(wait)
			if len(p.Incidents()) > 0 {
				t.Error("a task that makes progress is an incident")
			}
			p.must(p.opts.Store.Delete(ctx, "key"))
		}
		p.now = p.now.Add(5 * time.Minute)
		if len(p.Incidents()) != 1 {
			t.Error("a task that hangs is no incident")
		}
		return false, nil
	})
	if got := p.Incidents(); len(got) > 0 {
		t.Errorf("after its end: %v", got)
	}
}
