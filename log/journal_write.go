package log

import (
	"cmp"
	"encoding/binary"
	"errors"
	"os"

	"github.com/barnabas-broker/barnabas/internal/base/freelist"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// journalCursor is the place in a log at which its next record in the [journal] begins. The zero value means that the place is unknown, so
// the log has to sync its own files.
//
// Invariant: each batch below offset is durable, or is in a frame that is under way.
type journalCursor struct {
	segment     *segment
	offset, pos int64
}

// journalTail describes the batches at the end of a log that go into one record of the journal.
type journalTail struct {
	log         *Log
	truncations uint32
	from, to    journalCursor
}

func (t *journalTail) size() int64 { return t.to.pos - t.from.pos }

// If a log has more unsynced bytes than this, to sync its own file is cheaper than to write them to the journal as well.
const journalMaxTailSize = 256 << 10

// takeJournalTailLocked returns the batches of the log that no frame has yet, and moves the log's cursor behind them. ok is false if the
// journal cannot be used for them.
func (l *Log) takeJournalTailLocked() (t journalTail, ok bool) {
	s := l.segments.Load().active()
	t = journalTail{log: l, truncations: l.truncations.Load(), from: l.journaled, to: journalCursor{s, l.logEndOffset.Load(), s.size.Load()}}
	// A start finds the log by its topic id, and restores batches only into segments whose files it finds.
	isRestorable := !l.TopicID().IsZero() && !l.IsFuture() && !l.needsDirSync()
	if !isRestorable || t.from.segment != s || t.size() > journalMaxTailSize || l.Err() != nil {
		return t, false
	}
	l.journaled = t.to
	return t, true
}

// placeJournalCursorLocked is called before an append to s. If the log's own files hold all earlier batches durably, it puts the cursor at the
// new batches. Otherwise the first write to each log after a start or a creation would need a sync of its own.
func (l *Log) placeJournalCursorLocked(s *segment) {
	end, pos := l.logEndOffset.Load(), s.size.Load()
	// A start restores a record only if the segment ends at the record's offset. That is not so if there is a gap before the new batches.
	endsThere := l.missing == 0 && (pos > 0 || s.baseOffset == end)
	if endsThere && l.syncedOffset.Load() == end {
		l.journaled = journalCursor{s, end, pos}
	}
}

// endJournaling raises the log's durable offset if the tail has been written and synced. If it has not, the log syncs its own files next.
// The tails of a log end in the order in which they were taken.
func (l *Log) endJournaling(t *journalTail, isWritten bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// If the frame with the log's previous tail has failed, this tail follows a gap, and a start could not restore it.
	followsDurable := t.from.offset <= l.durableOffset.Load()
	if isWritten && followsDurable && !t.isOutdated() {
		l.durableOffset.Store(max(l.durableOffset.Load(), t.to.offset))
	} else {
		l.journaled = journalCursor{}
	}
}

// isOutdated reports whether the log may have been truncated or retired since the tail was taken.
func (t *journalTail) isOutdated() bool {
	return t.log.truncating.Load() || t.log.truncations.Load() != t.truncations
}

// journalFrame is one write to the journal, from the reservation of its place until its sync has ended. Several frames can be under way
// at the same time.
type journalFrame struct {
	file     *journalFile
	handle   File
	pos, end int64
	salt     uint64
	sequence uint64
	buf      []byte        // the frame without its padding; the header is not filled in yet
	previous *journalFrame // the frame before it in the file; nil for the first, and once this frame is done

	done chan struct{} // closed when this frame and all before it in the file have ended
	err  error         // may be read once done is closed
}

// getBuffer returns an empty buffer with room for size bytes. Direct I/O needs an address that is a multiple of the block size. These buffers
// have 64 KiB or more, and Go's allocator begins an object of that size with a new page of memory.
func (j *journal) getBuffer(size int) []byte {
	if b := j.buffers.Get(); cap(b) >= size {
		return b[:0]
	}
	return make([]byte, 0, freelist.Capacity(size))
}

// newFrameBuffer returns a frame without records. It has room for records of the given size and for the padding, so it never moves.
func (j *journal) newFrameBuffer(size int64) []byte {
	return j.getBuffer(roundUp(journalFrameHeaderSize+int(size)+journalTrailerSize, journalBlockSize))[:journalFrameHeaderSize]
}

// reserveTails copies the tails into a frame, and reserves its place. It returns nil if the journal cannot take them now. Calls must not
// overlap, so that the records of a log are in the order of their offsets.
func (j *journal) reserveTails(tails []journalTail) *journalFrame {
	size := int64(0)
	for i := range tails {
		size += journalRecordSize + tails[i].size()
	}
	buf := j.newFrameBuffer(size)
	for i := range tails {
		var ok bool
		if buf, ok = tails[i].appendRecord(buf); !ok {
			return nil // the logs then sync their own files, which reports the error
		}
	}
	frame, err := j.reserve(func() (*journalFrame, error) { return j.reserveUnlessOutdatedLocked(tails, buf) })
	if err != nil {
		j.dir.warnRateLimited("write the journal", err)
	}
	return frame
}

func (t *journalTail) appendRecord(buf []byte) ([]byte, bool) {
	o, err := t.log.acquireSegment(t.from.segment, false)
	if err != nil {
		return buf, false
	}
	defer o.file.release()
	buf = appendJournalRecordHeader(buf, journalRecord{key: journalKeyOf(t.log), offset: t.from.offset}, t.size())
	buf, err = o.file.appendRange(buf, t.from.pos, t.size())
	return buf, err == nil
}

func (j *journal) reserveUnlessOutdatedLocked(tails []journalTail, buf []byte) (*journalFrame, error) {
	// A truncation sets Log.truncating before it calls journal.voidLogRecords, which locks j.mu. So either this check sees the
	// truncation, or the voiding record comes after these records.
	for i := range tails {
		if tails[i].isOutdated() {
			return nil, nil
		}
	}
	f, err := j.writableFileLocked()
	if f == nil {
		return nil, err
	}
	// Register the logs before the write, because a start may find the records even if their sync fails.
	for i := range tails {
		f.logs[journalKeyOf(tails[i].log)] = true
	}
	return j.reserveLocked(f, buf)
}

// reserveLocked reserves the next place in the current file f for a frame. The caller must pass the frame to [journal.commit].
func (j *journal) reserveLocked(f *journalFile, buf []byte) (frame *journalFrame, err error) {
	// Linux reports a failed write-back to one sync of each handle. If two frames shared a handle, the sync of one could get the error of
	// the other, which would then count as durable.
	var handle File
	if last := len(f.handles) - 1; last >= 0 {
		handle, f.handles = f.handles[last], f.handles[:last]
	} else if handle, err = j.fs().OpenFile(f.path, os.O_RDWR|f.flag, 0); err != nil {
		return nil, err
	}
	sequence := j.sequence.Add(1)
	f.unsynced = cmp.Or(f.unsynced, sequence)
	unsynced := f.unsynced
	for _, other := range j.files {
		unsynced = min(unsynced, cmp.Or(other.unsynced, unsynced))
	}
	buf = binary.BigEndian.AppendUint64(buf, unsynced)
	frame = &journalFrame{
		file: f, handle: handle, pos: f.size, salt: f.salt, sequence: sequence, buf: buf, previous: f.newest, done: make(chan struct{}),
	}
	if f.firstFrame == 0 {
		f.firstFrame = frame.sequence
	}
	f.newest = frame
	f.size += int64(roundUp(len(buf), journalBlockSize))
	frame.end, f.usedSize = f.size, max(f.usedSize, f.size)
	return frame, nil
}

// commit writes and syncs a frame. Its records may continue those of earlier frames. So commit also waits for the earlier frames of
// the file, and fails if one of them has failed. The file then takes no more frames.
func (j *journal) commit(frame *journalFrame) error {
	f := frame.file
	_, err := frame.handle.WriteAt(sealJournalFrame(frame.buf, frame.salt, frame.sequence, journalBlockSize), frame.pos)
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
