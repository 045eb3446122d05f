package tiering

import (
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// expiredOffset returns the offset up to which retention.ms and retention.bytes delete copies. pendingSize is the size of the
// batches that have no copy yet.
func expiredOffset(l *metadata.RemoteLog, age time.Duration, size, pendingSize int64, now time.Time) int64 {
	offset, left := l.StartOffset, l.Size+pendingSize
	for _, c := range l.Segments {
		newest := c.MaxTimestamp
		if newest < 0 {
			newest = c.TimeMs
		}
		left -= c.Size
		isOld := age >= 0 && age != log.Forever && newest < now.UnixMilli()-age.Milliseconds()
		if !isOld && (size < 0 || left < size) {
			break
		}
		offset = c.EndOffset
	}
	return offset
}

// minMerged is the least number of small copies that a new one replaces.
const minMerged = 8

// mergedCount returns how many of the newest copies the next one should replace, so that the timer of a quiet partition does not
// fill the metadata. It takes none that begins below floor. The oldest one must at least double, which bounds how often a batch is
// uploaded again.
func mergedCount(copies []*metadata.RemoteSegment, floor int64) (count int) {
	var newer int64
	for n := 1; n <= len(copies); n++ {
		c := copies[len(copies)-n]
		if c.BaseOffset < floor || newer+c.Size > maxObjectSize/2 {
			break
		}
		if n >= minMerged && c.Size <= newer {
			count = n
		}
		newer += c.Size
	}
	return count
}

// hasManySmallCopies reports whether the next copy should take several segments. A producer can begin a segment with each batch, by
// its timestamps, and each copy takes room in the metadata of all nodes.
func hasManySmallCopies(l *metadata.RemoteLog) bool {
	return len(l.Segments) >= 1000 && l.Size/int64(len(l.Segments)) < blockSize
}

// leadership is what a leader remembers about the copies of one leader epoch.
type leadership struct {
	leaderEpoch int32
	// firstCopy is where they begin. Earlier copies are not merged: an earlier leader may have deleted their records.
	firstCopy int64

	// The timer for the records of the active segment.
	last   time.Time
	offset int64 // the last stable offset at that time
	// ticks has the last two, the newer one first. An open transaction keeps the copies from reaching that one.
	ticks [2]tick
}

type tick struct{ timeMs, highWatermark int64 }

// completeMs returns a time at which all committed records lay below offset, or 0.
func (t *leadership) completeMs(offset int64) int64 {
	for _, at := range t.ticks {
		if at.highWatermark <= offset {
			return at.timeMs
		}
	}
	return 0
}

// dueOffset returns the offset below which records have waited long enough.
func (t *leadership) dueOffset(now time.Time, interval time.Duration, lastStable, highWatermark int64) int64 {
	if now.Sub(t.last) >= interval || now.Before(t.last) {
		t.last, t.offset = now, lastStable
		t.ticks = [2]tick{{now.UnixMilli(), highWatermark}, t.ticks[0]}
	}
	return t.offset
}
