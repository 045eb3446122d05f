package journal

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A start finds an invalid frame in the journal for one of two reasons. A power cut has torn it, so its records were never acknowledged.
// Or the disk has damaged it after its sync. Later frames tell which, because each names the oldest frame that was not synced when it
// began. Damage to the last frames therefore looks like a power cut.
//
// In both cases the valid frames behind it are used. After damage, the logs that lack the frame's batches have a hole, see load_damage.go.
// But a lost frame or file may have had the last records of any log, so all logs of the directory also count as short; see
// [recovery.logLoad.takeJournal].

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
