package tiering

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// SilentCheckpoints is how many metadata snapshots a cluster must have missed before it counts as stopped.
const SilentCheckpoints = 3

// rejection turns an error into one whose text reaches the operator.
func rejection(err error) error {
	if _, hasMessage := errors.AsType[*protocol.Error](err); err == nil || hasMessage {
		return err
	}
	return protocol.Errorf(protocol.ErrInvalidRequest, "%s", config.HideURLSecrets(err.Error()))
}

// readFactsForOperator is readOwnershipFacts for a command.
// It catches up first, because a command has no second try if the image was behind.
func (m *Manager) readFactsForOperator(ctx context.Context) (ownershipFacts, error) {
	if m.opts.Store == nil {
		return ownershipFacts{}, ErrNoStore
	}
	if err := m.opts.Metadata.CatchUp(ctx); err != nil {
		return ownershipFacts{}, err
	}
	return m.readOwnershipFacts(ctx)
}

// newestOfOthers returns the newest snapshot of a cluster that may compete with this one, or nil.
func newestOfOthers(f ownershipFacts) *snapshotName {
	b := f.bucket
	isOwnStore := b.State != metadata.BucketLeft && slices.Contains(f.store.owners(), ownerOf(b))
	for _, n := range f.store.snapshots {
		// In the cluster's own store, earlier generations are its past. In any other, each owner may still run.
		isOfStranger := !isOwnStore && n.owner != ownerOf(b)
		mayCompete := n.isRivalOf(ownerOf(b)) || n.isOfTwin(b) || isOfStranger
		if mayCompete {
			return &n
		}
	}
	return nil
}

// Status asks this broker's store who owns it. It changes nothing.
// The response is that of one broker. If brokers have different stores by mistake, their responses differ.
func (m *Manager) Status(ctx context.Context) adminapi.RemoteStoreStatus {
	image := m.image.Load()
	b := image.BucketOwnership()
	status := adminapi.RemoteStoreStatus{Generation: b.Generation, CheckpointMs: b.Newest.TimeMs}
	for l := range image.RemoteLogs() {
		if l.Backup != nil {
			status.BackupBytes += l.Size()
		} else {
			status.TieredBytes += l.Size()
		}
	}
	f, err := m.readFactsForOperator(ctx)
	decision := decideOwnership(f)
	switch {
	case err == nil:
		status.IsEmpty = len(f.store.owners()) == 0
		if other := newestOfOthers(f); other != nil {
			status.OtherCheckpointMs = other.timeMs
		}
	case b.State == metadata.BucketLeft:
		decision = hasLeft
	default:
		status.State, status.Text = "unknown", config.HideURLSecrets(err.Error())
		return status
	}
	status.State, status.Text = ownershipTexts[decision][0], decision.Error()
	return status
}

// TakeOver makes this cluster the owner of this broker's store, in a new generation. Other clusters upload and delete
// nothing once they have seen the claim. The leaders then compare their partitions with the store. If the cluster owns
// the store already, nothing happens.
func (m *Manager) TakeOver(ctx context.Context, in adminapi.RemoteTakeOver) error {
	f, err := m.readFactsForOperator(ctx)
	if err != nil {
		return err
	}
	if err := f.store.checkGenerations(); err != nil {
		return err
	}
	other := newestOfOthers(f)
	silence := SilentCheckpoints * m.opts.Settings().CheckpointInterval
	otherMayRun := other != nil && m.opts.Now().Sub(time.UnixMilli(other.timeMs)) < silence
	switch decision := decideOwnership(f); {
	case decision == owned:
		return nil
	case decision == readsOnly:
		return errors.New("a cluster that was restored for a drill cannot take the store: " +
			"restore again without --read-only")
	case decision == isForeign && f.bucket.State == metadata.BucketUnclaimed:
		return isForeign
	case otherMayRun && !in.Force:
		return errors.New("another cluster has written a checkpoint a moment ago, and may still run: " +
			"stop it and wait for three checkpoint intervals, or add --force")
	}
	next := m.newGeneration(f)
	next.Predecessor, err = m.findPredecessor(ctx, f)
	if isUnusable(err) && !in.LeaveOutNewer {
		return fmt.Errorf("the store has a newer checkpoint, which may have records that this cluster lacks: %w. "+
			"To go on without them, add --leave-out-newer", err)
	}
	if err != nil && !isUnusable(err) {
		return err
	}
	if next.Predecessor.Key != "" && !in.LeaveOutNewer {
		if err := m.checkNothingIsLeftOut(ctx, next.Predecessor); err != nil {
			return err
		}
	}
	if in.ValidateOnly {
		return nil
	}
	// Once the metadata has this change, the takeover survives a crash: this broker's next checkOwnership writes the
	// claim.
	err = m.opts.Metadata.ChangeBucketOwnership(ctx, next)
	if errors.Is(err, protocol.ErrInvalidUpdateVersion) { // another change has come in between, so all is checked again
		return m.TakeOver(ctx, in)
	}
	if err != nil {
		return err
	}
	return m.checkOwnership(ctx) // it writes the claim
}

// finishTakeover writes the claim of a takeover that was interrupted at this broker. All other brokers wait for that claim, and
// this one may have no other work that checks the ownership.
func (m *Manager) finishTakeover(ctx context.Context) error {
	b := m.image.Load().BucketOwnership()
	isTakingOver := b.State == metadata.BucketClaiming && b.Generation > 1
	if !isTakingOver || b.Claimer != m.opts.NodeID {
		return nil
	}
	return m.checkOwnership(ctx)
}

// findPredecessor returns the newest snapshot that is a later state of this very metadata, if there is one.
// There is one if the metadata was recovered, or has come back from an old copy of the disks. The leaders then adopt
// the objects that were committed after that copy was made.
//
// With the error for a snapshot that this node cannot open, the result is what holds if there is no such snapshot.
func (m *Manager) findPredecessor(ctx context.Context, f ownershipFacts) (metadata.SnapshotRef, error) {
	b := f.bucket
	ownToken, _ := b.TokenOf(b.Revision)
	for _, n := range f.store.snapshots {
		if n.owner != ownerOf(b) || n.revision <= b.Revision {
			continue
		}
		if n.Size > max(maxRestoreSize, 2*b.Newest.Size) { // only the store's list vouches for this size
			return metadata.SnapshotRef{}, fmt.Errorf("%s: %w", n.Key, errTooLarge)
		}
		s, err := m.readOwnSnapshot(ctx, n.ref())
		if isLoss(err) {
			continue
		}
		if err != nil {
			return b.Predecessor, err
		}
		// A twin that has forked from this metadata has other records. If it is too far ahead to compare, this cluster has
		// seen its snapshots from the start, and has written nothing since the fork.
		if token, isKnown := s.image.BucketOwnership().TokenOf(b.Revision); isKnown && token != ownToken {
			break
		}
		return n.ref(), nil
	}
	return b.Predecessor, nil // that of a takeover that was interrupted, or none
}

// checkNothingIsLeftOut fails if the predecessor has records that a takeover cannot adopt: those of topics that this
// metadata does not know, and those after the ends of the logs. The cluster would give their offsets to new records.
//
// It does not see a partition whose producers have already written past the predecessor's end. The objects of such
// records stay in the store, and the command warns of each newer snapshot.
func (m *Manager) checkNothingIsLeftOut(ctx context.Context, predecessor metadata.SnapshotRef) error {
	s, err := m.readOwnSnapshot(ctx, predecessor)
	if isUnusable(err) {
		return nil // it is that of an earlier takeover, and a restore cannot use it either
	}
	if err != nil {
		return err
	}
	image := m.image.Load()
	newerEnds := map[protocol.TopicPartition]int64{}
	var online []protocol.TopicPartition
	for newer := range s.image.RemoteLogs() {
		own := image.RemoteLog(newer.PartitionID)
		if len(newer.Objects) == 0 || newer.EndOffset() <= max(own.StartOffset, own.EndOffset()) {
			continue
		}
		name := protocol.TopicPartition{Topic: s.image.TopicByID(newer.TopicID).Name, Partition: newer.Partition}
		newerEnds[name] = newer.EndOffset()
		if p := image.TopicByID(newer.TopicID).Partition(newer.Partition); p != nil && image.IsAlive(p.Leader) {
			online = append(online, name)
		}
	}
	ends, err := m.opts.Cluster.HighWatermarks(ctx, online)
	if err != nil {
		return fmt.Errorf("the logs cannot be compared with the store's newer checkpoint: %s", err.Error())
	}
	maps.DeleteFunc(newerEnds, func(p protocol.TopicPartition, end int64) bool { return end <= ends[p] })
	if len(newerEnds) == 0 {
		return nil
	}
	// The text names no topic, because the caller needs no permission on topics.
	return fmt.Errorf("the store has newer records of %d partitions, which this cluster lacks, as after a start from a "+
		"backup. To get them, run %s on empty disks. To go on without them, and use "+
		"their offsets again, add --leave-out-newer", len(newerEnds),
		suggest.Command("barnabas cluster restore --before %s", s.time.Add(time.Second).UTC().Format(time.RFC3339)))
}

// Leave ends the cluster's use of its store, and forgets the backups there. It needs no store, and deletes nothing in
// it. The controller also rejects it while a topic is tiered, so a topic that is created at the same time is safe.
func (m *Manager) Leave(ctx context.Context, in adminapi.RemoteLeave) error {
	if err := m.opts.Metadata.CatchUp(ctx); err != nil {
		return err
	}
	image := m.image.Load()
	b := image.BucketOwnership()
	switch {
	case b.State == metadata.BucketReadOnly:
		return errors.New("a cluster that was restored for a drill has not taken the store")
	case slices.ContainsFunc(image.ConfigNames(metadata.TopicResource), image.IsTiered):
		return errors.New("topics are tiered, and would lose the records that only the store has: delete them, " +
			"or set remote.storage.enable=false and remote.log.delete.on.disable=true")
	case in.ValidateOnly, b.State == metadata.BucketUnclaimed, b.State == metadata.BucketLeft:
		return nil
	}
	next := metadata.BucketOwnership{Revision: b.Revision, State: metadata.BucketLeft, Generation: b.Generation,
		Claim: b.Claim}
	err := m.opts.Metadata.ChangeBucketOwnership(ctx, next.Next(m.random()))
	if errors.Is(err, protocol.ErrInvalidUpdateVersion) { // a checkpoint has come in between
		return m.Leave(ctx, in)
	}
	return err
}

// losses returns the ranges of offsets before which consumers stop.
func (m *Manager) losses(_ context.Context, may adminapi.Filter, _ adminapi.None) (all []adminapi.RemoteLoss, _ error) {
	image := m.image.Load()
	for l := range image.RemoteLogs() {
		if len(l.Lost) == 0 {
			continue
		}
		topic := image.TopicByID(l.TopicID).Name
		if !may(acl.DescribeConfigs, acl.Topic(topic)) {
			continue
		}
		for _, lost := range l.Lost {
			all = append(all, adminapi.RemoteLoss{Topic: topic, Partition: l.Partition, OffsetRange: lost})
		}
	}
	return all, nil
}

// AcceptLoss lets consumers pass over a range of lost offsets. The objects that are left of it become garbage.
// The controller rejects a range that is not within a lost one. No command takes an acceptance back.
func (m *Manager) AcceptLoss(ctx context.Context, in adminapi.RemoteLoss) error {
	t := m.image.Load().Topic(in.Topic)
	p := t.Partition(in.Partition)
	if p == nil {
		return protocol.Errorf(protocol.ErrUnknownTopicOrPartition, "The partition does not exist.")
	}
	change := metadata.RemoteLogChange{LeaderEpoch: p.LeaderEpoch}
	change.PartitionID = metadata.PartitionID{TopicID: t.ID, Partition: in.Partition}
	change.Accepted = []metadata.OffsetRange{in.OffsetRange}
	return m.commit(ctx, change)
}
