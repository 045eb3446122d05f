package nodecmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/internal/base/loggers"
)

// Other loggers interpreted the text that they were given, or wrote its line ends as they were.
// Here text from clients is never interpreted, and a record is one line of printable characters.
func TestLogRecordIsOneLine(t *testing.T) {
	for _, format := range []string{"kafka", "json"} {
		for _, text := range []string{"${name} %s {}", `a "quoted" \ word`,
			"two\nlines", "two\r\nlines", "\x1b[31mred", "nul\x00", "\u0085", "\u2028", "\u202e", "\xff", "cut \xef", "\ufffd"} {
			var out bytes.Buffer
			logger := loggers.New(loggers.LevelTrace).Logger(loggers.Root, newLogHandler(&out, format))
			for name, record := range map[string]func(){
				"message":        func() { logger.Info(text) }, //nolint:sloglint // the message is under test
				"attribute":      func() { logger.Info("m", "clientId", text) },
				"With":           func() { logger.With("clientId", text).Warn("m") },
				"error":          func() { logger.Error("m", "err", errors.New(text)) },
				"group":          func() { logger.Debug("m", slog.Group("g", "topic", text)) },
				"WithGroup":      func() { logger.WithGroup("g").Debug("m", "topic", text) },
				"list of values": func() { logger.Info("m", "topics", []string{text}) },
			} {
				out.Reset()
				record()
				line, ok := strings.CutSuffix(out.String(), "\n")
				if !ok || line == "" || !utf8.ValidString(line) {
					t.Errorf("%s, %s of %q: %q", format, name, text, out.String())
				}
				for _, c := range line {
					// slog's JSON handler leaves some control characters beyond ASCII: programs read it.
					if c < ' ' || c == '\u2028' || (format == "kafka" && ((c >= 0x7f && c < 0xa0) || c == '\u202e')) {
						t.Errorf("%s, %s of %q has %U: %q", format, name, text, c, line)
						break
					}
				}
				if format == "json" && !json.Valid([]byte(line)) {
					t.Errorf("%s of %q is no JSON: %s", name, text, line)
				}
				if strings.Contains(text, "$") && !strings.Contains(line, text) {
					t.Errorf("%s, %s of %q was changed: %s", format, name, text, line)
				}
			}
		}
	}
}
