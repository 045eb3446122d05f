package log

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// journal is a write-ahead log that all logs of a data directory share, so that one sync makes the batches of many logs
// durable. Without it, a producer that waits for durability would need a separate sync for each log that it wrote to.
// Instead, the unsynced batches of all logs with pending [Log.WaitDurable] calls are copied into the journal, which is
// synced once. After a power cut, startup copies the batches that the logs have lost back from the journal, see
// [logLoad.restoreFromJournal]. Apache Kafka ignores the journal's files.
//
// The journal has several files and writes to one at a time. When that file is full, it is emptied: the logs that have
// records in it are synced, and the file becomes free for reuse. The blocks of a reused file are already allocated, so a
// sync has to write only the records.
//
// A file begins with a header of [journalHeaderSize] bytes: magic, generation, salt, and the CRC-32C of these three. The
// generation is a counter that gives the order in which the files are read. The salt is a random number that changes with
// each reuse of the file. The header is followed by records, and reading stops at the first invalid one. Each record holds
// batches of one log (the columns are position, field and size in bytes):
//
//	0 CRC-32C     4   covers the salt and the rest of the record, so records from an earlier use of the file are invalid
//	4 length      4   size of the batches in bytes
//	8 partition   4   its highest bit is set if all earlier records of the log are void, see [journal.voidLogRecords]
//	12 topic id  16
//	28 offset     8   everything below this offset was already durable, in the log's own files or in earlier records
//	36 batches        the log's batches, starting at that offset
//
// A file goes through these states: current (records are added), full, emptying (its logs are synced, then its header is
// erased and synced), free, and current again under a new generation. A start finds all files full.
//
// Invariant: a file is not emptied before the older files whose records it voids. They would be valid again.
//
// Invariant: if a log's durableOffset is above its syncedOffset, the journal has all batches in between.
type journal struct {
	dir      *dataDir
	fileSize int64

	// mu is held while the journal is synced. It may be locked while a log's mu is held, but not the other way round.
	mu         sync.Mutex
	files      []*journalFile
	current    *journalFile // nil until something is written
	generation uint64       // generation of the newest file
	closed     bool
	buf        []byte
}

// journalFile is one file of the journal.
type journalFile struct {
	name       string
	file       File // nil until this process first writes to the file
	generation uint64
	salt       uint64 // random; changes each time the file is reused
	size       int64
	logs       map[journalKey]bool // the logs whose records in this file may still be needed
	voidedBy   []*journalFile      // newer files that void records in this one; they must not be emptied first
	isFull     bool                // the file accepts no more records and is waiting to be emptied
	isOld      bool                // an earlier process wrote the file
	isEmptying bool
	isFree     bool // the file holds no needed records and can be reused
	isNamed    bool // the file's directory entry has been synced
}

// journalKey identifies a log by topic id and partition. The topic name would not do, because a deleted topic can be created
// again under the same name.
type journalKey struct {
	topicID   protocol.UUID
	partition int32
}

// journalRecord is one record of the journal: consecutive batches of one log, starting at offset.
type journalRecord struct {
	offset  int64
	batches []byte
}

const (
	journalPrefix     = ".barnabas-journal-"
	journalMagic      = "BNJOUR01"
	journalHeaderSize = 28
	journalRecordSize = 36 // size of a record without its batches
	journalForgets    = 1 << 31

	// A file is full at this size. Two files suffice unless the disk is slow.
	journalFileSize = 16 << 20
	journalMaxFiles = 4

	// If a log has more unsynced bytes than this, syncing its own file is cheaper than writing them to the journal as well.
	journalMaxBytes = 64 << 10
	journalMaxRound = 4 << 20 // limit for all logs together in one journal write
)

func newJournal(d *dataDir) *journal {
	return &journal{dir: d, fileSize: cmp.Or(d.manager.opts.journalFileSize, journalFileSize)}
}

func (j *journal) fs() FS { return j.dir.manager.opts.FS }

func journalKeyOf(l *Log) journalKey { return journalKey{l.TopicID(), l.partition.Partition} }

// writableFileLocked returns the file to write to. It returns nil if all files are full and still waiting for their logs to be
// synced. If the argument must is true, it uses an extra file in that case. While the other files are full, only callers
// that pass true may write to the extra file.
func (j *journal) writableFileLocked(must bool) (*journalFile, error) {
	inUse := 0
	for _, f := range j.files {
		if !f.isFree {
			inUse++
		}
	}
	if j.closed || (inUse > journalMaxFiles && !must) {
		return nil, nil
	}
	if j.current != nil && j.current.size < j.fileSize {
		return j.current, nil
	}
	if j.current != nil {
		j.current.isFull, j.current = true, nil
	}
	var next *journalFile
	for _, f := range j.files {
		if f.isFree {
			next = f
		}
	}
	if next == nil {
		if inUse >= journalMaxFiles && !must {
			return nil, nil
		}
		next = &journalFile{name: j.unusedFileName()}
	}
	if err := j.beginGenerationLocked(next); err != nil {
		next.isFree = true // the file holds no needed records
		return nil, err
	}
	return next, nil
}

func (j *journal) unusedFileName() string {
	for n := 0; ; n++ {
		name := fmt.Sprint(journalPrefix, n)
		if !slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.name == name }) {
			return name
		}
	}
}

// beginGenerationLocked makes a file the current one, under a new generation.
func (j *journal) beginGenerationLocked(f *journalFile) error {
	if err := j.openFile(f); err != nil {
		return err
	}
	if !slices.Contains(j.files, f) {
		j.files = append(j.files, f)
	}
	j.generation++
	f.generation = j.generation
	f.size = journalHeaderSize
	f.isFree = false
	f.logs = map[journalKey]bool{}
	f.salt = uint64(j.dir.manager.opts.Rand(math.MaxInt64))
	header := binary.BigEndian.AppendUint64([]byte(journalMagic), f.generation)
	header = binary.BigEndian.AppendUint64(header, f.salt)
	header = binary.BigEndian.AppendUint32(header, crc32.Checksum(header, progressTable))
	if _, err := f.file.WriteAt(header, 0); err != nil {
		return err
	}
	if err := vfs.SyncFile(f.file); err != nil {
		return err
	}
	if !f.isNamed {
		if err := j.fs().SyncDir(j.dir.path); err != nil {
			return err
		}
		f.isNamed = true
	}
	j.current = f
	return nil
}

func (j *journal) openFile(f *journalFile) error {
	if f.file != nil {
		return nil
	}
	file, err := j.fs().OpenFile(filepath.Join(j.dir.path, f.name), os.O_RDWR|os.O_CREATE, 0o644)
	if err == nil {
		f.file = file
	}
	return err
}

// recycleFullFiles empties all full files, oldest first. It waits for the files of an earlier process, so that a start returns
// with an empty journal, and leaves the others to the background. If emptying a file fails, the next call retries it.
func (j *journal) recycleFullFiles() {
	var full []*journalFile
	j.mu.Lock()
	for _, f := range j.files {
		if f.isFull && !f.isEmptying && !j.closed {
			f.isEmptying = true
			full = append(full, f)
		}
	}
	j.mu.Unlock()
	for _, f := range full {
		if m := j.dir.manager; m.opts.NoBackground || f.isOld {
			j.recycleFullFile(f)
		} else {
			m.wg.Go(func() { j.recycleFullFile(f) })
		}
	}
}

// recycleFullFile syncs the logs that have records in a full file, so that the file can be reused.
func (j *journal) recycleFullFile(f *journalFile) {
	j.mu.Lock()
	if slices.ContainsFunc(j.files, func(older *journalFile) bool { return slices.Contains(older.voidedBy, f) }) {
		f.isEmptying = false
		j.mu.Unlock()
		return
	}
	named := maps.Clone(f.logs)
	j.mu.Unlock()
	logs := slices.DeleteFunc(j.dir.logs(), func(l *Log) bool { return !named[journalKeyOf(l)] })
	var err error
	if f.isOld {
		err = j.dir.unloadedLogError(named)
	}
	if err == nil {
		err = j.syncAll(logs)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	f.isEmptying = false
	if err == nil && !j.closed {
		// Erase the header, so that startup ignores the file. A later truncation of one of its logs then does not have to
		// void the records in it.
		err = j.openFile(f)
		if err == nil {
			_, err = f.file.WriteAt(make([]byte, journalHeaderSize), 0)
		}
		if err == nil {
			err = vfs.SyncFile(f.file)
		}
		if err == nil {
			f.isFree = true
			f.isFull = false
			f.isOld = false
			f.logs = nil
			f.voidedBy = nil
		}
	}
	if err != nil {
		j.dir.warnRateLimited("empty a file of the journal", err)
	}
}

func (j *journal) syncAll(logs []*Log) error {
	return j.dir.manager.inParallel(context.Background(), logs, func(l *Log) error {
		if err := l.syncBatches(); err != nil {
			return l.fail("sync", err)
		}
		return nil
	})
}

// unloadedLogError returns the load error of a log that could not be loaded and may be in the given set, or nil if there is no such
// log. A journal file with records of such a log must be kept, because the next startup may be able to load the log and will
// need them.
func (d *dataDir) unloadedLogError(named map[journalKey]bool) error {
	d.manager.mu.RLock()
	defer d.manager.mu.RUnlock()
	for tp, failure := range d.manager.broken {
		if failure.Dir != d.path || failure.log == nil {
			continue
		}
		for key := range named { // compare only partition numbers, because the log's topic id may be unreadable
			if key.partition == tp.Partition {
				return failure
			}
		}
	}
	return nil
}

// voidLogRecords voids all journal records of a log, so that startup does not restore them. It is called before the log is truncated
// or leaves the directory. The caller holds the log's mu and has set Log.truncating. If the log keeps batches that are
// durable only in the journal, the caller must sync them first.
func (j *journal) voidLogRecords(l *Log) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	key := journalKeyOf(l)
	if !j.hasLiveRecordsLocked(key) {
		return nil
	}
	f := j.current
	if f == nil {
		var err error
		if f, err = j.writableFileLocked(true); err != nil {
			return err
		} else if f == nil {
			return ErrClosed
		}
	}
	j.buf = append(j.buf[:0], make([]byte, journalRecordSize)...)
	sealJournalRecord(j.buf, f.salt, key, 0, true)
	if err := j.appendLocked(f); err != nil {
		return err
	}
	j.noteVoid(key, f)
	return nil
}

// noteVoid records that all earlier records of a log have been voided. The last argument is the file that holds the voiding
// record.
func (j *journal) noteVoid(key journalKey, by *journalFile) {
	for _, f := range j.files {
		if f.logs[key] && f != by && !slices.Contains(f.voidedBy, by) {
			f.voidedBy = append(f.voidedBy, by)
		}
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

// sortFiles puts the oldest file first.
func (j *journal) sortFiles() {
	slices.SortFunc(j.files, func(a, b *journalFile) int { return cmp.Compare(a.generation, b.generation) })
}

// close closes the files, and removes them after a clean shutdown.
func (j *journal) close(remove bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	var err error
	j.sortFiles() // remove the oldest first, or a crash could leave voided records without the record that voids them
	for _, f := range j.files {
		if f.file != nil {
			_ = f.file.Close() // durability rests on the syncs alone
			f.file = nil
		}
		if remove && err == nil {
			err = removeIfExists(j.fs(), filepath.Join(j.dir.path, f.name))
			if err == nil && len(f.voidedBy) > 0 {
				err = j.fs().SyncDir(j.dir.path)
			}
		}
	}
	return err
}

func isJournal(name string) bool { return strings.HasPrefix(name, journalPrefix) }
