package nodecmd

import (
	"context"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/base/loggers"
)

// newLogHandler returns slog's JSON handler, or one that writes the lines of Kafka's
// log4j pattern:
//
//	[2026-01-02 15:04:05,000] INFO message key=value ... (logger)
//
// The handler accepts every level; filtering is done by [loggers.Registry].
func newLogHandler(w io.Writer, format string) slog.Handler {
	if format == "json" {
		return slog.NewJSONHandler(w, &slog.HandlerOptions{Level: loggers.LevelTrace, ReplaceAttr: kafkaLogLevelName})
	}
	return &kafkaLogHandler{out: &lockedWriter{w: w}, name: "barnabas"}
}

// kafkaLogLevelName names levels as Kafka does.
func kafkaLogLevelName(groups []string, a slog.Attr) slog.Attr {
	if level, ok := a.Value.Any().(slog.Level); ok && a.Key == slog.LevelKey && len(groups) == 0 {
		a.Value = slog.StringValue(loggers.LevelName(level))
	}
	return a
}

// rootLogLevel reads barnabas.log.level.
func rootLogLevel(name string) slog.Level {
	level, ok := loggers.ParseLevel(strings.ToUpper(name))
	if !ok {
		return slog.LevelInfo
	}
	return level
}

type lockedWriter struct {
	mu sync.Mutex
	w  io.Writer
}

// kafkaLogHandler writes one line per record, in one write.
type kafkaLogHandler struct {
	out   *lockedWriter
	name  string // name of the logger
	attrs string // the attributes from WithAttrs, formatted as " key=value"
	group string // the key prefix from WithGroup, such as "group."
}

func (h *kafkaLogHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h *kafkaLogHandler) Handle(_ context.Context, r slog.Record) error {
	b := make([]byte, 0, 256)
	b = append(b, '[')
	b = r.Time.AppendFormat(b, "2006-01-02 15:04:05,000")
	b = append(b, "] "...)
	b = append(b, loggers.LevelName(r.Level)...)
	b = append(b, ' ')
	b = appendEscapedMessage(b, r.Message)
	b = append(b, h.attrs...)
	r.Attrs(func(a slog.Attr) bool {
		b = appendAttr(b, h.group, a)
		return true
	})
	b = append(b, " ("...)
	b = append(b, h.name...)
	b = append(b, ")\n"...)
	h.out.mu.Lock()
	defer h.out.mu.Unlock()
	_, err := h.out.w.Write(b)
	return err
}

func (h *kafkaLogHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	next := *h
	var b []byte
	for _, a := range attrs {
		if a.Key == loggers.NameKey && h.group == "" {
			next.name = a.Value.String()
			continue
		}
		b = appendAttr(b, h.group, a)
	}
	next.attrs += string(b)
	return &next
}

func (h *kafkaLogHandler) WithGroup(name string) slog.Handler {
	next := *h
	next.group += name + "."
	return &next
}

func appendAttr(b []byte, group string, a slog.Attr) []byte {
	v := a.Value.Resolve()
	if v.Kind() == slog.KindGroup {
		for _, inner := range v.Group() {
			b = appendAttr(b, group+a.Key+".", inner)
		}
		return b
	}
	if a.Equal(slog.Attr{}) {
		return b
	}
	b = append(b, ' ')
	b = append(b, group...)
	b = append(b, a.Key...)
	b = append(b, '=')
	var s string
	if v.Kind() == slog.KindTime {
		s = v.Time().Format(time.RFC3339Nano)
	} else {
		s = v.String()
	}
	if strings.ContainsAny(s, " \"=") || s == "" || !isPrintable(s) {
		return strconv.AppendQuote(b, s)
	}
	return append(b, s...)
}

// appendEscapedMessage appends a message and escapes the characters that are not printable. Some messages contain names chosen by
// clients, and such a name must not be able to start a new log line or move a terminal's cursor. A line break followed by a
// tab is kept, for multi-line messages such as the list of settings. No log record starts with a tab, so such a line cannot
// be mistaken for a record.
func appendEscapedMessage(b []byte, s string) []byte {
	if isPrintable(s) {
		return append(b, s...)
	}
	for len(s) > 0 {
		_, size := utf8.DecodeRuneInString(s)
		if strings.HasPrefix(s, "\n\t") {
			size = len("\n\t")
			b = append(b, s[:size]...)
		} else if c := s[:size]; isPrintable(c) {
			b = append(b, c...)
		} else {
			quoted := strconv.Quote(c)
			b = append(b, quoted[1:len(quoted)-1]...)
		}
		s = s[size:]
	}
	return b
}

// isPrintable reports whether s is valid UTF-8 that has only printable characters.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(c rune) bool { return !strconv.IsPrint(c) })
}
