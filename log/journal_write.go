package log

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// journalTail describes the batches at the end of a log that are not durable yet and are to be copied to the [journal].
type journalTail struct {
	log         *Log
	truncations uint32
	segment     *segment
	from, end   int64 // first offset and end offset of the batches
	pos, size   int64 // the corresponding positions in the segment's file
}

// journalTail returns the part of the log that is not durable yet. ok is false if the journal cannot be used for it, in
// which case the log has to sync its own files.
func (l *Log) journalTail() (t journalTail, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := l.segments.Load().active()
	t = journalTail{log: l, truncations: l.truncations.Load(), segment: s, from: l.durableOffset.Load(),
		end: l.logEndOffset.Load(), pos: l.durablePos, size: s.size.Load()}
	ok = l.durableIn == s && t.size-t.pos <= journalMaxBytes && !l.needsDirSync() &&
		l.Err() == nil && !l.IsFuture() && !l.TopicID().IsZero()
	return t, ok
}

// write makes the newest batches of the given logs durable by copying them to the journal. It returns the logs that are now
// durable (done) and the logs that have to sync their own files instead (left).
func (j *journal) write(logs []*Log) (done, left []*Log) {
	var tails []journalTail
	size := int64(0)
	for _, l := range logs {
		t, ok := l.journalTail()
		switch {
		case t.end <= t.from && l.Err() == nil:
			done = append(done, l) // another sync has already made the batches durable
		case ok && size < journalMaxRound:
			tails = append(tails, t)
			size += t.size - t.pos
		default:
			left = append(left, l)
		}
	}
	if len(tails) == 0 {
		return done, left
	}
	written, err := j.writeTails(tails)
	if err != nil {
		j.dir.warnRateLimited("write the journal", err)
	}
	j.recycleFullFiles()
	for i := range tails {
		if l := tails[i].log; written && l.raiseDurableAfterJournaling(&tails[i]) {
			done = append(done, l)
		} else {
			left = append(left, l)
		}
	}
	return done, left
}

// raiseDurableAfterJournaling raises the log's durable offset after the batches in t have been written to the journal. It returns false,
// and changes nothing, if the log may have been truncated or retired since t was taken.
func (l *Log) raiseDurableAfterJournaling(t *journalTail) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.truncations.Load() != t.truncations || l.truncating.Load() || l.durableIn != t.segment {
		return false
	}
	if t.end > l.durableOffset.Load() {
		l.durableOffset.Store(t.end)
		l.durablePos = t.size
	}
	return true
}

// writeTails writes the tails and syncs them. written is false if there is no room now, or after an error.
func (j *journal) writeTails(tails []journalTail) (written bool, err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f, err := j.writableFileLocked(false)
	if f == nil {
		return false, err
	}
	j.buf = j.buf[:0]
	for i := range tails {
		t := &tails[i]
		start := len(j.buf)
		j.buf = append(j.buf, make([]byte, journalRecordSize)...)
		o, err := t.log.acquireSegment(t.segment, false)
		if err != nil {
			return false, nil // the log then syncs its own files, which reports the error
		}
		j.buf, err = o.file.appendRange(j.buf, t.pos, t.size-t.pos)
		o.file.release()
		if err != nil {
			return false, nil
		}
		sealJournalRecord(j.buf[start:], f.salt, journalKeyOf(t.log), t.from, false)
	}
	// A truncation sets Log.truncating before it calls journal.voidLogRecords, which waits for j.mu. So either this check sees the
	// truncation, or the record that forget writes comes after these records and voids them.
	for i := range tails {
		if l := tails[i].log; l.truncating.Load() || l.truncations.Load() != tails[i].truncations {
			return false, nil
		}
	}
	// Register the logs before writing, because startup may find the records even if their sync fails.
	for i := range tails {
		f.logs[journalKeyOf(tails[i].log)] = true
	}
	err = j.appendLocked(f)
	return err == nil, err
}

// sealJournalRecord fills in everything before the batches of a record.
func sealJournalRecord(b []byte, salt uint64, key journalKey, offset int64, forgets bool) {
	partition := uint32(key.partition)
	if forgets {
		partition |= journalForgets
	}
	binary.BigEndian.PutUint32(b[4:], uint32(len(b)-journalRecordSize))
	binary.BigEndian.PutUint32(b[8:], partition)
	copy(b[12:], key.topicID[:])
	binary.BigEndian.PutUint64(b[28:], uint64(offset))
	binary.BigEndian.PutUint32(b, journalChecksum(salt, b[4:]))
}

func journalChecksum(salt uint64, b []byte) uint32 {
	var s [8]byte
	binary.BigEndian.PutUint64(s[:], salt)
	return crc32.Update(crc32.Checksum(s[:], progressTable), progressTable, b)
}

// appendLocked writes j.buf to the current file and syncs it. After an error the file is marked as full, because bytes left
// by the failed write could be mistaken for part of later records.
func (j *journal) appendLocked(f *journalFile) error {
	_, err := f.file.WriteAt(j.buf, f.size)
	if err == nil {
		err = vfs.SyncFile(f.file)
	}
	if err != nil {
		j.current, f.isFull = nil, true
		return err
	}
	f.size += int64(len(j.buf))
	if cap(j.buf) > 1<<20 {
		j.buf = nil
	}
	return nil
}
