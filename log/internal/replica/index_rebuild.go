package replica

import (
	"context"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// A reader never relies on the offset index or the time index: if one is wrong, unreadable, empty or missing, the reader scans the
// segment. But each further read would scan again, or wait for the same bad sector. So the reader also asks for new indexes, and one
// goroutine builds them from the batches.

// MaxDoubtedSegments is how many segments can wait for new indexes. If there are more, later readers ask again.
const MaxDoubtedSegments = 64

// DoubtedSegment is a segment that waits for new indexes.
type DoubtedSegment struct {
	log *Log

	segment *segment.Segment
}

// RunIndexRebuilds rebuilds the indexes that readers have doubted, until ctx is done.
func (n *Shared) RunIndexRebuilds(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case o := <-n.DoubtedSegments:
			// After other errors the old indexes stay, and readers go on scanning.
			if err := o.Rebuild(ctx); vfs.IsDiskError(err) {
				_ = o.log.files.Fail("rebuild the indexes", err)
			}
		}
	}
}

// Rebuild replaces the offset index and the time index of the segment.
//
// It gives up at damage, because the timestamps of those batches are unknown. A search by time would pass them after their repair.
func (d DoubtedSegment) Rebuild(ctx context.Context) error {
	l, s := d.log, d.segment
	if err := l.rollIfActive(s); err != nil {
		return err
	}
	truncations := l.files.Truncations.Load()
	offsets, times, err := l.files.IndexesFromBatches(ctx, s)
	if err != nil {
		return err
	}
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.Err() != nil || l.files.IsSegmentGone(s) || l.files.Truncations.Load() != truncations || s == l.files.Segments().Active() {
		return segment.ErrGone
	}
	// The time index goes first, because a start expects it to cover all batches that the offset index covers.
	if err := vfs.ReplaceFile(l.files.FS, s.Path(l.Dir(), segment.TimeIndexSuffix), times); err != nil {
		return err
	}
	if err := vfs.ReplaceFile(l.files.FS, s.Path(l.Dir(), segment.IndexSuffix), offsets); err != nil {
		return err
	}
	if o := s.Open.Load(); o != nil {
		o.Cache.Reset()
	}
	return nil
}

// rollIfActive ends the appends to s, so that its batches can be read without the lock.
func (l *Log) rollIfActive(s *segment.Segment) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if err := l.Err(); err != nil || s != l.files.Segments().Active() {
		return err
	}
	return l.rollAtEndLocked()
}
