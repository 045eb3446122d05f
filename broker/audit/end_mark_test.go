package audit

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/internal/config"
)

func TestStartRecordsALostEnd(t *testing.T) {
	restore := func(t *testing.T, path string, older []byte) { must(t, os.WriteFile(path, older, 0o600)) }
	for _, tt := range []struct {
		name      string
		lineBytes int // in the second run; long lines rotate the file
		isKilled  bool
		change    func(t *testing.T, path string, older []byte)
		isLoss    bool
	}{
		{"unchanged", 10, false, func(*testing.T, string, []byte) {}, false},
		{"unchanged after rotations and a kill", 100 << 10, true, func(*testing.T, string, []byte) {}, false},
		{"moved away by logrotate", 10, false, func(t *testing.T, path string, _ []byte) { must(t, os.Rename(path, path+".1")) }, false},
		{"an older copy", 10, false, restore, true},
		{"an older copy after a kill", 10, true, restore, true},
		{"an older copy of a file that has been rotated", 100 << 10, false, restore, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, dirs := config.Audit{LogFile: filepath.Join(t.TempDir(), "audit.log"), MaxBytes: 1 << 20}, []string{t.TempDir()}
				run := func(lineBytes int, isKilled bool) []byte {
					sink, err := Open(t.Context(), c, 1, dirs, nil, slog.New(slog.DiscardHandler))
					must(t, err)
					l := New(Options{Sinks: []Sink{sink}})
					for range 3 {
						l.RecordAsync(Event{Kind: Access, Reason: strings.Repeat("x", lineBytes)})
						synctest.Sleep(2 * endMarkDelay)
					}
					if isKilled {
						t.Cleanup(func() { sink.Close() })
					} else {
						must(t, sink.Close())
					}
					text, err := os.ReadFile(c.LogFile)
					must(t, err)
					return text
				}
				older := run(10, false)
				run(tt.lineBytes, tt.isKilled)
				tt.change(t, c.LogFile, older)
				run(10, false)
				if count := bytes.Count(run(10, false), []byte(reasonLostEnd)); count > 1 || (count == 1) != tt.isLoss {
					t.Errorf("%d entries report a loss", count)
				}
			})
		})
	}
}
