package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// folioFS is a disk behind a page cache with large folios: a read fails if any page of its folios is unreadable, except with direct I/O.
type folioFS struct{ *faultyFS }

const folioSize = 64 * vfs.PageSize

func (f folioFS) OpenFile(name string, flag int, mode fs.FileMode) (File, error) {
	file, err := f.faultyFS.OpenFile(name, flag, mode)
	if err != nil || flag&platform.DirectIO != 0 {
		return file, err
	}
	return folioFile{file}, nil
}

type folioFile struct{ File }

func (f folioFile) ReadAt(b []byte, pos int64) (int, error) {
	for at := pos - pos%folioSize; at < pos+int64(len(b)); at += folioSize {
		if _, err := f.File.ReadAt(make([]byte, folioSize), at); errors.Is(err, syscall.EIO) {
			n, _ := f.File.ReadAt(b[:max(0, at-pos)], pos)
			return n, err
		}
	}
	return f.File.ReadAt(b, pos)
}

// newLargeReplica has one segment of 2 MB, in batches of 10 kB.
func newLargeReplica(t *testing.T, hasFolios bool) (r *repairedReplica, batches [][]byte) {
	r = &repairedReplica{t: t, cfg: DefaultConfig(), fsys: faultyOn(crashfs.New(crashfs.PerDirectory))}
	r.Log = testLog(t, testManager(t, "/data", func(o *ManagerOptions) {
		o.FS, o.Config = r.fsys, r.cfg
		if hasFolios {
			o.FS = folioFS{r.fsys}
		}
	}), r.cfg)
	noError(t, r.BecomeFollower(repairTestEpoch))
	for offset := range int64(200) {
		batches = append(batches, keyedAt(t, offset, 0, "key", strings.Repeat("v", 10_000)))
		r.add(batches[offset])
	}
	noError(t, r.Flush())
	return r, batches
}

// spoil makes bytes unreadable, and lists the offsets of all batches in the pages or folios of the given size around them.
func (r *repairedReplica) spoil(batchSize int, pos, size, unit int64) OffsetRange {
	path := filesOf(r.Log).Segments().Active().Path(r.Dir(), segment.LogSuffix)
	noError(r.t, r.fsys.disk.MakeUnreadable(path, pos, size))
	end := (pos + size + unit - 1) / unit * unit
	damaged := OffsetRange{From: (pos - pos%unit) / int64(batchSize), To: min((end-1)/int64(batchSize)+1, r.LogEndOffset())}
	noError(r.t, filesOf(r.Log).AddDamage(Damage{From: damaged.From, To: damaged.To, File: path, Cause: "a test"}))
	return damaged
}

func TestRepairMakesAnUnreadableRangeReadable(t *testing.T) {
	source, batches := newLargeReplica(t, false)
	for _, size := range []int64{512, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			r, _ := newLargeReplica(t, false)
			noError(t, r.repairFrom(source, r.spoil(len(batches[0]), 300_000, size, vfs.PageSize)))
			r.want(batches...)
			r.start(r.fsys.disk.AfterPowerCut(1), "boot-2")
			wantRange(t, readAll(t, r.Log, 1<<20), 0, 200)
		})
	}
}

func TestSalvageKeepsTheBatchesThatShareAFolioWithABadSector(t *testing.T) {
	if platform.DirectIO == 0 {
		t.Skip("it needs direct I/O")
	}
	r, batches := newLargeReplica(t, true)
	size := len(batches[0])
	damaged := r.spoil(size, int64(40*size+size/2), 1, folioSize)
	_, err := r.Salvage(damaged)
	noError(t, err)
	if got := holesOf(r.Log); !slices.Equal(got, []OffsetRange{{From: 40, To: 41}}) {
		t.Fatalf("of the damage %v, %v is left", damaged, got)
	}
	noError(t, markAccepted(r.Log, 40, 41))
	count := 0
	noError(t, r.EachBatch(0, func([]byte) error { count++; return nil }))
	if count != 199 {
		t.Errorf("a reader gets %d batches", count)
	}
}

// The error may pass, and the records would then be back.
func TestSalvageLeavesAFileAloneOfWhichItGetsNothingMore(t *testing.T) {
	r, batches := newLargeReplica(t, false)
	damaged := r.spoil(len(batches[0]), 300_000, 100_000, vfs.PageSize)
	_, err := r.Salvage(damaged)
	noError(t, err)
	f, err := r.fsys.disk.OpenFile(r.Dir()+"/"+segment.FileName(0, segment.LogSuffix), os.O_RDONLY, 0)
	noError(t, err)
	if _, err := f.ReadAt(make([]byte, 1), 350_000); !errors.Is(err, syscall.EIO) {
		t.Errorf("the unreadable bytes were replaced: %v", err)
	}
}

func TestSalvageFindsThatAReadErrorHasPassed(t *testing.T) {
	batches := plainBatches(t, 10)
	r := newRepairedReplica(t, false, batches...)
	noError(t, filesOf(r.Log).AddDamage(Damage{From: 3, To: 7, Cause: "a test"}))
	_, err := r.Salvage(OffsetRange{From: 3, To: 7})
	noError(t, err)
	r.want(batches...)
}
