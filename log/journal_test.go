package log

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/journal"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// countingFS counts the syncs of files, by whether they are the journal's.
type countingFS struct {
	*faultyFS
	mu            sync.Mutex
	journal, logs int
	hold          atomic.Pointer[chan struct{}] // if set, syncs wait until it is closed
}

type countingFile struct {
	File
	fs   *countingFS
	name string
}

func (f *countingFS) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	file, err := f.faultyFS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return countingFile{File: file, fs: f, name: name}, nil
}

func (f countingFile) Sync() error {
	if hold := f.fs.hold.Load(); hold != nil {
		<-*hold
	}
	f.fs.mu.Lock()
	if strings.Contains(f.name, JournalDirName) {
		f.fs.journal++
	} else if strings.HasSuffix(f.name, segment.LogSuffix) {
		f.fs.logs++
	}
	f.fs.mu.Unlock()
	return f.File.Sync()
}

// openPartitions opens a manager with some logs that have been synced once.
func openPartitions(t *testing.T, fsys FS, count int, change func(*ManagerOptions)) (*Manager, []*Log) {
	t.Helper()
	opts := ManagerOptions{Dirs: []string{"/d"}, FS: fsys, ProgressInterval: time.Hour, BootID: fmt.Sprint(rand.Int())}
	if change != nil {
		change(&opts)
	}
	m, err := OpenManager(context.Background(), opts)
	if err != nil {
		t.Fatal(err)
	}
	logs := make([]*Log, count)
	for i := range logs {
		if logs[i], err = m.Create(protocol.TopicPartition{Topic: "t", Partition: int32(i)}, protocol.UUID{1}, nil, ""); err != nil {
			t.Fatal(err)
		}
	}
	return m, logs
}

// appendDurably appends a batch and waits until it is on the disk.
func appendDurably(t *testing.T, l *Log) {
	info := mustAppend(t, l, testBatch(t, 1, 100, 1))
	done := make(chan error, 1)
	l.WaitDurable(info.LastOffset+1, func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Error(err)
	}
}

// However many partitions wait for the disk, they wait for one sync.
func TestPartitionsShareTheSyncsOfTheJournal(t *testing.T) {
	fsys := &countingFS{faultyFS: newFaultyFS()}
	m, logs := openPartitions(t, fsys, 64, nil)
	defer kill(m)
	for _, l := range logs {
		appendDurably(t, l) // the first one syncs the files and their names
	}
	appendDurably(t, logs[0]) // begins the journal
	syncs := func() (ofLogs, ofJournal int) {
		fsys.mu.Lock()
		defer fsys.mu.Unlock()
		return fsys.logs, fsys.journal
	}
	logsBefore, journalBefore := syncs()
	hold := make(chan struct{})
	fsys.hold.Store(&hold)
	results := make(chan error, len(logs))
	for _, l := range logs {
		l.WaitDurable(mustAppend(t, l, testBatch(t, 1, 100, 1)).LastOffset+1, func(err error) { results <- err })
	}
	close(hold)
	for range logs {
		if err := <-results; err != nil {
			t.Error(err)
		}
	}
	// The logs that came while the first sync was under way share the second one.
	if ofLogs, ofJournal := syncs(); ofLogs != logsBefore || ofJournal > journalBefore+2 {
		t.Errorf("%d syncs of logs and %d of the journal", ofLogs-logsBefore, ofJournal-journalBefore)
	}
}

// The power fails at any moment while producers wait for the disk on many partitions. Acknowledged records survive, through all
// changes of the journal's files.
func TestAcknowledgedRecordsOfManyPartitionsSurvivePowerCuts(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 1))
	for range 10 {
		fsys := newFaultyFS()
		const partitions = 8
		var durable [partitions]int64
		for boot := range 6 {
			m, logs := openPartitions(t, fsys, partitions, func(o *ManagerOptions) {
				o.journalFileSize, o.BootID = 1+int64(r.IntN(20_000)), fmt.Sprint(boot)
			})
			for i, l := range logs {
				if l.LogEndOffset() < durable[i] {
					t.Fatalf("boot %d: partition %d ends at %d, %d were synced", boot, i, l.LogEndOffset(), durable[i])
				}
			}
			fsys.dieAfter(1 + r.IntN(1500))
			var wg sync.WaitGroup
			for i, l := range logs {
				wg.Go(func() {
					for {
						info, err := appendAsLeader(l, testBatch(t, 1, 100, 1), AppendOptions{RequestVersion: 9})
						if err != nil {
							return
						}
						done := make(chan error, 1)
						l.WaitDurable(info.LastOffset+1, func(err error) { done <- err })
						if <-done != nil {
							return
						}
						durable[i] = info.LastOffset + 1
					}
				})
			}
			wg.Wait()
			kill(m)
			fsys = fsys.cutPower(r)
		}
	}
}

// A clean stop leaves no journal, so that other programs find everything in the logs.
func TestCleanShutdownRemovesTheJournal(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 2, nil)
	for range 3 {
		appendDurably(t, logs[0])
	}
	if files := journalFiles(t, fsys, "/d"); len(files) != 1 {
		t.Errorf("files of the journal: %q", files)
	}
	if err := m.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if entries, err := fsys.ReadDir("/d"); err != nil || journal.IsAmong(entries) {
		t.Errorf("a clean stop leaves %v, %v", entries, err)
	}
}

// A copy by "cp -a DIR/* NEW" has no hidden files. It must still have the records that only the journal has.
func TestCopyWithoutHiddenFilesHasAllRecords(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, nil)
	defer kill(m)
	for range 3 {
		appendDurably(t, logs[0])
	}
	disk := fsys.disk.Synced()
	if info, err := disk.Stat("/d/" + journal.GuardName); err != nil || !info.IsDir() || !strings.HasPrefix(info.Name(), journal.Prefix) {
		t.Errorf("nothing stops a program that knows only version 1: %v", err)
	}
	entries, err := disk.ReadDir("/d")
	noError(t, err)
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			noError(t, disk.RemoveAll("/d/"+e.Name()))
		}
	}
	wantRange(t, readAll(t, reopen(t, disk).Get(logs[0].Partition()), 1000), 0, 3)
}

// journalFiles returns the paths of the journal's files in a data directory.
func journalFiles(t *testing.T, fsys FS, dir string) (paths []string) {
	t.Helper()
	entries, err := fsys.ReadDir(filepath.Join(dir, JournalDirName))
	if err != nil && !vfs.IsNotExist(err) {
		t.Fatal(err)
	}
	for _, e := range entries {
		paths = append(paths, filepath.Join(dir, JournalDirName, e.Name()))
	}
	return paths
}

// A truncation and a deletion write to the journal. They must not wait until one of its files has been emptied, which
// takes long on a slow disk.
func TestLogsLeaveTheJournalWhileItIsFull(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 2, func(o *ManagerOptions) { o.NoBackground, o.BootID, o.journalFileSize = true, "1", 1 })
	j := m.dirs[0].Journal
	*private[bool](j, "isEmptying") = true // and so it stays
	for range 2 * journal.MaxFiles {
		for _, l := range logs {
			appendDurably(t, l)
		}
	}
	if cut, err := truncateTo(logs[0], 3); !cut || err != nil {
		t.Fatal(cut, err)
	}
	if err := m.Delete(logs[1].Partition()); err != nil {
		t.Fatal(err)
	}
	if names, err := fsys.ReadDir("/d"); err != nil || strings.Contains(fmt.Sprint(names), " t-1/") {
		t.Errorf("the directory of a deleted log has its name: %v, %v", names, err)
	}
	if privateField(j, "files").Len() != journal.MaxFiles+1 {
		t.Errorf("the journal has %d files", privateField(j, "files").Len())
	}
	appendDurably(t, logs[0])
	kill(m)
	m, logs = openPartitions(t, fsys.cutPower(rand.New(rand.NewPCG(1, 1))), 1, func(o *ManagerOptions) { o.BootID = "2" })
	defer kill(m)
	wantRange(t, readAll(t, logs[0], 1000), 0, 4)
}

// A log that cannot be loaded keeps the journal's old files, because its records may be in them, but no others.
func TestJournalIsEmptiedBesideABrokenLog(t *testing.T) {
	fsys := newFaultyFS()
	fsys.MkdirAll("/d/broken-0/00000000000000000000.log", 0o755)
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.journalFileSize = true, 1 })
	defer kill(m)
	if len(m.Broken()) != 1 {
		t.Fatalf("broken logs: %v", m.Broken())
	}
	for range 2 * journal.MaxFiles {
		appendDurably(t, logs[0])
	}
	if n := privateField(m.dirs[0].Journal, "files").Len(); n != 2 {
		t.Errorf("the journal has %d files", n)
	}
}

// On a full disk a truncation is tried again and again. That must not leave a file each time.
func TestFullDiskAddsNoFilesToTheJournal(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground, o.BootID, o.journalFileSize = true, "1", 1 })
	defer kill(m)
	j := m.dirs[0].Journal
	*private[bool](j, "isEmptying") = true // and so it stays
	for range 2 * journal.MaxFiles {
		appendDurably(t, logs[0])
	}
	fsys.failAfter(1, 0, syscall.ENOSPC)
	for range 10 {
		if cut, err := truncateTo(logs[0], 3); cut || err == nil {
			t.Fatal(cut, err)
		}
	}
	fsys.repair()
	if privateField(j, "files").Len() > journal.MaxFiles+1 {
		t.Errorf("the journal has %d files", privateField(j, "files").Len())
	}
	if cut, err := truncateTo(logs[0], 3); !cut || err != nil {
		t.Error(cut, err)
	}
}

// DeleteRecords syncs only its checkpoint, so a power cut can still take the file of the first segment.
func TestFirstSegmentIsRestoredAfterDeleteRecords(t *testing.T) {
	fsys := newFaultyFS()
	m, logs := openPartitions(t, fsys, 1, func(o *ManagerOptions) { o.NoBackground = true })
	defer kill(m)
	for range 5 {
		appendDurably(t, logs[0])
	}
	producersOf(logs[0]).SetHighWatermark(5)
	noError(t, errorOf(logs[0].DeleteRecordsTo(2)))
	l := reopen(t, fsys.disk.Synced()).Get(logs[0].Partition())
	if start, end := l.LocalStartOffset(), l.LogEndOffset(); start != 2 || end != 5 {
		t.Errorf("the log has the offsets %d to %d, want 2 to 5", start, end)
	}
}
