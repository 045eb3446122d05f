package segment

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
func (set *Set) Footprint() (total int64) {
	for _, s := range set.Segments() {
		if size := s.Size.Load(); size > 0 {
			total += size + SegmentOverhead + set.sideFileBytes(s, size)
		}
	}
	return total
}

// sideFileBytes returns the size of the indexes and the producer snapshot of a segment with size bytes of batches. The result is cached
// until the segment shrinks, or grows by more than a sixteenth.
func (set *Set) sideFileBytes(s *Segment, size int64) (total int64) {
	if at := s.logBytesWhenMeasured.Load(); size >= at && size-at <= at/16 {
		return s.sideBytes.Load()
	}
	for _, suffix := range [...]string{IndexSuffix, TimeIndexSuffix, TxnIndexSuffix, producer.SnapshotSuffix} {
		info, err := set.FS.Stat(s.Path(set.Dir(), suffix))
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
