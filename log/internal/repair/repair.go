package repair

import (
	"cmp"
	"errors"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// Target is a log as a repair sees it.
type Target struct {
	Files     *segment.Set
	Producers *replay.Producers
	Disk      *durable.State
	Host      Host
	Cleaner   *cleaner.Cleaner // nil if compaction is off
	RepairMu  *sync.Mutex      // held by a repair, and while a loss is accepted; it is taken before the log's lock
}

// Host is what a repair needs of a log beside its files.
type Host interface {
	// RollAtEndLocked ends the appends to the active segment.
	RollAtEndLocked() error
	// OnProducersReplacedLocked is called when the producer state has changed without an append.
	OnProducersReplacedLocked()
	CompactionBounds() datadir.CompactionBounds
	Cleanable() cleaner.Log
	// CollectAborted searches the transaction indexes of segments for the offsets [from, to), and rebuilds a damaged one.
	CollectAborted(segments segment.List, from, to int64) ([]index.AbortedTxn, error)
	// ClearIntact takes offsets off the list of damage, and has the transaction indexes rebuilt that were made without them.
	ClearIntact(segment.OffsetRange) error
	// Verify reads the offsets [from, to), and stops at damage with a [segment.DamageError].
	Verify(from, to int64) error
}

// begin keeps other repairs and the cleaner out until the returned function is called.
func (l *Target) begin() (end func()) {
	l.RepairMu.Lock()
	resume := l.Cleaner.PauseFor(l.Files.Partition)
	return func() {
		resume()
		l.RepairMu.Unlock()
	}
}

// CopyReader returns what a source has of some offsets.
type CopyReader func(wanted segment.OffsetRange) (Copy, error)

// NoCopyError says that a source has responded, but cannot replace the whole range.
type NoCopyError struct {
	Reason string
	// Part is a part of the range that the source may be able to replace. It is empty if there is none.
	Part segment.OffsetRange
	// HasRecords says that the source has the range, although its copy cannot be used yet. So the records are not lost.
	HasRecords bool
	// HasLastResort says that [Target.RepairAsLastResort] may succeed with this source.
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

// RepairAsLastResort is [Target.Repair] for offsets for which it has failed with each source, although all have responded. Replicas that are
// damaged in different places could otherwise wait for each other for ever. others are the remaining sources. It differs in two ways:
//
//   - It needs no intact source behind the range; see [replacement.prune].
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
		noCopy, isNoCopy := errors.AsType[*NoCopyError](err)
		switch {
		case isNoCopy && r.isWidened:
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
	mayMislead := !isOriginal || r.wasSkippedByReplay() || slices.ContainsFunc(r.Files.Damage(), func(d segment.Damage) bool {
		return d.From < r.to && d.To > r.from && (d.MayLackAborts || !d.Found.After(r.Files.RunningSince))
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
	r.Files.Logger.Info("repaired damaged records with a good copy", "partition", r.Files.Partition,
		"firstOffset", r.from, "lastOffset", r.to-1, "bytes", r.size)
	return r.from, r.release(mayMislead)
}

// release corrects what the log has derived from the damaged batches, and lets readers go on.
//
// The correction reads a whole segment, which can take seconds. Readers wait for it only if mayMislead says that the transaction indexes
// may not fit the batches: a reader could then get aborted records. In all other cases it is a check, which is expected to find nothing.
func (r *replacement) release(mayMislead bool) error {
	if !mayMislead {
		if err := r.Host.ClearIntact(r.offsets()); err != nil {
			return err
		}
	}
	settled := r.to
	if r.hasProducers || r.Producers.Seen.Load() || r.gapCount > 0 {
		var err error
		if settled, err = r.correctProducers(mayMislead); err != nil {
			return err
		}
	}
	if !mayMislead {
		return nil
	}
	if err := r.Host.ClearIntact(segment.OffsetRange{From: r.from, To: settled}); err != nil || settled == r.to {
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
	if err == nil {
		err = l.RebuildDamagedTxnIndexes() // as before a repair
	}
	if err == nil {
		err = r.dropStrayBytes()
	}
	if err != nil {
		return err
	}
	r.hasProducers = true // the batches have not been read, so they may
	return r.release(true)
}

// dropStrayBytes writes intact offsets anew from their own batches, if bad bytes lie between them. A partial repair keeps such bytes for the
// rest of the damage. No later repair would remove them, and Apache Kafka would cut the log off there.
func (r *replacement) dropStrayBytes() error {
	extents, err := r.findExtents()
	if err != nil || !slices.ContainsFunc(extents, func(c extent) bool { return c.hasStrayBytes }) {
		return err
	}
	defer r.Cleaner.PauseFor(r.Files.Partition)()
	defer r.Discard()
	for _, c := range extents {
		walk, err := r.Files.WalkIntactBatches(c.segment, r.from-1, segment.OffsetRange{})
		if err != nil {
			return err
		}
		for err == nil && walk.Next() && walk.Header.BaseOffset < r.to {
			if h, full, _ := segment.ParseFullHeader(walk.Batch, 0); h.LastOffset >= r.from { // the walk has parsed it already
				r.countBatch(&h, &full, walk.Batch)
				err = r.write(walk.Batch)
			}
		}
		walk.Close()
		if err = cmp.Or(err, walk.Err); err != nil {
			return err
		}
	}
	r.to = max(r.to, r.next)
	return r.RewriteSegments()
}
