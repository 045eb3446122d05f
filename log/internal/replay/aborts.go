package replay

import (
	"cmp"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// ActiveTxnAppender adapts the producers of a log to [producer.AbortedTxnAppender]: it writes to the transaction index of the active segment.
type ActiveTxnAppender Producers

// AppendAbortedTxn implements [producer.AbortedTxnAppender].
func (a *ActiveTxnAppender) AppendAbortedTxn(t index.AbortedTxn) error {
	return txnAppender{(*Producers)(a), a.files.Segments().Active()}.AppendAbortedTxn(t)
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
