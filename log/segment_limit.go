package log

import (
	"cmp"
	"math"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
)

// Each segment takes memory and inodes, and the settings of a topic can make every batch a segment of its own. So the number of
// segments in all logs together is limited. Beyond the limit, the logs with the most segments are called crowded. A crowded log
// does not roll a segment that is smaller than replica.MinCrowdedSegmentSize, whatever segment.ms, segment.bytes and segment.index.bytes
// say. The limit never rejects or deletes a record. A log follows its settings again when retention or compaction has removed
// enough segments.

const (
	// segmentMemory is the memory that a segment takes while it is not open, with its entries in lists.
	segmentMemory = 256
	// minSegmentsPerLog is how many segments a log may always have, so that its retention and compaction go on.
	minSegmentsPerLog = 8
)

// RunSegmentLimit finds how many segments a log may have before it stops rolling small ones. The background loop calls
// it every second.
func (m *Manager) RunSegmentLimit() {
	memory := m.opts.Memory.Account(mempool.Segments)
	maxSegments := cmp.Or(m.opts.MaxSegments, int(memory.Limit()/segmentMemory))
	defer func() { memory.Set(int64(m.segmentCount) * segmentMemory) }()
	m.segmentCount += int(m.node.Rolls.Swap(0))
	// segmentCount is an estimate: it includes the new segments, but not the deletions. That is enough far below the limit. Near the limit,
	// count exactly, because the health check reports an incident based on this number.
	if m.hasCountedSegments && m.segmentCount < maxSegments/4*3 {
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
		m.node.SegmentsPerLog.Store(0)
		return
	}
	most := max(min(replay.MaxMinFairCap(counts, maxSegments-1), math.MaxInt32), minSegmentsPerLog)
	if before := m.node.SegmentsPerLog.Swap(int32(most)); before == 0 {
		m.opts.Logger.Warn("too many segments, the partitions with the most roll none below 1 MiB", "limit", maxSegments,
			"partition", logs[largest].Partition(), "segments", counts[largest])
	}
}
