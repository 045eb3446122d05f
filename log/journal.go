package log

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// journal is a write-ahead log that all logs of a data directory share, so that one sync makes the batches of many logs durable. The
// [syncer] copies the unsynced batches of all waiting logs into one frame of the journal, and syncs that frame. After a power cut, a start
// copies the batches that the logs have lost back from the journal, see [logLoad.restoreFromJournal].
//
// A sync of the journal is also cheaper than that of a single log. A log grows, so its sync has to wait until the file system has recorded
// the new size and the new blocks. The files of the journal are filled with zeros before their first use, and are then only overwritten,
// with direct I/O if the file system has it.
//
// The journal has several files and writes to one at a time. A file goes through these states:
//
//  1. Free: it has a header, and no valid frame.
//  2. Current: frames are added.
//  3. Full: it waits until its logs are synced. It then gets a new salt and is free again, or it is removed.
//
// A start finds all files full, and removes them. journal_format.go has the bytes, and journal_files.go creates and empties the files.
//
// Invariant: a file is not emptied before the older files whose records it voids. They would be valid again.
//
// Invariant: if a log's durableOffset is above its syncedOffset, the journal has all batches in between.
type journal struct {
	dir         *dataDir
	maxFileSize int64
	sequence    atomic.Uint64 // of the newest frame; raised with mu held
	lastName    atomic.Int64  // the files are named by numbers
	buffers     freelist.List[[]byte]
	creating    chan struct{} // held by the goroutine that creates a file for waiting writers

	// Only a start uses these.
	mayLackRecords bool                 // synced frames may be lost, and it is unknown which logs they had
	oldEnds        map[journalKey]int64 // where the records of each log end in the files of earlier processes

	// mu is not held while a frame or a new file is written. It may be locked while a log's mu is held, but not the other way round.
	mu          sync.Mutex
	files       []*journalFile // in the order of their present use, oldest first
	current     *journalFile   // nil until something is written
	spareSize   int64          // size of the next file that is prepared in the background
	isPreparing bool           // a goroutine prepares such a file
	isEmptying  bool           // a goroutine empties the full files
	closed      bool

	unwrittenNotes map[*Log]syncNote // see journal_sync_notes.go
	isNoting       bool              // a goroutine writes them
	isNoteDue      bool              // noteSyncs was called since its last attempt
}

// journalFile is one file of the journal. The fields from salt on are guarded by journal.mu.
type journalFile struct {
	path     string
	marker   string // its path; empty if an earlier program has written the file. See journal_inventory.go
	capacity int64  // the file is full at this size; its last frame may end beyond it
	flag     int    // the flag with which it is opened: platform.DirectIO or 0

	salt       uint64
	size       int64               // where the next frame begins
	newest     *journalFrame       // the last frame of the present use, which may still be under way; nil if there is none
	unsynced   uint64              // sequence of the oldest frame of the present use that is under way or has failed; 0 if there is none
	firstFrame uint64              // sequence of the first frame since the file was last filled with zeros; 0 if there is none
	usedSize   int64               // how far frames have reached since then
	handles    []File              // open, and not used by a frame now
	logs       map[journalKey]bool // the logs whose records in this file may still be needed
	voidedBy   []*journalFile      // newer files that void records in this one; they must not be emptied first
	isFree     bool
	isFull     bool
	isOld      bool // an earlier process wrote the file
	mustErase  bool // its frames are overwritten with zeros when it is emptied; see journal.erase
	isReusable bool // otherwise the file is removed when it is emptied

	isDispensable bool // it is old, and its logs are synced, but their recovery points could not be written
}

const (
	// JournalDirName is the subdirectory of a data directory that holds the journal. Apache Kafka cannot apply a journal, and would serve logs
	// that lack acknowledged records. But it refuses to start if it finds a directory that is not named like a partition, and its error
	// message shows this name. The name is not hidden, because a copy of the data directory by "cp DIR/*" would then lack these records.
	JournalDirName = "barnabas-journal-unapplied"
	// The files of version 1 lie in the data directory itself. Their names are this prefix and a number.
	journalPrefix = ".barnabas-journal-"
	// A program that knows only version 1 would ignore JournalDirName after a downgrade, and lose its records. So this empty directory stands
	// beside it. Such a program takes it for a file of its journal, and does not start because it cannot read that file.
	journalGuardName = "." + JournalDirName

	// The first file is small, so that a quiet broker needs little space. Two files suffice unless the disk is slow.
	journalMinFileSize = 1 << 20
	journalMaxFileSize = 16 << 20
	journalMaxFiles    = 4
)

func newJournal(d *dataDir) *journal {
	return &journal{
		dir: d, maxFileSize: cmp.Or(d.manager.opts.journalFileSize, journalMaxFileSize),
		creating: make(chan struct{}, 1), unwrittenNotes: map[*Log]syncNote{},
	}
}

func (j *journal) fs() FS { return j.dir.manager.opts.FS }

func (j *journal) path() string { return filepath.Join(j.dir.path, JournalDirName) }

func (j *journal) filePath(number int64) string {
	return filepath.Join(j.path(), strconv.FormatInt(number, 10))
}

func journalKeyOf(l *Log) journalKey { return journalKey{l.ProbableTopicID(), l.partition.Partition} }

// writableFileLocked returns the file to write to. It returns nil if all files are full and still wait for their logs to be synced.
func (j *journal) writableFileLocked() (*journalFile, error) {
	inUse := 0
	for _, f := range j.files {
		if !f.isFree {
			inUse++
		}
	}
	// There is one file too many if anyWritableFileLocked has found all files full. That file takes no batches.
	if j.closed || inUse > journalMaxFiles {
		return nil, nil
	}
	if j.current != nil && j.current.size < j.current.capacity {
		return j.current, nil
	}
	j.markFullLocked(j.current)
	if inUse == journalMaxFiles {
		return nil, nil
	}
	return j.beginFileLocked()
}

// anyWritableFileLocked is like writableFileLocked, but ignores the limits on the journal's size.
func (j *journal) anyWritableFileLocked() (*journalFile, error) {
	switch {
	case j.closed:
		return nil, ErrClosed
	case j.current != nil:
		return j.current, nil
	}
	return j.beginFileLocked()
}

var errNoFreeFile = errors.New("the journal has no free file")

// reserve calls try with j.mu held, and returns its result. If that is errNoFreeFile, it creates a file and calls try again.
func (j *journal) reserve(try func() (*journalFrame, error)) (*journalFrame, error) {
	for {
		j.mu.Lock()
		frame, err := try()
		j.mu.Unlock()
		if !errors.Is(err, errNoFreeFile) {
			return frame, err
		}
		if err := j.addFreeFile(); err != nil {
			return nil, err
		}
	}
}

// addFreeFile creates a file, unless another goroutine has just done so. The file is small, because writers are waiting.
func (j *journal) addFreeFile() error {
	j.creating <- struct{}{}
	defer func() { <-j.creating }()
	j.mu.Lock()
	hasFile := j.current != nil || slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.isFree })
	j.mu.Unlock()
	if hasFile {
		return nil
	}
	f, err := j.createFile(journalMinFileSize)
	if vfs.IsDiskFull(err) && j.dropDispensableFile() {
		return nil // the caller tries again
	}
	if err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	j.files = append(j.files, f)
	return nil
}

// beginFileLocked makes a free file the current one.
func (j *journal) beginFileLocked() (*journalFile, error) {
	i := slices.IndexFunc(j.files, func(f *journalFile) bool { return f.isFree })
	if i < 0 {
		return nil, errNoFreeFile
	}
	f := j.files[i]
	j.files = slices.Delete(j.files, i, i+1)
	f.isFree, f.size, f.logs = false, journalBlockSize, map[journalKey]bool{}
	j.files, j.current = append(j.files, f), f
	return f, nil
}

// markFullLocked ends the use of a file, which may be nil.
func (j *journal) markFullLocked(f *journalFile) {
	if f == nil {
		return
	}
	f.isFree, f.isFull = false, true
	if j.current == f {
		j.current = nil
	}
}

// voidLogRecords voids all journal records of logs by one frame, so that a start does not restore them. It is called before the logs are
// truncated or leave the directory. The caller has set Log.truncating, and holds a log's mu unless the log is closed. If a log keeps batches
// that are durable only in the journal, the caller must sync them first.
func (j *journal) voidLogRecords(logs ...*Log) error {
	frame, err := j.reserve(func() (*journalFrame, error) { return j.reserveVoidLocked(logs) })
	if frame == nil {
		return err
	}
	if err := j.commit(frame); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, l := range logs {
		j.forgetLocked(journalKeyOf(l))
	}
	return nil
}

// reserveVoidLocked returns a frame that voids the records of the logs, or nil if they have none.
func (j *journal) reserveVoidLocked(logs []*Log) (frame *journalFrame, err error) {
	var keys []journalKey
	for _, l := range logs {
		if key := journalKeyOf(l); j.hasLiveRecordsLocked(key) {
			keys = append(keys, key)
		}
	}
	if len(keys) == 0 {
		return nil, nil
	}
	// A truncation cannot wait until a file has been emptied, because that needs the log's mu.
	f, err := j.anyWritableFileLocked()
	if err != nil {
		return nil, err
	}
	buf := j.newFrameBuffer(int64(len(keys)) * journalRecordSize)
	for _, key := range keys {
		j.orderBeforeLocked(key, f) // now, because a start may find the frame even if its sync fails
		buf = appendJournalRecordHeader(buf, journalRecord{key: key, voids: true}, 0)
	}
	return j.reserveLocked(f, buf)
}

// orderBeforeLocked makes sure that the files with records of a log are emptied before the file that voids these records.
func (j *journal) orderBeforeLocked(key journalKey, by *journalFile) {
	for _, f := range j.files {
		if f.logs[key] && f != by && !slices.Contains(f.voidedBy, by) {
			f.voidedBy = append(f.voidedBy, by)
		}
	}
}

// forgetLocked notes that all earlier records of a log are void.
func (j *journal) forgetLocked(key journalKey) {
	for _, f := range j.files {
		delete(f.logs, key)
	}
}

// hasLiveRecords reports whether the journal holds records of the log that have not been voided.
func (j *journal) hasLiveRecords(l *Log) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.hasLiveRecordsLocked(journalKeyOf(l))
}

func (j *journal) hasLiveRecordsLocked(key journalKey) bool {
	return slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.logs[key] })
}

// close closes the files. After a clean shutdown, it also removes them and their directory.
func (j *journal) close(remove bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	for _, f := range j.files {
		f.closeHandles()
	}
	if !remove {
		return nil
	}
	// Remove the oldest first, or a crash could leave voided records without the record that voids them.
	for len(j.files) > 0 {
		if err := j.removeFile(j.files[0]); err != nil {
			return err
		}
		j.files = j.files[1:]
	}
	return j.removeDir()
}
