package log

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

func isJournal(name string) bool {
	return name == JournalDirName || strings.HasPrefix(name, journalPrefix)
}

// list returns the paths of the journal's files of both versions. entries are those of the data directory.
func (j *journal) list(entries []fs.DirEntry) (paths []string, err error) {
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), journalPrefix) && e.Name() != journalGuardName {
			paths = append(paths, filepath.Join(j.dir.path, e.Name()))
		}
	}
	files, err := j.fs().ReadDir(j.path())
	if isNotExist(err) {
		return paths, nil
	} else if err != nil {
		return nil, err
	}
	for _, e := range files {
		if number, err := strconv.ParseInt(e.Name(), 10, 64); err == nil {
			paths = append(paths, filepath.Join(j.path(), e.Name()))
			j.lastName.Store(max(j.lastName.Load(), number))
		}
	}
	// A killed process may have removed a file without a sync, and a power cut would bring it back.
	return paths, j.fs().SyncDir(j.path())
}

// read reads the journal files that an earlier process has left, and returns the records that have not been voided. The
// caller must call removeOldFiles once all logs have been loaded and synced.
func (j *journal) read(paths []string) (map[journalKey][]journalRecord, error) {
	contents := map[*journalFile]journalContent{}
	var files []*journalFile
	for _, path := range paths {
		b, err := vfs.ReadFile(j.fs(), path, 4*journalMaxFileSize)
		if err == nil {
			// A killed process may have voided records or changed the salt without a sync, and a power cut would undo that.
			err = syncIfExists(j.fs(), path)
		}
		if err != nil {
			return nil, err
		}
		f := &journalFile{path: path, logs: map[journalKey]bool{}, isFull: true, isOld: true}
		files, contents[f] = append(files, f), parseJournal(b)
	}
	// A file of version 1 stays while one of its logs cannot be loaded, so there can be files of both versions.
	version := map[bool]int{true: 1, false: 2}
	slices.SortStableFunc(files, func(a, b *journalFile) int {
		return cmp.Or(cmp.Compare(version[contents[a].isV1], version[contents[b].isV1]), cmp.Compare(contents[a].first, contents[b].first))
	})
	j.mu.Lock()
	defer j.mu.Unlock()
	j.files = files
	records := map[journalKey][]journalRecord{}
	for _, f := range files {
		j.sequence.Store(max(j.sequence.Load(), contents[f].last))
		for _, r := range contents[f].records {
			if r.voids {
				delete(records, r.key)
				j.orderBeforeLocked(r.key, f)
				j.forgetLocked(r.key)
			} else {
				f.logs[r.key] = true
				records[r.key] = append(records[r.key], r)
			}
		}
	}
	return records, nil
}

// removeOldFiles ends a start: it removes the files that an earlier process has left, and the directory if no file has to stay.
func (j *journal) removeOldFiles() {
	j.emptyFullFiles()
	if j.hasLogStarts() {
		return
	}
	if err := j.removeDirIfNoRecords(); err != nil {
		j.dir.warnRateLimited("remove the journal", err)
	}
}

// removeDirIfNoRecords removes the journal's directory, unless a file with records has to stay.
func (j *journal) removeDirIfNoRecords() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.files) > 0 {
		return nil
	}
	return j.removeDir()
}

// isFirstSegmentInJournal reports whether the journal has the batches with which the log began. The file of a log's first segment is
// created by the first append, so a power cut can take the whole file.
func (r *logLoad) isFirstSegmentInJournal() bool {
	records := r.journal[journalKeyOf(r.log)]
	return len(records) > 0 && records[0].offset == 0 && r.recoveryPoint <= 0
}

// restoreFromJournal appends to segment s the batches that it has lost but that are still in the journal. The argument next is the
// offset at which s currently ends, and limit is the base offset of the following segment. It reports whether it appended anything.
func (r *logLoad) restoreFromJournal(s *segment, next, limit int64) (restored bool, err error) {
	if next < r.recoveryPoint {
		// Below the recovery point, all batches were synced in the log's own files. Those that are missing may have been
		// removed by compaction, so they must not be restored.
		return false, nil
	}
	l := r.log
	lost, err := findLostBatches(r.journal[journalKeyOf(l)], next, limit)
	if err != nil || len(lost.batches) == 0 {
		return false, err
	}
	o, err := l.acquireSegment(s, true)
	if err != nil {
		return false, err
	}
	defer o.file.release()
	if continues, err := r.continuesSegment(&lost, o); err != nil {
		return false, err
	} else if !continues {
		l.manager.opts.Logger.Warn("another program has written to the log after the journal, so the journal's records are not restored",
			"partition", l.partition, "dir", r.dir, "logEndOffset", next, "journalEndOffset", lost.end)
		return false, nil
	}
	for _, batch := range lost.batches {
		if _, err := o.file.f.WriteAt(batch, s.size.Load()); err != nil {
			return false, err
		}
		s.size.Add(int64(len(batch)))
	}
	l.manager.restoredRecords.Add(lost.end - next)
	return true, nil
}

// lostBatches is what the journal has of a log, from the end of one of its segments on.
type lostBatches struct {
	previous []byte // the batch before the lost ones, if the journal has it too
	batches  [][]byte
	first    batchHeader // of batches[0]
	isV1     bool        // batches[0] is from a file of version 1
	end      int64       // the offset after the last of the batches
}

// findLostBatches returns the batches in a log's records from the offset next on, up to a gap or to the offset limit.
func findLostBatches(records []journalRecord, next, limit int64) (lost lostBatches, err error) {
	lost.end = next
	for _, record := range records {
		if record.offset > lost.end {
			break // the batches before this record are lost, so appending it would leave a gap
		}
		for b := record.batches; len(b) > 0; {
			h, err := parseBatchHeader(b, 0)
			if err != nil || h.size > int64(len(b)) {
				return lost, fmt.Errorf("the journal has an invalid batch: %w", errors.Join(err, io.ErrUnexpectedEOF))
			}
			batch := b[:h.size]
			b = b[h.size:]
			switch {
			case h.lastOffset == next-1:
				lost.previous = batch
			case h.lastOffset < lost.end:
			case h.lastOffset >= limit, h.magic >= 2 && h.baseOffset < lost.end:
				return lost, nil
			default:
				if len(lost.batches) == 0 {
					lost.first, lost.isV1 = h, record.isV1
				}
				lost.batches, lost.end = append(lost.batches, batch), h.lastOffset+1
			}
		}
	}
	return lost, nil
}

// continuesSegment reports whether the lost batches belong to the same history as those in the segment.
//
// Apache Kafka does not notice a journal of version 1, and can write other records at the same offsets. If it is killed before it has written
// its checkpoints, only the log itself shows that. The journal's batches would then follow records that they never followed.
func (r *logLoad) continuesSegment(lost *lostBatches, o *openSegment) (bool, error) {
	// A later leader has begun at or before these offsets. Our own file of epochs proves nothing, because it may lag behind a truncation.
	if lost.isV1 && r.foreignEpochs.EpochForOffset(lost.first.baseOffset) > lost.first.epoch && lost.first.magic >= 2 {
		return false, nil
	}
	size, want := o.segment.size.Load(), int64(len(lost.previous))
	if size == 0 || want == 0 {
		return true, nil
	}
	if size < want {
		return false, nil
	}
	last, err := o.file.appendRange(nil, size-want, want)
	if err != nil {
		return false, err
	}
	// No checksum covers the fields before the magic byte, so damage there must not count as the work of another program.
	const magicPos = 16
	return bytes.Equal(last[magicPos:], lost.previous[magicPos:]), nil
}
