package journal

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

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// list returns the paths of the journal's files of both versions, and of their markers. entries are those of the data directory.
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
// caller must call removeOldFiles once all logs have been loaded and synced.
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
	for b := r.Batches; len(b) > 0; {
		h, err := segment.ParseHeader(b, 0)
		if err != nil || h.Size > int64(len(b)) {
			break
		}
		end, b = h.LastOffset+1, b[h.Size:]
	}
	return end
}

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
		for b := r.Batches; len(b) > 0 && !r.isV1; {
			h, err := segment.ParseHeader(b, 0)
			if err != nil || h.Size > int64(len(b)) {
				break
			}
			epochs[h.BaseOffset], b = h.Epoch, b[h.Size:]
		}
	}
	return epochs
}

// LostBatches is what the journal has of a log, from the end of one of its segments on.
type LostBatches struct {
	Previous []byte // the batch before the lost ones, if the journal has it too
	Batches  [][]byte
	First    segment.Header // of batches[0]
	IsV1     bool           // batches[0] is from a file of version 1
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
		for b := record.Batches; len(b) > 0; {
			h, err := segment.ParseHeader(b, 0)
			if err != nil || h.Size > int64(len(b)) {
				break
			}
			batch := b[:h.Size]
			b = b[h.Size:]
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
