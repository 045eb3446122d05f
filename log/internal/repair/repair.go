package repair

import (
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// A repair replaces a damaged range of offsets with the batches of a source: another replica, or the object store. It has these steps:
//
//  1. It copies the batches into a temporary file, and checks that they are intact and from this log's history (repair_copy.go).
//  2. It finds the bytes that they replace (repair_cut.go), and fits the copy to the compaction around them (repair_compaction.go).
//  3. If the copy is what those bytes once were, it overwrites them in place. Otherwise it writes new segments (repair_install.go).
//  4. It corrects the transaction indexes and the producer state (repair_producers.go).
//  5. It takes the range off the list of damage.
//
// Appends go on during all steps. The list of damage is on the disk, so a repair that a crash has interrupted is done again.
// docs/decisions/0020-repair.md has the reasons.

// CopyReader returns what a source has of some offsets.
type CopyReader func(wanted segment.OffsetRange) (Copy, error)

// NoCopyError says that a source has responded, but cannot replace the whole range.
type NoCopyError struct {
	Reason string
	// Part is a part of the range that the source may be able to replace. It is empty if there is none.
	Part segment.OffsetRange
	// HasRecords says that the source has the range, although its copy cannot be used yet. So the records are not lost.
	HasRecords bool
	// HasLastResort says that [replica.Log.RepairAsLastResort] may succeed with this source.
	HasLastResort bool
}

func (e *NoCopyError) Error() string { return e.Reason }

// ErrRepairOutdated says that the log or the source has changed during a repair, which has to begin again with the present [replica.Log.Damage].
var ErrRepairOutdated = errors.New("the log has changed during the repair")

// ErrTxnUndecided says that a repair has installed its copy, but that some of the offsets stay listed as damaged. They belong to a
// transaction whose marker may be in other damage, so the repair has to be repeated when that damage has ended.
var ErrTxnUndecided = errors.New("the records are repaired, but their transaction may end in other damaged records")

// Repair replaces the damaged offsets with the batches that read returns. If it succeeds, they are on the disk and are served. The error
// is one of read, a [NoCopyError], [ErrRepairOutdated], [ErrTxnUndecided], or one of the disk.
func (l *Target) Repair(damaged segment.OffsetRange, read CopyReader) error {
	return l.repair(damaged, read, nil)
}

// RepairAsLastResort is [replica.Log.Repair] for offsets for which it has failed with each source, although all have responded. Replicas that are
// damaged in different places could otherwise wait for each other for ever. others are the remaining sources. It differs in two ways:
//
//   - It needs no intact source behind the range; see repair_prune.go.
//   - It believes a single gap in a topic that is not compacted now; see [replacement.checkGaps].
func (l *Target) RepairAsLastResort(damaged segment.OffsetRange, read CopyReader, others []CopyReader) error {
	return l.repair(damaged, read, append([]CopyReader{read}, others...))
}

func (l *Target) repair(damaged segment.OffsetRange, read CopyReader, allSources []CopyReader) error {
	defer l.begin()()
	// The repair keeps the entries of the transaction indexes, so a damaged index is rebuilt first.
	if err := l.RebuildDamagedTxnIndexes(); errors.Is(err, segment.ErrGone) {
		return ErrRepairOutdated
	} else if err != nil {
		return err
	}
	for wanted := damaged; ; {
		r, err := l.NewReplacement(wanted, read)
		if err != nil {
			return err
		}
		r.allSources, r.isWidened = allSources, wanted != damaged
		from, err := r.copyAndInstall()
		r.Discard()
		var noCopy *NoCopyError
		switch {
		case errors.As(err, &noCopy) && r.isWidened:
			return &NoCopyError{Reason: "it is compacted differently, so more offsets must be copied, but " + noCopy.Reason,
				HasRecords: true, HasLastResort: true}
		case errors.Is(err, segment.ErrGone):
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
	if err := r.CopyUpTo(r.to, false); err != nil {
		return 0, err
	}
	if err := r.verifyNeighbors(); err != nil {
		return 0, err
	}
	extents, err := r.findExtents()
	if err != nil {
		return 0, err
	}
	isOriginal, err := r.isOriginalOf(extents)
	if err != nil {
		return 0, err
	}
	if !isOriginal {
		if from, err := r.reconcileCompaction(extents); err != nil || from < r.from {
			return from, err
		}
	}
	if r.size == 0 && slices.ContainsFunc(extents, r.leavesBadBytes) {
		// No batch would separate the repaired offsets from the bad bytes that stay, so they would count as damaged again.
		r.isWidened = false
		return 0, &NoCopyError{Reason: "it has only a gap of the damaged offsets"}
	}
	// A start reads the end of a log to rebuild the producer state, and had to do so without the damaged batches.
	unreplayed := l.Producers.Unreplayed.Load()
	wasPassed := unreplayed != nil && unreplayed.From < r.to && r.from < unreplayed.To
	mayMislead := !isOriginal || wasPassed || slices.ContainsFunc(l.Files.Damage(), func(d segment.Damage) bool {
		return d.From < r.to && d.To > r.from && (d.MayLackAborts || !d.Found.After(l.Files.RunningSince))
	})
	err = errNeedsNewFile
	if isOriginal && r.isInTimeIndex(extents[0].segment) {
		err = r.overwrite(extents[0])
	}
	if errors.Is(err, errNeedsNewFile) {
		err = r.RewriteSegments()
	}
	if err != nil {
		return 0, err
	}
	// If the segment had the copy already, an earlier attempt may have installed it in the place of other batches, and then failed.
	mayMislead = mayMislead || (!extents[0].hasBadBytes && !r.hasChangedBytes)
	l.Files.Logger.Info("repaired damaged records with a good copy", "partition", l.Files.Partition,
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
		if err := l.Host.ClearIntact(segment.OffsetRange{From: r.from, To: r.to}); err != nil {
			return err
		}
	}
	settled := r.to
	if r.hasProducers || l.Producers.Seen.Load() || r.gapCount > 0 {
		var err error
		if settled, err = r.correctProducers(mayMislead); err != nil {
			return err
		}
	}
	if !mayMislead {
		return nil
	}
	if err := l.Host.ClearIntact(segment.OffsetRange{From: r.from, To: settled}); err != nil || settled == r.to {
		return err
	}
	return ErrTxnUndecided
}

// ReleaseIntact takes offsets off the list of damage whose batches have turned out to be intact. The caller holds RepairMu.
//
// The batches may be those of a repair that a crash has interrupted before it corrected the transaction indexes. Without the replay,
// consumers would take its aborted records for committed ones.
func (l *Target) ReleaseIntact(intact segment.OffsetRange) error {
	r, err := l.NewReplacement(intact, nil)
	if err != nil {
		return err
	}
	settled, err := r.correctProducers(true)
	if err == nil {
		err = l.Host.ClearIntact(segment.OffsetRange{From: intact.From, To: settled})
	}
	if err == nil && settled < intact.To {
		return ErrTxnUndecided
	}
	return err
}
