package log

import (
	"errors"
	"os"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
)

// SegmentOverhead is what a segment costs beside the bytes in its files: it has four files, and each takes an inode and
// at least a block of 4 KiB.
const SegmentOverhead = 16 << 10

// Footprint returns about how many bytes the log takes on the disk. Each segment that is not empty counts with its
// batches, its indexes, its producer snapshot and [SegmentOverhead]. Footprint takes no lock, but it reads the sizes of
// files of segments that have changed since its last call.
func (l *Log) Footprint() (total int64) {
	for _, s := range *l.segments.Load() {
		if size := s.size.Load(); size > 0 {
			total += size + SegmentOverhead + l.sideFileBytes(s, size)
		}
	}
	return total
}

// sideFileBytes returns the size of the indexes and the producer snapshot of a segment with size bytes of batches. The result is cached
// until the segment shrinks, or grows by more than a sixteenth.
func (l *Log) sideFileBytes(s *segment, size int64) (total int64) {
	if at := s.logBytesWhenMeasured.Load(); size >= at && size-at <= at/16 {
		return s.sideBytes.Load()
	}
	for _, suffix := range [...]string{indexSuffix, timeIndexSuffix, txnIndexSuffix, producer.SnapshotSuffix} {
		info, err := l.fs().Stat(s.path(l.Dir(), suffix))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return s.sideBytes.Load() // the next call tries again
		}
		total += info.Size()
	}
	s.sideBytes.Store(total)
	s.logBytesWhenMeasured.Store(size)
	return total
}

// newSegmentFootprint returns how much [Log.Footprint] grows when a segment gets its first batch, not counting that batch: the
// segment's overhead and its producer snapshot.
func newSegmentFootprint(producers *producer.StateManager) int {
	return SegmentOverhead + producers.ProducerCount()*producer.SnapshotEntrySize
}
