package log

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// read reads the journal files that an earlier process has left, and returns the records that have not been voided. The
// caller must call recycleFullFiles once all logs have been loaded.
func (j *journal) read(names []string) (map[journalKey][]journalRecord, error) {
	records := map[journalKey][]journalRecord{}
	contents := map[*journalFile][]byte{}
	for _, name := range names {
		b, err := vfs.ReadFile(j.fs(), filepath.Join(j.dir.path, name), 4*journalFileSize)
		if err == nil {
			// A killed process may have voided records or erased a header without a sync, and a power cut would undo that.
			err = syncIfExists(j.fs(), filepath.Join(j.dir.path, name))
		}
		if err != nil {
			return nil, err
		}
		f := &journalFile{name: name, logs: map[journalKey]bool{}, isFull: true, isOld: true}
		if len(b) >= journalHeaderSize && string(b[:len(journalMagic)]) == journalMagic &&
			crc32.Checksum(b[:24], progressTable) == binary.BigEndian.Uint32(b[24:]) {
			f.generation, f.salt = binary.BigEndian.Uint64(b[8:]), binary.BigEndian.Uint64(b[16:])
			j.generation = max(j.generation, f.generation)
		}
		contents[f] = b
		j.files = append(j.files, f)
	}
	j.sortFiles()
	for _, f := range j.files {
		if f.generation > 0 {
			j.readRecords(f, contents[f][journalHeaderSize:], records)
		}
	}
	return records, nil
}

// readRecords adds the records of a file to those of earlier ones.
func (j *journal) readRecords(f *journalFile, b []byte, records map[journalKey][]journalRecord) {
	for len(b) >= journalRecordSize {
		size := int64(journalRecordSize) + int64(binary.BigEndian.Uint32(b[4:]))
		if size > int64(len(b)) || journalChecksum(f.salt, b[4:size]) != binary.BigEndian.Uint32(b) {
			return
		}
		partition := binary.BigEndian.Uint32(b[8:])
		key := journalKey{partition: int32(partition &^ journalForgets)}
		copy(key.topicID[:], b[12:])
		if partition&journalForgets != 0 {
			delete(records, key)
			j.noteVoid(key, f)
		} else {
			f.logs[key] = true
			records[key] = append(records[key], journalRecord{int64(binary.BigEndian.Uint64(b[28:])), b[journalRecordSize:size]})
		}
		b = b[size:]
	}
}

// restoreFromJournal appends to segment s the batches that it has lost but that are still in the journal. The argument next is the
// offset at which s currently ends, and limit is the base offset of the following segment. restore reports whether it
// appended anything.
func (r *logLoad) restoreFromJournal(s *segment, next, limit int64) (restored bool, err error) {
	if next < r.recoveryPoint {
		// Below the recovery point, all batches were synced in the log's own files. Those that are missing may have been
		// removed by compaction, so they must not be restored.
		return false, nil
	}
	l := r.log
	pos := s.size.Load()
	var o *openSegment
	for _, record := range r.journal[journalKeyOf(l)] {
		if record.offset > next {
			break // the batches before this record are lost, so appending it would leave a gap
		}
		for b := record.batches; len(b) > 0; {
			h, err := parseBatchHeader(b, 0)
			if err != nil || h.size > int64(len(b)) {
				return restored, fmt.Errorf("the journal has an invalid batch: %w", errors.Join(err, io.ErrUnexpectedEOF))
			}
			batch := b[:h.size]
			b = b[h.size:]
			if h.lastOffset < next {
				continue
			}
			if h.lastOffset >= limit || (h.magic >= 2 && h.baseOffset < next) {
				return restored, nil
			}
			if o == nil {
				if o, err = l.acquireSegment(s, true); err != nil {
					return false, err
				}
				defer o.file.release()
			}
			if _, err := o.file.f.WriteAt(batch, pos); err != nil {
				return restored, err
			}
			pos += h.size
			s.size.Store(pos)
			next, restored = h.lastOffset+1, true
		}
	}
	return restored, nil
}
