package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// In raft-wal, the append that fills a segment file also seals it: the append writes the segment's index, followed by a
// commit frame. The metaStore records the segment as sealed only later, after the append has returned. A crash in between
// leaves a segment that is sealed on disk but not in the metaStore. raft-wal then neither appends to it nor starts a new
// one. finishSealingTail repairs this.
//
// A segment is a header and frames, each padded to eight bytes:
//
//	type    byte: 1 entry, 2 index, 3 commit
//	zero    3 bytes
//	length  uint32, little-endian, of the payload; in a commit frame, which has none, the
//	        CRC-32C of everything since the last commit frame or the start of the file
const (
	segmentHeaderSize = 32
	frameHeaderSize   = 8

	frameEntry  = 1
	frameIndex  = 2
	frameCommit = 3
)

// sealedTail is what scanTail finds out about a segment that ends with an index.
type sealedTail struct {
	indexStart int64  // file offset of the index, after its frame header; 0 if there is none
	entries    uint64 // number of committed entries
	whole      bool   // the append that wrote the index was committed
	end        int64  // file offset after the last good commit frame; 0 if there is none
}

// scanTail reads a segment as raft-wal does after a crash.
func scanTail(f io.ReaderAt) (sealedTail, error) {
	type commit struct {
		end     int64
		entries uint64
		crc     uint32
	}
	var out sealedTail
	var last, previous commit
	entries := uint64(0)
	for at, more := int64(segmentHeaderSize), true; more; {
		var head [frameHeaderSize]byte
		if n, err := f.ReadAt(head[:], at); n < len(head) && err != io.EOF {
			return out, err
		} else if n < len(head) {
			break
		}
		value := binary.LittleEndian.Uint32(head[4:])
		size := int64(0)
		switch head[0] {
		case frameEntry:
			entries++
			size = int64(value)
		case frameIndex:
			out.indexStart = at + frameHeaderSize
			size = int64(value)
		case frameCommit:
			previous, last = last, commit{end: at + frameHeaderSize, entries: entries, crc: value}
		default:
			more = false // zeros, or garbage left by a crash
		}
		at += frameHeaderSize + (size+frameHeaderSize-1)&^(frameHeaderSize-1)
	}
	if out.indexStart == 0 || last.end == 0 {
		return out, nil
	}
	if last.entries == entries {
		crc := crc32.New(castagnoli)
		if _, err := io.Copy(crc, io.NewSectionReader(f, previous.end, last.end-frameHeaderSize-previous.end)); err != nil {
			return out, err
		}
		if crc.Sum32() != last.crc {
			last = previous
		}
	}
	out.entries, out.end = last.entries, last.end
	out.whole = last.entries == entries && last.end > out.indexStart
	return out, nil
}

// finishSealingTail completes the sealing of the last segment after a crash, and returns the repaired state. If the append that
// sealed the segment was committed, the segment is marked as sealed and the next one becomes the tail; raft-wal creates that
// file if it is missing. Otherwise the segment's index is truncated, along with the rest of that append. The argument noted
// is a Raft index that the log is known to have reached. Nothing is truncated if the log would then end before it.
func finishSealingTail(dir string, state types.PersistentState, noted uint64) (_ types.PersistentState, changed bool, err error) {
	if len(state.Segments) == 0 {
		return state, false, nil
	}
	tail := state.Segments[len(state.Segments)-1]
	if !tail.SealTime.IsZero() {
		return state, false, nil
	}
	f, err := os.OpenFile(filepath.Join(dir, segment.FileName(tail)), os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return state, false, nil
	}
	if err != nil {
		return state, false, err
	}
	defer f.Close()
	found, err := scanTail(f)
	if err != nil || found.indexStart == 0 {
		return state, false, err
	}
	if !found.whole {
		if tail.BaseIndex+found.entries <= noted {
			return state, false, nil
		}
		return state, false, errors.Join(f.Truncate(found.end), f.Sync())
	}
	tail.SealTime = time.Now()
	tail.MaxIndex = tail.BaseIndex + found.entries - 1
	tail.IndexStart = uint64(found.indexStart)
	next := types.SegmentInfo{ID: state.NextSegmentID, BaseIndex: tail.MaxIndex + 1, MinIndex: tail.MaxIndex + 1,
		Codec: tail.Codec, CreateTime: tail.SealTime, SizeLimit: tail.SizeLimit}
	state.Segments = append(slices.Clone(state.Segments[:len(state.Segments)-1]), tail, next)
	state.NextSegmentID++
	return state, true, nil
}

// indexSegments writes an index into each segment that was sealed without one, and returns the state with which the log can
// be read. raft-wal seals the last segment without an index when a follower replaces entries that were never committed, and
// cannot read such a segment after a restart. The index overwrites the entries that were removed.
func indexSegments(dir string, state types.PersistentState) (_ types.PersistentState, changed bool, err error) {
	for i, s := range state.Segments {
		if s.SealTime.IsZero() || s.IndexStart != 0 {
			continue
		}
		start, err := writeIndex(filepath.Join(dir, segment.FileName(s)), int(s.MaxIndex-s.BaseIndex+1))
		if err != nil {
			return state, false, fmt.Errorf("index %s: %w", segment.FileName(s), err)
		}
		if !changed {
			state.Segments, changed = slices.Clone(state.Segments), true
		}
		state.Segments[i].IndexStart = uint64(start)
	}
	return state, changed, nil
}

// writeIndex indexes the first count entries of a segment. It writes the index right after them and returns its offset.
func writeIndex(name string, count int) (start int64, err error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	index := make([]byte, frameHeaderSize, frameHeaderSize+4*(count+1))
	at := int64(segmentHeaderSize)
	for entries := 0; entries < count; {
		var head [frameHeaderSize]byte
		if _, err := f.ReadAt(head[:], at); err != nil {
			return 0, err
		}
		size := int64(0)
		switch head[0] {
		case frameEntry:
			entries++
			index = binary.LittleEndian.AppendUint32(index, uint32(at))
			size = int64(binary.LittleEndian.Uint32(head[4:]))
		case frameCommit:
		default:
			return 0, fmt.Errorf("%w: it has %d entries, not %d", types.ErrCorrupt, entries, count)
		}
		at += frameHeaderSize + (size+frameHeaderSize-1)&^(frameHeaderSize-1)
	}
	index[0] = frameIndex
	binary.LittleEndian.PutUint32(index[4:], uint32(len(index)-frameHeaderSize))
	if _, err := f.WriteAt(index, at); err != nil {
		return 0, err
	}
	return at + frameHeaderSize, f.Sync()
}
