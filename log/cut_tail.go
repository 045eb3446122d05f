package log

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// What a start cuts off a log is set aside in the log's directory, in files named <first offset>.cut. No sync of these bytes is on
// record, but a log that syncs its own files records that only with its next recovery point. So if the disk has damaged such a batch, an
// operator can still read the ones behind it.
//
// Most of these files are the ordinary remains of a power cut, so they raise no incident. Retention removes them after cutFileLifetime,
// or when the log start offset has passed them. Apache Kafka ignores them.

const (
	cutSuffix       = ".cut"
	cutFileLifetime = 7 * 24 * time.Hour
)

// cutFile is a file with bytes that a start has cut off.
type cutFile struct {
	offset  int64
	written time.Time
}

// cutTail sets aside the bytes of segment s from pos on, which would have the offsets from next on, and truncates the segment.
func (r *logLoad) cutTail(s *segment, pos, next int64, cause error) error {
	l, size := r.log, s.size.Load()
	if pos >= size {
		return nil
	}
	o, err := l.acquireSegment(s, false)
	if err != nil {
		return err
	}
	defer o.file.release()
	path, err := r.appendToCutFile(next, io.NewSectionReader(vfs.ZerosForUnreadable{File: o.file.f}, pos, size-pos))
	if vfs.IsDiskFull(err) && !vfs.IsDiskError(err) {
		path, err = "nowhere, because the disk is full", nil // only a running broker can make room
	}
	if err != nil {
		return err
	}
	l.manager.opts.Logger.Warn("cutting off an incomplete tail that is not known to have been synced",
		"partition", l.partition, "file", o.path, "offset", next, "bytes", size-pos, "savedTo", path, "err", cause)
	if err := o.file.f.Truncate(pos); err != nil {
		return err
	}
	s.size.Store(pos)
	return nil
}

// appendToCutFile durably adds bytes to the file for an offset. An earlier start may have cut the log at the same offset.
func (r *logLoad) appendToCutFile(offset int64, tail io.Reader) (path string, err error) {
	path = filepath.Join(r.dir, segmentName(offset, cutSuffix))
	f, err := r.log.fs().OpenFile(path, os.O_RDWR|os.O_CREATE, 0o644)
	if err != nil {
		return path, err
	}
	r.log.addCutFile(cutFile{offset, r.log.manager.opts.Now()})
	info, err := f.Stat()
	if err == nil {
		end := info.Size()
		if end > 0 && vfs.CheckReadable(f, end-1) != nil { // a write into an unreadable page would fail
			end = (end + pageSize - 1) / pageSize * pageSize
		}
		_, err = io.Copy(io.NewOffsetWriter(f, end), tail)
	}
	syncErr := vfs.SyncFile(f)
	return path, errors.Join(err, syncErr, f.Close())
}

// cutSegments sets aside whole segments behind a torn tail. It renames them, which needs no room.
func (r *logLoad) cutSegments(segments segmentList) error {
	l := r.log
	l.manager.opts.Logger.Warn("cutting off the segments behind an incomplete tail that is not known to have been synced",
		"partition", l.partition, "baseOffset", segments[0].baseOffset, "segments", len(segments), "savedTo", filepath.Join(r.dir, "*"+cutSuffix))
	for _, s := range slices.Backward(segments) {
		if err := l.closeSegmentLocked(s); err != nil {
			return err
		}
		if s.size.Load() == 0 {
			continue
		}
		if err := l.fs().Rename(s.path(r.dir, logSuffix), s.path(r.dir, cutSuffix)); err != nil {
			return err
		}
		l.addCutFile(cutFile{s.baseOffset, l.manager.opts.Now()})
	}
	return r.deleteSegmentsLater(segments)
}

// noteCutFile remembers a file that an earlier start has left.
func (r *logLoad) noteCutFile(f fs.DirEntry, offset int64) {
	if info, err := f.Info(); err == nil {
		r.log.addCutFile(cutFile{offset, info.ModTime()})
	}
}

// addCutFile is called only while the log is loaded.
func (l *Log) addCutFile(f cutFile) {
	files := []cutFile{f}
	if known := l.cutFiles.Load(); known != nil {
		files = append(files, slices.DeleteFunc(*known, func(other cutFile) bool { return other.offset == f.offset })...)
	}
	l.cutFiles.Store(&files)
}

// removeOldCutFiles removes the files that are due. If that fails for a file, the next call tries again.
func (l *Log) removeOldCutFiles() {
	known := l.cutFiles.Load()
	if known == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() != nil {
		return // the directory's name may belong to another log by now
	}
	var left []cutFile
	isChanged := false
	for _, f := range *known {
		isDue := f.offset < l.LocalStartOffset() || l.manager.opts.Now().Sub(f.written) > cutFileLifetime
		if !isDue || removeIfExists(l.fs(), filepath.Join(l.Dir(), segmentName(f.offset, cutSuffix))) != nil {
			left = append(left, f)
		}
		isChanged = isChanged || isDue
	}
	l.cutFiles.Store(&left)
	if !isChanged {
		return
	}
	if err := l.syncLogDir(); err != nil {
		_ = l.fail("remove a file", err) // it reports the error
	}
}
