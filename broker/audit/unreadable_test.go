package audit

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

func TestUnreadablePageBecomesDamagedLines(t *testing.T) {
	var text []byte
	for i := range 500 {
		text = fmt.Appendf(text, "%s%030d}\n", entryStart, i)
	}
	disk := crashfs.New(0, "/")
	f, err := disk.OpenFile("/audit", os.O_RDWR|os.O_CREATE, 0o600)
	must(t, err)
	_, err = f.WriteAt(text, 0)
	must(t, err)
	must(t, disk.MakeUnreadable("/audit", pageBytes, 1))
	got, err := io.ReadAll(io.NewSectionReader(salvaged{f}, 0, 1<<20))
	must(t, err)
	if len(got) != len(text) || !bytes.Equal(got[:pageBytes], text[:pageBytes]) || !bytes.Equal(got[2*pageBytes:], text[2*pageBytes:]) {
		t.Fatal("the readable pages differ")
	}
	damaged := 0
	for line := range bytes.Lines(got) {
		if isDamaged(line[:len(line)-1]) {
			damaged++
		} else if !bytes.Contains(text, line) {
			t.Errorf("%.60q passes for an entry", line)
		}
	}
	if damaged == 0 {
		t.Error("no line is damaged")
	}
}

func TestStartRecordsAnEmptiedEndMark(t *testing.T) {
	c, dirs := config.Audit{LogFile: filepath.Join(t.TempDir(), "audit.log")}, []string{t.TempDir()}
	run := func() (reports int) {
		sink, err := Open(t.Context(), c, 1, dirs, nil, slog.New(slog.DiscardHandler))
		must(t, err)
		sink.Write([]byte(`{"time":"2026-01-02T03:04:05Z"}`), func(err error) { must(t, err) })
		must(t, sink.Close())
		text, err := os.ReadFile(c.LogFile)
		must(t, err)
		return bytes.Count(text, []byte(reasonLostMark))
	}
	run()
	must(t, os.Truncate(filepath.Join(dirs[0], endMarkName), 0))
	if first, second := run(), run(); first != 1 || second != 1 {
		t.Errorf("the log has %d reports after the first start, and %d after the second", first, second)
	}
}
