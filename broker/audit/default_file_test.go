package audit

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
)

// hangingDisk is a sink whose writes wait until the channel is closed.
type hangingDisk struct {
	lockedMemory
	repaired chan struct{}
}

func (d *hangingDisk) Write(line []byte, done func(error)) {
	<-d.repaired
	d.lockedMemory.Write(line, done)
}

func TestHangingDefaultFileDelaysNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, began := &hangingDisk{repaired: make(chan struct{})}, time.Now()
		f := startDefaultFile("", func(context.Context) (Sink, error) { return disk, nil })
		l := New(Options{Sinks: []Sink{&lockedMemory{}}, Default: f, FailClosed: true})
		large := Event{Kind: Administration, Reason: strings.Repeat("x", 1<<20)}
		for range maxQueuedBytes>>20 + 2 {
			must(t, l.Record(large))
		}
		if _, lost := l.Counts(); lost == 0 || time.Since(began) > 0 || len(l.Unwritten()) != 1 {
			t.Errorf("%d lost after %v, with the notes %v", lost, time.Since(began), l.Unwritten())
		}
		close(disk.repaired)
		synctest.Sleep(11 * time.Second)
		lines := disk.take().lines
		if last := string(lines[len(lines)-1]); !strings.Contains(last, `"outcome":"missing"`) || len(l.Unwritten()) > 0 {
			t.Errorf("no entry reports the loss: %.200s", last)
		}

		disk.repaired = make(chan struct{})
		defer close(disk.repaired)
		l.RecordAsync(login)
		if err := l.Close(); !errors.Is(err, errQueueFull) {
			t.Errorf("the stop: %v", err)
		}
	})
}

func TestDefaultFileIsOpenedAgainAfterAFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, began := &lockedMemory{}, time.Now()
		l := New(Options{Default: startDefaultFile("", func(context.Context) (Sink, error) {
			if time.Since(began) < time.Second {
				return nil, os.ErrPermission
			}
			return disk, nil
		})})
		must(t, l.Record(login))
		synctest.Sleep(reopenPause)
		must(t, l.Record(login))
		synctest.Wait()
		must(t, l.Close())
		if e := disk.take().events(t); len(e) != 2 || e[1].Outcome != Missing || !e[1].Since.Equal(began) {
			t.Errorf("%+v", e)
		}
	})
}

func TestDefaultFileStaysInItsDirectory(t *testing.T) {
	a, b := t.TempDir(), t.TempDir()
	for _, dirs := range [][]string{{a, b}, {b, a}} {
		f := OpenDefault(dirs, config.Audit{HasDefaultFile: true, IsBoundByDisk: true}, 1, nil, slog.New(slog.DiscardHandler))
		f.Write([]byte("line"), func(error) {})
		must(t, f.Close())
	}
	if text, err := os.ReadFile(filepath.Join(a, DefaultName)); string(text) != "line\nline\n" {
		t.Errorf("%q, %v", text, err)
	}
}

func TestDefaultBoundIsSmallBesideTheDisk(t *testing.T) {
	for disk, want := range map[int64]int64{0: 1 << 30, 10 << 20: 1 << 20, 10_000_000_000: 100_000_000, 1 << 40: 1 << 30} {
		if got := defaultMaxBytes(disk); got != want {
			t.Errorf("%d for a disk of %d, want %d", got, disk, want)
		}
	}
}
