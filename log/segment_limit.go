package log

import (
	"cmp"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
)

// Each segment takes memory and inodes, and the settings of a topic can make each batch a segment. So the segments of
// all logs together are limited. Beyond the limit, the logs with the most segments roll only those that have reached
// minCrowdedSegmentSize, whatever segment.ms, segment.bytes and segment.index.bytes say. No record is rejected or
// deleted for that, and a log follows its settings again when retention or compaction has left it few enough segments.

const (
	// segmentMemory is the memory that a segment takes while it is not open, with its entries in lists.
	segmentMemory = 256
	// minCrowdedSegmentSize is the size below which a log with too many segments does not roll.
	minCrowdedSegmentSize = 1 << 20
	// minSegmentsPerLog is how many segments a log may always have, so that its retention and compaction go on.
	minSegmentsPerLog = 8
)

// RunSegmentLimit finds how many segments a log may have before it stops rolling small ones. The background loop calls
// it every second.
func (m *Manager) RunSegmentLimit() {
	memory := m.opts.Memory.Account(mempool.Segments)
	maxSegments := cmp.Or(m.opts.MaxSegments, int(memory.Limit()/segmentMemory))
	defer func() { memory.Set(int64(m.segmentCount) * segmentMemory) }()
	m.segmentCount += int(m.rolls.Swap(0))
	if m.hasCountedSegments && m.segmentCount < maxSegments/4*3 { // above that, an incident needs the exact number
		return
	}
	logs := m.currentAndFutureLogs()
	counts := make([]int, len(logs))
	m.segmentCount, m.hasCountedSegments = 0, true
	largest := 0
	for i, l := range logs {
		counts[i] = l.SegmentCount()
		m.segmentCount += counts[i]
		if counts[i] > counts[largest] {
			largest = i
		}
	}
	if m.segmentCount < maxSegments {
		m.segmentsPerLog.Store(0)
		return
	}
	most := max(min(maxMinFairCap(counts, maxSegments-1), math.MaxInt32), minSegmentsPerLog)
	if before := m.segmentsPerLog.Swap(int32(most)); before == 0 {
		m.opts.Logger.Warn("too many segments, the partitions with the most roll none below 1 MiB", "limit", maxSegments,
			"partition", logs[largest].partition, "segments", counts[largest])
	}
}

// isCrowded reports whether the log has more segments than its share of the limit.
func (l *Log) isCrowded() bool {
	most := l.manager.segmentsPerLog.Load()
	return most > 0 && l.SegmentCount() >= int(most)
}
