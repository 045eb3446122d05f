package log

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

func isJournal(name string) bool {
	return name == JournalDirName || strings.HasPrefix(name, journalPrefix)
}

// list returns the paths of the journal's files of both versions, and of their markers. entries are those of the data directory.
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

// journaledLog is what a start finds of one log in the journal.
type journaledLog struct {
	records  []journalRecord // without the sync notes
	notedEnd int64           // the offset of the last sync note
	// notedEpochs are the last sync notes of each epoch, in the order of their offsets.
	notedEpochs []journalRecord
}

// read reads the journal files that an earlier process has left, and returns the records that have not been voided. The
// caller must call removeOldFiles once all logs have been loaded and synced.
func (j *journal) read(paths []string) (map[journalKey]journaledLog, error) {
	contents := map[*journalFile]*journalContent{}
	files := j.oldJournalFiles(paths)
	for _, f := range files {
		content, err := j.readFile(f)
		if err != nil {
			return nil, err
		}
		contents[f] = &content
	}
	// A file of version 1 stays while one of its logs cannot be loaded, so there can be files of both versions.
	version := map[bool]int{true: 1, false: 2}
	slices.SortStableFunc(files, func(a, b *journalFile) int {
		return cmp.Or(cmp.Compare(version[contents[a].isV1], version[contents[b].isV1]), cmp.Compare(contents[a].first, contents[b].first))
	})
	isDamaged := j.assessDamage(files, contents)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.files, j.mayLackRecords = files, isDamaged
	logs := map[journalKey]journaledLog{}
	for _, f := range files {
		if c := contents[f]; c.last > 0 {
			j.sequence.Store(max(j.sequence.Load(), (journalRun(c.last)+1)<<journalRunShift))
		}
		for _, r := range contents[f].records {
			// A log's offsets go back only after a truncation. So if they do, a damaged frame had the record that voids the earlier ones.
			earlier := logs[r.key].records
			goesBack := isDamaged && len(r.batches) > 0 && len(earlier) > 0 && r.offset < earlier[len(earlier)-1].end()
			if r.voids || goesBack {
				delete(logs, r.key)
				j.orderBeforeLocked(r.key, f)
				j.forgetLocked(r.key)
			}
			if r.voids {
				continue
			}
			found := logs[r.key]
			if r.isSyncNote() {
				found.addSyncNote(r)
			} else {
				found.records = append(found.records, r)
			}
			f.logs[r.key], logs[r.key] = true, found
		}
	}
	isOfEarlierProgram := !slices.ContainsFunc(files, func(f *journalFile) bool { return f.marker != "" })
	j.oldEnds = map[journalKey]int64{}
	for key, found := range logs {
		if isOfEarlierProgram && !isDamaged {
			found.distrustLastGap()
		}
		if n := len(found.records); n > 0 {
			j.oldEnds[key] = found.records[n-1].end()
		}
	}
	return logs, nil
}

// readFile returns the content of an old file. What the disk cannot deliver counts as zeros, so the frames there are invalid.
func (j *journal) readFile(f *journalFile) (journalContent, error) {
	file, err := j.fs().OpenFile(f.path, os.O_RDWR, 0)
	if isNotExist(err) {
		return journalContent{isIncomplete: true}, nil
	} else if err != nil {
		return journalContent{}, err
	}
	defer file.Close() //nolint:errcheck // durability rests on the sync alone
	info, err := file.Stat()
	if err != nil {
		return journalContent{}, err
	}
	b := make([]byte, min(info.Size(), 4*journalMaxFileSize))
	_, badPages, err := vfs.ReadAround(file, b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return journalContent{}, err
	}
	c := parseJournal(b)
	// A file gets its marker when it has its header and its size. Without a marker, a crash may have interrupted its creation.
	lacksHeader := c.last == 0 && !bytes.HasPrefix(b, []byte(journalMagic))
	c.isIncomplete = badPages > 0 || (f.marker != "" && (info.Size() < f.capacity || lacksHeader))
	// A killed process may have voided records or changed the salt without a sync, and a power cut would undo that.
	return c, vfs.SyncFile(file)
}

// takeJournal gives the load what the journal has of its log.
func (r *logLoad) takeJournal() {
	l := r.log
	found := r.journal[journalKeyOf(l)]
	r.journaled, r.journaledEpochs, r.syncNotes = found.records, found.epochs(), found.notedEpochs
	if !r.keepsEnd {
		return
	}
	r.journalEnd = found.syncedEnd()
	// If frames are lost together with the page cache, the log may lack acknowledged records of which nothing else knows. So it must not lead
	// while another replica may be complete. The stored high watermark is seconds old, but makes damage of the lost records below it.
	if l.location.Load().dir.journal.mayLackRecords && (r.lostMemory || r.failed) {
		r.journalEnd, l.wasShort, l.isEndUnknown = max(r.journalEnd, r.highWatermark), true, true
	}
}

// removeOldFiles ends a start: it removes the files that an earlier process has left, and the directory if no file has to stay.
func (j *journal) removeOldFiles() {
	j.emptyFullFiles()
	j.voidDroppedRecords()
	if j.hasLogStarts() {
		return
	}
	if err := j.removeDirIfNoRecords(); err != nil {
		j.dir.warnRateLimited("remove the journal", err)
	}
}

// voidDroppedRecords is for old files that have to stay, because the disk is full or another log cannot be loaded. They may have records that
// this start has dropped, because those follow a torn frame. New batches will take their offsets, and the next start would append the
// dropped ones behind them.
func (j *journal) voidDroppedRecords() {
	logs := slices.DeleteFunc(j.dir.logs(), func(l *Log) bool { return l.IsFuture() || j.oldEnds[journalKeyOf(l)] <= l.LogEndOffset() })
	j.oldEnds = nil
	slices.SortFunc(logs, compareLogs)
	if err := j.voidLogRecords(logs...); err != nil {
		for _, l := range logs {
			l.TakeOffline("write the journal", err)
		}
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

// end returns the offset after the record's batches.
func (r *journalRecord) end() int64 {
	end := max(r.offset, r.lostEnd)
	for b := r.batches; len(b) > 0; {
		h, err := parseBatchHeader(b, 0)
		if err != nil || h.size > int64(len(b)) {
			break
		}
		end, b = h.lastOffset+1, b[h.size:]
	}
	return end
}

func (l *journaledLog) addSyncNote(r journalRecord) {
	l.notedEnd = r.offset
	if r.epoch != nil {
		l.notedEpochs = append(slices.DeleteFunc(l.notedEpochs, func(n journalRecord) bool { return n.epoch.Epoch >= r.epoch.Epoch }), r)
	}
}

// syncedEnd returns the offset up to which the log was synced, as far as the journal shows.
func (l journaledLog) syncedEnd() int64 {
	for _, r := range slices.Backward(l.records) {
		if r.followsSynced {
			return max(l.notedEnd, r.end())
		}
	}
	return l.notedEnd
}

// epochs returns the leader epochs of the batches by their base offsets. It leaves out version 1, after which Apache Kafka may have written
// other batches at the same offsets.
func (l journaledLog) epochs() map[int64]int32 {
	epochs := map[int64]int32{}
	for _, r := range l.records {
		for b := r.batches; len(b) > 0 && !r.isV1; {
			h, err := parseBatchHeader(b, 0)
			if err != nil || h.size > int64(len(b)) {
				break
			}
			epochs[h.baseOffset], b = h.epoch, b[h.size:]
		}
	}
	return epochs
}

// isFirstSegmentInJournal reports whether the journal has the batches with which the log began. The file of a log's first segment is
// created by the first append, so a power cut can take the whole file.
func (r *logLoad) isFirstSegmentInJournal() bool {
	return len(r.journaled) > 0 && r.journaled[0].offset == 0 && r.recoveryPoint <= 0
}

// mayRestoreAt reports whether the journal's batches may be used from an offset on. Compaction may have removed batches that the
// journal still has, and they must not come back.
func (r *logLoad) mayRestoreAt(offset int64) bool {
	return offset >= r.recoveryPoint || (r.gapsBelow >= 0 && offset >= r.gapsAllowedBelow())
}

// nextRestorable returns the first offset above from at which a record of the journal begins, or limit if that is lower.
func (r *logLoad) nextRestorable(from, limit int64) int64 {
	for _, record := range r.journaled {
		if record.offset > from && len(record.batches) > 0 && r.mayRestoreAt(record.offset) {
			return min(record.offset, limit)
		}
	}
	return limit
}

// restoreFromJournal writes the journal's batches from the offset next on to the position pos of a segment, where its intact batches
// end. limit is the base offset of the following segment. The batches get the places that they had, so intact batches
// behind them stay.
func (r *logLoad) restoreFromJournal(o *openSegment, pos, next, limit int64) error {
	if !r.mayRestoreAt(next) {
		return nil
	}
	lost := findLostBatches(r.journaled, next, limit)
	if len(lost.batches) == 0 {
		return nil
	}
	if continues, err := r.continuesSegment(&lost, o, pos); err != nil {
		return err
	} else if !continues {
		r.log.manager.opts.Logger.Warn("another program has written to the log after the journal, so the journal's records are not restored",
			"partition", r.log.partition, "dir", r.dir, "logEndOffset", next, "journalEndOffset", lost.end)
		r.journaled, r.journalEnd, r.journaledEpochs = nil, 0, nil
		return nil
	}
	return r.writeRestored(o, pos, next, &lost)
}

// restoreBefore is for bad bytes between the positions start and end, whose first batch, at the offset from, is not in the journal.
// The journal may have the last ones, which end at the offset to. restoreBefore writes those, and returns the position at which they begin.
func (r *logLoad) restoreBefore(o *openSegment, start, end, from, to int64) (pos int64, err error) {
	for from < to {
		from = r.nextRestorable(from, to)
		lost := findLostBatches(r.journaled, from, to)
		pos = end
		for _, batch := range lost.batches {
			pos -= int64(len(batch))
		}
		if lost.end == to && start < pos && pos < end {
			return pos, r.writeRestored(o, pos, from, &lost)
		}
		from = lost.end
	}
	return end, nil
}

func (r *logLoad) writeRestored(o *openSegment, pos, from int64, lost *lostBatches) error {
	l := r.log
	if err := r.markDamagedIfMarkersRestored(o.segment, from, lost.batches); err != nil {
		return err
	}
	for _, batch := range lost.batches {
		if err := vfs.WriteOver(o.file.f, batch, pos); err != nil {
			return err
		}
		pos += int64(len(batch))
	}
	o.segment.size.Store(max(o.segment.size.Load(), pos))
	l.manager.restoredRecords.Add(lost.end - from)
	l.manager.opts.Logger.Info("restored records from the journal", "partition", l.partition, "firstOffset", from, "lastOffset", lost.end-1)
	if l.damage.Load() == nil {
		return nil
	}
	defer o.cache.Reset() // clearDamage reads the index, which is not complete yet
	return l.clearDamage(from, lost.end)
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
//
// A record is read from the segment's file, so even a valid frame can have a damaged batch. That counts as a gap.
func findLostBatches(records []journalRecord, next, limit int64) (lost lostBatches) {
	lost.end = next
	for _, record := range records {
		if record.offset > lost.end {
			break // the batches before this record are lost, so appending it would leave a gap
		}
		for b := record.batches; len(b) > 0; {
			h, err := parseBatchHeader(b, 0)
			if err != nil || h.size > int64(len(b)) {
				break
			}
			batch := b[:h.size]
			b = b[h.size:]
			switch {
			case h.lastOffset == next-1:
				lost.previous = batch
			case h.lastOffset < lost.end:
			case h.lastOffset >= limit, h.magic >= 2 && h.baseOffset < lost.end, protocol.CheckCRC(batch) != nil:
				return lost
			default:
				if len(lost.batches) == 0 {
					lost.first, lost.isV1 = h, record.isV1
				}
				lost.batches, lost.end = append(lost.batches, batch), h.lastOffset+1
			}
		}
	}
	return lost
}

// continuesSegment reports whether the lost batches belong to the same history as those in the segment, which end at the position size.
//
// Apache Kafka does not notice a journal of version 1, and can write other records at the same offsets. If it is killed before it has written
// its checkpoints, only the log itself shows that. The journal's batches would then follow records that they never followed.
func (r *logLoad) continuesSegment(lost *lostBatches, o *openSegment, size int64) (bool, error) {
	// A later leader has begun at or before these offsets. Our own file of epochs proves nothing, because it may lag behind a truncation.
	if lost.isV1 && r.foreignEpochs.EpochForOffset(lost.first.baseOffset) > lost.first.epoch && lost.first.magic >= 2 {
		return false, nil
	}
	want := int64(len(lost.previous))
	if size == 0 || want == 0 {
		return true, nil
	}
	if size < want {
		return false, nil
	}
	last, err := o.file.appendRange(nil, size-want, want)
	if vfs.IsUnreadable(err) {
		return true, nil // that is damage too
	} else if err != nil {
		return false, err
	}
	// Damage must not count as the work of another program, which would have changed both the checksum and what it covers.
	const checksumPos, checksumEnd = protocol.BatchMagicPos + 1, protocol.BatchMagicPos + 5
	hasSameChecksum := lost.previous[protocol.BatchMagicPos] >= 2 && bytes.Equal(last[checksumPos:checksumEnd], lost.previous[checksumPos:checksumEnd])
	return hasSameChecksum || bytes.Equal(last[checksumEnd:], lost.previous[checksumEnd:]), nil
}
