package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// List returns the paths of the journal's files of both versions, and of their markers. entries are those of the data directory.
func (j *Journal) List(entries []fs.DirEntry) (paths []string, err error) {
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), Prefix) && e.Name() != GuardName {
			paths = append(paths, filepath.Join(j.dir.Path, e.Name()))
		}
	}
	files, err := j.dir.FS.ReadDir(j.path())
	if vfs.IsNotExist(err) {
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
	return paths, j.dir.FS.SyncDir(j.path())
}

// Found is what a start finds of one log in the journal.
type Found struct {
	Records []Record // without the sync notes
	noteEnd int64    // the offset of the last sync note
	// EpochNotes are the last sync notes of each epoch, in the order of their offsets.
	EpochNotes []Record
}

// Read reads the journal files that an earlier process has left, and returns the records that have not been voided. The
// caller must have the files emptied once all logs have been loaded and synced.
func (j *Journal) Read(paths []string) (map[Key]Found, error) {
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
	j.files, j.MayLackRecords = files, isDamaged
	logs := map[Key]Found{}
	for _, f := range files {
		if c := contents[f]; c.last > 0 {
			j.Sequence.Store(max(j.Sequence.Load(), (journalRun(c.last)+1)<<journalRunShift))
		}
		for _, r := range contents[f].records {
			// A log's offsets go back only after a truncation. So if they do, a damaged frame had the record that voids the earlier ones.
			earlier := logs[r.Key].Records
			goesBack := isDamaged && len(r.Batches) > 0 && len(earlier) > 0 && r.Offset < earlier[len(earlier)-1].end()
			if r.voids || goesBack {
				delete(logs, r.Key)
				j.orderBeforeLocked(r.Key, f)
				j.forgetLocked(r.Key)
			}
			if r.voids {
				continue
			}
			found := logs[r.Key]
			if r.isSyncNote() {
				found.addSyncNote(r)
			} else {
				found.Records = append(found.Records, r)
			}
			f.logs[r.Key], logs[r.Key] = true, found
		}
	}
	isOfEarlierProgram := !slices.ContainsFunc(files, func(f *journalFile) bool { return f.marker != "" })
	if isOfEarlierProgram && !isDamaged {
		for _, found := range logs {
			found.distrustLastGap()
		}
	}
	return logs, nil
}

// oldJournalFiles returns the files that an earlier process has left, given their paths and those of the markers. That includes a file of
// which only the marker is left.
func (j *Journal) oldJournalFiles(paths []string) (files []*journalFile) {
	byPath := map[string]*journalFile{}
	for _, found := range paths {
		path := found
		number, size, isMarker := ParseMarker(filepath.Base(found))
		if isMarker {
			path = j.filePath(number)
			j.lastName.Store(max(j.lastName.Load(), number))
		}
		f := byPath[path]
		if f == nil {
			f = &journalFile{path: path, logs: map[Key]bool{}, isFull: true, isOld: true}
			byPath[path], files = f, append(files, f)
		}
		if isMarker {
			f.marker, f.capacity = found, size
		}
	}
	return files
}

// readFile returns the content of an old file. What the disk cannot deliver counts as zeros, so the frames there are invalid.
func (j *Journal) readFile(f *journalFile) (journalContent, error) {
	file, err := j.dir.FS.OpenFile(f.path, os.O_RDWR, 0)
	if vfs.IsNotExist(err) {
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

// RemoveDirIfNoRecords removes the journal's directory, unless a file with records has to stay.
func (j *Journal) RemoveDirIfNoRecords() error {
	j.mu.Lock()
	defer j.mu.Unlock()
	if len(j.files) > 0 {
		return nil
	}
	return j.RemoveDir()
}

// end returns the offset after the record's batches.
func (r *Record) end() int64 {
	end := max(r.Offset, r.lostEnd)
	for h := range segment.WholeBatches(r.Batches) {
		end = h.LastOffset + 1
	}
	return end
}

func (r *Record) isSyncNote() bool { return !r.voids && len(r.Batches) == 0 && r.lostEnd == 0 }

func (l *Found) addSyncNote(r Record) {
	l.noteEnd = r.Offset
	if r.Epoch != nil {
		l.EpochNotes = append(slices.DeleteFunc(l.EpochNotes, func(n Record) bool { return n.Epoch.Epoch >= r.Epoch.Epoch }), r)
	}
}

// SyncedEnd returns the offset up to which the log was synced, as far as the journal shows.
func (l Found) SyncedEnd() int64 {
	for _, r := range slices.Backward(l.Records) {
		if r.followsSynced {
			return max(l.noteEnd, r.end())
		}
	}
	return l.noteEnd
}

// RecordsEnd returns the offset after the last record, or 0.
func (l Found) RecordsEnd() int64 {
	if n := len(l.Records); n > 0 {
		return l.Records[n-1].end()
	}
	return 0
}

// Epochs returns the leader epochs of the batches by their base offsets. It leaves out version 1, after which Apache Kafka may have written
// other batches at the same offsets.
func (l Found) Epochs() map[int64]int32 {
	epochs := map[int64]int32{}
	for _, r := range l.Records {
		if r.isV1 {
			continue
		}
		for h := range segment.WholeBatches(r.Batches) {
			epochs[h.BaseOffset] = h.Epoch
		}
	}
	return epochs
}

// LostBatches is what the journal has of a log, from the end of one of its segments on.
type LostBatches struct {
	Previous []byte // the batch before the lost ones, if the journal has it too
	Batches  [][]byte
	First    segment.Header // of Batches[0]
	IsV1     bool           // Batches[0] is from a file of version 1
	End      int64          // the offset after the last of the batches
}

// FindLostBatches returns the batches in a log's records from the offset next on, up to a gap or to the offset limit.
//
// A record is read from the segment's file, so even a valid frame can have a damaged batch. That counts as a gap.
func FindLostBatches(records []Record, next, limit int64) (lost LostBatches) {
	lost.End = next
	for _, record := range records {
		if record.Offset > lost.End {
			break // the batches before this record are lost, so appending it would leave a gap
		}
		for h, batch := range segment.WholeBatches(record.Batches) {
			switch {
			case h.LastOffset == next-1:
				lost.Previous = batch
			case h.LastOffset < lost.End:
			case h.LastOffset >= limit, h.Magic >= 2 && h.BaseOffset < lost.End, protocol.CheckCRC(batch) != nil:
				return lost
			default:
				if len(lost.Batches) == 0 {
					lost.First, lost.IsV1 = h, record.isV1
				}
				lost.Batches, lost.End = append(lost.Batches, batch), h.LastOffset+1
			}
		}
	}
	return lost
}

// A start finds an invalid frame in the journal for one of two reasons. A power cut has torn it, so its records were never acknowledged.
// Or the disk has damaged it after its sync. Later frames tell which, because each names the oldest frame that was not synced when it
// began. Damage to the last frames therefore looks like a power cut.
//
// In both cases the valid frames behind it are used. After damage, the logs that lack the frame's batches have a hole.
// But a lost frame or file may have had the last records of any log, so all logs of the directory also count as short.

// invalidFrame is the place in a file at which one or more frames are not valid.
type invalidFrame struct {
	sequence uint64 // that of the first of them; at the beginning of a file, that of the last
	bytes    []byte // from there up to the next valid frame
}

// assessDamage completes the contents of all files, which are sorted. It sets Record.followsSynced, adds what can be saved of
// damaged frames, and logs the damage. It reports whether a synced frame is damaged, or may be lost.
func (j *Journal) assessDamage(files []*journalFile, contents map[*journalFile]*journalContent) (isDamaged bool) {
	logger := j.dir.Logger
	unsynced := map[uint64]uint64{} // by run
	for i, f := range files {
		c := contents[f]
		if c.isIncomplete {
			logger.Error("a file of the journal is missing, short or unreadable; after a power cut, the logs of this directory may lack "+
				"acknowledged records", "file", f.path)
			isDamaged = true
		}
		// A file is emptied by giving its header a new salt, so without the header its frames seem valid again. That does no harm if
		// the next file continues them. Otherwise a file in between is gone, and may have voided them.
		if c.hasBadHeader && i+1 < len(files) && contents[files[i+1]].first > c.last+1+uint64(len(c.invalid)) {
			logger.Error("the header of a file of the journal is damaged, and the file is not used", "file", f.path)
			*c, isDamaged = journalContent{}, true
		} else if c.hasBadHeader {
			logger.Error("the header of a file of the journal is damaged; its intact frames are used", "file", f.path)
		}
		unsynced[journalRun(c.unsynced)] = max(unsynced[journalRun(c.unsynced)], c.unsynced)
	}
	for _, f := range files {
		c := contents[f]
		for _, frame := range c.invalid {
			if frame.sequence >= unsynced[journalRun(frame.sequence)] {
				continue
			}
			logger.Error("a synced frame of the journal is damaged; a log that lacks its records is reported as damaged",
				"file", f.path, "sequence", frame.sequence)
			c.records, isDamaged = append(c.records, frame.salvage()...), true
		}
		slices.SortStableFunc(c.records, func(a, b Record) int { return cmp.Compare(a.sequence, b.sequence) })
		for i, r := range c.records {
			c.records[i].followsSynced = !c.isV1 && r.sequence <= unsynced[journalRun(r.sequence)]
		}
	}
	return isDamaged
}

// distrustLastGap is for the journal of an earlier program. If one round of its syncer found no room, the next rounds could still write the
// log's later batches. The log then synced its own files, so such records are its last ones. They follow a gap, and prove nothing about the
// batches before them. A gap also remains if the log has synced those batches itself, but a sync note covers that within a second.
func (l Found) distrustLastGap() {
	isBehindGap := false
	for i := max(0, len(l.Records)-MaxRounds+1); i < len(l.Records); i++ {
		known := l.noteEnd
		if i > 0 {
			known = max(known, l.Records[i-1].end())
		}
		isBehindGap = isBehindGap || (known > 0 && l.Records[i].Offset > known)
		l.Records[i].followsSynced = l.Records[i].followsSynced && !isBehindGap
	}
}

// salvage returns what is left of the records of a frame that was synced.
//
// A batch has a checksum of its own, but the fields that name its log have none. So the intact records are used only if a bad batch in
// another record explains why the frame is invalid. Otherwise a changed partition number could put batches into another log. Of
// the other records only the offsets are kept, so that their logs notice the loss.
func (f invalidFrame) salvage() (saved []Record) {
	if len(f.bytes) < journalFrameHeaderSize {
		return nil
	}
	frame, _ := splitFrame(f.bytes)
	if len(frame) <= journalFrameHeaderSize {
		frame = f.bytes // its length is damaged
	}
	records, _ := splitRecords(frame, f.sequence)
	isExplained := slices.ContainsFunc(records, func(r Record) bool { return !r.hasIntactBatches() })
	for _, r := range records {
		h, err := segment.ParseHeader(r.Batches, 0)
		switch {
		case r.voids && isExplained:
		case err != nil || h.BaseOffset != r.Offset:
			continue
		case !isExplained || !r.hasIntactBatches():
			r.lostEnd, r.Batches = r.plausibleEnd(), nil
		}
		saved = append(saved, r)
	}
	return saved
}

func (r *Record) hasIntactBatches() bool {
	for b := r.Batches; len(b) > 0; {
		_, _, size, err := protocol.PeekBatch(b)
		if err != nil || size > len(b) || protocol.CheckCRC(b[:size]) != nil {
			return false
		}
		b = b[size:]
	}
	return true
}

// plausibleEnd returns the offset at which a damaged record ends at least. A header counts only if its fields agree with each other.
func (r *Record) plausibleEnd() int64 {
	end := r.Offset
	for b := r.Batches; len(b) > 0; {
		h, full, err := segment.ParseFullHeader(b, 0)
		if err != nil || h.BaseOffset != end || h.Size > int64(len(b)) || int64(full.RecordCount) != h.LastOffset-end+1 {
			return end + 1
		}
		end, b = h.LastOffset+1, b[h.Size:]
	}
	return end
}

// parseJournalWithoutHeader is for a file whose header is invalid. Such a file has no frames if the process ended while it prepared
// the file. Otherwise the salt is lost, but the checksums need only its seed, and any one frame gives that.
func parseJournalWithoutHeader(b []byte) journalContent {
	const blockSize = 512 // all block sizes are multiples of it
	for pos := blockSize; pos < len(b); pos += blockSize {
		frame, sequence := splitFrame(b[pos:])
		if sequence == 0 || len(frame) > 2*MaxRoundSize {
			continue
		}
		records, trailer := splitRecords(frame, sequence)
		isBad := func(r Record) bool { return !r.hasIntactBatches() }
		if len(records) == 0 || len(trailer) > journalTrailerSize || slices.ContainsFunc(records, isBad) {
			continue
		}
		c := parseJournalFrames(b, seedOf(frame), blockSize)
		if pos == BlockSize && len(c.invalid) > 0 && c.invalid[0].sequence < c.first {
			c.invalid = c.invalid[1:] // the padding of a header with large blocks
		}
		c.hasBadHeader = true
		return c
	}
	return journalContent{}
}

// seedOf returns the seed with which a frame's checksum is right. It undoes the steps of the CRC from the last byte to the first.
// The entries of the CRC's table differ in their highest bytes, so each step shows which entry it has used.
func seedOf(frame []byte) uint32 {
	var entryOf [256]byte
	for i, entry := range journalTable {
		entryOf[entry>>24] = byte(i)
	}
	crc := ^binary.BigEndian.Uint32(frame)
	for _, b := range slices.Backward(frame[4:]) {
		i := entryOf[crc>>24]
		crc = (crc^journalTable[i])<<8 | uint32(i^b)
	}
	return ^crc
}
