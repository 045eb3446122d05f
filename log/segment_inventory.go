package log

import (
	"slices"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Below the dense offset (dense.go), a missing segment looks like a gap that compaction has left. So the recovery point checkpoint
// has an inventory of the segments there, and a start takes one that is missing or empty for a loss.
//
// Invariant: the log never removes a listed segment from between two others. That costs no sync of its own:
//
//   - Compaction writes the checkpoint before each pass. From then until the end of the pass, the log has no inventory.
//   - A truncation first lowers the recovery point in the checkpoint, and only segments below that point are listed.
//   - Retention removes the oldest segments, which the start judges without the inventory (see replaceMissingFirstSegment).
//   - A repair or a split keeps the base offset of each segment.

// inventoryPrefix, base offsets, a colon and a topic name make the name of a checkpoint entry. The entry's offset is the first base
// offset. The name has the distance of each further one from its predecessor, in base 36 and followed by a dot, and then the first one
// again, which makes the name unique.
const inventoryPrefix = checkpoint.OwnPrefix + "segments:"

const segmentsPerInventoryEntry = 64

// inventory returns the base offsets of the segments that have batches and begin below limit.
func (segments segmentList) inventory(limit int64) (bases []int64) {
	for _, s := range segments {
		if s.baseOffset >= limit {
			break
		}
		if s.size.Load() > 0 {
			bases = append(bases, s.baseOffset)
		}
	}
	return bases
}

// appendInventory appends the log's entries for a checkpoint that has the given recovery point.
func (l *Log) appendInventory(entries []checkpoint.PartitionOffset, recoveryPoint int64) []checkpoint.PartitionOffset {
	// The flag is read before the segments. Otherwise they could be those from the middle of a pass that has just ended.
	if l.isCompacting.Load() || l.SegmentCount() == 1 {
		return entries
	}
	segments, limit := *l.segments.Load(), min(l.denseOffset(), recoveryPoint)
	bases := segments.inventory(limit)
	// A segment that damage has emptied stays listed until its repair. Otherwise only the list of damage would tell it from a gap.
	for _, d := range l.Damage() {
		if i := segments.floor(d.From); i >= 0 && d.From < limit && segments[i].baseOffset == d.From && segments[i].size.Load() == 0 {
			bases = append(bases, d.From)
		}
	}
	slices.Sort(bases)
	return appendInventoryEntries(entries, l.partition, bases)
}

func appendInventoryEntries(entries []checkpoint.PartitionOffset, tp protocol.TopicPartition, sortedBases []int64) []checkpoint.PartitionOffset {
	for bases := range slices.Chunk(sortedBases, segmentsPerInventoryEntry) {
		name := []byte(inventoryPrefix)
		for i, base := range bases[1:] {
			name = append(strconv.AppendInt(name, base-bases[i], 36), '.')
		}
		name = append(strconv.AppendInt(name, bases[0], 36), ':')
		entries = append(entries, checkpoint.PartitionOffset{Partition: withPrefix(string(name), tp), Offset: bases[0]})
	}
	return entries
}

// EndCompaction ends the pass that [Log.SyncForCompaction] has begun. The next recovery point checkpoint lists the segments again.
func (l *Log) EndCompaction() {
	l.isCompacting.Store(false)
	l.location.Load().dir.recoveryPoints.changed.Store(true)
}

// parseInventories finds the base offsets of each log's segments among our entries of a checkpoint. They are not sorted.
func parseInventories(own map[protocol.TopicPartition]int64) map[protocol.TopicPartition][]int64 {
	all := map[protocol.TopicPartition][]int64{}
	for tp, base := range own {
		rest, isInventory := strings.CutPrefix(tp.Topic, inventoryPrefix)
		if !isInventory {
			continue
		}
		var list string
		list, tp.Topic, _ = strings.Cut(rest, ":")
		numbers := strings.Split(list, ".")
		all[tp] = append(all[tp], base)
		for _, number := range numbers[:len(numbers)-1] {
			distance, err := strconv.ParseInt(number, 36, 64)
			if err != nil {
				break
			}
			base += distance
			all[tp] = append(all[tp], base)
		}
	}
	return all
}

// findLostSegments adds the segments that should have batches to r.orphans, if they are empty, or are missing behind the first one.
func (r *logLoad) findLostSegments() error {
	r.findLostListedSegments()
	// The inventory lacks the segments of Apache Kafka, and those of the last pass of compaction before a crash. But the time index of a
	// closed segment has an entry only if the segment has batches. Above the recovery point, a power cut can have taken the batches.
	for i, s := range r.segments[:max(0, len(r.segments)-1)] {
		mayBeSynced := r.clean || !r.hasRecoveryPoint || r.segments[i+1].baseOffset <= r.recoveryPoint
		if s.size.Load() > 0 || !mayBeSynced {
			continue
		}
		last, _, err := index.LastEntry(r.log.fs(), s.path(r.dir, timeIndexSuffix), index.TimeEntrySize)
		if err != nil {
			return err
		}
		if last.Key > 0 {
			r.orphans = append(r.orphans, s.baseOffset)
		}
	}
	return nil
}

func (r *logLoad) findLostListedSegments() {
	if len(r.inventory) == 0 || len(r.segments) == 0 {
		return
	}
	listed := slices.Sorted(slices.Values(r.inventory))
	for _, base := range r.segments.inventory(min(r.denseFrom, r.recoveryPoint)) {
		if _, isListed := slices.BinarySearch(listed, base); !isListed {
			return // the inventory is of other files, as when an operator has copied the directory from another replica
		}
	}
	for _, base := range listed {
		i := r.segments.floor(base)
		if i < 0 || (r.segments[i].baseOffset == base && r.segments[i].size.Load() > 0) {
			continue
		}
		// Apache Kafka may have merged the segment, and have been killed before it wrote any checkpoint.
		if r.clean || !slices.Contains(r.deletedLogs, segmentName(base, logSuffix+deletedSuffix)) {
			r.orphans = append(r.orphans, base)
		}
	}
}
