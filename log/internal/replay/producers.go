package replay

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// Producers is the producer state of one log. It is derived from the batches, and loaded when it is first needed.
type Producers struct {
	files *segment.Set
	Limit *Limit

	// Guarded by the log's lock.
	Live *producer.StateManager // nil until needed
	// IsLost means that the state was discarded, because it included batches whose write then failed. It must be loaded
	// again from the disk.
	IsLost bool
	// SnapshotBytes decides when the next snapshot is due. It counts the bytes appended since the newest snapshot. Forgetting
	// producers raises it too, so that the snapshot comes sooner.
	SnapshotBytes int64

	Seen           atomic.Bool                     // a batch with a producer id was appended, or producers were known at startup
	HasPendingTxns atomic.Bool                     // a transaction index lacks entries, see txnAppender; changed under the log's lock
	firstUnstable  atomic.Int64                    // first offset of the oldest transaction without a marker below the high watermark, or -1
	Unreplayed     atomic.Pointer[unreplayedRange] // nil unless the state was loaded without damaged batches
}

// Init prepares the state of a log, and reads nothing.
func (ps *Producers) Init(files *segment.Set, limit *Limit) {
	ps.files, ps.Limit = files, limit
	ps.firstUnstable.Store(-1)
}

// LastStableOffset is the lower of the high watermark and the first offset of the oldest unstable transaction. A transaction is unstable
// while it is open, and after that until its commit or abort marker is below the high watermark.
func (ps *Producers) LastStableOffset() int64 {
	highWatermark := ps.files.HighWatermark()
	if unstable := ps.firstUnstable.Load(); unstable >= 0 && unstable < highWatermark {
		return unstable
	}
	return highWatermark
}

// SetHighWatermark sets the high watermark to offset, clamped between the local start offset and the log end offset.
func (ps *Producers) SetHighWatermark(offset int64) {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	ps.SetHighWatermarkLocked(offset)
}

// SetHighWatermarkLocked is [Producers.SetHighWatermark] with the log's lock held. The last stable offset follows.
func (ps *Producers) SetHighWatermarkLocked(offset int64) {
	ps.files.StoreHighWatermark(min(max(offset, ps.files.LocalStartOffset()), ps.files.LogEndOffset()))
	ps.files.DataDir.HighWatermarks.MarkStale()
	ps.UpdateFirstUnstableLocked()
}

// UpdateFirstUnstableLocked recomputes ps.firstUnstable: the first offset of the oldest transaction that is open, or whose marker is not yet
// below the high watermark. The value is at least the local start offset, or -1 if there is no such transaction. The function is called
// after the high watermark, the log start offset or the producer state has changed.
func (ps *Producers) UpdateFirstUnstableLocked() {
	if ps.Live == nil {
		if ps.IsLost {
			_, _ = ps.StateLocked() // reloads the state and calls this function again
		}
		return
	}
	ps.Live.OnHighWatermark(ps.files.HighWatermark())
	first := int64(-1)
	if offset, ok := ps.Live.FirstUnstableOffset(); ok {
		first = max(offset, ps.files.LocalStartOffset())
	}
	if ps.firstUnstable.Load() != first {
		ps.firstUnstable.Store(first)
	}
}

// NewState returns an empty producer state for the log, which is not the live one.
func (ps *Producers) NewState() *producer.StateManager {
	return producer.NewStateManager(ps.files.Partition, ps.files.Dir(), ps.files.FS, ps.Limit.state, ps.files.Logger)
}

// StateLocked returns the producer state, and loads it if it is not in memory.
func (ps *Producers) StateLocked() (*producer.StateManager, error) {
	if ps.Live != nil {
		return ps.Live, nil
	}
	p := ps.NewState()
	end := ps.files.LogEndOffset()
	if end == 0 {
		ps.Live = p
		return p, nil
	}
	err := p.ListSnapshots()
	if err == nil {
		err = ps.ReloadLocked(p, end)
	}
	if err != nil {
		return nil, ps.files.Fail("load producer state", err)
	}
	ps.Live, ps.IsLost = p, false
	ps.UpdateFirstUnstableLocked()
	return p, nil
}

// CommitLocked applies the batches that were just written to the producer state. They were prepared before the write.
func (ps *Producers) CommitLocked(producers *producer.StateManager, endOffset int64) error {
	producers.SetArrival(ps.files.Now)
	if err := producers.Commit(endOffset, ps); err != nil {
		return err
	}
	// The first unstable offset can change only if the log has an unstable transaction now, or had one before. Most logs have none.
	if _, unstable := producers.FirstUnstableOffset(); unstable || ps.firstUnstable.Load() >= 0 {
		ps.UpdateFirstUnstableLocked()
	}
	return nil
}

// Query calls f with the log's lock held and the state loaded, and returns its result. After an error, the result is the zero value.
func (ps *Producers) Query[T any](f func(*producer.StateManager) T) (result T, _ error) {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	p, err := ps.StateLocked()
	if err != nil {
		return result, err
	}
	return f(p), nil
}

// ActiveProducers lists the producers that the log remembers.
func (ps *Producers) ActiveProducers() []producer.Active {
	active, _ := ps.Query((*producer.StateManager).ActiveProducers)
	return active
}

// SnapshotEvery is the number of appended bytes after which a snapshot is written even if no segment is rolled. That bounds the
// batches that a start after a kill must read again.
const SnapshotEvery = 32 << 20

// LoadLastSnapshot begins a replay beside the live state, and needs no lock. It returns a new state with the newest readable snapshot whose
// offset is between lowest and highest, inclusive, and that offset. Without such a snapshot the state is empty, offset is lowest, and
// isFound is false. Damage in the batches is no error, because these replays are what finds and repairs it.
func (ps *Producers) LoadLastSnapshot(lowest, highest int64) (p *producer.StateManager, offset int64, isFound bool, _ error) {
	p = ps.NewState()
	if err := p.ListSnapshots(); err != nil {
		return nil, 0, false, err
	}
	for _, at := range slices.Backward(p.Snapshots()) {
		if at < lowest || at > highest || p.LoadSnapshot(at, ps.Limit.HistoryLimit()) != nil {
			continue
		}
		if err := p.CloseVanishedTxns(ps.MayHaveBatchOf); err != nil && !segment.IsCorruptBatch(err) && !errors.Is(err, segment.ErrDamaged) {
			return nil, 0, false, err
		}
		return p, at, true, nil
	}
	return p, lowest, false, nil
}

// SnapshotDue reports whether it is time for [Producers.TakeSnapshot].
func (ps *Producers) SnapshotDue() bool {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	return ps.SnapshotBytes >= SnapshotEvery && ps.Live != nil && !ps.Live.IsEmpty()
}

// TakeSnapshot writes a producer snapshot at the log end offset. Like the appends that it describes, the snapshot is
// synced by the next flush. The snapshot before it is kept, in case a power cut damages the new one.
func (ps *Producers) TakeSnapshot() {
	ps.files.Mu.Lock()
	if ps.Live == nil || ps.files.Err() != nil {
		ps.files.Mu.Unlock()
		return
	}
	ps.SnapshotBytes = 0
	err := ps.FlushPendingTxnsLocked()
	if err == nil {
		err = ps.Live.TakeSnapshot()
	}
	if err == nil {
		err = PruneMidSegmentSnapshots(ps.Live, ps.files.Segments())
	}
	ps.files.Mu.Unlock()
	_ = ps.files.Fail("take a producer snapshot", err)
}

// TakeSnapshotLocked writes a producer snapshot that is not essential for recovery. If disk space or descriptors are
// lacking, it skips the snapshot and returns no error.
func (ps *Producers) TakeSnapshotLocked(p *producer.StateManager) error {
	if err := ps.FlushPendingTxnsLocked(); err != nil {
		if vfs.IsResourceShortage(err) {
			return nil
		}
		return err
	}
	err := p.TakeSnapshot()
	if vfs.IsResourceShortage(err) {
		return p.RemoveSnapshot(p.EndOffset())
	}
	return err
}

// RebuildSnapshotLocked writes the producer snapshot at offset, from an earlier one and the batches between the two. The
// write is atomic, because offset may lie below the recovery point, where no flush and no start would complete it.
func (ps *Producers) RebuildSnapshotLocked(producers *producer.StateManager, offset int64) error {
	past := ps.NewState()
	past.SetSnapshots(slices.DeleteFunc(producers.Snapshots(), func(at int64) bool { return at >= offset }))
	reloadErr := ps.ReloadLocked(past, offset)
	flushErr := ps.FlushPendingTxnsLocked()
	if err := cmp.Or(reloadErr, flushErr); err != nil {
		return err
	}
	return producers.RewriteSnapshot(past)
}

// PruneMidSegmentSnapshots removes the snapshots that are not at the base offset of a segment, except for the two newest of them.
func PruneMidSegmentSnapshots(p *producer.StateManager, segments segment.List) error {
	mid := slices.DeleteFunc(p.Snapshots(), segments.HasBase)
	old := mid[:max(0, len(mid)-2)]
	return p.RemoveSnapshots(func(offset int64) bool { return slices.Contains(old, offset) })
}

// RemoveStraySnapshots deletes the snapshots that are not at a segment's base offset. It keeps the newest of them if it
// lies in the last segment, because a clean shutdown writes its snapshot there.
func RemoveStraySnapshots(m *producer.StateManager, segments segment.List) error {
	newest, _ := m.LatestSnapshot()
	return m.RemoveSnapshots(func(offset int64) bool {
		return !segments.HasBase(offset) && (offset != newest || offset < segments.Active().BaseOffset)
	})
}

// AppendAbortedTxn implements [producer.AbortedTxnAppender]: it writes to the transaction index of the active segment.
func (ps *Producers) AppendAbortedTxn(t index.AbortedTxn) error {
	return txnAppender{ps, ps.files.Segments().Active()}.AppendAbortedTxn(t)
}

// txnAppender adds aborted transactions to a segment's transaction index. The index is created with its first entry.
type txnAppender struct {
	ps      *Producers
	segment *segment.Segment
}

// AppendAbortedTxn implements [producer.AbortedTxnAppender]. When it is called, the abort marker is already in the log, so the index entry must
// not be lost: read_committed consumers would get the aborted records. If the entry cannot be written for lack of disk space, memory or
// file descriptors, it is kept in memory and written later.
func (a txnAppender) AppendAbortedTxn(t index.AbortedTxn) error {
	x := a.segment.TxnIndex.Load()
	if x == nil {
		x = index.OpenTxn(a.ps.files.FS, a.segment.Path(a.ps.files.Dir(), segment.TxnIndexSuffix))
		defer a.ps.files.NameChanges.Add(1) // deferred, so that the change is counted only after x.Append has created the file
	}
	err := x.Append(t)
	if vfs.IsResourceShortage(err) {
		x.AddPending(t)
		a.ps.markPendingTxnsLocked(err)
		err = nil
	}
	if err == nil {
		a.segment.TxnIndex.Store(x)
	}
	return err
}

// missingTxnAppender appends aborted transactions to a transaction index, and compares those that it already contains. After a crash,
// the newest entries have no stored checksum, so nothing else would notice their damage.
type missingTxnAppender struct {
	to     txnAppender
	known  bool
	listed []index.AbortedTxn
	last   int64
}

// AppendAbortedTxn implements [producer.AbortedTxnAppender].
func (a *missingTxnAppender) AppendAbortedTxn(t index.AbortedTxn) (err error) {
	x := a.to.segment.TxnIndex.Load()
	if !a.known {
		a.known, a.last = true, -1
		if x != nil {
			a.listed, err = x.All()
		}
		if errors.Is(err, index.ErrCorruptTxnIndex) {
			x.MarkCorrupt() // its next reader rebuilds it
		} else if err != nil {
			return err
		} else if n := len(a.listed); n > 0 {
			a.last = a.listed[n-1].LastOffset
		}
	}
	// A replay that has passed a hole or compacted batches knows less than the index.
	isComparable := a.to.ps.files.KnownDamage() == nil && t.LastOffset >= a.to.ps.files.DenseOffset()
	if t.LastOffset <= a.last && isComparable && !isListed(a.listed, t) {
		x.MarkCorrupt()
	}
	if t.LastOffset <= a.last {
		return nil
	}
	a.last = t.LastOffset
	return a.to.AppendAbortedTxn(t)
}

// isListed reports whether the entries of a transaction index have t. A last stable offset that is too low is harmless.
func isListed(entries []index.AbortedTxn, t index.AbortedTxn) bool {
	i, found := slices.BinarySearchFunc(entries, t.LastOffset, func(e index.AbortedTxn, marker int64) int { return cmp.Compare(e.LastOffset, marker) })
	return found && entries[i].ProducerID == t.ProducerID && entries[i].FirstOffset == t.FirstOffset &&
		min(entries[i].LastStableOffset, t.LastOffset+1) <= t.LastStableOffset
}

// markPendingTxnsLocked records that a transaction index lacks entries, because of err. They are kept in memory until they can be written.
// The log stays in service, but until then its recovery point does not rise, and no producer snapshot is taken.
func (ps *Producers) markPendingTxnsLocked(err error) {
	dir := ps.files.DataDir
	if vfs.IsDiskFull(err) {
		dir.MarkFull(err) // rejects appends, so that few entries accumulate in memory
	}
	if !ps.HasPendingTxns.Load() {
		ps.HasPendingTxns.Store(true)
		dir.RetryLater(ps.retryPendingTxns)
	}
}

func (ps *Producers) retryPendingTxns() {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	// A log that waits to finish an operation is only offline for now.
	if failure := ps.files.Failure.Load(); ps.files.Closed.Load() || ps.files.DataDir.Err() != nil || (failure != nil && !failure.Temporary) {
		return
	}
	if err := ps.FlushPendingTxnsLocked(); err != nil {
		_ = ps.files.Fail("write aborted transactions", err)
		ps.files.DataDir.RetryLater(ps.retryPendingTxns)
	}
}

// FlushPendingTxnsLocked writes the transaction index entries that are so far only in memory.
func (ps *Producers) FlushPendingTxnsLocked() error {
	if !ps.HasPendingTxns.Load() {
		return nil
	}
	for _, s := range ps.files.Segments() {
		if x := s.TxnIndex.Load(); x != nil {
			if err := x.FlushPending(); err != nil {
				return err
			}
		}
	}
	ps.HasPendingTxns.Store(false)
	ps.files.NameChanges.Add(1)
	ps.files.DataDir.RecheckSpaceIfFull()
	return nil
}
