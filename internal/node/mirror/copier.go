package mirror

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxOffset leaves room for the records of this cluster.
	maxOffset = 1 << 62
	// maxBatchBytes is half of the largest response that a follower takes. A batch that did not fit would also stop the replication of
	// the other partitions in its fetch.
	maxBatchBytes = 128 << 20
)

// localLog is the log of a mirror partition at its leader, in one leader epoch.
type localLog interface {
	LocalStartOffset() int64
	HighWatermark() int64
	LogEndOffset() int64
	LatestEpoch() int32 // of the last batch that the log has had; -1 if it has had none
	EndOffsetForEpoch(epoch int32) (foundEpoch int32, endOffset int64)

	lastBatch() (h protocol.RecordBatch, ok bool, err error)
	hasOpenTransaction(producerID int64) bool
	append(batches []byte, records int64) error
	restartAt(offset int64) error
	raiseStart(offset int64) error
}

// sourceLog answers the questions about a partition of the source that a fetch leaves open.
type sourceLog interface {
	bounds() (start, highWatermark int64, err error)
	endOfEpoch(epoch int32) (foundEpoch int32, endOffset int64, err error)
	// tombstoneLifeMs returns delete.retention.ms, or math.MaxInt64 if the topic is not compacted.
	tombstoneLifeMs() (int64, error)
}

// divergence says that the copy cannot go on without giving up records. Any other error of a copier passes.
type divergence struct {
	reason string
	anew   bool // leader epochs do not show what is wrong, so a truncation cannot repair it
}

func (d *divergence) Error() string { return d.reason }

func diverged(anew bool, format string, args ...any) error {
	return &divergence{reason: fmt.Sprintf(format, args...), anew: anew}
}

// copier is the state machine that copies one partition.
//
// It begins by fetching the log's last batch again. Leader epochs show most differences, but not those of a source that has lost its
// tail without an election. Only after that comparison does it append batches and follow the source's log start offset.
//
// Invariant: the copier removes no record that the source has not deleted with its log start offset.
type copier struct {
	compared               bool
	sourceStart, sourceEnd int64 // from the last answer; sourceEnd is the high watermark, or -1
	// currentMs is the latest time at which the source had nothing that the log lacks now. It follows the goal: a high watermark of
	// the source, and when it was seen.
	currentMs    int64
	goal, goalMs int64
	// safeMs stands in for currentMs in the check for missed tombstones: the begin of the first copy, or the time of an earlier leader.
	safeMs int64
}

// position returns the offset and the last epoch for the next fetch.
func (c *copier) position(l localLog) (offset int64, lastEpoch int32) {
	if offset = l.LogEndOffset(); !c.compared && offset > l.LocalStartOffset() {
		offset--
	}
	return offset, l.LatestEpoch()
}

// step handles the answer to a fetch from position.
func (c *copier) step(l localLog, source sourceLog, a *kmsg.FetchResponseTopicPartition, nowMs int64) error {
	switch code := protocol.ErrorCode(a.ErrorCode); {
	case code == protocol.ErrOffsetOutOfRange:
		return c.handleOutOfRange(l, source)
	case code != protocol.None:
		return code
	case a.DivergingEpoch.EndOffset >= 0:
		return diverged(false, "the source has lost records: its leader epoch %d ends at offset %d, and the copy at %d",
			a.DivergingEpoch.Epoch, a.DivergingEpoch.EndOffset, l.LogEndOffset())
	}
	c.sourceEnd = a.HighWatermark
	if !c.compared && l.LogEndOffset() > l.LocalStartOffset() {
		c.sourceStart = a.LogStartOffset
		if len(a.RecordBatches) == 0 && a.HighWatermark < l.LogEndOffset() {
			return checkLastRecord(l, source)
		}
		return c.compare(l, a.RecordBatches)
	}
	c.compared, c.sourceStart = true, a.LogStartOffset
	if l.LatestEpoch() < 0 {
		c.safeMs = nowMs // the log has nothing that a tombstone could delete
	}
	for rest := a.RecordBatches; ; {
		taken, err := c.appendSome(l, source, rest, nowMs)
		if err != nil || taken == 0 {
			return err
		}
		rest = rest[taken:]
	}
}

// confirm notes that the source had sent all its news at a time. It also follows the source's log start offset, as far as the
// records are replicated here.
func (c *copier) confirm(l localLog, atMs int64) error {
	if !c.compared || c.sourceEnd < 0 {
		return nil
	}
	if end := l.LogEndOffset(); end >= c.sourceEnd {
		c.currentMs = max(c.currentMs, atMs)
	} else if end >= c.goal {
		c.currentMs = max(c.currentMs, c.goalMs)
		c.goal, c.goalMs = c.sourceEnd, atMs
	}
	if start := min(c.sourceStart, l.HighWatermark()); start > l.LocalStartOffset() {
		return l.raiseStart(start)
	}
	return nil
}

func (c *copier) handleOutOfRange(l localLog, source sourceLog) error {
	start, sourceEnd, err := source.bounds()
	switch end := l.LogEndOffset(); {
	case err != nil:
		return err
	case l.LatestEpoch() < 0 && start != end:
		return l.restartAt(start)
	case start > end:
		return diverged(false, "the source has deleted the offsets %d to %d before they were copied", end, start-1)
	case sourceEnd < end:
		return diverged(false, "the source has lost records: it ends at offset %d, and the copy at %d", sourceEnd, end)
	case start == end && !c.compared:
		c.compared, c.sourceEnd = true, -1 // the source has deleted the batch to compare with
		return nil
	}
	return protocol.ErrOffsetOutOfRange
}

// checkLastRecord tells a source that has lost exactly the log's last offset from a new leader whose high watermark is behind.
func checkLastRecord(l localLog, source sourceLog) error {
	_, end, err := source.endOfEpoch(l.LatestEpoch())
	if err == nil && end >= 0 && end < l.LogEndOffset() {
		return diverged(false, "the source has lost the record at offset %d", end)
	}
	return err
}

// compare compares the log's last batch with the source's. An answer without batches proves nothing: it may have been full, or the
// source may be waiting for its object store.
func (c *copier) compare(l localLog, batches []byte) error {
	theirs, ok, err := firstBatch(batches)
	if !ok {
		return err
	}
	ours, ok, err := l.lastBatch()
	if err != nil {
		return err
	}
	if theirs.BaseOffset < l.LogEndOffset() && (!ok || !isSameBatch(&ours, &theirs)) {
		return diverged(!ok || ours.LeaderEpoch == theirs.LeaderEpoch, "the source has lost records: it has another batch at offset %d", l.LogEndOffset()-1)
	}
	c.compared = true
	return nil
}

func isSameBatch(a, b *protocol.RecordBatch) bool {
	_, hasHorizonA := a.DeleteHorizon()
	_, hasHorizonB := b.DeleteHorizon()
	return a.BaseOffset == b.BaseOffset && a.LastOffsetDelta == b.LastOffsetDelta && a.LeaderEpoch == b.LeaderEpoch && a.ProducerID == b.ProducerID &&
		(a.CRC == b.CRC || hasHorizonA || hasHorizonB || lacksRecords(a) || lacksRecords(b))
}

// lacksRecords reports whether compaction has removed records from a batch.
func lacksRecords(h *protocol.RecordBatch) bool { return h.RecordCount <= h.LastOffsetDelta }

// firstBatch returns the header of the first batch. ok is false if there is no whole one.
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
	if err == nil && (h.BaseOffset < 0 || h.BaseOffset > maxOffset || h.LastOffsetDelta < 0 || h.LeaderEpoch < 0 || protocol.HasUnknownCodec(batches)) {
		err = fmt.Errorf("the batch at offset %d has an invalid offset, leader epoch or codec", offset)
	}
	return h, err == nil, err
}

// appendSome appends batches from the front, and returns their size. It stops before an emptied marker, whose check needs the
// earlier batches in the log.
func (c *copier) appendSome(l localLog, source sourceLog, batches []byte, nowMs int64) (size int, err error) {
	next, epoch, records := l.LogEndOffset(), l.LatestEpoch(), int64(0)
	for {
		h, ok, err := firstBatch(batches[size:])
		isEmptyMarker := h.IsControl() && h.RecordCount <= 0
		switch {
		case size > 0 && (!ok || isEmptyMarker):
			return size, l.append(batches[:size], records)
		case !ok:
			return 0, err
		case epoch < 0 && h.BaseOffset < next: // the source's log starts inside this batch
			err = l.restartAt(h.BaseOffset)
		case h.BaseOffset < next || h.LeaderEpoch < epoch:
			err = diverged(true, "the source's batch at offset %d does not follow the one before", h.BaseOffset)
		case isEmptyMarker && l.hasOpenTransaction(h.ProducerID):
			err = diverged(true, "the source has compacted the end of a transaction at offset %d before it was copied", h.BaseOffset)
		case h.BaseOffset > next || lacksRecords(&h):
			err = c.checkTombstones(source, next, nowMs)
		}
		if err != nil {
			return 0, err
		}
		size += h.Size()
		next, epoch, records = h.NextOffset(), h.LeaderEpoch, records+int64(max(h.RecordCount, 0))
	}
}

// checkTombstones is called where the source lacks offsets. They were written after currentMs, so they cannot have been tombstones or
// markers until delete.retention.ms later.
func (c *copier) checkTombstones(source sourceLog, offset, nowMs int64) error {
	life, err := source.tombstoneLifeMs()
	if err == nil && nowMs-max(c.currentMs, c.safeMs) > life {
		return diverged(true, "the copy was behind for longer than delete.retention.ms, and the source may have removed tombstones after offset %d", offset)
	}
	return err
}

// planCut finds out what a log has to give up in order to follow the source again.
func planCut(l localLog, source sourceLog, isCompacted bool) (mirrorapi.Cut, error) {
	start, common := l.LocalStartOffset(), l.LogEndOffset()
	sourceStart, _, err := source.bounds()
	if err != nil {
		return mirrorapi.Cut{}, err
	}
	for epoch := l.LatestEpoch(); epoch >= 0; {
		theirs, theirEnd, err := source.endOfEpoch(epoch)
		if err != nil || theirs < 0 || theirs > epoch || theirEnd < 0 {
			return mirrorapi.Cut{Anew: true}, err
		}
		ours, ourEnd := l.EndOffsetForEpoch(theirs)
		if ours == theirs && theirEnd < ourEnd {
			// If the source still writes in this epoch, a replica that misses the cut could not tell its batches from the new ones.
			if _, end, err := source.endOfEpoch(theirs + 1); err != nil || end < 0 {
				return mirrorapi.Cut{Anew: true}, err
			}
		}
		if common = min(common, theirEnd, ourEnd); ours == theirs {
			break
		}
		epoch = ours
	}
	switch {
	case isCompacted && common < l.LogEndOffset():
		return mirrorapi.Cut{Anew: true}, nil // the records that are given up may have replaced earlier ones
	case common <= max(start, sourceStart):
		return mirrorapi.Cut{Offset: max(common, sourceStart), Empty: true}, nil
	}
	return mirrorapi.Cut{Offset: common}, nil
}
