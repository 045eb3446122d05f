package repair

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Copy is what another replica has of the offsets that a repair has asked for. See [Target.Repair].
type Copy struct {
	// Has is the first run of the wanted offsets that the replica can serve, as far as it knows. It is empty if there is none.
	Has segment.OffsetRange
	// Batches are stored batches from Has.From on. The replica has no other batch below Next. The first batch may begin before Has.From,
	// and the last may end after Has.To.
	Batches []byte
	Next    int64
	// The replica's record at AnchorOffset is from the leader epoch AnchorEpoch. Two logs that have the same epoch at one offset have the same
	// history up to there. AnchorOffset is at least Next-1.
	AnchorOffset int64
	AnchorEpoch  int32
	// LastOffset and LastEpoch are a second anchor, as late in the log as possible. A copy of a compacted log learns of an epoch only at its
	// first surviving batch, so two logs of one history can differ at an offset that one of them lacks.
	LastOffset    int64
	LastEpoch     int32
	HighWatermark int64
	Bounds        datadir.CompactionBounds
	// MayHideLoss says that the replica does not check its files for losses, so that a missing segment looks like a gap.
	MayHideLoss bool
}

// CopyOfFetch returns the Copy for the response to a Fetch from wanted.From. It is for a replica that has no [replica.Log.ReadCopy], such as
// one of Apache Kafka. Such a replica sends only committed records, and does not say what its compaction has removed.
func CopyOfFetch(wanted segment.OffsetRange, batches []byte, highWatermark int64) Copy {
	c := Copy{HighWatermark: highWatermark, Bounds: datadir.CompactionBounds{RemovedBelow: highWatermark}, MayHideLoss: true}
	whole := int64(0)
	for h := range segment.WholeBatches(batches) {
		if c.Next <= wanted.To {
			c.Next, c.AnchorOffset, c.AnchorEpoch = h.LastOffset+1, h.LastOffset, h.Epoch
		}
		whole, c.LastOffset, c.LastEpoch = h.End(), h.LastOffset, h.Epoch
	}
	if whole == 0 {
		return Copy{}
	}
	c.Has, c.Next = segment.OffsetRange{From: wanted.From, To: min(wanted.To, highWatermark)}, min(c.Next, wanted.To)
	c.Batches = BatchesBelow(batches[:whole], c.Next)
	return c
}

// BatchesBelow returns batches without those that begin at or above offset. It keeps what it cannot parse, for the receiver to reject.
func BatchesBelow(batches []byte, offset int64) []byte {
	for h := range segment.WholeBatches(batches) {
		if h.BaseOffset >= offset {
			return batches[:h.Pos]
		}
	}
	return batches
}

// replacementName is the file in a log's directory that holds the batches of a [replacement]. A start removes it.
const replacementName = "repair.tmp"

// replacement is the verified copy of a range of offsets that a repair has got from its source.
type replacement struct {
	*Target
	read        CopyReader
	allSources  []CopyReader // only in Target.RepairAsLastResort
	truncations uint32       // segment.Set.Truncations when the repair began
	isWidened   bool         // the source has the damaged offsets, and is asked for others because of compaction
	from, to    int64        // the offsets that it replaces; they grow to include whole batches
	next        int64        // the copy is complete below this offset

	path string
	file vfs.File
	copyFacts

	hasChangedBytes bool // it was written in place, over other bytes
}

// copyFacts describes the batches in the file of a [replacement].
type copyFacts struct {
	size         int64
	bounds       datadir.CompactionBounds // of the source
	hasBounds    bool
	epochs       []checkpoint.EpochEntry // of the batches
	hasNewEpochs bool                    // the log's leader epochs lack some of them
	hasBadEpochs bool                    // those that begin in the replaced offsets are wrong
	maxTimestamp int64
	mayHideLoss  bool                // see Copy
	gapCount     int                 // of gaps between batches, and batches that lack records
	lastGapEnd   int64               // the offset after the last of those
	firstGap     segment.OffsetRange // the first offsets that no batch covers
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
	return copyFacts{maxTimestamp: segment.NoTimestamp, openTxns: map[int64]int64{}, markers: map[int64]bool{}, firstMarkers: map[int64]copiedMarker{}}
}

func (r *replacement) isLastResort() bool { return r.allSources != nil }

func (r *replacement) offsets() segment.OffsetRange {
	return segment.OffsetRange{From: r.from, To: r.to}
}

// NewReplacement begins an empty copy of some offsets. read is nil if the caller adds the batches itself, or has none.
func (l *Target) NewReplacement(wanted segment.OffsetRange, read CopyReader) (*replacement, error) {
	r := &replacement{
		Target: l, read: read, from: wanted.From, to: wanted.To, next: wanted.From, path: filepath.Join(l.Files.Dir(), replacementName),
		copyFacts: newCopyFacts(),
	}
	l.Files.Mu.Lock() // waits for a truncation that is under way
	defer l.Files.Mu.Unlock()
	r.truncations = l.Files.Truncations.Load()
	if wanted.From < l.Files.LocalStartOffset() || wanted.To > l.Files.LogEndOffset() {
		return nil, ErrRepairOutdated
	}
	return r, l.Files.Err()
}

// Discard removes the file of the copy.
func (r *replacement) Discard() {
	if r.file != nil {
		_ = r.file.Close() // the file is removed
		_ = vfs.RemoveIfExists(r.Files.FS, r.path)
	}
}

// CopyUpTo extends the copy up to the offset end. If untilTxnsEnd is set, it stops as soon as the copy has no open transaction.
func (r *replacement) CopyUpTo(end int64, untilTxnsEnd bool) error {
	if !untilTxnsEnd {
		r.to = end
	}
	for r.next < end && (!untilTxnsEnd || len(r.openTxns) > 0) {
		c, err := r.read(segment.OffsetRange{From: r.next, To: end})
		if err != nil {
			return err
		}
		// A copy that is widened may pass offsets that an operator has given up. It would otherwise wait for them for ever.
		givenUp := r.Files.KnownDamage().PassAccepted(r.next)
		if c.Has.From < c.Has.To && c.Has.To < end && r.Files.KnownDamage().PassAccepted(c.Has.To) > c.Has.To {
			c.Has.To = end // the next response tells what follows them
		}
		switch {
		case givenUp > r.next && (c.Has.From != r.next || c.Next <= r.next):
			r.passGapUpTo(min(givenUp, end))
			r.to = max(r.to, r.next)
			continue
		case untilTxnsEnd && (c.Has.From != r.next || c.Next <= r.next):
			return &NoCopyError{Reason: fmt.Sprintf("it lacks offset %d, where a transaction of the copy goes on", r.next)}
		case c.Has.From >= c.Has.To:
			return r.lacksError(segment.OffsetRange{From: r.next, To: end})
		case c.Has.From > r.next:
			return r.lacksError(segment.OffsetRange{From: r.next, To: c.Has.From})
		case c.Has.To < end && !untilTxnsEnd:
			return r.lacksError(segment.OffsetRange{From: c.Has.To, To: end})
		case c.Next <= r.next:
			return r.lacksError(segment.OffsetRange{From: r.next, To: end})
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
		r.bounds.CleanBelow = min(r.bounds.CleanBelow, c.Bounds.CleanBelow)
		r.bounds.RemovedBelow = max(r.bounds.RemovedBelow, c.Bounds.RemovedBelow)
		r.mayHideLoss = r.mayHideLoss || c.MayHideLoss
		if err := r.Add(&c, end, untilTxnsEnd); err != nil {
			return err
		}
		r.to = max(r.to, r.next)
	}
	if r.to > r.Files.LogEndOffset() {
		return &NoCopyError{Reason: "its last batch ends after this log"}
	}
	return nil
}

// lacksError says that the source lacks some offsets. It names the offsets before them as the part that the source has or, if there are
// none, the offsets after them.
func (r *replacement) lacksError(lacked segment.OffsetRange) *NoCopyError {
	part := segment.OffsetRange{From: r.from, To: lacked.From}
	if part.From >= part.To {
		part = segment.OffsetRange{From: lacked.To, To: r.to}
	}
	return &NoCopyError{Reason: fmt.Sprintf("it lacks the offsets %d to %d too", lacked.From, lacked.To-1), Part: part}
}

// checkHistory returns an error unless the source has the same history as this log up to c.Next. A replica that was offline may have other
// records at the same offsets, from a leader that has been replaced. The log's leader epochs have a file of their own, so they are known for
// the damaged offsets too.
func (r *replacement) checkHistory(c *Copy, end int64) error {
	last := r.Files.LogEndOffset() - 1
	if c.LastOffset > c.AnchorOffset && c.LastEpoch >= 0 && r.Files.EpochForOffset(min(c.LastOffset, last)) == c.LastEpoch {
		c.AnchorOffset, c.AnchorEpoch = c.LastOffset, c.LastEpoch
	}
	own := r.Files.EpochForOffset(min(c.AnchorOffset, last))
	if (own >= 0 && own != c.AnchorEpoch) || c.AnchorOffset < c.Next-1 {
		return &NoCopyError{Reason: fmt.Sprintf("its record at offset %d is from leader epoch %d, not %d", c.AnchorOffset, c.AnchorEpoch, own)}
	}
	// The old message formats have no epochs, and the file of epochs may be lost too. Then only committed records are known to be the same.
	isUnproven := own < 0 && r.Files.HighWatermark() < c.Next
	// If a start has rebuilt the epochs from the batches, an epoch that begins inside the damage seems to begin after it.
	mayLackEpoch := c.AnchorOffset < end && r.Files.EpochForOffset(min(end, last)) != c.AnchorEpoch
	if isUnproven || ((own < 0 || mayLackEpoch) && c.HighWatermark < c.Next) {
		return &NoCopyError{Reason: fmt.Sprintf("its records below offset %d are not known to be committed", c.Next), HasRecords: true}
	}
	return nil
}

// Add verifies the batches of c, and appends them to the file. The other arguments are those of CopyUpTo.
func (r *replacement) Add(c *Copy, end int64, untilTxnsEnd bool) error {
	pos, next := int64(0), c.Next
	for pos < int64(len(c.Batches)) {
		h, full, err := segment.ParseFullHeader(c.Batches[pos:], pos)
		if err == nil {
			err = r.checkBatch(&h, c, end)
		}
		if err != nil {
			// Apache Kafka sends a damaged batch as it is. The batches behind it may be intact.
			noCopy := r.lacksError(segment.OffsetRange{From: r.next, To: endOfBadBatch(&h, r.next)})
			noCopy.Reason = fmt.Sprintf("its batch after offset %d is unusable: %v", r.next-1, err)
			noCopy.HasRecords = errors.As(err, new(*keys.UnknownKeyError))
			return noCopy
		}
		r.countBatch(&h, &full, c.Batches[pos:h.End()])
		pos = h.End()
		if untilTxnsEnd && len(r.openTxns) == 0 {
			next = r.next
			break
		}
	}
	r.passGapUpTo(next)
	return r.write(c.Batches[:pos])
}

// write appends batches to the file of the copy.
func (r *replacement) write(batches []byte) (err error) {
	if r.file == nil {
		if r.file, err = r.Files.FS.OpenFile(r.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644); err != nil {
			r.file = nil
			return err
		}
	}
	_, err = r.file.WriteAt(batches, r.size)
	r.size += int64(len(batches))
	return err
}

// endOfBadBatch returns the offset from which to go on behind a damaged batch that was sent for the offset next. Its header counts only as
// far as it is plausible, because a raised offset would make us pass intact batches.
func endOfBadBatch(h *segment.Header, next int64) int64 {
	if h.BaseOffset <= next && h.LastOffset-h.BaseOffset < h.Size {
		return max(next, h.LastOffset) + 1
	}
	return next + 1
}

// checkBatch verifies a batch of c. The checksum covers neither its base offset nor its leader epoch.
func (r *replacement) checkBatch(h *segment.Header, c *Copy, end int64) error {
	if h.End() > int64(len(c.Batches)) {
		return protocol.ErrBatchTruncated
	}
	batch := c.Batches[h.Pos:h.End()]
	if err := protocol.CheckCRC(batch); err != nil {
		return err
	}
	isFirst := len(r.epochs) == 0 && r.next == r.from
	if h.LastOffset < r.next || h.BaseOffset >= c.Next || (h.BaseOffset < r.next && !isFirst) || h.BaseOffset < r.Files.Segments()[0].BaseOffset {
		return segment.ErrBatchOffsets
	}
	if err := r.Files.CheckHasKey(batch); err != nil {
		return err
	}
	own := r.Files.EpochForOffset(max(h.BaseOffset, r.from))
	if h.Epoch == own || h.Magic < 2 {
		return nil
	}
	if r.Files.EpochForOffset(c.AnchorOffset) < 0 && h.Epoch <= c.AnchorEpoch {
		// The log has lost its epochs with its batches, and checkHistory has made sure that this batch is committed.
		r.hasNewEpochs = true
		return nil
	}
	// This log may have learned of an epoch too late, because its first batches were damaged or compacted. If the anchor is from that epoch
	// or a later one, it has proved the history, and the source knows better.
	isLate := h.Epoch <= r.epochAfter(own)
	isInOrder := len(r.epochs) == 0 || r.epochs[len(r.epochs)-1].Epoch <= h.Epoch
	if own < h.Epoch && h.Epoch <= c.AnchorEpoch && isLate && isInOrder {
		r.hasNewEpochs = true
		return nil
	}
	// A start may also have taken an epoch from a damaged header. That entry begins in the damage, and an anchor behind it overrules it.
	before := r.Files.EpochForOffset(r.from - 1)
	canOverrule := c.AnchorOffset >= end && before < r.Files.EpochForOffset(end-1)
	isPlausible := before <= h.Epoch && h.Epoch <= c.AnchorEpoch && isInOrder
	if canOverrule && isPlausible {
		r.hasNewEpochs, r.hasBadEpochs = true, true
		return nil
	}
	return fmt.Errorf("it is from leader epoch %d, not %d", h.Epoch, own)
}

// epochAfter returns the log's first leader epoch above the given one, which may be -1. If there is none, it returns the given one.
func (l *Target) epochAfter(epoch int32) int32 {
	if c, err := l.Files.EpochCache(); err == nil {
		for _, e := range c.Entries() {
			if e.Epoch > epoch {
				return e.Epoch
			}
		}
	}
	return epoch
}

func (r *replacement) countBatch(h *segment.Header, full *protocol.RecordBatch, batch []byte) {
	first, count := h.BaseOffset, int64(full.RecordCount)
	if h.Magic < 2 {
		first, count = firstOffsetAndCount(batch, h.LastOffset)
	}
	r.from = min(r.from, first)
	r.passGapUpTo(first)
	r.next, r.maxTimestamp = h.LastOffset+1, max(r.maxTimestamp, h.MaxTime)
	if count <= h.LastOffset-first {
		r.gapCount, r.lastGapEnd = r.gapCount+1, r.next
	}
	if n := len(r.epochs); n == 0 || r.epochs[n-1].Epoch != h.Epoch {
		r.epochs = append(r.epochs, checkpoint.EpochEntry{Epoch: h.Epoch, StartOffset: first})
	}
	if h.Magic < 2 || !full.HasProducerID() {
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

// passGapUpTo records that the copy has no batch between r.next and offset.
func (r *replacement) passGapUpTo(offset int64) {
	if offset <= r.next {
		return
	}
	if r.firstGap == (segment.OffsetRange{}) {
		r.firstGap = segment.OffsetRange{From: r.next, To: offset}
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
func (r *replacement) batches() *segment.Scanner {
	scan := segment.NewScanner(int(min(r.size, segment.LongScanWindow)))
	scan.Reset(r.file, r.path, 0, r.size)
	scan.Whole = true
	return scan
}
