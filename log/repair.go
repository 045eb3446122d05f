package log

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// A repair replaces a damaged range of offsets with the batches of another replica, the source. It has these steps:
//
//  1. It copies the batches into a temporary file, and checks that they are intact and from this log's history (repair_copy.go).
//  2. It finds the bytes that they replace (repair_cut.go).
//  3. If the copy is what those bytes once were, it overwrites them in place. Otherwise it writes new segments (repair_install.go).
//  4. It corrects the transaction indexes and the producer state (repair_producers.go).
//  5. It takes the range off the list of damage.
//
// Appends go on during all steps. The list of damage is on the disk, so a repair that a crash has interrupted is done again.
// docs/decisions/0020-repair.md has the reasons.

// OnRepairNeeded sets a function that is called after [Log.Damage] of a log has changed. It must not block or take the log's lock.
func (m *Manager) OnRepairNeeded(notify func(*Log)) { m.onRepairNeeded.Store(&notify) }

// CopyReader returns what a source has of some offsets.
type CopyReader func(wanted OffsetRange) (Copy, error)

// NoCopyError says that a source has responded, but cannot replace the whole range.
type NoCopyError struct {
	Reason string
	// Part is a part of the range that the source may be able to replace. It is empty if there is none.
	Part OffsetRange
}

func (e *NoCopyError) Error() string { return e.Reason }

// ErrRepairOutdated says that the log or the source has changed during a repair, which has to begin again with the present [Log.Damage].
var ErrRepairOutdated = errors.New("the log has changed during the repair")

// Repair replaces the damaged offsets with the batches that read returns. If it succeeds, they are on the disk and are served. The error
// is one of read, a [NoCopyError], [ErrRepairOutdated], or one of the disk.
func (l *Log) Repair(damaged OffsetRange, read CopyReader) error {
	l.repairMu.Lock()
	defer l.repairMu.Unlock()
	defer l.manager.pauseCleaning(l.partition)()
	// The repair keeps the entries of the transaction indexes, so a damaged index is rebuilt first.
	if _, err := l.collectAborted(*l.segments.Load(), math.MaxInt64, math.MaxInt64); errors.Is(err, errSegmentGone) {
		return ErrRepairOutdated
	} else if err != nil {
		return err
	}
	for wanted := damaged; ; {
		r, err := l.newReplacement(wanted, read)
		if err != nil {
			return err
		}
		from, err := r.copyAndInstall()
		r.discard()
		var noCopy *NoCopyError
		switch {
		case errors.As(err, &noCopy) && (wanted != damaged || r.to > damaged.To):
			return &NoCopyError{Reason: "it is compacted differently, so more offsets must be copied, but " + noCopy.Reason}
		case errors.Is(err, errSegmentGone):
			return ErrRepairOutdated
		case err != nil || from >= r.from:
			return err
		}
		wanted.From = from
	}
}

// copyAndInstall repairs the replacement's range. If the copy has to begin at an earlier offset, it changes nothing, and returns that offset.
func (r *replacement) copyAndInstall() (from int64, err error) {
	l := r.log
	if err := r.copyUpTo(r.to, false); err != nil {
		return 0, err
	}
	if err := r.verifyNeighbors(); err != nil {
		return 0, err
	}
	cuts, err := r.findCuts()
	if err != nil {
		return 0, err
	}
	isOriginal, err := r.isOriginalOf(cuts)
	if err != nil {
		return 0, err
	}
	if !isOriginal {
		if from, err := r.reconcileCompaction(); err != nil || from < r.from {
			return from, err
		}
	}
	if r.size == 0 && slices.ContainsFunc(cuts, r.leavesBadBytes) {
		// No batch would separate the repaired offsets from the bad bytes that stay, so they would count as damaged again.
		return 0, &NoCopyError{Reason: "it has only a gap of the damaged offsets"}
	}
	// A start reads the end of a log to rebuild the producer state, and had to do so without the damaged batches.
	unreplayed := l.unreplayed.Load()
	wasPassed := unreplayed != nil && unreplayed.From < r.to && r.from < unreplayed.To
	mayMislead := !isOriginal || wasPassed || slices.ContainsFunc(l.Damage(), func(d Damage) bool {
		return d.From < r.to && d.To > r.from && (d.MayLackAborts || !d.Found.After(l.manager.runningSince))
	})
	if isOriginal && r.isInTimeIndex(cuts[0].segment) {
		err = r.overwrite(cuts[0])
	} else {
		err = r.rewriteSegments()
	}
	if err != nil {
		return 0, err
	}
	// If the segment had the copy already, an earlier attempt may have installed it in the place of other batches, and then failed.
	mayMislead = mayMislead || (!cuts[0].hasBadBytes && !r.hasChangedBytes)
	l.manager.opts.Logger.Info("repaired damaged records with the copy of another replica", "partition", l.partition,
		"firstOffset", r.from, "lastOffset", r.to-1, "bytes", r.size)
	return r.from, r.release(mayMislead)
}

// release corrects what the log has derived from the damaged batches, and lets readers go on.
//
// The correction reads a whole segment, which can take seconds. Readers wait for it only if mayMislead says that the transaction indexes
// may not fit the batches: a reader could then get aborted records. In all other cases it is a check, which is expected to find nothing.
func (r *replacement) release(mayMislead bool) error {
	l := r.log
	if !mayMislead {
		if err := l.clearIntact(OffsetRange{r.from, r.to}); err != nil {
			return err
		}
	}
	settled := r.to
	if r.hasProducers || l.producersSeen.Load() || r.hasGaps {
		var err error
		if settled, err = r.correctProducers(mayMislead); err != nil {
			return err
		}
	}
	if !mayMislead {
		return nil
	}
	if err := l.clearDamage(r.from, settled); err != nil || settled == r.to {
		return err
	}
	return &NoCopyError{Reason: fmt.Sprintf("the transaction that is open at offset %d may end in other damaged records", settled)}
}

// reconcileCompaction makes sure that the copy fits between the batches around it, although each replica compacts its own log. It may
// copy further offsets. If the copy has to begin at an earlier offset, it returns that offset, and otherwise r.from.
func (r *replacement) reconcileCompaction() (from int64, err error) {
	l := r.log
	own, source := l.CompactionBounds(), r.bounds
	if !r.isCompacted() {
		if r.firstGap.From < r.firstGap.To && !l.Config().Mirror {
			// Nothing but a loss explains the gap. If we copied it, we would hide the loss, and not ask the other replicas.
			return 0, r.lacksError(r.firstGap)
		}
		return r.from, nil
	}
	// This log may have removed tombstones and markers after the range. If the source still has a value that such a tombstone deletes,
	// the key would be back. If it has a batch of a transaction whose marker is gone here, that transaction would never end. So the copy
	// goes on until it includes those tombstones and markers.
	mayRevive := source.CleanBelow < own.RemovedBelow && r.size > 0
	if r.to < own.RemovedBelow && (mayRevive || len(r.openTxns) > 0) {
		if own.RemovedBelow > l.LogEndOffset() {
			return 0, errors.New("this replica has to catch up with its leader first")
		}
		if err := r.copyUpTo(own.RemovedBelow, !mayRevive); err != nil {
			return 0, err
		}
	}
	// The same can happen the other way round: the copy may lack a tombstone or a marker for a record that this log has before the range.
	// The copy then begins before those records.
	removedBelow := min(r.bounds.RemovedBelow, r.to)
	if start := l.LocalStartOffset(); r.hasGaps && removedBelow > r.from && r.from > start {
		if own.CleanBelow < removedBelow {
			return start, nil
		}
		first, err := r.firstTxnWithoutMarker()
		if err != nil || first < r.from {
			return max(first, start), err
		}
	}
	return r.from, r.inheritBounds(removedBelow)
}

// isCompacted reports whether compaction may have changed the range, here or at the source.
func (r *replacement) isCompacted() bool {
	l := r.log
	return l.Config().Compact || max(l.CompactionBounds().CleanBelow, r.bounds.CleanBelow) > max(r.from, l.LocalStartOffset())
}

// inheritBounds makes the log's bounds true for the copy, and stores them, before the copy becomes a part of the log.
func (r *replacement) inheritBounds(removedBelow int64) error {
	l := r.log
	cleanBelow := max(r.from, r.bounds.CleanBelow)
	if r.size == 0 {
		cleanBelow = math.MaxInt64
	}
	if c := l.manager.cleaner; c != nil {
		if err := c.TruncateCheckpoint(l.DataDir(), l.partition, cleanBelow); err != nil {
			return err
		}
	}
	l.mu.Lock()
	b := l.storedBounds()
	b.CleanBelow = min(b.CleanBelow, cleanBelow)
	if r.hasGaps && removedBelow > r.from {
		b.RemovedBelow = max(b.RemovedBelow, removedBelow)
	}
	l.setBounds(b)
	l.mu.Unlock()
	return l.SyncBounds()
}
