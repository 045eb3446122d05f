package log

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

func holesOf(l *Log) (holes []OffsetRange) {
	for _, d := range l.Damage() {
		holes = append(holes, OffsetRange{From: d.From, To: d.To})
	}
	return holes
}

// wantHoles checks a log that has just been loaded. It must know its holes, serve every other offset, and append at end.
func wantHoles(t *testing.T, l *Log, end int64, holes ...OffsetRange) {
	t.Helper()
	if l == nil {
		t.Fatal("the log is offline")
	}
	if l.LogEndOffset() != end || !slices.Equal(holesOf(l), holes) {
		t.Fatalf("the log ends at %d and has the holes %v, want %d and %v", l.LogEndOffset(), holesOf(l), end, holes)
	}
	if info := mustAppend(t, l, testBatch(t, 1, 10, 1000)); info.FirstOffset != end {
		t.Errorf("a new record gets the offset %d, want %d", info.FirstOffset, end)
	}
	for offset := range end + 1 {
		data, err := l.ReadLocal(offset, 1, UpToLogEnd, true)
		if slices.ContainsFunc(holes, func(r OffsetRange) bool { return r.From <= offset && offset < r.To }) {
			if !errors.Is(err, ErrDamaged) {
				t.Fatalf("a read in a hole, at %d: %v", offset, err)
			}
			continue
		}
		noError(t, err)
		b, err := data.Region.AppendStored(nil)
		data.Region.Release()
		noError(t, err, protocol.CheckCRC(b))
		if h, _ := segment.ParseHeader(b, 0); offset < h.BaseOffset || offset > h.LastOffset {
			t.Fatalf("a read at %d gets the offsets %d to %d", offset, h.BaseOffset, h.LastOffset)
		}
	}
}

// The log has four segments of three batches, each with one record.
func TestStartKeepsAllThatWasSynced(t *testing.T) {
	size := len(testBatch(t, 1, 100, 1000))
	file := func(base int64, suffix string) string { return "/d/t-0/" + segment.FileName(base, suffix) }
	remove := func(fsys *faultyFS, dir string, matches func(name string) bool) {
		files, err := fsys.ReadDir(dir)
		noError(t, err)
		for _, f := range files {
			if matches(f.Name()) {
				noError(t, fsys.Remove(path.Join(dir, f.Name())))
			}
		}
	}
	removeIndexes := func(fsys *faultyFS) {
		remove(fsys, "/d/t-0", func(name string) bool { return strings.HasSuffix(name, "index") })
	}
	removeSegment := func(fsys *faultyFS, base int64) {
		remove(fsys, "/d/t-0", func(name string) bool { return strings.HasPrefix(name, segment.FileName(base, ".")) })
	}
	shorten := func(fsys *faultyFS, base int64, by int) {
		fsys.damage(t, file(base, segment.LogSuffix), func(b []byte) []byte { return b[:len(b)-by] })
	}
	all := []stopKind{cleanStop, killStop, powerCutStop}
	for _, tt := range []struct {
		name    string
		stops   []stopKind
		damage  func(*faultyFS)
		hole    OffsetRange
		isShort bool
	}{
		{"short old segment without indexes", all, func(f *faultyFS) { shorten(f, 0, 30); removeIndexes(f) }, OffsetRange{From: 2, To: 3}, true},
		{"old segment lacks a whole batch", all, func(f *faultyFS) { shorten(f, 3, size); removeIndexes(f) }, OffsetRange{From: 5, To: 6}, true},
		{"emptied segment", all, func(f *faultyFS) { shorten(f, 3, 3*size) }, OffsetRange{From: 3, To: 6}, true},
		{"missing segment without indexes", all, func(f *faultyFS) { removeSegment(f, 3); removeIndexes(f) }, OffsetRange{From: 3, To: 6}, true},
		{"missing first segment", []stopKind{cleanStop}, func(f *faultyFS) { removeSegment(f, 0) }, OffsetRange{From: 0, To: 3}, true},
		{"missing first .log file", all, func(f *faultyFS) { noError(t, f.Remove(file(0, segment.LogSuffix))) }, OffsetRange{From: 0, To: 3}, true},
		{"missing .log file", all, func(f *faultyFS) { noError(t, f.Remove(file(3, segment.LogSuffix))) }, OffsetRange{From: 3, To: 6}, true},
		{"missing last segment", all, func(f *faultyFS) { removeSegment(f, 9) }, OffsetRange{From: 9, To: 12}, true},
		{"short last segment", all, func(f *faultyFS) { shorten(f, 9, 30) }, OffsetRange{From: 11, To: 12}, true},
		{"no segment is left", all, func(f *faultyFS) {
			remove(f, "/d/t-0", func(name string) bool { return name[0] == '0' })
		}, OffsetRange{From: 0, To: 12}, true},
		{"zeroed header without indexes", all, func(f *faultyFS) {
			f.damage(t, file(3, segment.LogSuffix), func(b []byte) []byte { clear(b[size : size+80]); return b })
			removeIndexes(f)
		}, OffsetRange{From: 4, To: 5}, false},
		{"changed bit without checkpoints", all, func(f *faultyFS) {
			f.damage(t, file(0, segment.LogSuffix), func(b []byte) []byte { b[size+90] ^= 1; return b })
			remove(f, "/d", func(name string) bool {
				return strings.HasSuffix(name, "-checkpoint") || name == checkpoint.CleanShutdownName || name == datadir.ProgressName
			})
		}, OffsetRange{From: 1, To: 2}, false},
	} {
		for _, stop := range tt.stops {
			t.Run(tt.name+", "+string(stop), func(t *testing.T) {
				config := configWith(func(c *Config) { c.SegmentSize, c.RetentionAge = int64(3*size), Forever })
				fsys := newFaultyFS()
				d := &stoppedDir{boot: "1", config: config}
				m := d.start(t, fsys)
				m.SetBrokerEpoch(5)
				l := testLog(t, m, nil)
				for range 12 {
					mustAppend(t, l, testBatch(t, 1, 100, 1000))
				}
				if stop == cleanStop {
					mustClose(t, m)
				} else {
					noError(t, l.Flush())
					m.RunCheckpoint()
					m.RunProgress()
					kill(m)
				}
				if stop == powerCutStop {
					d.boot = "2"
				}
				tt.damage(fsys)
				m = d.start(t, fsys)
				if l = m.Get(testPartition); l.IsShort() != tt.isShort || m.StoppedEpochOfAllDirs() >= 0 && tt.isShort {
					t.Errorf("short: %v, and the stop counts as clean in epoch %d", l.IsShort(), m.StoppedEpochOfAllDirs())
				}
				wantHoles(t, l, 12, tt.hole)
				kill(m)
				wantHoles(t, d.start(t, fsys).Get(testPartition), 13, tt.hole)
			})
		}
	}
}

func TestTornTailIsSetAsideAndBlocksNothing(t *testing.T) {
	size, clock := len(testBatch(t, 1, 100, 1000)), newTestClock()
	fsys := newFaultyFS()
	open := func(boot string) *Manager {
		return testManager(t, "/d", func(o *ManagerOptions) {
			o.FS, o.BootID, o.Now = fsys, boot, clock.Now
			o.Config = configWith(func(c *Config) { c.SegmentSize, c.RetentionAge = int64(3*size), Forever })
		})
	}
	m := open("1")
	l := testLog(t, m, nil)
	for range 5 {
		mustAppend(t, l, testBatch(t, 1, 100, 1000))
	}
	kill(m)
	fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { clear(b[size+70 : 2*size]); return b })
	want := map[int64][]byte{1: contentOf(t, fsys, "/d/t-0/"+segment.FileName(0, segment.LogSuffix))[size:],
		3: contentOf(t, fsys, "/d/t-0/"+segment.FileName(3, segment.LogSuffix))}

	m = open("2")
	wantHoles(t, m.Get(testPartition), 1)
	m.RunRetention()
	for offset, content := range want {
		if !bytes.Equal(contentOf(t, fsys, "/d/t-0/"+segment.FileName(offset, segment.CutSuffix)), content) {
			t.Errorf("the bytes from offset %d are not set aside", offset)
		}
	}
	clock.advance(segment.CutFileLifetime + time.Second)
	m.RunRetention()
	for offset := range want {
		if _, err := fsys.Stat("/d/t-0/" + segment.FileName(offset, segment.CutSuffix)); !vfs.IsNotExist(err) {
			t.Errorf("the file for offset %d is kept for ever: %v", offset, err)
		}
	}
}

// The log has six batches with one record each. Each has its own frame of one block in the journal.
func TestDamagedJournalLosesNothingUnnoticed(t *testing.T) {
	size := len(testBatch(t, 1, 100, 1))
	flip := func(pos int) func([]byte) { return func(b []byte) { b[pos] ^= 1 } }
	lostAll := func([]byte) []byte { return nil }
	for _, tt := range []struct {
		name    string
		journal func([]byte)
		segment func([]byte) []byte
		end     int64
		holes   []OffsetRange
		logged  string
	}{
		{"intact", func([]byte) {}, func(b []byte) []byte { return b[:size+30] }, 6, nil, ""},
		{"bit in the salt", flip(10), lostAll, 6, nil, "header of a file of the journal is damaged"},
		{"zeroed header", func(b []byte) { clear(b[:512]) }, lostAll, 6, nil, "header of a file of the journal is damaged"},
		{"bit in a frame", flip(3*journal.BlockSize + 150), lostAll, 6, []OffsetRange{{From: 2, To: 3}}, "synced frame of the journal is damaged"},
		{"bit in the first frame", flip(journal.BlockSize + 150), lostAll, 6, []OffsetRange{{From: 0, To: 1}}, "synced frame of the journal is damaged"},
		{"zeroed frame", func(b []byte) { clear(b[3*journal.BlockSize : 4*journal.BlockSize]) }, lostAll, 6, []OffsetRange{{From: 2, To: 3}},
			"synced frame of the journal is damaged"},
		{"bit in a frame, intact log", flip(3*journal.BlockSize + 150), func(b []byte) []byte { return b }, 6, nil, "synced frame of the journal is damaged"},
		{"bit in a frame, log with zeros", flip(3*journal.BlockSize + 150), func(b []byte) []byte { clear(b[size : 5*size]); return b }, 6,
			[]OffsetRange{{From: 2, To: 3}}, "synced frame of the journal is damaged"},
		{"torn last frame", flip(6*journal.BlockSize + 150), lostAll, 5, nil, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			fsys := newFaultyFS()
			m := testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID = fsys, "1" })
			l := testLog(t, m, nil)
			for range 6 {
				appendDurably(t, l)
			}
			kill(m)
			fsys.damage(t, "/d/"+JournalDirName+"/1", func(b []byte) []byte { tt.journal(b); return b })
			fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), tt.segment)
			var logged bytes.Buffer
			m = testManager(t, "/d", func(o *ManagerOptions) {
				o.FS, o.BootID, o.Logger = fsys, "2", slog.New(slog.NewTextHandler(&logged, &slog.HandlerOptions{Level: slog.LevelWarn}))
			})
			if text := logged.String(); !strings.Contains(text, tt.logged) || (tt.logged == "" && text != "") {
				t.Errorf("the start has logged %q", text)
			}
			wantHoles(t, m.Get(testPartition), tt.end, tt.holes...)
		})
	}
}

// A damaged frame can be the last one that a log has. Its intact records are restored, and the log of the damaged one notices its loss.
func TestDamagedFrameOfSeveralLogs(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 3, func(o *ManagerOptions) { o.NoBackground = true })
	for _, l := range logs[:2] {
		mustAppend(t, l, testBatch(t, 1, 100, 1))
		l.QueueSync(1, func(error) {})
	}
	m.StartSyncs()
	appendDurably(t, logs[2])
	kill(m)
	fsys.damage(t, "/d/"+JournalDirName+"/1", func(b []byte) []byte { b[journal.BlockSize+150] ^= 1; return b })
	for _, l := range logs {
		noError(t, fsys.Remove(path.Join(l.Dir(), segment.FileName(0, segment.LogSuffix))))
	}
	m = testManager(t, "/d", func(o *ManagerOptions) { o.FS, o.BootID, o.NodeID = fsys, "2", 0 })
	wantHoles(t, m.Get(filesOf(logs[0]).Partition), 1, OffsetRange{From: 0, To: 1})
	wantHoles(t, m.Get(filesOf(logs[1]).Partition), 1)
	wantHoles(t, m.Get(filesOf(logs[2]).Partition), 1)
}

// After a kill, a start replays the producers over batches that it has not verified. A bad header among them must not take the log offline,
// where no repair reaches it.
func TestStartReplaysProducersAroundABadHeader(t *testing.T) {
	size := len(transactionalBatch(t, 0, 1, 0))
	for _, state := range []string{"unknown", "known", "given up"} {
		for _, at := range []int{11, protocol.BatchMagicPos} { // the length and the magic
			t.Run(fmt.Sprint(state, " at byte ", at), func(t *testing.T) {
				fsys := newFaultyFS()
				d := &stoppedDir{boot: "1", config: configWith(func(c *Config) { c.IndexInterval, c.RetentionAge = int64(3*size), Forever })}
				m := d.start(t, fsys)
				l := testLog(t, m, nil)
				noError(t, l.BecomeFollower(0))
				for offset := range int64(20) {
					_, err := l.AppendAsFollower(transactionalBatch(t, offset, offset+1, 0), 0)
					noError(t, err)
				}
				noError(t, l.Flush())
				m.RunCheckpoint()
				m.RunProgress()
				fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[5*size+at] ^= 8; return b })
				if state != "unknown" {
					noError(t, filesOf(l).AddDamage(Damage{From: 5, To: 6}))
				}
				if state == "given up" {
					noError(t, markAccepted(l, 5, 6))
				}
				kill(m)
				if l = d.start(t, fsys).Get(testPartition); l == nil {
					t.Fatal("the log is offline")
				}
				if holes, producers := filesOf(l).Holes(), len(l.ActiveProducers()); !slices.Equal(holes, []OffsetRange{{From: 5, To: 6}}) || producers != 19 {
					t.Errorf("the log has the holes %v and %d producers, want offset 5 and 19", holes, producers)
				}
			})
		}
	}
}

// A changed header can open a transaction that never ends. Readers of committed records stop before it, so they would not find the damage.
func TestStartOpensNoTransactionBecauseOfDamage(t *testing.T) {
	batches := [][]byte{transactionalBatch(t, 0, 7, 0), inEpochZero(markerAt(1, 7, true)), transactionalBatch(t, 2, 8, 0), inEpochZero(markerAt(3, 8, true))}
	changed := len(slices.Concat(batches...))
	for offset := int64(4); offset < 12; offset++ {
		batches = append(batches, keyedAt(t, offset, 0, "k", "v"))
	}
	for at := range changed {
		for _, bit := range []byte{0x10, 0x20} { // in the attributes, they mean transactional and control
			fsys := newFaultyFS()
			d := &stoppedDir{boot: "1", config: configWith(func(c *Config) { c.IndexInterval, c.RetentionAge = 100, Forever })}
			m := d.start(t, fsys)
			l := testLog(t, m, nil)
			noError(t, l.BecomeFollower(0))
			for _, b := range batches {
				_, err := l.AppendAsFollower(b, 0)
				noError(t, err)
			}
			noError(t, l.Flush())
			m.RunCheckpoint()
			m.RunProgress()
			kill(m)
			fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(b []byte) []byte { b[at] ^= bit; return b })
			m = d.start(t, fsys)
			if l = m.Get(testPartition); l == nil {
				t.Errorf("bit %#x of byte %d: the log is offline", bit, at)
			} else if first, _ := l.FirstOpenTransaction(); first >= 0 && len(l.Damage()) == 0 {
				t.Errorf("bit %#x of byte %d: a transaction is open from offset %d, and no damage is known", bit, at, first)
			}
			kill(m)
		}
	}
}
