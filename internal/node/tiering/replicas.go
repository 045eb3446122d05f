package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A leader's local start is no proof for another replica. The leader may have looked into the store days ago, or not at
// all if it was elected with a short log. So each broker looks for itself before it deletes these records:
//
//   - those of a follower that lie below the local start of its leader
//   - those that a log has set aside, when it had to begin again at a higher offset
//
// The proof is that of local_files.go. A follower keeps what the store has lost, and uploads it if it becomes the
// leader.
//
// The proof is about offsets, and compares no records: where a replica differs from the remote log, the remote log is
// right. An accepted loss counts as proof, so it also ends the copy that a follower has kept.

// spareRange is local records of a partition that replication no longer needs.
// It lives for one pass. One goroutine of inParallel writes its result, which is read after all of them have ended.
type spareRange struct {
	id       metadata.PartitionID
	from, to int64
	// Exactly one of these is set.
	follower *log.Log
	aside    *log.OldLog

	// Set by verifySpareRange: the store has the offsets below seen, and err stopped the verification there.
	seen int64
	err  error
}

// FreeDiskOnce makes one pass over the records that followers and restarted logs no longer need, and deletes those
// that the store has. It reports whether more is due at once.
func (m *Manager) FreeDiskOnce(ctx context.Context) (more bool, err error) {
	settled := m.settledEnds(&m.spareSettling)
	err = m.saveUntieredAsides()
	spare := m.spareRanges()
	if slices.ContainsFunc(spare, func(r *spareRange) bool { return r.isDue(settled) }) {
		if err := m.checkOwnership(ctx); err != nil { // otherwise each pass would download in vain
			return false, unlessIntended(err)
		}
	}
	shuffle(spare, m.opts.Rand())
	for some := range slices.Chunk(spare, partitionsPerProof) {
		// A loss is no failure here, so that lost objects of some partitions do not hold back the others.
		readErr := inParallel(some, forSmallRequests(m.opts.Settings().CopyThreads), func(r *spareRange) error {
			m.verifySpareRange(ctx, r, settled)
			if isLoss(r.err) {
				return nil
			}
			return r.err
		})
		err = cmp.Or(err, readErr)
		// Without a result the ownership is not checked, so ranges that wait to settle cost no request.
		if !slices.ContainsFunc(some, (*spareRange).hasResult) {
			continue
		}
		// As for a leader, the ownership is checked after the reads and before the deletion.
		if err := m.checkOwnership(ctx); err != nil {
			return false, unlessIntended(err)
		}
		if m.image.Load().BucketOwnership().Generation != settled.generation {
			return false, err
		}
		hasMore, freeErr := m.deleteVerifiedRanges(some, settled.generation)
		more = more || hasMore
		err = cmp.Or(err, freeErr)
	}
	snapshotErr := m.snapshotIfDeletionWaits(ctx, &m.spareSettling, func(present *remoteEnds) bool {
		waits := func(r *spareRange) bool { return r.endIn(present) > max(r.from, r.endIn(settled)) }
		return slices.ContainsFunc(spare, waits)
	})
	snapshotErr = unlessIntended(snapshotErr)
	return more, cmp.Or(err, snapshotErr)
}

// spareRanges returns the ranges of all directories that were set aside, and of the followers of tiered partitions. It
// first lets the followers apply retention, which needs no store. A follower's range ends at or below its high
// watermark.
func (m *Manager) spareRanges() (spare []*spareRange) {
	asides := m.opts.Logs.Asides()
	maps.DeleteFunc(m.asideMarks, func(aside log.OldLog, _ downloadMark) bool { return !slices.Contains(asides, aside) })
	for _, aside := range asides {
		r := &spareRange{id: partitionOf(aside), from: aside.StartOffset, to: aside.EndOffset, aside: &aside, seen: aside.StartOffset}
		spare = append(spare, r)
	}
	var starts []log.StartChange
	for l := range m.opts.Logs.Logs() {
		unneeded, deleted := l.UnneededByFollower()
		isTieredFollower := unneeded != 0 && l.Err() == nil && m.remoteLog(idOf(l)).Exists
		if !isTieredFollower {
			continue
		}
		from := max(l.LocalStartOffset(), deleted)
		if deleted > l.LocalStartOffset() {
			starts = append(starts, log.StartChange{Log: l, Offset: deleted})
		}
		if unneeded > from {
			spare = append(spare, &spareRange{id: idOf(l), from: from, to: unneeded, follower: l, seen: from})
		}
	}
	log.RaiseLocalStartOffsets(starts)
	return spare
}

// endIn returns the end of that part of the range which the remote log covers.
func (r *spareRange) endIn(ends *remoteEnds) int64 { return min(r.to, ends.next[r.id]) }

// isDue reports whether enough of a range has settled. A directory is deleted as a whole, so it waits until all of it has.
func (r *spareRange) isDue(settled *remoteEnds) bool {
	to := r.endIn(settled)
	return to == r.to || (r.follower != nil && to > r.from)
}

// verifySpareRange looks for the settled part of a range in the store. The download of a large directory takes several passes, so
// that followers do not wait for it. The last of them reads the indexes of all parts again.
func (m *Manager) verifySpareRange(ctx context.Context, r *spareRange, settled *remoteEnds) {
	if r.isDue(settled) {
		from, to := r.from, r.endIn(settled)
		if r.aside != nil {
			from = max(from, m.asideMarks[*r.aside].offsetIn(settled.generation))
		}
		r.seen, r.err = m.verifyRemoteSegments(ctx, r.id, from, to, m.verifyObject, func(int64) bool { return true })
		if from > r.from && r.seen >= to {
			r.seen, r.err = m.verifyRemoteSegments(ctx, r.id, r.from, to, verifyLastFrame, func(int64) bool { return false })
		}
		r.seen = min(r.seen, to)
	}
	// The leader has found a gap after the last object. The operator must learn of this copy before giving the gap up.
	isOnlyHere := func(lost metadata.OffsetRange) bool { return lost.From < r.to && r.seen < min(lost.To, r.to) }
	if r.err == nil && slices.ContainsFunc(m.remoteLog(r.id).Lost, isOnlyHere) {
		r.err = objectstore.ErrNotFound
	}
}

// hasResult reports whether deleteVerifiedRanges has something to do or to report for a range.
func (r *spareRange) hasResult() bool { return r.seen > r.from || isLoss(r.err) }

// deleteVerifiedRanges deletes what the store was seen to have. The caller has checked the ownership since.
func (m *Manager) deleteVerifiedRanges(ranges []*spareRange, generation int32) (more bool, err error) {
	var starts []log.StartChange
	for _, r := range ranges {
		if r.aside != nil {
			if r.seen > max(r.from, m.asideMarks[*r.aside].offsetIn(generation)) {
				m.asideMarks[*r.aside] = downloadMark{generation, r.seen}
				more = more || (r.err == nil && r.seen < r.to)
			}
			asideErr := m.settleAside(r)
			err = cmp.Or(err, asideErr)
			continue
		}
		// A truncation may have lowered the high watermark during the look.
		if seen := min(r.seen, r.follower.HighWatermark()); seen > r.from {
			starts = append(starts, log.StartChange{Log: r.follower, Offset: seen})
			if r.err == nil && seen < r.to {
				more = true
			}
		}
		if err == nil && isLoss(r.err) {
			err = fmt.Errorf("%s: %w", partitionPrefix(r.id), errOnlyCopy)
		}
	}
	log.RaiseLocalStartOffsets(starts) // a log reports a disk that fails
	// A start offset that could not be raised is no progress, and the next pass must not follow without a pause.
	return more && !slices.ContainsFunc(starts, func(c log.StartChange) bool { return c.Err != nil }), err
}

// errOnlyCopy fails the task, so that an incident names this broker before an operator accepts the loss.
var errOnlyCopy = errors.New("this follower has records that the object store has lost; " +
	"it uploads them if it becomes the leader")

// settleAside deletes a directory, or leaves it to the operator if the store has lost some of its records.
// In any other case the directory waits for the next pass. Its name has the range, so it also waits across a restart.
func (m *Manager) settleAside(r *spareRange) error {
	switch {
	case r.seen >= r.to:
		return m.opts.Logs.DeleteAside(*r.aside)
	case isLoss(r.err):
		return m.saveAside(*r.aside)
	}
	return nil
}

// saveUntieredAsides leaves those directories to the operator whose partition has no remote log any more, so that no
// proof can come.
func (m *Manager) saveUntieredAsides() error {
	for _, aside := range m.opts.Logs.Asides() {
		if m.remoteLog(partitionOf(aside)).Exists {
			continue
		}
		if err := m.saveAside(aside); err != nil {
			return err
		}
	}
	return nil
}

// saveAside turns a directory into a saved tail. This package never looks at it again, and uploads nothing from it.
func (m *Manager) saveAside(aside log.OldLog) error {
	path, err := m.opts.Logs.SaveAside(aside)
	if err == nil {
		m.opts.Logger.Error("the object store lacks records that a replica has given up, so their files are kept",
			"offset", aside.StartOffset, "end", aside.EndOffset, "savedTo", path)
	}
	return err
}

func partitionOf(aside log.OldLog) metadata.PartitionID {
	return metadata.PartitionID{TopicID: aside.TopicID, Partition: aside.Partition}
}
