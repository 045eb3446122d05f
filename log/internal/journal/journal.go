package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Journal is the journal of one data directory. It has several files and writes to one at a time. A file goes through these states:
//
//  1. Free: it has a header, and no valid frame.
//  2. Current: frames are added.
//  3. Full: it waits until its logs are synced. It then gets a new salt and is free again, or it is removed.
//
// A start finds all files full, and removes them. format.go has the bytes, and files.go creates and empties the files.
//
// Invariant: a file is not emptied before the older files whose records it voids. They would be valid again.
//
// Invariant: the journal has all batches of a log that count as durable, and are not synced in the log's own files.
type Journal struct {
	dir         *datadir.Dir
	maxFileSize int64
	// syncMembers syncs the own files of the logs that have records in a file, and returns those logs. isOld says that an earlier process
	// has written the file.
	syncMembers     func(keys map[Key]bool, isOld bool) ([]Member, error)
	Sequence        atomic.Uint64 // of the newest frame; raised with mu held
	RestoredRecords atomic.Int64  // how many the start has copied into the logs
	lastName        atomic.Int64  // the files are named by numbers
	buffers         freelist.List[[]byte]
	creating        chan struct{} // held by the goroutine that creates a file for waiting writers

	MayLackRecords bool // the start has found that synced frames may be lost, and it is unknown which logs they had

	// mu is not held while a frame or a new file is written. It may be locked while a log's lock is held, but not the other way round.
	mu          sync.Mutex
	files       []*journalFile // in the order of their present use, oldest first
	current     *journalFile   // nil until something is written
	spareSize   int64          // size of the next file that is prepared in the background
	isPreparing bool           // a goroutine prepares such a file
	isEmptying  bool           // a goroutine empties the full files
	closed      bool

	unwrittenNotes map[Member]SyncNote // see sync_notes.go
	isWritingNotes bool                // a goroutine writes them
	isNoteDue      bool                // AddSyncNotes was called since its last attempt
}

// Member is a log as the journal sees it. The journal calls the last two methods without its lock.
type Member interface {
	JournalKey() Key
	// SyncNote returns the log's present note. ok is false if a start would have no use for it.
	SyncNote() (note SyncNote, ok bool)
	// FlushIfBehind raises the recovery point to the end of the log.
	FlushIfBehind() error
}

// journalFile is one file of the journal. The fields from salt on are guarded by Journal.mu.
type journalFile struct {
	path     string
	marker   string // its path; empty if an earlier program has written the file. See journalMarkerFormat
	capacity int64  // the file is full at this size; its last frame may end beyond it
	flag     int    // the flag with which it is opened: platform.DirectIO or 0

	salt       uint64
	size       int64          // where the next frame begins
	newest     *Frame         // the last frame of the present use, which may still be under way; nil if there is none
	unsynced   uint64         // sequence of the oldest frame of the present use that is under way or has failed; 0 if there is none
	firstFrame uint64         // sequence of the first frame since the file was last filled with zeros; 0 if there is none
	usedSize   int64          // how far frames have reached since then
	handles    []vfs.File     // open, and not used by a frame now
	logs       map[Key]bool   // the logs whose records in this file may still be needed
	voidedBy   []*journalFile // newer files that void records in this one; they must not be emptied first
	isFree     bool
	isFull     bool
	isOld      bool // an earlier process wrote the file
	mustErase  bool // its frames are overwritten with zeros when it is emptied; see Journal.Erase
	isReusable bool // otherwise the file is removed when it is emptied

	isDispensable bool // it is old, and its logs are synced, but their recovery points could not be written
}

const (
	// DirName is the subdirectory of a data directory that holds the journal. Apache Kafka cannot apply a journal, and would serve logs
	// that lack acknowledged records. But it refuses to start if it finds a directory that is not named like a partition, and its error
	// message shows this name. The name is not hidden, because a copy of the data directory by "cp DIR/*" would then lack these records.
	DirName = "barnabas-journal-unapplied"
	// The files of version 1 lie in the data directory itself. Their names are this prefix and a number.
	Prefix = ".barnabas-journal-"
	// A program that knows only version 1 would ignore DirName after a downgrade, and lose its records. So this empty directory stands
	// beside it. Such a program takes it for a file of its journal, and does not start because it cannot read that file.
	GuardName = "." + DirName

	// The first file is small, so that a quiet broker needs little space. Two files suffice unless the disk is slow.
	journalMinFileSize = 1 << 20
	journalMaxFileSize = 16 << 20
	MaxFiles           = 4

	// A frame takes no further log once it has MaxRoundSize bytes, and at most MaxRounds frames of batches are under way at a time.
	MaxRoundSize = 1 << 20
	MaxRounds    = 8
)

// New returns the journal of a data directory, and touches no file. A maxFileSize of 0 selects the default.
func New(d *datadir.Dir, maxFileSize int64, syncMembers func(map[Key]bool, bool) ([]Member, error)) *Journal {
	j := &Journal{
		dir: d, maxFileSize: cmp.Or(maxFileSize, journalMaxFileSize), syncMembers: syncMembers,
		creating: make(chan struct{}, 1), unwrittenNotes: map[Member]SyncNote{},
	}
	d.LogStarts.BeforeWrite = j.copyLogStarts
	return j
}

func (j *Journal) path() string { return filepath.Join(j.dir.Path, DirName) }

func (j *Journal) filePath(number int64) string {
	return filepath.Join(j.path(), strconv.FormatInt(number, 10))
}

// writableFileLocked returns the file to write to. It returns nil if all files are full and still wait for their logs to be synced.
func (j *Journal) writableFileLocked() (*journalFile, error) {
	inUse := 0
	for _, f := range j.files {
		if !f.isFree {
			inUse++
		}
	}
	// There is one file too many if anyWritableFileLocked has found all files full. That file takes no batches.
	if j.closed || inUse > MaxFiles {
		return nil, nil
	}
	if j.current != nil && j.current.size < j.current.capacity {
		return j.current, nil
	}
	j.markFullLocked(j.current)
	if inUse == MaxFiles {
		return nil, nil
	}
	return j.beginFileLocked()
}

// anyWritableFileLocked is like writableFileLocked, but ignores the limits on the journal's size.
func (j *Journal) anyWritableFileLocked() (*journalFile, error) {
	switch {
	case j.closed:
		return nil, datadir.ErrClosed
	case j.current != nil:
		return j.current, nil
	}
	return j.beginFileLocked()
}

var errNoFreeFile = errors.New("the journal has no free file")

// reserve calls try with j.mu held, and returns its result. If that is errNoFreeFile, it creates a file and calls try again.
func (j *Journal) reserve(try func() (*Frame, error)) (*Frame, error) {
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
func (j *Journal) addFreeFile() error {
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
func (j *Journal) beginFileLocked() (*journalFile, error) {
	i := slices.IndexFunc(j.files, func(f *journalFile) bool { return f.isFree })
	if i < 0 {
		return nil, errNoFreeFile
	}
	f := j.files[i]
	j.files = slices.Delete(j.files, i, i+1)
	f.isFree, f.size, f.logs = false, BlockSize, map[Key]bool{}
	j.files, j.current = append(j.files, f), f
	return f, nil
}

// markFullLocked ends the use of a file, which may be nil.
func (j *Journal) markFullLocked(f *journalFile) {
	if f == nil {
		return
	}
	f.isFree, f.isFull = false, true
	if j.current == f {
		j.current = nil
	}
}

// Void voids all journal records of logs by one frame, so that a start does not restore them. It is called before the logs are
// truncated or leave the directory. The caller has set segment.Set.Truncating, and holds a log's lock unless the log is closed. If a log keeps batches
// that are durable only in the journal, the caller must sync them first.
func (j *Journal) Void(keys ...Key) error {
	frame, err := j.reserve(func() (*Frame, error) { return j.reserveVoidLocked(keys) })
	if frame == nil {
		return err
	}
	if err := j.Commit(frame); err != nil {
		return err
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, key := range keys {
		j.forgetLocked(key)
	}
	return nil
}

// reserveVoidLocked returns a frame that voids the records of the logs, or nil if they have none.
func (j *Journal) reserveVoidLocked(logs []Key) (frame *Frame, err error) {
	keys := slices.DeleteFunc(slices.Clone(logs), func(key Key) bool { return !j.hasLiveRecordsLocked(key) })
	if len(keys) == 0 {
		return nil, nil
	}
	// A truncation cannot wait until a file has been emptied, because that needs the log's lock.
	f, err := j.anyWritableFileLocked()
	if err != nil {
		return nil, err
	}
	buf := j.NewFrameBuffer(int64(len(keys)) * RecordSize)
	for _, key := range keys {
		j.orderBeforeLocked(key, f) // now, because a start may find the frame even if its sync fails
		buf = AppendRecordHeader(buf, Record{Key: key, voids: true}, 0)
	}
	return j.reserveLocked(f, buf)
}

// orderBeforeLocked makes sure that the files with records of a log are emptied before the file that voids these records.
func (j *Journal) orderBeforeLocked(key Key, by *journalFile) {
	for _, f := range j.files {
		if f.logs[key] && f != by && !slices.Contains(f.voidedBy, by) {
			f.voidedBy = append(f.voidedBy, by)
		}
	}
}

// forgetLocked records that all earlier records of a log are void.
func (j *Journal) forgetLocked(key Key) {
	for _, f := range j.files {
		delete(f.logs, key)
	}
}

// HasLiveRecords reports whether the journal holds records of the log that have not been voided.
func (j *Journal) HasLiveRecords(key Key) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.hasLiveRecordsLocked(key)
}

func (j *Journal) hasLiveRecordsLocked(key Key) bool {
	return slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.logs[key] })
}

// Close closes the files. After a clean shutdown, it also removes them and their directory.
func (j *Journal) Close(remove bool) error {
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
	return j.RemoveDir()
}

// IsOwnName reports whether an entry of a data directory belongs to its journal.
func IsOwnName(name string) bool {
	return name == DirName || strings.HasPrefix(name, Prefix)
}

// IsAmong reports whether the data directory with these entries has a journal.
func IsAmong(entries []fs.DirEntry) bool {
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return IsOwnName(e.Name()) })
}

// Frame is one write to the journal, from the reservation of its place until its sync has ended. Several frames can be under way
// at the same time.
type Frame struct {
	file     *journalFile
	handle   vfs.File
	pos, end int64
	salt     uint64
	sequence uint64
	buf      []byte // the frame without its padding; the header is not filled in yet
	previous *Frame // the frame before it in the file; nil for the first, and once this frame is done

	done chan struct{} // closed when this frame and all before it in the file have ended
	err  error         // may be read once done is closed
}

// getBuffer returns an empty buffer with room for size bytes. Direct I/O needs an address that is a multiple of the block size. These buffers
// have 64 KiB or more, and Go's allocator begins an object of that size with a new page of memory.
func (j *Journal) getBuffer(size int) []byte {
	if b := j.buffers.Get(); cap(b) >= size {
		return b[:0]
	}
	return make([]byte, 0, freelist.Capacity(size))
}

// NewFrameBuffer returns a frame without records. It has room for records of the given size and for the padding, so it never moves.
func (j *Journal) NewFrameBuffer(size int64) []byte {
	return j.getBuffer(roundUp(journalFrameHeaderSize+int(size)+journalTrailerSize, BlockSize))[:journalFrameHeaderSize]
}

// ReserveBatches reserves the place of a frame with records of batches. It returns nil if the journal cannot take the frame now, or if
// isOutdated reports that one of its logs may have been truncated. Calls must not overlap, so that the records of a log are in the order of
// their offsets.
func (j *Journal) ReserveBatches(buf []byte, isOutdated func() bool) *Frame {
	frame, err := j.reserve(func() (*Frame, error) {
		// A truncation marks its log before it calls Void, which locks j.mu. So either this check sees the truncation, or the voiding
		// record comes after these records.
		if isOutdated() {
			return nil, nil
		}
		f, err := j.writableFileLocked()
		if f == nil {
			return nil, err
		}
		// Register the logs before the write, because a start may find the records even if their sync fails.
		for r, rest, ok := splitRecord(buf[journalFrameHeaderSize:]); ok; r, rest, ok = splitRecord(rest) {
			f.logs[r.Key] = true
		}
		return j.reserveLocked(f, buf)
	})
	if err != nil {
		j.dir.WarnRateLimited("write the journal", err)
	}
	return frame
}

// reserveLocked reserves the next place in the current file f for a frame. The caller must pass the frame to [Journal.Commit].
func (j *Journal) reserveLocked(f *journalFile, buf []byte) (frame *Frame, err error) {
	// Linux reports a failed write-back to one sync of each handle. If two frames shared a handle, the sync of one could get the error of
	// the other, which would then count as durable.
	var handle vfs.File
	if last := len(f.handles) - 1; last >= 0 {
		handle, f.handles = f.handles[last], f.handles[:last]
	} else if handle, err = j.dir.FS.OpenFile(f.path, os.O_RDWR|f.flag, 0); err != nil {
		return nil, err
	}
	sequence := j.Sequence.Add(1)
	f.unsynced = cmp.Or(f.unsynced, sequence)
	unsynced := f.unsynced
	for _, other := range j.files {
		unsynced = min(unsynced, cmp.Or(other.unsynced, unsynced))
	}
	buf = binary.BigEndian.AppendUint64(buf, unsynced)
	frame = &Frame{
		file: f, handle: handle, pos: f.size, salt: f.salt, sequence: sequence, buf: buf, previous: f.newest, done: make(chan struct{}),
	}
	f.firstFrame = cmp.Or(f.firstFrame, sequence)
	f.newest = frame
	f.size += int64(roundUp(len(buf), BlockSize))
	frame.end, f.usedSize = f.size, max(f.usedSize, f.size)
	return frame, nil
}

// Commit writes and syncs a frame. Its records may continue those of earlier frames. So Commit also waits for the earlier frames of
// the file, and fails if one of them has failed. The file then takes no more frames.
func (j *Journal) Commit(frame *Frame) error {
	f := frame.file
	_, err := frame.handle.WriteAt(sealJournalFrame(frame.buf, frame.salt, frame.sequence, BlockSize), frame.pos)
	j.buffers.Put(frame.buf)
	if err == nil {
		err = vfs.SyncFile(frame.handle)
	}
	if previous := frame.previous; previous != nil {
		<-previous.done
		if err == nil && previous.err != nil {
			err = errEarlierFrame
		}
	}
	j.mu.Lock()
	f.handles = append(f.handles, frame.handle)
	if err != nil {
		f.isReusable = false
		j.markFullLocked(f)
	} else if f.newest == frame {
		f.unsynced = 0
	} else {
		f.unsynced = frame.sequence + 1 // the frames of a file have consecutive sequences
	}
	j.mu.Unlock()
	frame.buf, frame.previous, frame.err = nil, nil, err
	close(frame.done)
	return err
}

var errEarlierFrame = &vfs.SyncError{Err: errors.New("an earlier write to the journal has failed")}
