package journal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Frame is one write to the journal, from the reservation of its place until its sync has ended. Several frames can be under way
// at the same time.
type Frame struct {
	file     *journalFile
	handle   vfs.File
	pos, end int64
	salt     uint64
	sequence uint64
	buf      []byte // the frame without its padding; the header is not filled in yet
	previous *Frame // the frame before it in the file; nil for the first, and once this frame is done

	done chan struct{} // closed when this frame and all before it in the file have ended
	err  error         // may be read once done is closed
}

// getBuffer returns an empty buffer with room for size bytes. Direct I/O needs an address that is a multiple of the block size. These buffers
// have 64 KiB or more, and Go's allocator begins an object of that size with a new page of memory.
func (j *Journal) getBuffer(size int) []byte {
	if b := j.buffers.Get(); cap(b) >= size {
		return b[:0]
	}
	return make([]byte, 0, freelist.Capacity(size))
}

// NewFrameBuffer returns a frame without records. It has room for records of the given size and for the padding, so it never moves.
func (j *Journal) NewFrameBuffer(size int64) []byte {
	return j.getBuffer(roundUp(journalFrameHeaderSize+int(size)+journalTrailerSize, BlockSize))[:journalFrameHeaderSize]
}

// ReserveBatches reserves the place of a frame with records of batches. It returns nil if the journal cannot take the frame now, or if
// isOutdated reports that one of its logs may have been truncated. Calls must not overlap, so that the records of a log are in the order of
// their offsets.
func (j *Journal) ReserveBatches(buf []byte, isOutdated func() bool) *Frame {
	frame, err := j.reserve(func() (*Frame, error) {
		// A truncation marks its log before it calls Void, which locks j.mu. So either this check sees the truncation, or the voiding
		// record comes after these records.
		if isOutdated() {
			return nil, nil
		}
		f, err := j.writableFileLocked()
		if f == nil {
			return nil, err
		}
		// Register the logs before the write, because a start may find the records even if their sync fails.
		for r, rest, ok := splitRecord(buf[journalFrameHeaderSize:]); ok; r, rest, ok = splitRecord(rest) {
			f.logs[r.Key] = true
		}
		return j.reserveLocked(f, buf)
	})
	if err != nil {
		j.dir.WarnRateLimited("write the journal", err)
	}
	return frame
}

// reserveLocked reserves the next place in the current file f for a frame. The caller must pass the frame to [Journal.Commit].
func (j *Journal) reserveLocked(f *journalFile, buf []byte) (frame *Frame, err error) {
	// Linux reports a failed write-back to one sync of each handle. If two frames shared a handle, the sync of one could get the error of
	// the other, which would then count as durable.
	var handle vfs.File
	if last := len(f.handles) - 1; last >= 0 {
		handle, f.handles = f.handles[last], f.handles[:last]
	} else if handle, err = j.dir.FS.OpenFile(f.path, os.O_RDWR|f.flag, 0); err != nil {
		return nil, err
	}
	sequence := j.Sequence.Add(1)
	f.unsynced = cmp.Or(f.unsynced, sequence)
	unsynced := f.unsynced
	for _, other := range j.files {
		unsynced = min(unsynced, cmp.Or(other.unsynced, unsynced))
	}
	buf = binary.BigEndian.AppendUint64(buf, unsynced)
	frame = &Frame{
		file: f, handle: handle, pos: f.size, salt: f.salt, sequence: sequence, buf: buf, previous: f.newest, done: make(chan struct{}),
	}
	f.firstFrame = cmp.Or(f.firstFrame, sequence)
	f.newest = frame
	f.size += int64(roundUp(len(buf), BlockSize))
	frame.end, f.usedSize = f.size, max(f.usedSize, f.size)
	return frame, nil
}

// Commit writes and syncs a frame. Its records may continue those of earlier frames. So Commit also waits for the earlier frames of
// the file, and fails if one of them has failed. The file then takes no more frames.
func (j *Journal) Commit(frame *Frame) error {
	f := frame.file
	_, err := frame.handle.WriteAt(sealJournalFrame(frame.buf, frame.salt, frame.sequence, BlockSize), frame.pos)
	j.buffers.Put(frame.buf)
	if err == nil {
		err = vfs.SyncFile(frame.handle)
	}
	if previous := frame.previous; previous != nil {
		<-previous.done
		if err == nil && previous.err != nil {
			err = errEarlierFrame
		}
	}
	j.mu.Lock()
	f.handles = append(f.handles, frame.handle)
	if err != nil {
		f.isReusable = false
		j.markFullLocked(f)
	} else if f.newest == frame {
		f.unsynced = 0
	} else {
		f.unsynced = frame.sequence + 1 // the frames of a file have consecutive sequences
	}
	j.mu.Unlock()
	frame.buf, frame.previous, frame.err = nil, nil, err
	close(frame.done)
	return err
}

var errEarlierFrame = &vfs.SyncError{Err: errors.New("an earlier write to the journal has failed")}
