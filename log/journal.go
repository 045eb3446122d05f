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

	"github.com/barnabas-broker/barnabas/protocol"
)

// journal makes batches of many logs durable by one sync. Each log of a data directory has a file of its own, and a
// producer that waits for the disk would wait for a sync of each. Instead, the ends of all logs that have waiters are
// copied into the journal, which is synced once. After a power cut the next start takes from the journal what the logs
// lack, see [logLoad.restore]. Apache Kafka does not look at the files.
//
// The journal has several files. One is written until it is full. Then the logs that it names are synced themselves,
// and the file is used again. That way its blocks are allocated already, and a sync writes nothing but the records.
//
// A file begins with [journalHeaderSize] bytes: magic, generation, salt, CRC-32C of the three. The files are read in the
// order of their generations. Then records, up to the first one that is not sound:
//
//	0 CRC-32C     4   of the salt and of all that follows here, so that records of an earlier use of the file are not sound
//	4 length      4   of the batches
//	8 partition   4   its highest bit is set if all earlier records of the log are void, see [journal.forget]
//	12 topic id  16
//	28 offset     8   the log had everything below when this was written: in its own files, or by earlier records
//	36 batches        from that offset on
//
// Invariant: if a log's durable offset is above its synced offset, the journal has all batches in between.
type journal struct {
	dir      *dataDir
	fileSize int64

	mu         sync.Mutex // held over a sync of the journal; may be taken with a log's mu held, not the other way round
	files      []*journalFile
	current    *journalFile // nil until something is written
	generation uint64       // of the newest file
	closed     bool
	oldSynced  bool // the files of an earlier process have been synced
	buf        []byte
}

// journalFile is one file of the journal.
type journalFile struct {
	name       string
	file       File // nil until it is written to
	generation uint64
	salt       uint64 // differs each time that the file is used
	size       int64
	logs       map[journalKey]bool // that have records here which may still count
	voidedBy   []*journalFile      // newer files that make records here void; they are not emptied before this one
	isFull     bool                // it gets no more records, and is to be emptied
	isOld      bool                // an earlier process has written it
	isEmptying bool
	isFree     bool // nothing in it counts any more
	isNamed    bool // its name is on the disk
}

// journalKey identifies a log by ids: a topic that is created again under the same name is another one.
type journalKey struct {
	topicID   protocol.UUID
	partition int32
}

// journalRecord is what the journal has of one log.
type journalRecord struct {
	offset  int64
	batches []byte
}

const (
	journalPrefix     = ".barnabas-journal-"
	journalMagic      = "BNJOUR01"
	journalHeaderSize = 28
	journalRecordSize = 36 // without the batches
	journalForgets    = 1 << 31

	// A file is full at this size. Two of them suffice unless the disk is slow.
	journalFileSize = 16 << 20
	journalMaxFiles = 4

	// If a log has more bytes than this to sync, that is cheaper than to write them twice.
	journalMaxBytes = 64 << 10
	journalMaxRound = 4 << 20 // of all logs together
)

func newJournal(d *dataDir) *journal {
	return &journal{dir: d, fileSize: cmp.Or(d.manager.opts.journalFileSize, journalFileSize)}
}

func (j *journal) fs() FS { return j.dir.manager.opts.FS }

func journalKeyOf(l *Log) journalKey { return journalKey{l.TopicID(), l.partition.Partition} }

// fileLocked returns the file to write to. It is nil if all files are full and wait until their logs are synced, unless
// must is set: then there is one more file, which gets only such records while the others are full.
func (j *journal) fileLocked(must bool) (*journalFile, error) {
	inUse := 0
	for _, f := range j.files {
		if !f.isFree {
			inUse++
		}
	}
	if j.closed || inUse > journalMaxFiles && !must {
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
		next = &journalFile{name: j.freeName()}
	}
	if err := j.beginLocked(next); err != nil {
		next.isFree = true // no record in it counts
		return nil, err
	}
	return next, nil
}

func (j *journal) freeName() string {
	for n := 0; ; n++ {
		name := fmt.Sprint(journalPrefix, n)
		if !slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.name == name }) {
			return name
		}
	}
}

// beginLocked makes a file the current one, under a new generation.
func (j *journal) beginLocked(f *journalFile) error {
	if err := j.dir.claim(); err != nil {
		return err
	}
	if err := j.syncOldLocked(); err != nil {
		return err
	}
	if err := j.openFile(f); err != nil {
		return err
	}
	if !slices.Contains(j.files, f) {
		j.files = append(j.files, f)
	}
	j.generation++
	f.generation, f.size, f.isFree, f.logs = j.generation, journalHeaderSize, false, map[journalKey]bool{}
	f.salt = uint64(j.dir.manager.opts.Rand(math.MaxInt64))
	header := binary.BigEndian.AppendUint64([]byte(journalMagic), f.generation)
	header = binary.BigEndian.AppendUint64(header, f.salt)
	header = binary.BigEndian.AppendUint32(header, crc32.Checksum(header, progressTable))
	if _, err := f.file.WriteAt(header, 0); err != nil {
		return err
	}
	if err := syncFile(f.file); err != nil {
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

// emptyFull has all full files emptied. What could not be emptied is tried again by the next call.
func (j *journal) emptyFull() {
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
		if m := j.dir.manager; m.opts.NoBackground {
			j.empty(f)
		} else {
			m.wg.Go(func() { j.empty(f) })
		}
	}
}

// empty syncs the logs that a full file names, so that the file can be used again.
func (j *journal) empty(f *journalFile) {
	j.mu.Lock()
	if slices.ContainsFunc(j.files, func(older *journalFile) bool { return slices.Contains(older.voidedBy, f) }) {
		f.isEmptying = false
		j.mu.Unlock()
		return
	}
	named := maps.Clone(f.logs)
	j.mu.Unlock()
	var logs []*Log
	for _, l := range j.dir.manager.snapshot() {
		if l.location.Load().dir == j.dir && named[journalKeyOf(l)] {
			logs = append(logs, l)
		}
	}
	var err error
	if f.isOld {
		err = j.dir.unloaded(named)
	}
	if err == nil {
		err = j.syncAll(logs)
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	f.isEmptying = false
	if err == nil && !j.closed {
		// Without a header no start reads the file. So a truncation of one of the logs need not be noted in it.
		err = j.openFile(f)
		if err == nil {
			_, err = f.file.WriteAt(make([]byte, journalHeaderSize), 0)
		}
		if err == nil {
			err = syncFile(f.file)
		}
		if err == nil {
			f.isFree, f.isFull, f.isOld, f.logs, f.voidedBy = true, false, false, nil, nil
		}
	}
	if err != nil {
		j.dir.warn("empty a file of the journal", err)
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

// unloaded returns the failure of a log in the directory that could not be loaded and may be among those named. The next
// start may load it, and then needs what the journal has of it.
func (d *dataDir) unloaded(named map[journalKey]bool) error {
	d.manager.mu.RLock()
	defer d.manager.mu.RUnlock()
	for tp, failure := range d.manager.broken {
		if failure.Dir != d.path || failure.log == nil {
			continue
		}
		for key := range named { // its topic id may be what cannot be read
			if key.partition == tp.Partition {
				return failure
			}
		}
	}
	return nil
}

// forget makes all records of a log void, because the log is about to be truncated or to leave the directory. The
// caller holds the log's mu and has set truncating. What the log still needs of the journal must be synced before.
func (j *journal) forget(l *Log) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if err := j.syncOldLocked(); err != nil {
		return err
	}
	key := journalKeyOf(l)
	if !j.hasLocked(key) {
		return nil
	}
	f := j.current
	if f == nil {
		var err error
		if f, err = j.fileLocked(true); err != nil {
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

// syncOldLocked syncs the files of an earlier process, once. It may have been killed when it had made records void and
// not synced that. A power cut would then bring back records of which this process does not know. If it had
// erased a header, that file could also come back with a higher generation than the files of this process.
func (j *journal) syncOldLocked() error {
	for _, f := range j.files {
		if f.isOld && !j.oldSynced {
			if err := syncIfExists(j.fs(), filepath.Join(j.dir.path, f.name)); err != nil {
				return err
			}
		}
	}
	j.oldSynced = true
	return nil
}

// noteVoid notes that a record in the file by has made all earlier records of a log void.
func (j *journal) noteVoid(key journalKey, by *journalFile) {
	for _, f := range j.files {
		if f.logs[key] && f != by && !slices.Contains(f.voidedBy, by) {
			f.voidedBy = append(f.voidedBy, by)
		}
		delete(f.logs, key)
	}
}

// has reports whether the journal has records of a log that count.
func (j *journal) has(l *Log) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.hasLocked(journalKeyOf(l))
}

func (j *journal) hasLocked(key journalKey) bool {
	return slices.ContainsFunc(j.files, func(f *journalFile) bool { return f.logs[key] })
}

// sortFiles puts the oldest file first.
func (j *journal) sortFiles() {
	slices.SortFunc(j.files, func(a, b *journalFile) int { return compareInt64(int64(a.generation), int64(b.generation)) })
}

// close closes the files, and removes them after a clean shutdown.
func (j *journal) close(remove bool) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.closed = true
	var err error
	j.sortFiles() // a file must outlast the older ones whose records it makes void
	for _, f := range j.files {
		if f.file != nil {
			f.file.Close()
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
