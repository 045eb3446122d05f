package mirror

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxOffset leaves room for the records of this cluster.
	maxOffset = 1 << 62
	// maxBatchBytes is half of the largest response that a follower takes. A batch that did not fit would also stop the
	// replication of the other partitions in its fetch.
	maxBatchBytes = 128 << 20
)

// localLog is the log of a mirror partition at its leader, in one leader epoch.
//
// It is an interface so that the simulation can run the copier on a model. The methods with capitals are those of
// log.Log.
type localLog interface {
	LogStartOffset() int64
	LocalStartOffset() int64
	HighWatermark() int64
	LogEndOffset() int64
	LatestEpoch() int32 // of the last batch that the log has had; -1 if it has had none
	EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64)

	// batchAt returns the header of the batch that has an offset, or of the next one. ok is false if the disk has none.
	batchAt(offset int64) (h protocol.RecordBatch, ok bool, err error)
	// hasRecordsFrom reports whether a batch at or after an offset is no marker, or is only in the object store.
	hasRecordsFrom(offset int64) (bool, error)
	// openProducers returns the producers that have an open transaction.
	openProducers() []int64

	// append adds whole batches of the source, unchanged. Some may be in the log although it returns an error.
	append(batches []byte, records int64) error
	// fillHole makes the log end at a later offset without adding a record. It aborts the open transactions.
	fillHole(to, nowMs int64) error

	// restartAt empties the log, which then starts and ends at an offset, and has no leader epoch.
	restartAt(offset int64) error

	// raiseStart deletes the records below an offset, which is at most the high watermark.
	raiseStart(offset int64) error
}

// sourceLog looks up the facts about a source partition that a fetch response does not contain.
type sourceLog interface {
	leaderEpoch() int32

	// bounds returns the log start offset and the high watermark. They come from two requests, the start first.
	bounds() (start, highWatermark int64, err error)

	// endOfEpoch returns the source's newest epoch up to the given one, and where that ends (KIP-101). Both are -1 if
	// the source's epochs are all older.
	endOfEpoch(epoch int32) (foundEpoch int32, endOffset int64, err error)
	// tombstoneLifeMs returns delete.retention.ms, or math.MaxInt64 if the topic is not compacted.
	tombstoneLifeMs() (int64, error)
}

// divergence says that the copy cannot go on without giving up records, so its topic fails. All other errors are
// temporary, and the fetch is tried again.
type divergence struct {
	reason string
	anew   bool // leader epochs do not show what is wrong, so a truncation cannot repair it
}

func (d *divergence) Error() string { return d.reason }

// diverged returns the error that fails a topic. doc.go lists all causes.
func diverged(anew bool, format string, args ...any) error {
	return &divergence{reason: fmt.Sprintf(format, args...), anew: anew}
}

// errStaleKeys stops a copier until the metadata says that its topic may have keys which the source has deleted.
var errStaleKeys = errors.New("the copy was behind for longer than delete.retention.ms, and may have missed tombstones")

// hole is a range of offsets that the source has deleted before they were copied. It does not include to.
type hole struct{ from, to int64 }

// conditions is what a copier has to know of the rest of the mirror.
type conditions struct {
	nowMs int64
	// limit is the offset up to which batches may be appended. It holds back a topic in which programs keep their
	// position.
	limit int64
	// offsetsReadMs is when the source had the offsets that all groups have here. It is math.MaxInt64 if no group is
	// copied.
	offsetsReadMs int64
	hasStaleKeys  bool // the metadata says so already
	keepsOlder    bool // see metadata.TopicMirror.KeepsOlder
	// beforeSkip is called before the log's end passes offsets that the source has deleted or compacted; see hold.go.
	beforeSkip func()
}

// copier is the state machine that copies one partition.
//
// It begins by fetching the log's last batch again. Leader epochs show most differences, but not those of a source that
// has lost its tail without an election. Only after that comparison does it append batches and follow the source's log
// start offset.
//
// Invariant: the copier removes no record that the source has not deleted with its log start offset.
//
// Its states are these. Any of them can end with a divergence.
//
//	comparing  !compared    fetches from the log's last offset; an equal batch leads to copying
//	copying    compared     fetches from the log's end, and appends
//	skipping   skipTo > 0   fetches from the source's log start offset; the response fills the hole
//	held       heldBelow>0  has a batch that lies beyond conditions.limit, and is not fetched until that rises
//
// A new connection leads back to comparing, because the source's broker may have been restarted.
type copier struct {
	compared               bool
	sourceStart, sourceEnd int64 // from the last response; sourceEnd is the high watermark, or -1
	respondedMs, copiedMs  int64 // when the source last reported its end offset, and when the last batch came

	// The log has all that the source had at caughtUpMs. goal is a high watermark of the source, seen at goalMs. When
	// the log reaches goal, caughtUpMs becomes goalMs.
	caughtUpMs   int64
	goal, goalMs int64
	// safeMs stands in for caughtUpMs in the check for missed tombstones: the beginning of the first copy, or the time
	// of an earlier leader.
	safeMs int64

	// nextStart is a log start offset of the source, seen at nextStartMs; see followStart.
	nextStart, nextStartMs int64
	// startsLater says that the log started above sourceStart at the last response.
	startsLater bool
	// skipTo is the source's log start offset while that lies beyond the log's end, and otherwise 0.
	skipTo   int64
	lastHole hole
	// heldBelow is the limit that the next batch needs, if the present one has held it back, and otherwise 0.
	heldBelow int64
}

// reconnect forgets what holds only while the source's broker runs.
func (c *copier) reconnect() {
	c.compared = false
	c.skipTo, c.heldBelow = 0, 0
	c.nextStart = 0
}

// position returns the offset and the last epoch for the next fetch.
//
// With the epoch, the source checks that its log has that epoch up to the offset (KIP-595). If not, it responds with the
// epoch's end and without batches.
func (c *copier) position(l localLog) (offset int64, lastEpoch int32) {
	offset = l.LogEndOffset()
	if c.skipTo > offset {
		return c.skipTo, -1 // the source has deleted the batch of that epoch
	}
	if c.needsComparison(l) {
		offset--
	}
	return offset, l.LatestEpoch()
}

// needsComparison reports whether the next fetch is for the log's last batch. An empty log has none.
func (c *copier) needsComparison(l localLog) bool {
	return !c.compared && l.LogEndOffset() > l.LocalStartOffset()
}

// step handles the response to a fetch from position.
//
// It returns nil if the response has brought nothing that it can use, such as half a batch. The next fetch then asks
// again.
func (c *copier) step(l localLog, source sourceLog, a *kmsg.FetchResponseTopicPartition, now conditions) error {
	switch code := protocol.ErrorCode(a.ErrorCode); {
	case code == protocol.ErrOffsetOutOfRange:
		return c.handleOutOfRange(l, source, now)
	case code != protocol.None:
		return code
	case a.DivergingEpoch.EndOffset >= 0:
		return diverged(false, "the source has lost records: its leader epoch %d ends at offset %d, and the copy at %d",
			a.DivergingEpoch.Epoch, a.DivergingEpoch.EndOffset, l.LogEndOffset())
	case a.HighWatermark < 0: // the broker cannot prove where the partition ends, and may have a successor
		return protocol.ErrNotLeaderOrFollower
	}
	c.sourceStart, c.sourceEnd = a.LogStartOffset, a.HighWatermark
	batches := a.RecordBatches

	// The response is for the log's end, unless it is for the log's last batch or for the other side of a hole.
	switch {
	case c.skipTo > l.LogEndOffset():
		if isPassed, err := c.skipHole(l, a, now); !isPassed {
			return err
		}
	case c.needsComparison(l) && len(batches) == 0 && a.HighWatermark < l.LogEndOffset():
		return checkLastRecord(l, source)
	case c.needsComparison(l):
		known, isEqual, err := compareLastBatch(l, source, batches)
		if !isEqual {
			return err
		}
		batches = batches[known:]
	}

	// The log is a prefix of the source's now.
	c.compared = true
	c.skipTo, c.heldBelow = 0, 0
	if l.LatestEpoch() < 0 {
		c.safeMs = now.nowMs // the log has nothing that a tombstone could delete
	}
	for {
		taken, err := c.appendSome(l, source, batches, now)
		if err != nil || taken == 0 {
			return err
		}
		batches = batches[taken:]
		c.copiedMs = now.nowMs
	}
}

// confirm notes that the source had sent all its news at a time. It also follows the source's log start offset.
//
// atMs is when the fetch was sent. A log that is always a little behind never equals the source, so it goes from goal
// to goal: its lag in time is the age of the last goal that it has reached.
func (c *copier) confirm(l localLog, atMs int64, now conditions) error {
	if !c.compared || c.sourceEnd < 0 {
		return nil
	}
	c.respondedMs = now.nowMs
	c.startsLater = 0 <= c.sourceStart && c.sourceStart < l.LogStartOffset()
	if end := l.LogEndOffset(); end >= c.sourceEnd {
		c.caughtUpMs = max(c.caughtUpMs, atMs)
	} else if end >= c.goal {
		c.caughtUpMs = max(c.caughtUpMs, c.goalMs)
		c.goal, c.goalMs = c.sourceEnd, atMs
	}
	return c.followStart(l, now)
}

// followStart raises the log start offset to the source's, as far as the records are replicated here.
//
// Kafka Streams deletes the records below its committed offsets. The offsets here are older, so a group would skip
// those records after a failover. A start offset therefore counts only when the groups have offsets that were read
// after it was seen.
func (c *copier) followStart(l localLog, now conditions) error {
	if now.keepsOlder {
		return nil
	}
	// A start offset that waits is not replaced by a newer one. With a source that deletes all the time, none would
	// ever become old enough.
	if c.nextStart <= l.LocalStartOffset() || now.offsetsReadMs > now.nowMs {
		c.nextStart, c.nextStartMs = c.sourceStart, now.nowMs
	}
	if now.offsetsReadMs <= c.nextStartMs {
		return nil
	}
	if start := min(c.nextStart, c.sourceStart, l.HighWatermark()); start > l.LocalStartOffset() {
		return l.raiseStart(start)
	}
	return nil
}

// handleOutOfRange distinguishes a hole from a lost tail. One error code stands for both.
//
// It decides by where the log's end lies: below the source's log start is a hole, and above its high watermark is a
// lost tail. If the end lies between them, the source has changed since the fetch, and that is tried again.
func (c *copier) handleOutOfRange(l localLog, source sourceLog, now conditions) error {
	start, sourceEnd, err := source.bounds()
	if err != nil {
		return err
	}
	c.skipTo = 0
	switch end := l.LogEndOffset(); {
	case l.LatestEpoch() < 0 && start != end: // the first copy begins where the source does
		now.beforeSkip()
		return l.restartAt(start)
	case start > end:
		c.skipTo, c.sourceEnd = start, -1
		return nil
	case sourceEnd < end:
		return diverged(false, "the source has lost records: it ends at offset %d, and the copy at %d", sourceEnd, end)
	case start == end && !c.compared:
		c.compared, c.sourceEnd = true, -1 // the source has deleted the batch to compare with
		return nil
	}
	return protocol.ErrOffsetOutOfRange
}

// skipHole makes the log end where the response to a fetch from skipTo begins. The records before the hole stay until
// followStart removes them.
//
// isPassed is false if the response does not show yet where the source's first batch begins.
func (c *copier) skipHole(l localLog, a *kmsg.FetchResponseTopicPartition, now conditions) (isPassed bool, err error) {
	to := c.skipTo
	first, ok, err := firstBatch(a.RecordBatches)
	if ok {
		to = min(to, first.BaseOffset) // the source's log may start inside a batch
	} else if err != nil || a.HighWatermark != to {
		return false, err
	}
	if from := l.LogEndOffset(); from < to {
		now.beforeSkip()
		if err := l.fillHole(to, now.nowMs); err != nil {
			return false, err
		}
		c.lastHole = hole{from, to}
	}
	return true, nil
}

// checkLastRecord finds a source that has lost exactly the log's last offset. A source also sends no batch for that
// offset if it has compacted it, or if the high watermark of a new leader is behind.
func checkLastRecord(l localLog, source sourceLog) error {
	_, end, err := source.endOfEpoch(l.LatestEpoch())
	if err != nil {
		return err
	}
	if end >= 0 && end < l.LogEndOffset() {
		return diverged(false, "the source has lost the record at offset %d", end)
	}
	return nil
}

// compareLastBatch compares the log's last batch with the first of batches. known is the size of that one, or 0 if
// compaction has removed it at the source. A response without batches proves nothing: it may have been full, or the
// source may be waiting for its object store.
func compareLastBatch(l localLog, source sourceLog, batches []byte) (known int, isEqual bool, err error) {
	theirs, ok, err := firstBatch(batches)
	if !ok {
		return 0, false, err
	}
	if theirs.BaseOffset >= l.LogEndOffset() {
		// The fetch was for the log's last offset, so the source has checked the leader epoch only below that.
		if theirs.LeaderEpoch > l.LatestEpoch() {
			err = checkLastRecord(l, source)
		}
		return 0, err == nil, err
	}
	ours, ok, err := l.batchAt(l.LogEndOffset() - 1)
	if err != nil {
		return 0, false, err
	}
	if !ok || !isSameBatch(&ours, &theirs) {
		epochsShowIt := ok && theirs.LeaderEpoch > ours.LeaderEpoch
		return 0, false, diverged(!epochsShowIt,
			"the source has lost records: it has another batch at offset %d", l.LogEndOffset()-1)
	}
	return theirs.Size(), true, nil
}

// isSameBatch reports whether two headers belong to one batch. Each side compacts by itself, which keeps the offsets,
// the epoch and the producer of a batch, but not its checksum.
func isSameBatch(a, b *protocol.RecordBatch) bool {
	hasSameOffsets := a.BaseOffset == b.BaseOffset && a.LastOffsetDelta == b.LastOffsetDelta
	hasSameOrigin := a.LeaderEpoch == b.LeaderEpoch && a.ProducerID == b.ProducerID
	hasSameContent := a.CRC == b.CRC || isCompacted(a) || isCompacted(b)
	return hasSameOffsets && hasSameOrigin && hasSameContent
}

// isCompacted reports whether compaction has written a batch again, which changes its checksum.
func isCompacted(h *protocol.RecordBatch) bool {
	_, hasHorizon := h.DeleteHorizon()
	return hasHorizon || lacksRecords(h)
}

// lacksRecords reports whether compaction has removed records from a batch.
func lacksRecords(h *protocol.RecordBatch) bool { return h.RecordCount <= h.LastOffsetDelta }

// firstBatch returns the header of the first batch. ok is false if there is no whole one.
//
// The source is not trusted. These checks keep out what would harm this cluster's logs or followers. The checks for
// producers do not apply: the source has accepted the batch with its own settings.
func firstBatch(batches []byte) (h protocol.RecordBatch, ok bool, err error) {
	offset, magic, size, err := protocol.PeekBatch(batches)
	switch {
	case size > maxBatchBytes:
		return h, false, fmt.Errorf("the batch at offset %d is larger than %d MiB", offset, maxBatchBytes>>20)
	case errors.Is(err, protocol.ErrBatchTruncated), size > len(batches):
		return h, false, nil
	case err != nil:
		return h, false, err
	case magic != 2:
		return h, false, fmt.Errorf("offset %d has the message format %d, and a mirror needs the format 2", offset, magic)
	}
	h, err = protocol.ParseRecordBatch(batches)
	if err != nil {
		return h, false, err
	}
	hasValidOffsets := h.BaseOffset >= 0 && h.BaseOffset <= maxOffset && h.LastOffsetDelta >= 0
	if !hasValidOffsets || h.LeaderEpoch < 0 || protocol.HasUnknownCodec(batches) {
		return h, false, fmt.Errorf("the batch at offset %d has an invalid offset, leader epoch or codec", offset)
	}
	return h, true, nil
}

// appendSome appends batches from the front, and returns their size. It stops before a batch whose check needs the
// earlier ones in the log, because it looks at the open transactions.
//
// step calls it until it returns 0. Offsets and leader epochs must rise from batch to batch, as followers demand; gaps
// are allowed.
func (c *copier) appendSome(l localLog, source sourceLog, batches []byte, now conditions) (size int, err error) {
	next, epoch := l.LogEndOffset(), l.LatestEpoch()
	var records int64
	for {
		// The batches below size have passed all checks. ok says that there is another one, and that it may be taken.
		h, ok, err := firstBatch(batches[size:])
		if ok && h.NextOffset() > now.limit {
			c.heldBelow, ok = h.NextOffset(), false
		}

		// Missing offsets mean compaction. It matters only if it can have removed a tombstone or a marker.
		isLate := false
		if ok && (h.BaseOffset > next || lacksRecords(&h)) {
			now.beforeSkip()
			isLate, err = c.mayHaveMissedTombstones(source, now.nowMs)
			ok = err == nil
		}

		// What is collected goes into the log at the end of the response, or before a check that reads the log.
		isEmptyMarker := h.IsControl() && h.RecordCount <= 0
		needsLog := isEmptyMarker || isLate
		switch {
		case size > 0 && (!ok || needsLog):
			return size, l.append(batches[:size], records)
		case !ok:
			return 0, err
		case epoch < 0 && h.BaseOffset < next: // the source's log starts inside this batch
			err = l.restartAt(h.BaseOffset)
		case h.BaseOffset < next || h.LeaderEpoch < epoch:
			err = diverged(true, "the source's batch at offset %d does not follow the one before", h.BaseOffset)
		case needsLog:
			err = checkCompaction(l.openProducers(), &h, isLate && h.BaseOffset > next)
		}
		if err == nil && isLate && !now.hasStaleKeys {
			err = errStaleKeys
		}
		if err != nil {
			return 0, err
		}
		size += h.Size()
		next, epoch = h.NextOffset(), h.LeaderEpoch
		records += int64(max(h.RecordCount, 0))
	}
}

// mayHaveMissedTombstones is called where the source lacks offsets. They were written after caughtUpMs, so compaction
// cannot have removed tombstones or markers among them until delete.retention.ms later.
//
// A missed tombstone leaves a key here that the source has deleted, and no later record shows that. The check therefore
// goes by time, and may report a topic that never had a tombstone.
func (c *copier) mayHaveMissedTombstones(source sourceLog, nowMs int64) (bool, error) {
	life, err := source.tombstoneLifeMs()
	return err == nil && nowMs-max(c.caughtUpMs, c.safeMs) > life, err
}

// checkCompaction fails the topic if the log cannot learn how one of its open transactions has ended. h is the next
// batch, and mayLackMarker says that a marker may have been among the offsets that are missing before it.
//
// Without its marker, the transaction would stay open here for ever, and a failover would abort records that the source
// has committed.
func checkCompaction(openProducers []int64, h *protocol.RecordBatch, mayLackMarker bool) error {
	isEmptyMarker := h.IsControl() && h.RecordCount <= 0
	for _, id := range openProducers {
		if isEmptyMarker && id == h.ProducerID {
			return diverged(true, "the source has compacted the end of a transaction at offset %d before it was copied",
				h.BaseOffset)
		}
		if mayLackMarker {
			return diverged(true, "the source may have compacted the end of a transaction before offset %d: "+
				"raise delete.retention.ms there above the time that a copy takes", h.BaseOffset)
		}
	}
	return nil
}
