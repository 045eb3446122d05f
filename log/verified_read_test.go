package log

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// sectorFS counts the bytes that are read from segments, and can make one page of them unreadable.
type sectorFS struct {
	FS
	readBytes int64
	badPath   string
	badPage   int64
}

type sectorFile struct {
	File
	fsys *sectorFS
	path string
}

func (w *sectorFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	f, err := w.FS.OpenFile(name, flag, perm)
	if err != nil || !strings.HasSuffix(name, segment.LogSuffix) {
		return f, err
	}
	return sectorFile{f, w, name}, nil
}

func (f sectorFile) ReadAt(p []byte, pos int64) (int, error) {
	if bad := f.fsys.badPage * vfs.PageSize; f.path == f.fsys.badPath && pos < bad+vfs.PageSize && bad < pos+int64(len(p)) {
		return 0, &fs.PathError{Op: "read", Path: f.path, Err: syscall.EIO}
	}
	f.fsys.readBytes += int64(len(p))
	return f.File.ReadAt(p, pos)
}

// agedLog is a log whose records are too old to be trusted. Its first three segments have five batches each, and its active one
// has two. Each batch has two records, and the timestamp of a record is 1000 times its batch's number, plus 0 or 1.
type agedLog struct {
	*Log
	t         *testing.T
	disk      *faultyFS
	fsys      *sectorFS
	clock     *testClock
	config    *Config
	batchSize int
}

const agedLogEnd = 34

func newAgedLog(t *testing.T, valueSize int) *agedLog {
	a := &agedLog{t: t, disk: newFaultyFS(), clock: newTestClock(), batchSize: len(testBatch(t, 2, valueSize, 0))}
	a.fsys = &sectorFS{FS: a.disk}
	a.config = configWith(func(c *Config) {
		c.SegmentSize, c.IndexInterval, c.MinDirtyRatio, c.RetentionAge = int64(5*a.batchSize), 1, 0, -1
	})
	a.Log = testLog(t, a.open(), nil)
	for i := range agedLogEnd / 2 {
		noError(t, errorOf(appendAsLeader(a.Log, testBatch(t, 2, valueSize, int64(1000*i)), AppendOptions{LeaderEpoch: 3})))
	}
	producersOf(a.Log).SetHighWatermark(agedLogEnd)
	noError(t, a.Flush())
	a.age()
	return a
}

func (a *agedLog) open() *Manager {
	return testManager(a.t, "/d", func(o *ManagerOptions) {
		o.FS, o.Now, o.Config, o.Cleaner = a.fsys, a.clock.Now, a.config, &CleanerOptions{DedupeBufferSize: 1 << 16}
	})
}

func (a *agedLog) age() { a.clock.advance(2 * segment.TrustPeriod) }

// restart stops the manager, calls whileStopped, and starts another.
func (a *agedLog) restart(whileStopped func()) {
	mustClose(a.t, managerOf(a.Log))
	whileStopped()
	a.Log = a.open().Get(testPartition)
}

func (a *agedLog) path(base int64, suffix string) string {
	return filepath.Join("/d/t-0", segment.FileName(base, suffix))
}

func (a *agedLog) change(base int64, change func(b []byte) []byte) {
	a.disk.damage(a.t, a.path(base, segment.LogSuffix), change)
}

func (a *agedLog) flip(base int64, pos int, bit int) {
	a.change(base, func(b []byte) []byte {
		b[pos] ^= 1 << bit
		return b
	})
}

// readFrom reads as a consumer does, until the end or an error.
func (a *agedLog) readFrom(offset int64, maxBytes int) (batches []byte, next int64, err error) {
	for offset < a.LogEndOffset() {
		data, err := a.ReadForClient(offset, maxBytes, UpToHighWatermark, true, "")
		if err != nil || data.Region.Size() == 0 {
			return batches, offset, err
		}
		batches, err = data.Region.AppendOpened(batches)
		data.Region.Release()
		if err != nil {
			return batches, offset, err
		}
		offset = data.NextOffset
	}
	return batches, offset, nil
}

// wantOnlyDamaged checks that exactly the offsets [from, to) are withheld, and that all other batches are served as in intact.
func (a *agedLog) wantOnlyDamaged(intact []byte, from, to int64, maxBytes int) error {
	before, next, err := a.readFrom(0, maxBytes)
	if d, ok := errors.AsType[*DamageError](err); !ok || next != from || d.From != from || d.To != to {
		return fmt.Errorf("the read ends at %d with %v, want the damage %d to %d", next, err, from, to)
	}
	after, _, err := a.readFrom(to, maxBytes)
	if err != nil || !bytes.Equal(before, intact[:int(from)/2*a.batchSize]) || !bytes.Equal(after, intact[int(to)/2*a.batchSize:]) {
		return fmt.Errorf("%d bytes before the damage and %d after it are served, then %v", len(before), len(after), err)
	}
	if d := a.Damage(); len(d) != 1 {
		return fmt.Errorf("the log has the damage %v", d)
	}
	return nil
}

func (a *agedLog) intactBatches() []byte {
	intact, _, err := a.readFrom(0, 1<<20)
	noError(a.t, err)
	a.age()
	return intact
}

func TestNoChangedBitOfAnOldBatchIsServed(t *testing.T) {
	a := newAgedLog(t, 4)
	intact := a.intactBatches()
	// The first, a middle and the last batch of a segment, and the last batch of the log.
	for _, offset := range []int64{10, 14, 18, 32} {
		base := offset / 10 * 10
		for bit := range 8 * a.batchSize {
			pos := int(offset-base)/2*a.batchSize + bit/8
			a.flip(base, pos, bit%8)
			if err := a.wantOnlyDamaged(intact, offset, offset+2, []int{1, 1 << 20}[bit%2]); err != nil {
				t.Fatalf("offset %d, byte %d, bit %d: %v", offset, bit/8, bit%8, err)
			}
			a.flip(base, pos, bit%8)
			noError(t, filesOf(a.Log).ClearDamage(offset, offset+2))
			a.age()
		}
	}
}

func TestLostBytesAreDamageUntilTheLossIsAccepted(t *testing.T) {
	const valueSize = 2000
	removeSegment := func(a *agedLog) {
		for _, suffix := range segment.Suffixes {
			noError(t, vfs.RemoveIfExists(a.disk, a.path(10, suffix)))
		}
	}
	for _, tt := range []struct {
		name     string
		from, to int64
		damage   func(a *agedLog)
	}{
		{"a block of zeros", 12, 16, func(a *agedLog) {
			a.change(10, func(b []byte) []byte { clear(b[a.batchSize+100 : 2*a.batchSize+100]); return b })
		}},
		{"a short file", 14, 20, func(a *agedLog) { a.change(10, func(b []byte) []byte { return b[:2*a.batchSize+100] }) }},
		{"a file that ends at a batch", 14, 20, func(a *agedLog) {
			a.restart(func() { a.change(10, func(b []byte) []byte { return b[:2*a.batchSize] }) })
		}},
		{"an empty file", 10, 20, func(a *agedLog) { a.restart(func() { a.change(10, func([]byte) []byte { return nil }) }) }},
		{"a segment that vanishes", 10, 20, func(a *agedLog) {
			managerOf(a.Log).RunIdleClose()
			managerOf(a.Log).RunIdleClose()
			removeSegment(a)
		}},
		{"a segment that is missing at the start", 10, 20, func(a *agedLog) { a.restart(func() { removeSegment(a) }) }},
		{"a bad sector", 10, 14, func(a *agedLog) { a.fsys.badPath, a.fsys.badPage = a.path(10, segment.LogSuffix), 0 }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			a := newAgedLog(t, valueSize)
			intact := a.intactBatches()
			tt.damage(a)
			noError(t, a.wantOnlyDamaged(intact, tt.from, tt.to, 1<<20))
			a.restart(func() {})
			managerOf(a.Log).recheckDamage()
			if len(a.Damage()) != 1 {
				t.Fatalf("after a restart the damage is %v", a.Damage())
			}
			if _, err := offsetForTimestamp(a.Log, 500*tt.from, UpToLogEnd); !errors.Is(err, ErrDamaged) {
				t.Errorf("the search for a damaged record gives %v", err)
			}
			noError(t, markAccepted(a.Log, 0, agedLogEnd))
			a.restart(func() {})
			got, _, err := a.readFrom(0, 1<<20)
			want := slices.Concat(intact[:int(tt.from)/2*a.batchSize], intact[int(tt.to)/2*a.batchSize:])
			if err != nil || !bytes.Equal(got, want) || len(a.Damage()) > 0 {
				t.Fatalf("%d of %d bytes are served, then %v; the damage is %v", len(got), len(want), err, a.Damage())
			}
			if found, err := offsetForTimestamp(a.Log, 500*tt.from, UpToLogEnd); err != nil || found.Offset != tt.to {
				t.Errorf("the search for a lost record finds %d, %v", found.Offset, err)
			}
			a.config.Compact = true
			noError(t, managerOf(a.Log).RunCompaction(t.Context()))
			if got := readAll(t, a.Log, 1<<20); !slices.Equal(got, []int64{32, 33}) {
				t.Errorf("compaction leaves the offsets %v", got)
			}
		})
	}
}

func TestSearchByTimestampPassesNoUnknownDamage(t *testing.T) {
	for name, damage := range map[string]func(a *agedLog){
		"a lowered timestamp": func(a *agedLog) { a.change(10, func(b []byte) []byte { clear(b[2*a.batchSize+35:][:8]); return b }) },
		"a short segment":     func(a *agedLog) { a.change(10, func(b []byte) []byte { return b[:2*a.batchSize] }) },
	} {
		a := newAgedLog(t, 4)
		a.restart(func() { damage(a) })
		if found, err := offsetForTimestamp(a.Log, 7000, UpToLogEnd); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: the search finds offset %d, %v", name, found.Offset, err)
		}
	}
}

func TestChangedIndexHidesNoRecord(t *testing.T) {
	a := newAgedLog(t, 4)
	intact := a.intactBatches()
	path := a.path(10, segment.IndexSuffix)
	for bit := range 8 * len(contentOf(t, a.disk, path)) {
		flip := func(b []byte) []byte { b[bit/8] ^= 1 << (bit % 8); return b }
		managerOf(a.Log).RunIdleClose()
		managerOf(a.Log).RunIdleClose()
		a.disk.damage(t, path, flip)
		if got, _, err := a.readFrom(0, 1); err != nil || !bytes.Equal(got, intact) {
			t.Fatalf("bit %d: %d of %d bytes are served, then %v", bit, len(got), len(intact), err)
		}
		a.disk.damage(t, path, flip)
	}
}

func TestCompactionWaitsForTheRepairAndItsGapsAreNoDamage(t *testing.T) {
	a := newAgedLog(t, 4)
	a.config.Compact = true
	a.flip(10, 2*a.batchSize+15, 2) // the leader epoch, which a rewrite would keep
	if err := managerOf(a.Log).RunCompaction(t.Context()); !errors.Is(err, ErrDamaged) || len(a.Damage()) != 1 {
		t.Fatalf("compaction gives %v, and the damage is %v", err, a.Damage())
	}
	a.flip(10, 2*a.batchSize+15, 2)
	managerOf(a.Log).recheckDamage()
	noError(t, managerOf(a.Log).RunCompaction(t.Context()))
	a.config.Compact = false
	a.restart(func() { noError(t, a.disk.Remove(filepath.Join("/d", CleanerOffsetCheckpointName))) })
	if got := readAll(t, a.Log, 1); !slices.Equal(got, []int64{32, 33}) {
		t.Errorf("the log has the offsets %v", got)
	}
}

// Without its marker, an aborted transaction must not extend to the producer's next one.
func TestLostAbortMarkerCostsNoCommittedRecord(t *testing.T) {
	a := newAgedLog(t, 4)
	noError(t, a.BecomeFollower(3))
	a.config.SegmentSize = 1
	keyed := func(offset, producerID int64, sequence int32) []byte {
		options := protocol.BatchOptions{BaseOffset: offset, Producer: &protocol.Producer{ID: producerID, BaseSequence: sequence}, Transactional: true}
		b, err := protocol.AppendBatch(nil, options, protocol.Record{Key: fmt.Append(nil, offset), Value: []byte("v"), Timestamp: 1})
		noError(t, err)
		return b
	}
	for _, batch := range [][]byte{keyed(34, 7, 0), markerAt(35, 7, false), keyed(36, 7, 1), markerAt(37, 7, true), keyed(38, 8, 0)} {
		offset, _, _, _ := protocol.PeekBatch(batch)
		protocol.SetBatchOffset(batch, offset, 3)
		noError(t, errorOf(a.AppendAsFollower(batch, 3)))
	}
	producersOf(a.Log).SetHighWatermark(39)
	a.age()
	a.flip(35, 70, 0)
	if _, _, err := a.readFrom(34, 1); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	noError(t, markAccepted(a.Log, 35, 36))
	data, err := a.ReadLocal(35, 1<<20, UpToLastStable, true)
	data.Region.Release()
	if err != nil || data.NextOffset != 37 || len(data.AbortedTransactions) > 0 {
		t.Errorf("a read up to %d lists the aborted transactions %v, %v", data.NextOffset, data.AbortedTransactions, err)
	}
	a.config.Compact = true
	noError(t, managerOf(a.Log).RunCompaction(t.Context()))
	if got := readAll(t, a.Log, 1); slices.Contains(got, 34) || !slices.Contains(got, 36) {
		t.Errorf("compaction leaves the offsets %v", got)
	}
}

func TestRetentionKeepsMissingRecordsUntilTheyExpire(t *testing.T) {
	a := newAgedLog(t, 4)
	a.restart(func() { noError(t, a.disk.Remove(a.path(10, segment.LogSuffix))) })
	producersOf(a.Log).SetHighWatermark(agedLogEnd)
	if _, _, err := a.readFrom(0, 1<<20); !errors.Is(err, ErrDamaged) {
		t.Fatal(err)
	}
	a.config.RetentionAge = time.Duration(a.clock.now.UnixMilli()-4500) * time.Millisecond // offset 10 has the timestamp 5000
	noError(t, errorOf(a.DeleteOldSegments()))
	if a.LocalStartOffset() != 0 {
		t.Errorf("the log starts at %d", a.LocalStartOffset())
	}
}

func TestOnlyOldRecordsAreReadForTheirChecksum(t *testing.T) {
	a := newAgedLog(t, 100_000)
	cost := func(offset int64) int64 {
		before := a.fsys.readBytes
		data, err := a.ReadForClient(offset, 2*a.batchSize, UpToLogEnd, true, "")
		noError(t, err)
		data.Region.Release()
		return a.fsys.readBytes - before
	}
	const headers = 8 * segment.ScanWindow
	size := int64(2 * a.batchSize)
	if first, next := cost(12), cost(16); first < size || first > size+headers || next < size || next > size+headers {
		t.Errorf("two reads of %d old bytes read %d and %d", size, first, next)
	}
	if again := cost(12); again > headers {
		t.Errorf("a repeated read reads %d bytes", again)
	}
	mustAppend(t, a.Log, testBatch(t, 2, 100_000, 0))
	if recent := cost(agedLogEnd); recent > headers {
		t.Errorf("a read of new records reads %d bytes", recent)
	}
	a.age()
	if checked, written := cost(12), cost(agedLogEnd); checked < size || written < size/2 {
		t.Errorf("after two minutes, reads read only %d and %d bytes", checked, written)
	}
}

func TestBackgroundCheckGoesOnAfterARestart(t *testing.T) {
	a := newAgedLog(t, 50_000)
	a.flip(0, 100, 0)
	a.flip(20, 4*a.batchSize+100, 0)
	c := managerOf(a.Log).loadCheck()
	c.step(7 * int64(a.batchSize))
	c.save()
	if d := a.Damage(); len(d) != 1 || d[0].From != 0 {
		t.Fatalf("the first step finds %v", d)
	}
	a.restart(func() {})
	a.fsys.readBytes = 0
	c = managerOf(a.Log).loadCheck()
	counted := c.step(1 << 40)
	c.save()
	// It has ten batches left, reads a damaged one twice, and looks at the known damage again.
	if d := a.Damage(); len(d) != 2 || d[1].From != 28 || a.fsys.readBytes > 16*int64(a.batchSize) || counted != minCheckedPerRound {
		t.Errorf("the rest of the round reads %d batches, counts %d bytes, and finds %v", a.fsys.readBytes/int64(a.batchSize), counted, d)
	}
	if c := managerOf(a.Log).loadCheck(); c.offset != 0 {
		t.Errorf("the next round begins at %d", c.offset)
	}
}

// On the system's files, the check uses direct I/O, whose reads must be aligned.
func TestBackgroundCheckReadsRealFiles(t *testing.T) {
	clock := newTestClock()
	m := testManager(t, t.TempDir(), func(o *ManagerOptions) { o.Now = clock.Now })
	l := testLog(t, m, nil)
	for range 40 {
		mustAppend(t, l, testBatch(t, 1, 10_001, 1))
	}
	clock.advance(2 * segment.TrustPeriod)
	f, err := os.OpenFile(filepath.Join(l.Dir(), segment.FileName(0, segment.LogSuffix)), os.O_WRONLY, 0)
	noError(t, err)
	defer f.Close()
	noError(t, errorOf(f.WriteAt([]byte{0}, l.Size()-100)))
	c := m.loadCheck()
	for c.step(70_000) < minCheckedPerRound/2 {
	}
	if d := l.Damage(); len(d) != 1 || d[0].From != 39 || d[0].To != 40 {
		t.Errorf("the check finds %v", d)
	}
}

// A repair of the neighbors has removed the bad bytes of offset 1, for which no copy was at hand.
func TestGapThatARepairLeavesInACompactedLogStaysDamage(t *testing.T) {
	m := testManager(t, "/d", func(o *ManagerOptions) { o.FS = newFaultyFS() })
	l := testLog(t, m, compactConfig())
	noError(t, l.BecomeFollower(0))
	for _, offset := range []int64{0, 2} {
		noError(t, errorOf(l.AppendAsFollower(keyedAt(t, offset, 0, "k", "v"), 0)))
	}
	noError(t, filesOf(l).AddDamage(Damage{From: 0, To: 2, Cause: "bad bytes"}))
	m.recheckDamage()
	if len(l.Damage()) == 0 {
		t.Error("the gap counts as the work of compaction")
	}
}
