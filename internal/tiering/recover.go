package tiering

import (
	"context"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
)

// NeedsRecovery reports whether `barnabas cluster recover` has made this metadata, and it may lack copies that its store has.
func NeedsRecovery(image *metadata.Image) bool {
	return image.Bucket().Generation > 0 && image.Bucket().Recovery != image.Recovery()
}

// FinishRecovery gives recovered metadata the copies of the newest checkpoint, and begins a new generation. Each broker calls it
// before its logs get roles, and several may do so at once. It fails if the store cannot be read, and can then be called again.
//
// Invariant: no copy comes back after a broker has served, because a leader may have used its offsets again.
func (m *Manager) FinishRecovery(ctx context.Context) error {
	for image := m.image.Load(); NeedsRecovery(image); image = m.image.Load() {
		err := m.adoptCopies(ctx, image)
		if errors.Is(err, errTakenOver) {
			return nil // claims stay for good, and the background work reports this one
		}
		if err == nil {
			err = m.opts.Metadata.ChangeBucket(ctx, m.nextGeneration(image))
		}
		if err != nil && !isOvertaken(err) && NeedsRecovery(m.image.Load()) {
			return err
		}
	}
	return nil
}

func (m *Manager) adoptCopies(ctx context.Context, image *metadata.Image) error {
	if m.opts.Store == nil {
		m.opts.Logger.Warn("This broker has no object store, so the recovered cluster goes on without the copies that its metadata lacks")
		return nil
	}
	newer, err := m.readNewerImage(ctx, image)
	if newer == nil {
		return err
	}
	for l := range newer.RemoteLogs() {
		t, known := image.TopicByID(l.TopicID), image.RemoteLog(l.PartitionID)
		change, p := changeBetween(&known, l), t.Partition(l.Partition)
		switch {
		case l.IsWhole:
		case p == nil, !image.IsTiered(t.Name), t.ObjectKey == nil && slices.ContainsFunc(l.Copies, func(c *metadata.Copy) bool { return c.IsSealed }):
			m.opts.Logger.Warn("The recovered metadata is older than a tiered partition or its key, and does not get its copies back",
				"topic", newer.TopicByID(l.TopicID).Name, "partition", l.Partition)
		case change.Replaces > 0, len(change.Copies) > 0, l.StartOffset > known.StartOffset, l.VerifiedOffset > known.VerifiedOffset:
			if err := m.commit(ctx, ledPartition{id: l.PartitionID, leaderEpoch: p.LeaderEpoch}, &known, change); err != nil {
				return err
			}
		}
	}
	return nil
}

// readNewerImage returns the image of the cluster's newest checkpoint, or nil if none is newer than the recovered image.
func (m *Manager) readNewerImage(ctx context.Context, image *metadata.Image) (*metadata.Image, error) {
	b := image.Bucket()
	claims, claimsErr := listClaims(ctx, m.opts.Store)
	listed, err := listCheckpoints(ctx, m.opts.Store)
	listed = slices.DeleteFunc(listed, func(n checkpointName) bool { return !n.isOf(b) })
	switch err = errors.Join(err, claimsErr); {
	case err != nil:
		return nil, err
	case len(listed) > 0, slices.ContainsFunc(claims, func(c claim) bool { return c.isOf(b) }):
	case b.IsClaimed:
		return nil, errOtherStore
	default:
		return nil, nil
	}
	if hasRival(claims, b) {
		return nil, errTakenOver
	}
	for _, n := range slices.Backward(listed) {
		if n.revision <= b.Revision {
			continue
		}
		if c, err := readCheckpoint(ctx, m.opts.Store, m.opts.OperatorKeys, n, image.OperatorKey() != ""); err == nil {
			return c.image, nil
		} else if !isLoss(err) && !errors.Is(err, errInClear) {
			return nil, err
		}
	}
	return nil, nil
}

// changeBetween returns the change that leads from a remote log to a later state of it. It keeps the copies that both have, which the
// controller would refuse as too old.
func changeBetween(known, later *metadata.RemoteLog) metadata.RemoteLogRecord {
	replaced, added, epochs := known.CopiesFrom(later.StartOffset), later.Copies, later.Epochs
	for len(replaced) > 0 && len(added) > 0 && replaced[0].ID == added[0].ID {
		for len(epochs) > 0 && epochs[0].StartOffset < added[0].EndOffset {
			epochs = epochs[1:]
		}
		replaced, added = replaced[1:], added[1:]
	}
	if len(added) == len(later.Copies) {
		replaced = known.Copies // also the deleted ones, which a merged copy may overlap
	}
	return metadata.RemoteLogRecord{Replaces: int32(len(replaced)), Copies: added, Epochs: epochs, StartOffset: later.StartOffset, VerifiedOffset: later.VerifiedOffset}
}
