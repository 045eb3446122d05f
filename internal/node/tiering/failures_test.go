package tiering

import (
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
		if now = now.Add(step.after); step.fails {
			m.report("read", io.ErrUnexpectedEOF)
		}
		if got := m.LastingFailures(); len(got) != step.want {
			t.Errorf("step %d: %v", i, got)
		}
	}
}
