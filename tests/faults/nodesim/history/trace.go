//go:build nodesim

package history

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// traceLevel says how much a history prints. It does not change the history.
type traceLevel int

const (
	traceNodes   traceLevel = iota + 1 // faults, commands, applications and the logs of nodes
	traceClients                       // also the logs of franz-go, and all stacks after a violation
	traceWrites                        // also each write to the network
)

// maxLogLines bounds how often a node logs one message in a rateWindow.
const maxLogLines = 200

func (w *world) note(format string, args ...any) {
	if w.traceLevel >= traceNodes {
		fmt.Printf("%8.3f %s\n", time.Since(w.began).Seconds(), fmt.Sprintf(format, args...))
	}
}

func (w *world) traceWrite(c *conn, b []byte) {
	if w.traceLevel < traceWrites {
		return
	}
	what := "bytes"
	if key, ok := requestKey(b); ok && c == c.link.client {
		what = key.Name()
	}
	w.note("%s > %s (%s): %s %.160x", c.owner.name, c.peer.owner.name, c.link.client.address, what, b)
}

// nodeLog is the slog.Handler of a node. Each line is an event.
type nodeLog struct {
	process *process
	rates   map[string]*rate // by message
	attrs   []slog.Attr
}

func (l nodeLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelInfo }
func (l nodeLog) WithGroup(string) slog.Handler                    { return l }

func (l nodeLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	l.attrs = slices.Concat(l.attrs, attrs)
	return l
}

func (l nodeLog) Handle(_ context.Context, r slog.Record) error {
	p, w := l.process, l.process.world
	if w.traceLevel >= traceNodes && !strings.HasPrefix(r.Message, "KafkaConfig values") {
		w.note("%s %s %s %v", p.name, r.Level, r.Message, slices.AppendSeq(slices.Clone(l.attrs), r.Attrs))
	}
	if r.Message == fullJournalEvent {
		w.noteFullJournal(p)
		return nil
	}
	w.checkNoFalseAlarm(p, r.Message)
	if l.rates[r.Message] == nil {
		l.rates[r.Message] = new(rate)
	}
	if l.rates[r.Message].add() > maxLogLines {
		w.fail("%s logs %q more than %d times in %v", p.name, r.Message, maxLogLines, rateWindow)
	}
	w.observe(event{name: logEvent, process: p})
	return nil
}

// clientLog is the kgo.Logger of a client.
type clientLog struct{ process *process }

func (l clientLog) Level() kgo.LogLevel { return kgo.LogLevelInfo }

func (l clientLog) Log(_ kgo.LogLevel, message string, fields ...any) {
	if w := l.process.world; w.traceLevel >= traceClients {
		w.note("%s: %s %v", l.process.name, message, fields)
	}
}
