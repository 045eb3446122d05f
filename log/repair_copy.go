package log

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

// replacementName is the file in a log's directory that holds the batches of a [replacement]. A start removes it.
const replacementName = "repair.tmp"

// replacement is the verified copy of a range of offsets that a repair has got from its source.
type replacement struct {
	log         *Log
	read        CopyReader
	allSources  []CopyReader // only in Log.RepairAsLastResort
	truncations uint32       // Log.truncations when the repair began
	isWidened   bool         // the source has the damaged offsets, and is asked for others because of compaction
	from, to    int64        // the offsets that it replaces; they grow to include whole batches
	next        int64        // the copy is complete below this offset

	path string
	file File
	copyFacts

	hasChangedBytes bool // it was written in place, over other bytes
}

// copyFacts describes the batches in the file of a [replacement].
type copyFacts struct {
	size         int64
	bounds       CompactionBounds // of the source
	hasBounds    bool
	epochs       []EpochEntry // of the batches
	hasNewEpochs bool         // the log's leader epochs lack some of them
	hasBadEpochs bool         // those that begin in the replaced offsets are wrong
	maxTimestamp int64
	mayHideLoss  bool        // see Copy
	gapCount     int         // of gaps between batches, and batches that lack records
	lastGapEnd   int64       // the offset after the last of those
	firstGap     OffsetRange // the first offsets that no batch covers
	hasProducers bool
	openTxns     map[int64]int64        // the first offsets of the transactions without a marker, by producer id
	markers      map[int64]bool         // offsets
	firstMarkers map[int64]copiedMarker // by producer id
}

type copiedMarker struct {
	offset  int64
	isAbort bool
}

func newCopyFacts() copyFacts {
	return copyFacts{maxTimestamp: noTimestamp, openTxns: map[int64]int64{}, markers: map[int64]bool{}, firstMarkers: map[int64]copiedMarker{}}
}

func (r *replacement) isLastResort() bool { return r.allSources != nil }

func (l *Log) newReplacement(wanted OffsetRange, read CopyReader) (*replacement, error) {
	r := &replacement{
		log: l, read: read, from: wanted.From, to: wanted.To, next: wanted.From, path: filepath.Join(l.Dir(), replacementName),
		copyFacts: newCopyFacts(),
	}
	l.mu.Lock() // waits for a truncation that is under way
	defer l.mu.Unlock()
	r.truncations = l.truncations.Load()
	if wanted.From < l.LocalStartOffset() || wanted.To > l.LogEndOffset() {
		return nil, ErrRepairOutdated
	}
	return r, l.Err()
}

func (r *replacement) discard() {
	if r.file != nil {
		_ = r.file.Close() // the file is removed
		_ = removeIfExists(r.log.fs(), r.path)
	}
}

// checkUnchangedLocked returns an error if the log has been truncated or closed since the repair began. Its offsets may then mean other records.
func (r *replacement) checkUnchangedLocked() error {
	if r.log.truncations.Load() != r.truncations {
		return ErrRepairOutdated
	}
	return r.log.Err()
}

// copyUpTo extends the copy up to the offset end. If untilTxnsEnd is set, it stops as soon as the copy has no open transaction.
func (r *replacement) copyUpTo(end int64, untilTxnsEnd bool) error {
	if !untilTxnsEnd {
		r.to = end
	}
	for r.next < end && (!untilTxnsEnd || len(r.openTxns) > 0) {
		c, err := r.read(OffsetRange{r.next, end})
		if err != nil {
			return err
		}
		// A copy that is widened may pass offsets that an operator has given up. It would otherwise wait for them for ever.
		givenUp := r.log.damage.Load().passAccepted(r.next)
		if c.Has.From < c.Has.To && c.Has.To < end && r.log.damage.Load().passAccepted(c.Has.To) > c.Has.To {
			c.Has.To = end // the next response tells what follows them
		}
		switch {
		case givenUp > r.next && (c.Has.From != r.next || c.Next <= r.next):
			r.noteGapUpTo(min(givenUp, end))
			r.to = max(r.to, r.next)
			continue
		case untilTxnsEnd && (c.Has.From != r.next || c.Next <= r.next):
			return &NoCopyError{Reason: fmt.Sprintf("it lacks offset %d, where a transaction of the copy goes on", r.next)}
		case c.Has.From >= c.Has.To:
			return r.lacksError(OffsetRange{r.next, end})
		case c.Has.From > r.next:
			return r.lacksError(OffsetRange{r.next, c.Has.From})
		case c.Has.To < end && !untilTxnsEnd:
			return r.lacksError(OffsetRange{c.Has.To, end})
		case c.Next <= r.next:
			return r.lacksError(OffsetRange{r.next, end})
		}
		if err := r.checkHistory(&c, end); err != nil {
			return err
		}
		if r.hasBounds && c.Bounds.RemovedBelow > r.bounds.RemovedBelow && c.Bounds.CleanBelow > 0 {
			// The source may have removed a tombstone after it had sent us the value. A source without bounds reports its high watermark.
			return ErrRepairOutdated
		}
		if !r.hasBounds {
			r.bounds, r.hasBounds = c.Bounds, true
		}
		r.bounds = CompactionBounds{CleanBelow: min(r.bounds.CleanBelow, c.Bounds.CleanBelow), RemovedBelow: max(r.bounds.RemovedBelow, c.Bounds.RemovedBelow)}
		r.mayHideLoss = r.mayHideLoss || c.MayHideLoss
		if err := r.add(&c, end, untilTxnsEnd); err != nil {
			return err
		}
		r.to = max(r.to, r.next)
	}
	if r.to > r.log.LogEndOffset() {
		return &NoCopyError{Reason: "its last batch ends after this log"}
	}
	return nil
}

// lacksError says that the source lacks some offsets. It names the offsets before them as the part that the source has or, if there are
// none, the offsets after them.
func (r *replacement) lacksError(lacked OffsetRange) *NoCopyError {
	part := OffsetRange{r.from, lacked.From}
	if part.From >= part.To {
		part = OffsetRange{lacked.To, r.to}
	}
	return &NoCopyError{Reason: fmt.Sprintf("it lacks the offsets %d to %d too", lacked.From, lacked.To-1), Part: part}
}

// checkHistory returns an error unless the source has the same history as this log up to c.Next. A replica that was offline may have other
// records at the same offsets, from a leader that has been replaced. The log's leader epochs have a file of their own, so they are known for
// the damaged offsets too.
func (r *replacement) checkHistory(c *Copy, end int64) error {
	l := r.log
	last := l.LogEndOffset() - 1
	if c.LastOffset > c.AnchorOffset && c.LastEpoch >= 0 && l.EpochForOffset(min(c.LastOffset, last)) == c.LastEpoch {
		c.AnchorOffset, c.AnchorEpoch = c.LastOffset, c.LastEpoch
	}
	own := l.EpochForOffset(min(c.AnchorOffset, last))
	if (own >= 0 && own != c.AnchorEpoch) || c.AnchorOffset < c.Next-1 {
		return &NoCopyError{Reason: fmt.Sprintf("its record at offset %d is from leader epoch %d, not %d", c.AnchorOffset, c.AnchorEpoch, own)}
	}
	// The old message formats have no epochs, and the file of epochs may be lost too. Then only committed records are known to be the same.
	isUnproven := own < 0 && l.HighWatermark() < c.Next
	// If a start has rebuilt the epochs from the batches, an epoch that begins inside the damage seems to begin after it.
	mayLackEpoch := c.AnchorOffset < end && l.EpochForOffset(min(end, last)) != c.AnchorEpoch
	if isUnproven || ((own < 0 || mayLackEpoch) && c.HighWatermark < c.Next) {
		return &NoCopyError{Reason: fmt.Sprintf("its records below offset %d are not known to be committed", c.Next), HasRecords: true}
	}
	return nil
}

// add verifies the batches of c, and appends them to the file. The other arguments are those of copyUpTo.
func (r *replacement) add(c *Copy, end int64, untilTxnsEnd bool) (err error) {
	pos, next := int64(0), c.Next
	for pos < int64(len(c.Batches)) {
		h, full, err := parseFullHeader(c.Batches[pos:], pos)
		if err == nil {
			err = r.checkBatch(&h, c, end)
		}
		if err != nil {
			// Apache Kafka sends a damaged batch as it is. The batches behind it may be intact.
			noCopy := r.lacksError(OffsetRange{r.next, endOfBadBatch(&h, r.next)})
			noCopy.Reason = fmt.Sprintf("its batch after offset %d is unusable: %v", r.next-1, err)
			noCopy.HasRecords = errors.As(err, new(*keys.UnknownKeyError))
			return noCopy
		}
		r.noteBatch(&h, &full, c.Batches[pos:h.end()])
		pos = h.end()
		if untilTxnsEnd && len(r.openTxns) == 0 {
			next = r.next
			break
		}
	}
	r.noteGapUpTo(next)
	if r.file == nil {
		if r.file, err = r.log.fs().OpenFile(r.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644); err != nil {
			r.file = nil
			return err
		}
	}
	_, err = r.file.WriteAt(c.Batches[:pos], r.size)
	r.size += pos
	return err
}

// endOfBadBatch returns the offset from which to go on behind a damaged batch that was sent for the offset next. Its header counts only as
// far as it is plausible, because a raised offset would make us pass intact batches.
func endOfBadBatch(h *batchHeader, next int64) int64 {
	if h.baseOffset <= next && h.lastOffset-h.baseOffset < h.size {
		return max(next, h.lastOffset) + 1
	}
	return next + 1
}

// checkBatch verifies a batch of c. The checksum covers neither its base offset nor its leader epoch.
func (r *replacement) checkBatch(h *batchHeader, c *Copy, end int64) error {
	if h.end() > int64(len(c.Batches)) {
		return protocol.ErrBatchTruncated
	}
	l, batch := r.log, c.Batches[h.pos:h.end()]
	if err := protocol.CheckCRC(batch); err != nil {
		return err
	}
	isFirst := len(r.epochs) == 0 && r.next == r.from
	if h.lastOffset < r.next || h.baseOffset >= c.Next || (h.baseOffset < r.next && !isFirst) || h.baseOffset < (*l.segments.Load())[0].baseOffset {
		return errBatchOffsets
	}
	if err := l.checkHasKey(batch); err != nil {
		return err
	}
	own := l.EpochForOffset(max(h.baseOffset, r.from))
	if h.epoch == own || h.magic < 2 {
		return nil
	}
	if l.EpochForOffset(c.AnchorOffset) < 0 && h.epoch <= c.AnchorEpoch {
		// The log has lost its epochs with its batches, and checkHistory has made sure that this batch is committed.
		r.hasNewEpochs = true
		return nil
	}
	// This log may have learned of an epoch too late, because its first batches were damaged or compacted. If the anchor is from that epoch
	// or a later one, it has proved the history, and the source knows better.
	isLate := h.epoch <= l.epochAfter(own)
	isInOrder := len(r.epochs) == 0 || r.epochs[len(r.epochs)-1].Epoch <= h.epoch
	if own < h.epoch && h.epoch <= c.AnchorEpoch && isLate && isInOrder {
		r.hasNewEpochs = true
		return nil
	}
	// A start may also have taken an epoch from a damaged header. That entry begins in the damage, and an anchor behind it overrules it.
	before := l.EpochForOffset(r.from - 1)
	canOverrule := c.AnchorOffset >= end && before < l.EpochForOffset(end-1)
	isPlausible := before <= h.epoch && h.epoch <= c.AnchorEpoch && isInOrder
	if canOverrule && isPlausible {
		r.hasNewEpochs, r.hasBadEpochs = true, true
		return nil
	}
	return fmt.Errorf("it is from leader epoch %d, not %d", h.epoch, own)
}

// epochAfter returns the log's first leader epoch above the given one, which may be -1. If there is none, it returns the given one.
func (l *Log) epochAfter(epoch int32) int32 {
	if c, err := l.epochCache(); err == nil {
		for _, e := range c.Entries() {
			if e.Epoch > epoch {
				return e.Epoch
			}
		}
	}
	return epoch
}

func (r *replacement) noteBatch(h *batchHeader, full *protocol.RecordBatch, batch []byte) {
	first, count := h.baseOffset, int64(full.RecordCount)
	if h.magic < 2 {
		first, count = firstOffsetAndCount(batch, h.lastOffset)
	}
	r.from = min(r.from, first)
	r.noteGapUpTo(first)
	r.next, r.maxTimestamp = h.lastOffset+1, max(r.maxTimestamp, h.maxTime)
	if count <= h.lastOffset-first {
		r.gapCount, r.lastGapEnd = r.gapCount+1, r.next
	}
	if n := len(r.epochs); n == 0 || r.epochs[n-1].Epoch != h.epoch {
		r.epochs = append(r.epochs, EpochEntry{Epoch: h.epoch, StartOffset: first})
	}
	if h.magic < 2 || !full.HasProducerID() {
		return
	}
	r.hasProducers = true
	switch {
	case full.IsControl() && count > 0:
		r.markers[first] = true
		if _, isKnown := r.firstMarkers[full.ProducerID]; !isKnown {
			r.firstMarkers[full.ProducerID] = copiedMarker{offset: first, isAbort: isAbortMarker(full, batch)}
		}
		delete(r.openTxns, full.ProducerID)
	case full.IsTransactional() && !full.IsControl():
		if _, isOpen := r.openTxns[full.ProducerID]; !isOpen {
			r.openTxns[full.ProducerID] = first
		}
	}
}

func isAbortMarker(h *protocol.RecordBatch, batch []byte) bool {
	kind, err := producer.ParseControlType(h, batch)
	return err == nil && kind == protocol.ControlAbort
}

// noteGapUpTo notes that the copy has no batch between r.next and offset.
func (r *replacement) noteGapUpTo(offset int64) {
	if offset <= r.next {
		return
	}
	if r.firstGap == (OffsetRange{}) {
		r.firstGap = OffsetRange{r.next, offset}
	} else if r.firstGap.To == r.next {
		r.firstGap.To = offset
	}
	if r.gapCount == 0 || r.lastGapEnd < r.next { // one gap can reach over several responses
		r.gapCount++
	}
	r.next, r.lastGapEnd = offset, offset
}

// firstOffsetAndCount reads the records in a message of magic 0 or 1, whose header has only the last offset.
func firstOffsetAndCount(batch []byte, last int64) (first, count int64) {
	first = last
	if h, err := protocol.ParseBatch(batch); err == nil {
		_ = protocol.WalkRecords(batch, &h, new(protocol.RecordsBuffer), func(r *protocol.Record) error { // records that cannot be read count as a gap
			first, count = min(first, r.Offset), count+1
			return nil
		})
	}
	return first, count
}

// batches returns a scanner for the copy.
func (r *replacement) batches() *batchScanner {
	scan := newBatchScanner(int(min(r.size, longScanWindow)))
	scan.reset(r.file, r.path, 0, r.size)
	scan.whole = true
	return scan
}
