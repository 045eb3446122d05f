package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The checksum of a batch does not cover its base offset, its length and its leader epoch.

type stopKind string

const (
	cleanStop    stopKind = "clean stop"
	killStop     stopKind = "kill"      // after a progress note
	powerCutStop stopKind = "power cut" // after a sync of the batches
)

// restartDamaged stops a log with one segment, lets damage change the batches in its file, and starts it again.
func restartDamaged(t *testing.T, stop stopKind, indexInterval int64, write func(*Log), damage func(batches [][]byte)) *Log {
	t.Helper()
	fsys, boot := newFaultyFS(), "1"
	open := func() *Manager {
		return testManager(t, "/d", func(o *ManagerOptions) {
			o.FS, o.BootID, o.Config = fsys, boot, configWith(func(c *Config) { c.IndexInterval = indexInterval })
		})
	}
	m := open()
	l := testLog(t, m, nil)
	write(l)
	if stop == cleanStop {
		mustClose(t, m)
	} else {
		if err := filesOf(l).Segments().Active().Open.Load().WriteIndexes(); err != nil {
			t.Fatal(err)
		}
		if err := diskOf(l).SyncBatches(); err != nil {
			t.Fatal(err)
		}
		m.RunProgress()
		kill(m)
	}
	if stop == powerCutStop {
		fsys, boot = fsys.cutPower(rand.New(rand.NewPCG(1, 1))), "2"
	}
	fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(segment []byte) []byte {
		var batches [][]byte
		for b := segment; len(b) > 0; {
			size := sizeOfBatch(b)
			batches, b = append(batches, b[:size]), b[size:]
		}
		damage(batches)
		return segment
	})
	if l = open().Get(testPartition); l == nil {
		t.Fatal("the log is offline")
	}
	return l
}

func TestBatchWithDamagedHeaderIsNotServed(t *testing.T) {
	offset := func(i int, offset uint64) func([][]byte) {
		return func(b [][]byte) { binary.BigEndian.PutUint64(b[i], offset) }
	}
	length := func(i int, of func(size int) int) func([][]byte) {
		return func(b [][]byte) {
			binary.BigEndian.PutUint32(b[i][8:], uint32(of(len(b[i]))-protocol.BatchLogOverhead))
		}
	}
	all, ended := []stopKind{cleanStop, killStop, powerCutStop}, []stopKind{cleanStop, killStop}
	write := func(l *Log) {
		for range 10 {
			mustAppend(t, l, testBatch(t, 3, 100, 1000))
		}
	}
	for _, tt := range []struct {
		name   string
		stops  []stopKind
		damage func([][]byte)
		end    int64
	}{
		{"last offset far too low", all, offset(9, 3), 27},
		{"last batch overlaps", all, offset(9, 26), 27},
		{"last offset too high by one", ended, offset(9, 28), 27},
		{"last offset far too high", ended, offset(9, 1<<20), 27},
		{"last offset beyond the segment's reach", all, offset(9, 1<<40), 27},
		{"last batch too short", all, length(9, func(size int) int { return size - 32 }), 27},
		{"last batch too long", all, length(9, func(size int) int { return size + 32 }), 27},
		{"earlier batch overlaps", []stopKind{powerCutStop}, offset(5, 14), 15},
		{"earlier offset too high", []stopKind{powerCutStop}, offset(5, 1<<20), 15},
	} {
		for _, stop := range tt.stops {
			for _, interval := range []int64{1, 1 << 20} { // the index has the last batch, or none
				t.Run(fmt.Sprintf("%s, %s, index interval %d", tt.name, stop, interval), func(t *testing.T) {
					l := restartDamaged(t, stop, interval, write, tt.damage)
					if stop != powerCutStop { // after the power cut, nothing shows that the batch was synced
						wantHoles(t, l, 30, OffsetRange{From: tt.end, To: 30})
						return
					}
					if l.LogEndOffset() != tt.end {
						t.Fatalf("the log ends at %d, want %d", l.LogEndOffset(), tt.end)
					}
					mustAppend(t, l, testBatch(t, 3, 100, 1000))
					wantRange(t, readAll(t, l, 1<<20), 0, tt.end+3)
				})
			}
		}
	}
	for _, stop := range all {
		l := restartDamaged(t, stop, 1<<20, write, length(8, func(size int) int { return 2 * size }))
		if stop != powerCutStop {
			wantHoles(t, l, 30, OffsetRange{From: 24, To: 27})
		} else if l.Size() != 8*int64(len(testBatch(t, 3, 100, 1000))) {
			t.Errorf("%s: the log keeps a batch whose length includes the next one", stop)
		}
	}
	for _, to := range []uint64{23, 27} {
		if l := restartDamaged(t, cleanStop, 1<<20, write, offset(8, to)); l.LogEndOffset() != 30 {
			t.Errorf("a sound last batch is cut off after a clean stop: the log ends at %d", l.LogEndOffset())
		}
	}
}

// legacyWrapper returns a message of magic 1 that is marked as compressed. Recovery does not look into it.
func legacyWrapper(lastOffset int64) []byte {
	be := binary.BigEndian
	body := be.AppendUint32(be.AppendUint32(be.AppendUint64([]byte{1, 1}, 1000), 1<<32-1), 0)
	b := be.AppendUint32(be.AppendUint64(nil, uint64(lastOffset)), uint32(4+len(body)))
	return append(be.AppendUint32(b, crc32.ChecksumIEEE(body)), body...)
}

func TestGapsAreNotTakenForDamagedOffsets(t *testing.T) {
	for name, write := range map[string]func(*Log){
		"compacted": func(l *Log) {
			for _, offset := range []int64{7, 10, 14, 100, 1 << 20} {
				appendAt(t, l, offset, 3)
			}
		},
		"truncated into a batch": func(l *Log) {
			for _, offset := range []int64{0, 10, 20} {
				appendAt(t, l, offset, 3)
			}
			if _, err := truncateTo(l, 21); err != nil {
				t.Fatal(err)
			}
			appendAt(t, l, 21, 3)
		},
		"legacy wrappers": func(l *Log) {
			for _, offset := range []int64{4, 5, 9, 30} {
				if _, err := l.AppendAsFollower(legacyWrapper(offset), replica.NoLeaderEpoch); err != nil {
					t.Fatal(err)
				}
			}
		},
	} {
		for _, stop := range []stopKind{cleanStop, killStop, powerCutStop} {
			for _, interval := range []int64{1, 1 << 20} {
				var size, end int64
				l := restartDamaged(t, stop, interval, func(l *Log) {
					write(l)
					size, end = l.Size(), l.LogEndOffset()
				}, func([][]byte) {})
				if l.Size() != size || l.LogEndOffset() != end {
					t.Errorf("%s, %s, index interval %d: %d bytes up to offset %d, want %d up to %d", name, stop, interval, l.Size(), l.LogEndOffset(), size, end)
				}
			}
		}
	}
}

func TestDamagedLeaderEpochKeepsTheEpochsOfTheLog(t *testing.T) {
	write := func(l *Log) {
		for i := range int32(6) {
			if _, err := appendAsLeader(l, testBatch(t, 1, 10, 1000), AppendOptions{RequestVersion: 9, LeaderEpoch: i / 2}); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, stop := range []stopKind{cleanStop, killStop} {
		for _, epoch := range []uint32{0, 1 << 20} {
			l := restartDamaged(t, stop, 1<<20, write, func(b [][]byte) { binary.BigEndian.PutUint32(b[5][12:], epoch) })
			wantEpochs := []EpochEntry{{Epoch: 0, StartOffset: 0}, {Epoch: 1, StartOffset: 2}, {Epoch: 2, StartOffset: 4}}
			if got := filesOf(l).Epochs.Load().Entries(); !slices.Equal(got, wantEpochs) {
				t.Errorf("%s, epoch %d in the last batch: the log has the epochs %v", stop, epoch, got)
			}
		}
	}
}

// Recovery would cut the log at such a batch, and with it all that was acknowledged later.
func TestFollowerRejectsOverlappingBatchesOfOneFetch(t *testing.T) {
	l := testLog(t, testManager(t, "/d", func(o *ManagerOptions) { o.FS = newFaultyFS() }), nil)
	fetch := func(second uint64) error {
		a, b := testBatch(t, 3, 100, 1000), testBatch(t, 3, 100, 1000)
		binary.BigEndian.PutUint64(b, second)
		_, err := l.AppendFetched(slices.Concat(a, b), 0, replica.NoLeaderEpoch)
		return err
	}
	if err := fetch(2); !errors.Is(err, protocol.ErrCorruptMessage) || l.LogEndOffset() != 0 {
		t.Fatalf("offsets 2 to 4 after 0 to 2: %v, and the log ends at %d", err, l.LogEndOffset())
	}
	if err := fetch(3); err != nil {
		t.Error(err)
	}
}

// A batch with offsets of the next segment is either damaged, or was truncated and has come back. Neither costs the
// segments after it.
func TestOffsetsOfTheNextSegment(t *testing.T) {
	for _, tt := range []struct {
		name    string
		offsets []uint64 // of the batches in the first segment; the second one has the offsets 9 to 11
		holes   []OffsetRange
	}{
		{"damaged", []uint64{0, 1 << 20, 6}, []OffsetRange{{From: 3, To: 6}}},
		{"truncated", []uint64{6, 9, 12}, nil},
		{"in the place of synced batches", []uint64{0, 20, 23}, []OffsetRange{{From: 3, To: 9}}},
	} {
		fsys := newFaultyFS()
		options := func(o *ManagerOptions) { o.FS = fsys }
		size := len(testBatch(t, 3, 100, 1000))
		m := testManager(t, "/d", options)
		l := testLog(t, m, configWith(func(c *Config) { c.SegmentSize = int64(3 * size) }))
		for range 4 {
			mustAppend(t, l, testBatch(t, 3, 100, 1000))
		}
		mustClose(t, m)
		fsys.damage(t, "/d/t-0/"+segment.FileName(0, segment.LogSuffix), func(segment []byte) []byte {
			for i, offset := range tt.offsets {
				binary.BigEndian.PutUint64(segment[i*size:], offset)
			}
			return segment
		})
		fsys.Remove("/d/t-0/" + segment.FileName(0, segment.IndexSuffix)) // so the start reads the segment
		l = testManager(t, "/d", options).Get(testPartition)
		if end, holes := l.LogEndOffset(), holesOf(l); end != 12 || !slices.Equal(holes, tt.holes) {
			t.Errorf("%s: the log ends at %d, and has the holes %v", tt.name, end, holes)
		}
	}
}
