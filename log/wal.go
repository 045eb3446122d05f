package log

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// WAL is a write-ahead log: a directory of segments in the format of a [Log], with one record in each batch and no gaps
// between offsets. It is for the metadata, whose records are few and must never be dropped in silence. So it differs from
// a Log in three ways:
//
//   - An append or a truncation is on the disk when it returns.
//   - Every read verifies the batch's checksum.
//   - Opening it repairs nothing. Only the caller knows which records were acknowledged, so only the caller can distinguish a torn
//     write from damage. It calls [WAL.CheckTail] and [WAL.Recover] before the first append.
//
// It has no index files, and keeps the position of each batch in memory.
//
// Any number of goroutines may call Read while one calls Append. All other methods need exclusive use. After a change has
// failed, the WAL must be opened again.
type WAL struct {
	fs          FS
	dir         string
	segmentSize int64

	mu       sync.Mutex    // guards segments and their ends between Append and Read; never held during I/O
	segments []*walSegment // oldest first
}

// walSegment is one open file of a WAL.
type walSegment struct {
	file       File
	path       string
	baseOffset int64
	ends       []int64 // file position after each batch, up to the first header that cannot be parsed
	fileSize   int64   // includes the zeros after the last batch
}

func (s *walSegment) endOffset() int64 { return s.baseOffset + int64(len(s.ends)) }

// position returns where the batch with this offset begins. For a later offset it returns the end of the last batch.
func (s *walSegment) position(offset int64) int64 {
	if before := min(offset, s.endOffset()) - s.baseOffset; before > 0 {
		return s.ends[before-1]
	}
	return 0
}

// walZeroedSize is the step in which a segment is filled with zeros ahead of its batches. Most appends then overwrite
// existing blocks. A sync after allocating a block makes ext4 commit its journal, which first flushes the data of other
// files. With gigabytes of unflushed records, that takes a fifth of a second.
const walZeroedSize = 128 << 10

// OpenWAL opens the segments in an existing directory, and changes nothing. A segment is rolled at segmentSize bytes.
func OpenWAL(fsys FS, dir string, segmentSize int64) (*WAL, error) {
	files, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	w := &WAL{fs: fsys, dir: dir, segmentSize: segmentSize}
	for _, f := range files {
		if !IsSegmentName(f.Name()) {
			continue
		}
		base, _, _ := segment.ParseFileName(f.Name())
		s, err := w.openSegment(base, os.O_RDWR)
		if err == nil {
			err = s.findBatches()
		}
		if err != nil {
			return nil, errors.Join(err, w.Close())
		}
	}
	return w, nil
}

// openSegment opens a file, and adds it as the newest segment.
func (w *WAL) openSegment(baseOffset int64, flag int) (*walSegment, error) {
	path := filepath.Join(w.dir, segment.FileName(baseOffset, segment.LogSuffix))
	file, err := w.fs.OpenFile(path, flag, 0o644)
	if err != nil {
		return nil, err
	}
	s := &walSegment{file: file, path: path, baseOffset: baseOffset}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.segments = append(w.segments, s)
	return s, nil
}

// findBatches reads the headers of the batches. It does not verify checksums, so a damaged record does not hide later ones.
func (s *walSegment) findBatches() error {
	info, err := s.file.Stat()
	if err != nil {
		return err
	}
	s.fileSize = info.Size()
	scan := segment.NewScanner(segment.ScanWindow)
	scan.Reset(s.file, s.path, 0, s.fileSize)
	for {
		more, err := scan.Scan()
		if segment.IsCorruptBatch(err) {
			return nil
		}
		if !more {
			return err
		}
		s.ends = append(s.ends, scan.Header.End())
	}
}

// Read returns the record at an offset. If it is missing, damaged or unreadable, the error is a [CorruptBatchError]. A batch's
// checksum does not cover its offset, so a caller that must detect a misplaced batch repeats the offset in the record.
func (w *WAL) Read(offset int64) (record protocol.Record, err error) {
	s, from, to := w.locate(offset)
	if s == nil {
		return record, &CorruptBatchError{Path: w.dir, Err: fmt.Errorf("the segment with offset %d is missing", offset)}
	}
	if from == to {
		return record, &CorruptBatchError{Path: s.path, Pos: from, Err: fmt.Errorf("offset %d is neither here nor in a later segment", offset)}
	}
	batch := make([]byte, to-from)
	n, err := s.readAt(batch, from)
	if err != nil {
		return record, err
	}
	record, err = parseWALBatch(batch[:n], offset)
	if err != nil {
		return record, &CorruptBatchError{Path: s.path, Pos: from, Err: err}
	}
	return record, nil
}

// readAt reads up to the end of the file. Unreadable bytes cause a [CorruptBatchError].
func (s *walSegment) readAt(b []byte, pos int64) (int, error) {
	n, err := s.file.ReadAt(b, pos)
	switch {
	case errors.Is(err, io.EOF):
		return n, nil
	case vfs.IsUnreadable(err):
		return n, &CorruptBatchError{Path: s.path, Pos: pos, Err: err}
	}
	return n, err
}

// locate returns the segment that should have an offset, or nil, and the range of the batch in it.
func (w *WAL) locate(offset int64) (s *walSegment, from, to int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range slices.Backward(w.segments) {
		if s.baseOffset <= offset {
			return s, s.position(offset), s.position(offset + 1)
		}
	}
	return nil, 0, 0
}

// parseWALBatch verifies a batch, and returns its record, which points into the batch.
func parseWALBatch(batch []byte, offset int64) (record protocol.Record, err error) {
	h, err := protocol.ParseRecordBatch(batch)
	if err != nil {
		return record, err
	}
	if h.Size() != len(batch) {
		return record, protocol.ErrBatchLength
	}
	if err := protocol.CheckBatchCRC(batch); err != nil {
		return record, err
	}
	isPlainRecord := h.RecordCount == 1 && h.Attributes == 0
	if h.BaseOffset != offset || !isPlainRecord {
		return record, fmt.Errorf("the batch is not the one record of offset %d", offset)
	}
	err = protocol.WalkRecords(batch, &h, nil, func(r *protocol.Record) error {
		record = *r
		return nil
	})
	return record, err
}

// CheckTail returns a [CorruptBatchError] unless only zeros follow the records below end.
func (w *WAL) CheckTail(end int64) error {
	for i, s := range w.segments {
		if i+1 < len(w.segments) && w.segments[i+1].baseOffset <= end {
			continue
		}
		rest := make([]byte, min(walZeroedSize, s.fileSize))
		for pos := s.position(end); pos < s.fileSize; pos += int64(len(rest)) {
			n, err := s.readAt(rest, pos)
			if err != nil {
				return err
			}
			if bytes.Count(rest[:n], []byte{0}) < n {
				return &CorruptBatchError{Path: s.path, Pos: s.position(end), Err: fmt.Errorf("offset %d is incomplete", end)}
			}
		}
	}
	return nil
}

// Recover makes the WAL end at the offset end, and durable. The records from synced on are written again, because a failed
// sync may have left them in the page cache alone.
func (w *WAL) Recover(synced, end int64) error {
	for _, s := range w.segments {
		from, to := s.position(synced), s.position(end)
		if from >= to {
			continue
		}
		if _, err := io.Copy(io.NewOffsetWriter(s.file, from), io.NewSectionReader(s.file, from, to-from)); err != nil {
			return err
		}
		if err := s.file.Sync(); err != nil {
			return err
		}
	}
	if err := w.TruncateTo(end); err != nil || len(w.segments) == 0 {
		return err
	}
	// An earlier program may have created the active segment, or it was copied here.
	s := w.active()
	var err error
	s.file, err = env.KeepInPlace(w.fs, s.file, s.path, w.segmentSize)
	return err
}

// Append writes records, whose offsets must continue the WAL. An empty WAL may begin at any offset. Only Offset, Timestamp,
// Key and Value are stored.
func (w *WAL) Append(records []protocol.Record) error {
	if len(records) == 0 {
		return nil
	}
	next := records[0].Offset
	if len(w.segments) > 0 {
		next = w.active().endOffset()
	}
	var batches []byte
	ends := make([]int64, len(records))
	for i, r := range records {
		if r.Offset != next+int64(i) {
			return fmt.Errorf("append offset %d to %s: the next offset is %d", r.Offset, w.dir, next+int64(i))
		}
		var err error
		batches, err = protocol.AppendBatch(batches, protocol.BatchOptions{BaseOffset: r.Offset, AnyTimestamp: true}, r)
		if err != nil {
			return err
		}
		ends[i] = int64(len(batches))
	}
	if len(w.segments) == 0 || w.active().position(next) >= w.segmentSize {
		if err := w.roll(next); err != nil {
			return err
		}
	}
	s := w.active()
	pos := s.position(next)
	if end := pos + int64(len(batches)); end > s.fileSize {
		s.fileSize = max(end, min((end/walZeroedSize+1)*walZeroedSize, w.segmentSize))
		batches = append(batches, make([]byte, s.fileSize-end)...)
	}
	if _, err := s.file.WriteAt(batches, pos); err != nil {
		return err
	}
	if err := s.file.Sync(); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, end := range ends {
		s.ends = append(s.ends, pos+end)
	}
	return nil
}

func (w *WAL) active() *walSegment { return w.segments[len(w.segments)-1] }

func (w *WAL) roll(baseOffset int64) error {
	if _, err := w.openSegment(baseOffset, os.O_RDWR|os.O_CREATE|os.O_EXCL); err != nil {
		return err
	}
	w.reserveSpace()
	return w.fs.SyncDir(w.dir)
}

// reserveSpace allocates the disk space of the whole active segment, so that appends go on when other files fill the disk.
// On btrfs an append would still need space, because it overwrites zeros. So a new segment is told to be overwritten in place.
func (w *WAL) reserveSpace() {
	if f := w.active().file.OS(); f != nil {
		platform.DisableCopyOnWrite(f)
		platform.ReserveSpace(f, w.segmentSize)
	}
}

// TruncateTo removes the records from an offset on, and whatever else follows the earlier ones.
func (w *WAL) TruncateTo(offset int64) error {
	for len(w.segments) > 0 && w.active().baseOffset >= offset {
		if err := w.removeSegment(len(w.segments) - 1); err != nil {
			return err
		}
	}
	if err := w.fs.SyncDir(w.dir); err != nil || len(w.segments) == 0 {
		return err
	}
	s := w.active()
	if w.CheckTail(offset) != nil {
		s.fileSize = s.position(offset)
		s.ends = s.ends[:min(offset, s.endOffset())-s.baseOffset]
		if err := s.file.Truncate(s.fileSize); err != nil {
			return err
		}
		w.reserveSpace()
	}
	return s.file.Sync()
}

// DeleteBefore removes the segments that have only records below an offset, but never the active one. After a power cut
// they may be back.
func (w *WAL) DeleteBefore(offset int64) error {
	for len(w.segments) > 1 && w.segments[1].baseOffset <= offset {
		if err := w.removeSegment(0); err != nil {
			return err
		}
	}
	return nil
}

func (w *WAL) removeSegment(i int) error {
	s := w.segments[i]
	w.segments = slices.Delete(w.segments, i, i+1)
	if err := s.file.Close(); err != nil {
		return err
	}
	return w.fs.Remove(s.path)
}

// Close closes the files. It may be called again.
func (w *WAL) Close() error {
	var errs []error
	for _, s := range w.segments {
		errs = append(errs, s.file.Close())
	}
	w.segments = nil
	return errors.Join(errs...)
}
