package log

import "errors"

// replaceRemovedSegment is [Log.acquireSegment] for a segment whose file was removed while it was closed. It puts an empty file in its
// place, and notes its offsets as damaged. The log would otherwise go offline, and get no repair. cause is the error of opening the file.
func (l *Log) replaceRemovedSegment(s *segment, cause error) (*openSegment, error) {
	segments, end, _ := l.segmentsAndEnd()
	i := segments.floor(s.baseOffset)
	if i < 0 || segments[i] != s {
		return nil, cause
	}
	if i+1 < len(segments) {
		end = segments[i+1].baseOffset
	}
	o, err := l.acquireSegment(s, true)
	if err != nil {
		return nil, err
	}
	l.nameChanges.Add(1)
	// The damage is known even if it cannot be stored.
	_ = l.noteDamage(Damage{From: s.baseOffset, To: end, File: o.path, Cause: errMissingBatches.Error(), IsMissing: true})
	return o, nil
}

// restoreIfUnlinked writes the file of an open segment again if it has been removed. Reads still work until the segment is closed, so the
// loss would otherwise show only later, when this copy is gone.
func (l *Log) restoreIfUnlinked(s *segment) error {
	path := s.path(l.Dir(), logSuffix)
	if _, err := l.fs().Stat(path); !isNotExist(err) || s.size.Load() == 0 {
		return nil
	}
	o, truncations, err := l.endAppendsIfUnlinked(s, path)
	if o == nil {
		return err
	}
	defer o.file.release()
	temporary := path + ".tmp"
	defer removeIfExists(l.fs(), temporary) //nolint:errcheck // the next start removes it
	if err := l.salvaged(o).copyTo(temporary, s.size.Load()); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Err() != nil || l.isSegmentGone(s) || l.truncations.Load() != truncations {
		return errSegmentGone
	}
	if _, err := l.fs().Stat(path); !isNotExist(err) {
		return err // a reader has found the file missing, and a repair fills it
	}
	if err := l.fs().Rename(temporary, path); err != nil {
		return err
	}
	l.nameChanges.Add(1)
	l.manager.opts.Logger.Warn("a segment file was removed while it was open, and has been written again", "partition", l.partition, "file", path)
	return errors.Join(l.syncLogDir(), l.closeSegmentLocked(s))
}

// endAppendsIfUnlinked returns the open segment with a reference, and the log's count of truncations. It rolls an active segment, so that
// its copy is complete. It returns nil if the file is only being renamed, or if it is no longer open.
func (l *Log) endAppendsIfUnlinked(s *segment, path string) (*openSegment, uint32, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, err := l.fs().Stat(path); !isNotExist(err) || l.Err() != nil || l.isSegmentGone(s) || path != s.path(l.Dir(), logSuffix) {
		return nil, 0, nil
	}
	o := s.open.Load()
	if o == nil || !o.file.tryAcquire() {
		return nil, 0, nil
	}
	if s == l.segments.Load().active() {
		end := l.LogEndOffset()
		if _, err := l.rollLocked(l.Config(), end, end, l.manager.nowMs()); err != nil {
			o.file.release()
			return nil, 0, err
		}
	}
	return o, l.truncations.Load(), nil
}
