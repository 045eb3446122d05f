package journal

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"hash/crc32"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file has the bytes of the journal. The columns of the tables are position, field and size in bytes.
//
// A file consists of blocks of 4 KiB; earlier programs have also used 512 bytes. The first block has the header:
//
//	0  magic       8   BNJOUR02
//	8  salt        8   random, and new for each use of the file
//	16 block size  4
//	20 CRC-32C     4   of the fields before
//
// Frames follow. A frame is what one write adds to the file. It begins with a new block, so that two writes that are under way at the
// same time never touch the same block:
//
//	0  CRC-32C     4   covers the salt and the rest of the frame, so frames from an earlier use of the file are invalid
//	4  length      4   size of the records in bytes
//	8  sequence    8   counts the frames of all files, and so gives the order in which the files are read. See [journalRun]
//	16 records
//	   unsynced    8   all frames with a lower sequence were synced when this one began. The length includes it. It may be absent
//
// Zeros follow up to the end of the block. A power cut can tear a frame and keep later ones that were under way at the same time. The
// field unsynced distinguishes that from damage to a frame that was acknowledged; see read.go.
// A record holds batches of one log:
//
//	0  length      4   size of the batches in bytes
//	4  partition   4   its highest bit is set if all earlier records of the log are void, see [Journal.Void]
//	8  topic id   16
//	24 offset      8   everything below this offset is in the log's own files, or in earlier records
//	32 batches         the log's batches, starting at that offset
//
// In the place of batches, a sync note (see sync_notes.go) has nothing, or 12 bytes, which is less than any batch:
//
//	32 epoch       4   the leader epoch of the last batch below the offset
//	36 start       8   the offset at which that epoch began
//
// Version 1 is only read. Its header has the magic BNJOUR01, a generation that orders the files, the salt, and a CRC-32C. It has neither
// blocks nor frames: each record follows a CRC-32C that covers the salt and that record.
const (
	journalMagic           = "BNJOUR02"
	HeaderSize             = 24
	journalFrameHeaderSize = 16
	RecordSize             = 32 // size of a record without its batches
	journalTrailerSize     = 8  // the field unsynced
	journalNoteEpochSize   = 12
	journalVoids           = 1 << 31

	journalMagicV1      = "BNJOUR01"
	journalHeaderSizeV1 = 28
)

// journalRun returns the upper bits of a sequence, which tell the frames of one process from those of the next. The files of a process can
// outlast a start, and the field unsynced says nothing about the frames of an earlier process.
func journalRun(sequence uint64) uint64 { return sequence >> journalRunShift }

const journalRunShift = 40

var journalTable = crc32.MakeTable(crc32.Castagnoli)

// Key identifies a log by topic id and partition. The topic name would not do, because a deleted topic can be created
// again under the same name.
type Key struct {
	TopicID   protocol.UUID
	Partition int32
}

// Record is one record of the journal: consecutive batches of one log, starting at Offset.
type Record struct {
	Key     Key
	voids   bool
	Offset  int64
	Batches []byte
	isV1    bool
	Epoch   *checkpoint.EpochEntry // of a sync note, if it has one

	sequence uint64 // of its frame; 0 in version 1
	lostEnd  int64  // if the record is damaged, it has no batches, and this is the offset at which they ended
	// followsSynced says that all frames before this record's were synced. The log then had all offsets below Offset on the disk.
	followsSynced bool
}

// journalContent is what a start finds in one file of the journal.
type journalContent struct {
	isV1        bool
	first, last uint64 // the sequences of the first and the last frame; in version 1, first is the generation
	records     []Record

	unsynced     uint64 // the highest value of that field in the valid frames
	invalid      []invalidFrame
	hasBadHeader bool
	isIncomplete bool // the file is missing or short, or a part of it cannot be read
}

// putJournalHeader writes the header to the beginning of a block.
func putJournalHeader(block []byte, salt uint64) {
	copy(block, journalMagic)
	binary.BigEndian.PutUint64(block[8:], salt)
	binary.BigEndian.PutUint32(block[16:], uint32(len(block)))
	binary.BigEndian.PutUint32(block[20:], crc32.Checksum(block[:20], journalTable))
}

// AppendRecordHeader appends all of a record that precedes its batches, which have the given size.
func AppendRecordHeader(b []byte, r Record, size int64) []byte {
	partition := uint32(r.Key.Partition)
	if r.voids {
		partition |= journalVoids
	}
	b = binary.BigEndian.AppendUint32(b, uint32(size))
	b = binary.BigEndian.AppendUint32(b, partition)
	b = append(b, r.Key.TopicID[:]...)
	return binary.BigEndian.AppendUint64(b, uint64(r.Offset))
}

// appendSyncNote appends a sync note. It leaves out an unknown epoch.
func appendSyncNote(b []byte, key Key, offset int64, e checkpoint.EpochEntry) []byte {
	if e.Epoch < 0 {
		return AppendRecordHeader(b, Record{Key: key, Offset: offset}, 0)
	}
	b = AppendRecordHeader(b, Record{Key: key, Offset: offset}, journalNoteEpochSize)
	b = binary.BigEndian.AppendUint32(b, uint32(e.Epoch))
	return binary.BigEndian.AppendUint64(b, uint64(e.StartOffset))
}

// sealJournalFrame fills in the header of a frame, and returns the frame with its padding.
func sealJournalFrame(frame []byte, salt, sequence uint64, blockSize int) []byte {
	binary.BigEndian.PutUint32(frame[4:], uint32(len(frame)-journalFrameHeaderSize))
	binary.BigEndian.PutUint64(frame[8:], sequence)
	binary.BigEndian.PutUint32(frame, journalChecksum(salt, frame[4:]))
	return append(frame, make([]byte, roundUp(len(frame), blockSize)-len(frame))...)
}

func roundUp(size, blockSize int) int { return (size + blockSize - 1) / blockSize * blockSize }

// journalSeed returns the checksum of a salt, with which the checksum of each frame begins.
func journalSeed(salt uint64) uint32 {
	var s [8]byte
	binary.BigEndian.PutUint64(s[:], salt)
	return crc32.Checksum(s[:], journalTable)
}

func journalChecksum(salt uint64, b []byte) uint32 {
	return crc32.Update(journalSeed(salt), journalTable, b)
}

// parseJournal returns the records in the valid frames of a file, also in those behind an invalid frame or header.
func parseJournal(b []byte) journalContent {
	hasChecksum := func(size int) bool {
		return len(b) >= size && crc32.Checksum(b[:size-4], journalTable) == binary.BigEndian.Uint32(b[size-4:])
	}
	if hasChecksum(journalHeaderSizeV1) && bytes.HasPrefix(b, []byte(journalMagicV1)) {
		return parseJournalV1(b)
	}
	if !hasChecksum(HeaderSize) {
		return parseJournalWithoutHeader(b)
	}
	salt, blockSize := binary.BigEndian.Uint64(b[8:]), int(binary.BigEndian.Uint32(b[16:]))
	if !bytes.HasPrefix(b, []byte(journalMagic)) || blockSize < HeaderSize {
		return journalContent{}
	}
	return parseJournalFrames(b, journalSeed(salt), blockSize)
}

// parseJournalFrames tries each block after the header that is not part of a valid frame.
func parseJournalFrames(b []byte, seed uint32, blockSize int) (c journalContent) {
	expected := blockSize // where the frame after the last valid one begins
	for pos := blockSize; pos < len(b); {
		frame, sequence := splitFrame(b[pos:])
		// Sequences begin at 1. Without that check, one salt in four billion would make the zeros of a new file a valid frame. The
		// limit on the size keeps the search through old frames and their batches cheap.
		isPossible := sequence > c.last && (pos == expected || len(frame) <= 2*MaxRoundSize)
		if !isPossible || crc32.Update(seed, journalTable, frame[4:]) != binary.BigEndian.Uint32(frame) {
			pos += blockSize
			continue
		}
		switch {
		case c.last > 0 && sequence > c.last+1:
			c.invalid = append(c.invalid, invalidFrame{sequence: c.last + 1, bytes: b[expected:pos]})
		case c.last == 0 && sequence > 1 && pos > expected:
			c.invalid = append(c.invalid, invalidFrame{sequence: sequence - 1, bytes: b[expected:pos]})
		}
		c.first, c.last = cmp.Or(c.first, sequence), sequence
		records, trailer := splitRecords(frame, sequence)
		c.records = append(c.records, records...)
		if len(trailer) == journalTrailerSize {
			c.unsynced = max(c.unsynced, binary.BigEndian.Uint64(trailer))
		}
		pos += roundUp(len(frame), blockSize)
		expected = pos
	}
	// What follows the last valid frame is normally zeros, or a frame of an earlier use, which has a lower sequence.
	if c.last > 0 {
		rest := b[min(expected, len(b)):]
		if _, sequence := splitFrame(rest); sequence == c.last+1 {
			c.invalid = append(c.invalid, invalidFrame{sequence: sequence, bytes: rest})
		}
	}
	return c
}

// splitFrame returns the frame at the beginning of b without its padding, and does not verify it. The sequence is 0 if b is
// too short.
func splitFrame(b []byte) (frame []byte, sequence uint64) {
	if len(b) < journalFrameHeaderSize {
		return nil, 0
	}
	size := journalFrameHeaderSize + int64(binary.BigEndian.Uint32(b[4:]))
	if size > int64(len(b)) {
		return nil, 0
	}
	return b[:size], binary.BigEndian.Uint64(b[8:])
}

// splitRecords returns the records of a frame, and the bytes after the last whole one.
func splitRecords(frame []byte, sequence uint64) (records []Record, trailer []byte) {
	for trailer = frame[journalFrameHeaderSize:]; ; {
		r, rest, ok := splitRecord(trailer)
		if !ok {
			return records, trailer
		}
		r.sequence = sequence
		records, trailer = append(records, r), rest
	}
}

func parseJournalV1(b []byte) journalContent {
	c := journalContent{isV1: true, first: binary.BigEndian.Uint64(b[8:])}
	salt := binary.BigEndian.Uint64(b[16:])
	for b = b[journalHeaderSizeV1:]; len(b) > 4; {
		r, rest, ok := splitRecord(b[4:])
		if !ok || journalChecksum(salt, b[4:len(b)-len(rest)]) != binary.BigEndian.Uint32(b) {
			break
		}
		r.isV1 = true
		c.records, b = append(c.records, r), rest
	}
	return c
}

// splitRecord returns the record at the beginning of b, and the bytes after it. ok is false if b has no whole record.
func splitRecord(b []byte) (r Record, rest []byte, ok bool) {
	if len(b) < RecordSize {
		return r, nil, false
	}
	size := RecordSize + int64(binary.BigEndian.Uint32(b))
	if size > int64(len(b)) {
		return r, nil, false
	}
	partition := binary.BigEndian.Uint32(b[4:])
	r = Record{
		Key:     Key{TopicID: protocol.UUID(b[8:24]), Partition: int32(partition &^ journalVoids)},
		voids:   partition&journalVoids != 0,
		Offset:  int64(binary.BigEndian.Uint64(b[24:])),
		Batches: b[RecordSize:size],
	}
	if len(r.Batches) == journalNoteEpochSize {
		r.Epoch = &checkpoint.EpochEntry{Epoch: int32(binary.BigEndian.Uint32(r.Batches)), StartOffset: int64(binary.BigEndian.Uint64(r.Batches[4:]))}
		r.Batches = nil
	}
	return r, b[size:], true
}
