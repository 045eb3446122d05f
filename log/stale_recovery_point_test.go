package log

import (
	"math/rand/v2"
	"syscall"
	"testing"
)

// A start takes nothing from the journal below the recovery point of the checkpoint, and verifies no checksums there.
// So the checkpoint must be lowered before other records get those offsets.
func TestCheckpointHasNoRecoveryPointAboveTheLog(t *testing.T) {
	open := func(fsys *faultyFS, boot string) (*Manager, *Log) {
		m := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, boot })
		return m, testLog(t, m, nil)
	}
	must := func(errs ...error) {
		t.Helper()
		noError(t, errs...)
	}
	for name, shorten := range map[string]func(*faultyFS, *Manager, *Log) (*Manager, *Log){
		"truncation that is repeated after a full disk": func(fsys *faultyFS, m *Manager, l *Log) (*Manager, *Log) {
			fsys.failIn = "/d/" + RecoveryPointCheckpointName
			fsys.failAfter(1, 0, syscall.ENOSPC)
			if _, err := truncateTo(l, 10); err == nil {
				t.Fatal("the checkpoint was written")
			}
			fsys.repair()
			m.dirs[0].RecheckSpaceIfFull()
			_, err := truncateTo(l, 10)
			must(err)
			return m, l
		},
		"start after a truncation into a batch": func(fsys *faultyFS, m *Manager, l *Log) (*Manager, *Log) {
			_, err := truncateTo(l, 19)
			must(err, l.Flush())
			m.RunCheckpoint()
			kill(m)
			return open(fsys, "1")
		},
		"directory removed by hand": func(fsys *faultyFS, m *Manager, l *Log) (*Manager, *Log) {
			must(m.Close(t.Context()), fsys.RemoveAll(l.Dir()), fsys.SyncDir("/d"))
			return open(fsys, "1")
		},
	} {
		fsys := newFaultyFS()
		m, l := open(fsys, "1")
		for range 2 {
			mustAppend(t, l, testBatch(t, 10, 10, 1))
		}
		must(l.Flush())
		m.RunCheckpoint()
		m, l = shorten(fsys, m, l)
		for range 5 {
			appendDurably(t, l)
		}
		want := l.LogEndOffset()
		kill(m)
		for seed := range uint64(8) {
			if _, l := open(fsys.cutPower(rand.New(rand.NewPCG(seed, 1))), "2"); l.LogEndOffset() != want {
				t.Errorf("%s, seed %d: %d records were durable, and the log ends at %d", name, seed, want, l.LogEndOffset())
				break
			}
		}
	}
}

// A segment that follows a truncation into a batch begins below the recovery point, although it is new.
func TestSegmentBelowRecoveryPointOutlastsKillAndPowerCut(t *testing.T) {
	open := func(fsys *faultyFS, boot string) (*Manager, *Log) {
		m := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, boot })
		return m, testLog(t, m, nil)
	}
	fsys := newFaultyFS()
	m, l := open(fsys, "1")
	for range 2 {
		mustAppend(t, l, testBatch(t, 10, 100, 1))
	}
	_, err := truncateTo(l, 15)
	noError(t, err)
	noError(t, l.Flush())
	m.RunCheckpoint()
	l.SetConfig(configWith(func(c *Config) { c.SegmentSize = 500 }))
	mustAppend(t, l, testBatch(t, 1, 100, 1))
	for range 2 {
		m.RunIdleClose() // writes the index files
	}
	kill(m)
	m, l = open(fsys, "1")
	appendDurably(t, l)
	kill(m)
	if _, l = open(fsys.cutPower(rand.New(rand.NewPCG(1, 1))), "2"); l.LogEndOffset() != 17 {
		t.Errorf("17 offsets were durable, and the log ends at %d", l.LogEndOffset())
	}
}
