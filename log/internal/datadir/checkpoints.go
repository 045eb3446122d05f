package datadir

import (
	"fmt"
	"iter"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Checkpoint is a file with one offset for each log of a data directory, future logs included.
//
// Invariant: an offset in the file is never above the log's own. Appends raise recovery points and high watermarks, and
// the file follows later. An operation that lowers an offset, or raises a log start offset, writes the file before it
// returns.
type Checkpoint struct {
	*checkpoint.File
	dir         *Dir
	entries     func() []checkpoint.PartitionOffset
	BeforeWrite func([]checkpoint.PartitionOffset) error // may be nil

	changed atomic.Bool // the file is out of date
	writing sync.Mutex  // held from collecting the offsets to the end of the write, so older ones never replace newer ones
}

func newDirCheckpoint(d *Dir, name string, entries func() []checkpoint.PartitionOffset) *Checkpoint {
	return &Checkpoint{File: checkpoint.NewFile(d.FS, filepath.Join(d.Path, name)), dir: d, entries: entries}
}

// MarkStale says that the file is out of date. Each rise of a high watermark calls it, so it writes the flag only if that changes it.
func (c *Checkpoint) MarkStale() {
	if !c.changed.Load() {
		c.changed.Store(true)
	}
}

// Store makes the present offsets durable.
func (c *Checkpoint) Store() error {
	c.changed.Store(true)
	return c.StoreIfStale()
}

// StoreIfStale writes the file if it is out of date. Calls that wait for a write in progress share the next one.
func (c *Checkpoint) StoreIfStale() (err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.changed.Swap(false) {
		return nil
	}
	entries := c.entries()
	if c.BeforeWrite != nil {
		err = c.BeforeWrite(entries)
	}
	if err == nil {
		err = c.Write(entries)
	}
	if err != nil {
		c.changed.Store(true)
	}
	return err
}

// StoreIfStaleOrFail is StoreIfStale with the error handling of [Dir.Fail].
func (c *Checkpoint) StoreIfStaleOrFail() error {
	if err := c.StoreIfStale(); err != nil {
		return c.dir.Fail("write a checkpoint", err)
	}
	return nil
}

// StoreCheckpoints writes all checkpoints of the directory.
func (d *Dir) StoreCheckpoints() error {
	for _, c := range []*Checkpoint{d.RecoveryPoints, d.LogStarts, d.HighWatermarks} {
		if err := c.Store(); err != nil {
			return d.Fail("write a checkpoint", err)
		}
	}
	return nil
}

// ReplaceCheckpoints replaces the checkpoints that the start has found. They may have entries of deleted logs, or offsets above the end
// of a log, which would be wrong for new batches. The start calls it, but it must also succeed on a full disk. So appends
// and creations call it too, and fail until it has succeeded once.
func (d *Dir) ReplaceCheckpoints() error {
	if d.Claimed.Load() {
		return nil
	}
	err := d.StoreCheckpoints()
	if err == nil {
		d.Claimed.Store(true)
	}
	return err
}

// Entries is all that the three checkpoints of a data directory say about one log. The rest of this file is its one encoding.
//
// Apache Kafka knows only the first three offsets. The other fields are entries that pose as topics, with names that no topic can have.
// Apache Kafka ignores them, and drops them when it writes the file.
type Entries struct {
	RecoveryPoint, HighWatermark int64
	LogStart                     int64 // 0 unless it is above the base offset of the first segment
	// HasRecoveryPoint is false if the checkpoint is missing or damaged, or does not list the log. Any batch may then have been synced.
	HasRecoveryPoint bool

	// Which segments should exist; see package segment.
	GapsBelow    int64 // -1 if it is unknown
	DenseFrom    int64
	HasDenseFrom bool
	Inventory    []int64 // base offsets, sorted
	TxnChecksums TxnChecksums

	Bounds CompactionBounds
	// TopicID is a second copy, in case partition.metadata is lost. The journal finds a log by it, and it tells the log from that of
	// a deleted topic with the same name. The recovery point checkpoint has a second copy of LogStart too, which is never higher.
	TopicID       protocol.UUID
	HasLeaderAcks bool // records above the high watermark may have been acknowledged
}

// TxnChecksums are the stored checksums of one log's transaction indexes, by base offset.
type TxnChecksums map[int64]int64

// HasBetween reports whether a segment with aborts began above the offset from and below to.
func (sums TxnChecksums) HasBetween(from, to int64) bool {
	for base := range sums {
		if from < base && base < to {
			return true
		}
	}
	return false
}

// CompactionBounds says what compaction has done to a log, on this broker or on those from which the log was copied. Replicas
// compare their bounds, so that none keeps a record and misses the tombstone or marker that cancels it.
//
// The bounds are entries of the recovery point checkpoint, under its checksum. If they are lost, a start assumes the worst.
type CompactionBounds struct {
	// CleanBelow: the log has no record that a tombstone or an abort below this offset cancels. It is above the log end
	// offset while the log is an incomplete copy of a compacted one. A value that is too low is safe.
	CleanBelow int64
	// RemovedBelow: the log may lack tombstones and transaction markers below this offset. A value that is too high is safe.
	RemovedBelow int64
}

// UnknownRemoval is the RemovedBelow of a log whose bounds are lost, until the log is loaded.
const UnknownRemoval = math.MaxInt64

// The kinds of our entries. The name of an entry is [checkpoint.OwnPrefix], the kind, a colon and the topic. The last three kinds have an
// argument and another colon before the topic.
const (
	gapsEntry       = "gaps-below"
	denseEntry      = "dense-from"
	cleanEntry      = "clean-below"
	removedEntry    = "removed-below"
	logStartEntry   = "log-start"
	leaderAcksEntry = "leader-acks" // the only one among the high watermarks
	abortsEntry     = "aborts"      // the argument is the segment's base offset
	topicIDEntry    = "topic-id"    // the argument is the id, which each listed log of the topic has
	// The offset of this entry is the first base offset. The argument has the distance of each further one from its predecessor, in base 36
	// and followed by a dot, and then the first one again, which makes the name unique.
	segmentsEntry = "segments"

	segmentsPerEntry = 64
)

// EntryLister lists the entries of the logs in a data directory. It may leave out the inventory and the checksums unless withSegments is set.
type EntryLister func(withSegments bool) iter.Seq2[protocol.TopicPartition, Entries]

func ownEntry(kind string, tp protocol.TopicPartition, offset int64) checkpoint.PartitionOffset {
	tp.Topic = checkpoint.OwnPrefix + kind + ":" + tp.Topic
	return checkpoint.PartitionOffset{Partition: tp, Offset: offset}
}

func encodeRecoveryPoints(logs iter.Seq2[protocol.TopicPartition, Entries]) (lines []checkpoint.PartitionOffset) {
	topicIDs := map[string]protocol.UUID{} // zero if a log of the topic has none, or if two have different ones
	for tp, e := range logs {
		if !e.HasRecoveryPoint {
			continue
		}
		lines = append(lines, checkpoint.PartitionOffset{Partition: tp, Offset: e.RecoveryPoint})
		addIf := func(isNeeded bool, kind string, offset int64) {
			if isNeeded {
				lines = append(lines, ownEntry(kind, tp, offset))
			}
		}
		addIf(e.GapsBelow > e.RecoveryPoint, gapsEntry, e.GapsBelow)
		addIf(e.HasDenseFrom, denseEntry, e.DenseFrom)
		addIf(e.Bounds.CleanBelow > 0, cleanEntry, e.Bounds.CleanBelow)
		addIf(e.Bounds.RemovedBelow > 0, removedEntry, e.Bounds.RemovedBelow)
		addIf(e.LogStart > 0, logStartEntry, e.LogStart)
		for base, sum := range e.TxnChecksums {
			lines = append(lines, ownEntry(fmt.Sprint(abortsEntry, ":", base), tp, sum))
		}
		for bases := range slices.Chunk(e.Inventory, segmentsPerEntry) {
			kind := []byte(segmentsEntry + ":")
			for i, base := range bases[1:] {
				kind = append(strconv.AppendInt(kind, base-bases[i], 36), '.')
			}
			lines = append(lines, ownEntry(string(strconv.AppendInt(kind, bases[0], 36)), tp, bases[0]))
		}
		if other, isKnown := topicIDs[tp.Topic]; isKnown && other != e.TopicID {
			e.TopicID = protocol.UUID{}
		}
		topicIDs[tp.Topic] = e.TopicID
	}
	for topic, id := range topicIDs {
		if !id.IsZero() {
			lines = append(lines, ownEntry(topicIDEntry+":"+id.String(), protocol.TopicPartition{Topic: topic}, 0))
		}
	}
	return lines
}

func encodeLogStarts(logs iter.Seq2[protocol.TopicPartition, Entries]) (lines []checkpoint.PartitionOffset) {
	for tp, e := range logs {
		if e.LogStart > 0 {
			lines = append(lines, checkpoint.PartitionOffset{Partition: tp, Offset: e.LogStart})
		}
	}
	return lines
}

func encodeHighWatermarks(logs iter.Seq2[protocol.TopicPartition, Entries]) (lines []checkpoint.PartitionOffset) {
	for tp, e := range logs {
		lines = append(lines, checkpoint.PartitionOffset{Partition: tp, Offset: e.HighWatermark})
		if e.HasLeaderAcks {
			lines = append(lines, ownEntry(leaderAcksEntry, tp, 0))
		}
	}
	return lines
}

// StoredOffsets is the content of one checkpoint file. It is empty if the file is missing or damaged.
type StoredOffsets struct {
	Offsets map[protocol.TopicPartition]int64
	IsOurs  bool // it has our checksum
}

// IsForeign reports whether another program has written the file.
func (s StoredOffsets) IsForeign() bool { return !s.IsOurs && len(s.Offsets) > 0 }

// StoredEntries is what a start has read from the checkpoints of a data directory.
type StoredEntries map[protocol.TopicPartition]*Entries

// Of returns the entries of a log. If the checkpoints do not list it, they assume the worst.
func (all StoredEntries) Of(tp protocol.TopicPartition) Entries {
	if e := all[tp]; e != nil {
		return *e
	}
	return Entries{GapsBelow: -1, Bounds: CompactionBounds{RemovedBelow: UnknownRemoval}}
}

// DecodeEntries sorts the lines of the three checkpoints by log.
func DecodeEntries(recoveryPoints, logStarts, highWatermarks StoredOffsets) StoredEntries {
	all, topicIDs := StoredEntries{}, map[string]protocol.UUID{}
	of := func(tp protocol.TopicPartition) *Entries {
		if all[tp] == nil {
			all[tp] = new(all.Of(tp))
		}
		return all[tp]
	}
	for tp, offset := range recoveryPoints.Offsets {
		if !strings.HasPrefix(tp.Topic, checkpoint.OwnPrefix) {
			e := of(tp)
			e.RecoveryPoint, e.HasRecoveryPoint = offset, true
			if recoveryPoints.IsOurs { // then a missing entry means 0
				e.GapsBelow, e.Bounds = 0, CompactionBounds{}
			}
		}
	}
	for name, offset := range recoveryPoints.Offsets {
		kind, argument, tp := parseEntryName(name)
		switch {
		case !recoveryPoints.IsOurs:
		case kind == topicIDEntry:
			topicIDs[tp.Topic], _ = protocol.ParseUUID(argument) // zero stands for an unknown id
		case kind == logStartEntry && !logStarts.IsOurs && !logStarts.IsForeign():
			of(tp).LogStart = offset
		case all[tp] != nil:
			all[tp].decode(kind, argument, offset)
		}
	}
	for tp, e := range all {
		slices.Sort(e.Inventory)
		e.TopicID = topicIDs[tp.Topic]
	}
	for tp, offset := range logStarts.Offsets {
		of(tp).LogStart = offset
	}
	for name, offset := range highWatermarks.Offsets {
		switch kind, _, tp := parseEntryName(name); kind {
		case "":
			of(tp).HighWatermark = offset
		case leaderAcksEntry:
			of(tp).HasLeaderAcks = true
		}
	}
	return all
}

// parseEntryName splits the name of a line. The kind is empty if the line is one of Apache Kafka's.
func parseEntryName(name protocol.TopicPartition) (kind, argument string, tp protocol.TopicPartition) {
	rest, isOurs := strings.CutPrefix(name.Topic, checkpoint.OwnPrefix)
	if isOurs {
		rest, name.Topic, _ = strings.CutLast(rest, ":")
		kind, argument, _ = strings.Cut(rest, ":")
	}
	return kind, argument, name
}

// decode applies one of our entries in the recovery point checkpoint.
func (e *Entries) decode(kind, argument string, offset int64) {
	switch kind {
	case gapsEntry:
		e.GapsBelow = offset
	case denseEntry:
		e.DenseFrom, e.HasDenseFrom = offset, true
	case cleanEntry:
		e.Bounds.CleanBelow = offset
	case removedEntry:
		e.Bounds.RemovedBelow = offset
	case abortsEntry:
		if e.TxnChecksums == nil {
			e.TxnChecksums = TxnChecksums{}
		}
		if base, err := strconv.ParseInt(argument, 10, 64); err == nil {
			e.TxnChecksums[base] = offset
		}
	case segmentsEntry:
		e.Inventory = append(e.Inventory, offset)
		numbers := strings.Split(argument, ".")
		for _, number := range numbers[:len(numbers)-1] {
			distance, err := strconv.ParseInt(number, 36, 64)
			if err != nil {
				break
			}
			offset += distance
			e.Inventory = append(e.Inventory, offset)
		}
	}
}
