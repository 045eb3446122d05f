package tiering

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// checksPerPass bounds how long checks hold back merges.
const checksPerPass = 100

// rewrite is a change that replaces objects by new ones with the same records: a merge, a new manifest, or a repair.
//
// The old objects may be the only copy of their records, and a store can lose an object in the first minutes. So the
// leader keeps the change for VerifyDelay, reads the new objects again, and only then commits it. If the leader
// changes in between, the new objects are garbage.
//
// A partition has at most one. It gets no check and no other rewrite until that one has ended.
type rewrite struct {
	change  metadata.RemoteLogChange
	written []*metadata.RemoteObject // the new objects that have yet to be read again, also those inside manifests
	since   time.Time                // the end of the uploads
}

// MaintainOnce makes one pass over the remote logs of the partitions that this broker leads. It keeps them short, and
// compares some with the store. It reports whether more is due at once.
func (m *Manager) MaintainOnce(ctx context.Context) (more bool, err error) {
	image, s := m.image.Load(), m.opts.Settings()
	// Each partition gets at most one kind of work, which is chosen without a request. So an idle pass costs none.
	var toCommit, toCheck, toRewrite []ledPartition
	for _, p := range m.ledPartitions(allTopics) {
		remote := image.RemoteLog(p.id)
		switch {
		case p.pending != nil:
			if m.hasPassed(s.VerifyDelay, p.pending.since) {
				toCommit = append(toCommit, p)
			}
		case m.isCheckDue(p, &remote, image.BucketOwnership()):
			toCheck = append(toCheck, p)
		case m.isRewriteDue(p):
			toRewrite = append(toRewrite, p)
		}
	}
	if len(toCommit)+len(toCheck)+len(toRewrite) == 0 {
		return false, nil
	}
	if err := m.checkOwnership(ctx); err != nil {
		return false, unlessIntended(err)
	}
	commitErr := m.forEach(toCommit, s.CopyThreads, func(p ledPartition) error { return m.commitRewrite(ctx, p) })
	rewriteErr := m.forEach(toRewrite, s.CopyThreads, func(p ledPartition) error { return m.beginRewrite(ctx, p) })

	// A check holds the list of a partition's objects, so one runs at a time.
	shuffle(toCheck, m.opts.Rand())
	more = len(toCheck) > checksPerPass
	c := checker{m: m}
	checkErr := m.forEach(toCheck[:min(len(toCheck), checksPerPass)], 1, func(p ledPartition) error {
		err := c.check(ctx, p)
		if p.pending == nil && m.isRewriteDue(p) { // a partition with a loss may be checked in each pass
			rewriteErr := m.beginRewrite(ctx, p)
			err = cmp.Or(err, rewriteErr)
		}
		return err
	})
	// A check that has failed stays due, so the next pass must not follow without a pause.
	return more && checkErr == nil, cmp.Or(checkErr, commitErr, rewriteErr)
}

func (m *Manager) isRewriteDue(p ledPartition) bool {
	remote := m.image.Load().RemoteLog(p.id)
	return !planRewrite(remote.Objects, mergeLimitsOf(p.log.Config(), &remote)).isEmpty()
}

// beginRewrite uploads the merged segments and the manifests that are due.
func (m *Manager) beginRewrite(ctx context.Context, p ledPartition) error {
	u, err := m.newUploader(ctx, p.id)
	if err != nil {
		return err
	}
	remote := m.image.Load().RemoteLog(p.id)
	merge := func(parts []*metadata.RemoteObject) ([]*metadata.RemoteObject, error) {
		return u.merge(ctx, p, &remote, parts)
	}
	next, err := u.executeRewrite(ctx, planRewrite(remote.Objects, mergeLimitsOf(p.log.Config(), &remote)), merge)
	if err == nil {
		m.holdRewrite(p, &remote, next, u)
	}
	return err
}

// holdRewrite makes it the partition's pending rewrite to give its remote log the entries next.
// If they do not differ from the present ones, nothing becomes pending.
func (m *Manager) holdRewrite(p ledPartition, remote *metadata.RemoteLog, next []*metadata.RemoteObject, u *uploader) {
	if change := p.changeTo(remote, next); len(change.Objects) > 0 {
		p.pending = &rewrite{change: change, written: u.written, since: m.opts.Now()}
	}
}

// mergeFunc returns the segments that take the place of parts.
type mergeFunc func(parts []*metadata.RemoteObject) ([]*metadata.RemoteObject, error)

// executeRewrite uploads what a plan needs, and returns the new entries of the remote log.
// Nothing is committed here, so after an error all that it has uploaded is garbage.
func (u *uploader) executeRewrite(ctx context.Context, plan rewritePlan, merge mergeFunc) (
	_ []*metadata.RemoteObject, err error) {
	var folded, kept []*metadata.RemoteObject
	for i, segments := range plan.groups {
		if len(segments) > 1 {
			if segments, err = merge(segments); err != nil {
				return nil, err
			}
		}
		if i < plan.folded {
			folded = append(folded, segments...)
		} else {
			kept = append(kept, segments...)
		}
	}
	roots := plan.roots
	if len(roots) > maxRoots {
		if roots, err = u.joinRoots(ctx, roots); err != nil {
			return nil, err
		}
	}
	if len(folded) > 0 {
		if roots, err = u.fold(ctx, roots, folded, 1); err != nil {
			return nil, err
		}
	}
	return slices.Concat(roots, kept), nil
}

// joinRoots gives many roots a common manifest. If the first is higher than all others, it is such a manifest from an
// earlier time, and stays a root. So the height grows only slowly.
func (u *uploader) joinRoots(ctx context.Context, roots []*metadata.RemoteObject) ([]*metadata.RemoteObject, error) {
	highest := slices.MaxFunc(roots[1:], compareHeights)
	if roots[0].Height > highest.Height {
		return u.fold(ctx, roots[:1], roots[1:], highest.Height+1)
	}
	return u.fold(ctx, nil, roots, highest.Height+1)
}

func compareHeights(a, b *metadata.RemoteObject) int { return cmp.Compare(a.Height, b.Height) }

// merge is a mergeFunc. It reads the local log if that has the same batches, which saves a request for each part.
// A backup is always merged in the store, because the cleaner may have changed its log.
//
// If the store has lost one of the parts, all stay as they are and the partition gets a check.
func (u *uploader) merge(ctx context.Context, p ledPartition, remote *metadata.RemoteLog,
	parts []*metadata.RemoteObject) (merged []*metadata.RemoteObject, err error) {
	from, to := max(parts[0].BaseOffset, remote.StartOffset), parts[len(parts)-1].EndOffset
	isLocal := remote.Backup == nil && from >= p.log.LocalStartOffset()
	if isLocal {
		merged, err = u.uploadAgain(ctx, p.log, from, to, math.MaxInt)
	}
	// The log fails with OFFSET_OUT_OF_RANGE if the records have just left the disk, or are not yet known to be stable.
	if !isLocal || errors.Is(err, protocol.ErrOffsetOutOfRange) {
		var o *metadata.RemoteObject
		o, err = u.mergeInStore(ctx, sliceObjects(parts, from, to))
		endsEarly := err == nil && (o == nil || o.EndOffset != to)
		if isLoss(err) || endsEarly {
			p.needsCheck.Store(true)
			return parts, nil
		}
		merged = append(merged, o)
	}
	if err != nil {
		return nil, err
	}
	// Batches without a timestamp keep the time of their first upload.
	var all metadata.RemoteObject
	summarizeChildren(&all, parts)
	for _, o := range merged {
		o.OldestMs, o.NewestMs = all.OldestMs, all.NewestMs
	}
	return merged, nil
}

// commitRewrite ends the pending rewrite of a partition, unless the store does not respond.
// The next pass then goes on with the objects that are left. If the store has lost one, or keeps failing to serve it,
// the rewrite is given up, and the old objects stay in the remote log.
func (m *Manager) commitRewrite(ctx context.Context, p ledPartition) error {
	s, err := m.partitionStore(m.image.Load(), p.id)
	if err != nil {
		return err
	}
	r := p.pending
	for len(r.written) > 0 {
		err := m.verifyObject(ctx, s, new(metadata.RemoteLog), r.written[0])
		keepsFailing := err != nil && m.hasPassed(m.opts.Settings().CheckInterval, r.since)
		if isLoss(err) || keepsFailing {
			p.pending = nil
		}
		if err != nil {
			return err
		}
		r.written = r.written[1:]
	}
	// The change is sent only once. Whatever becomes of it, the next pass plans from the remote log as it is then.
	p.pending = nil
	return m.commit(ctx, r.change)
}
