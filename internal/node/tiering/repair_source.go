package tiering

import (
	"context"
	"slices"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// ReadCopy implements [log.Remote]. It returns the batches of one block, which are stored as the leader's log had them.
//
// It does not go through the caches, which report each failure as the same error. A repair has to distinguish a store that has lost the
// records from one that cannot be read now, because an operator may give up the records only in the first case.
func (m *Manager) ReadCopy(ctx context.Context, l *log.Log, wanted log.OffsetRange) (log.Copy, error) {
	image := m.image.Load()
	remote := image.RemoteLog(idOf(l))
	// A restore lowers committed offsets in the log, and not in the backup from which it has filled that log.
	wasLowered := remote.Backup != nil && hasPositions(l.Partition().Topic) && remote.Backup.Generation != image.BucketOwnership().Generation
	if wasLowered || max(wanted.From, remote.StartOffset) >= wanted.To || len(remote.ObjectsIn(wanted.From, wanted.To)) == 0 {
		return log.Copy{}, nil
	}
	if m.opts.Store == nil {
		return log.Copy{}, ErrNoStore
	}
	s, err := m.partitionStore(image, remote.PartitionID)
	if err != nil {
		return log.Copy{}, err
	}
	r := &copyReader{reader: reader{m: m, store: s, remote: &remote}, wanted: wanted}
	r.passHole(remote.StartOffset)
	c, err := r.findCopy(ctx)
	if err != nil || r.hasMetLoss {
		m.requestCheck(s.id)
	}
	return c, err
}

// copyReader is one call of [Manager.ReadCopy].
type copyReader struct {
	reader
	wanted     log.OffsetRange // From rises past the offsets that the store lacks
	passed     int64           // the store has no batch from wanted.From up to here
	hasMetLoss bool
}

// passHole notes that the store lacks the offsets up to end.
func (r *copyReader) passHole(end int64) {
	r.wanted.From = r.remote.SkipAccepted(max(r.wanted.From, end))
	r.passed = r.wanted.From
}

func (r *copyReader) findCopy(ctx context.Context) (log.Copy, error) {
	c := newCursor(r.remote, r.wanted.From)
	for o := c.next(); o != nil; o = c.next() {
		if o.BaseOffset > r.passed {
			r.passHole(o.BaseOffset)
		}
		if r.wanted.From >= r.wanted.To {
			break
		}
		if o.IsManifest() {
			// If a manifest is lost, the store may still have its segments. So that is an error, and no hole.
			if err := c.enter(ctx, r.store, o); err != nil {
				return log.Copy{}, err
			}
			continue
		}
		batches, err := r.readNextBatches(ctx, o)
		if err != nil {
			return log.Copy{}, err
		}
		if len(batches) > 0 && r.wanted.From < r.wanted.To {
			return log.CopyOfFetch(r.wanted, batches, r.endOfRun()), nil
		}
	}
	return log.Copy{}, nil
}

// endOfRun returns the offset at which the first accepted loss from wanted.From on begins, or the end of the remote log.
func (r *copyReader) endOfRun() int64 {
	if i := slices.IndexFunc(r.remote.Accepted, func(lost metadata.OffsetRange) bool { return lost.From > r.wanted.From }); i >= 0 {
		return min(r.remote.Accepted[i].From, r.remote.EndOffset())
	}
	return r.remote.EndOffset()
}

// readNextBatches returns the batches from r.passed on of the first block of a remote segment that has any.
func (r *copyReader) readNextBatches(ctx context.Context, o *metadata.RemoteObject) ([]byte, error) {
	content, err := r.store.readLastFrame(ctx, o)
	var index *segmentIndex
	if err == nil {
		index, err = parseIndex(content, o)
	}
	if err != nil {
		return nil, r.passIfLost(err, o.EndOffset)
	}
	for i, b := range index.blocks {
		end := min(b.EndOffset, o.EndOffset)
		if _, isNeeded := index.neededOffsets(i, o, r.remote); !isNeeded && end > r.passed {
			r.passHole(end)
		}
		if end <= r.passed || r.wanted.From >= r.wanted.To {
			continue
		}
		batches, err := r.store.readFrame(ctx, o, b.Pos, make([]byte, b.Size))
		r.m.Fetches.count(b.Size, err)
		if err == nil {
			batches, err = r.store.batchesOf(b, batches, nil)
		}
		if err == nil {
			batches, err = batchesBetween(batches, r.passed, o.EndOffset)
		}
		if err == nil && len(batches) > 0 {
			return batches, nil
		}
		if err := r.passIfLost(err, end); err != nil {
			return nil, err
		}
	}
	r.passed = max(r.passed, o.EndOffset)
	return nil, nil
}

// passIfLost passes the offsets up to end if err says that the store has lost them. It returns any other error.
func (r *copyReader) passIfLost(err error, end int64) error {
	if !isLoss(err) {
		return err
	}
	r.hasMetLoss = true
	r.passHole(end)
	return nil
}
