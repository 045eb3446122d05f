package group

import (
	"cmp"
	"errors"
	"math"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// mirroredExpiry is the expiry time that marks an offset as copied by a mirror. Any commit of a client replaces the mark.
const mirroredExpiry = math.MaxInt64 - 1279

// mirroredRefresh is the age at which an unchanged mirrored offset is written again, so that its retention begins when the
// mirror ends.
const mirroredRefresh = time.Hour

// MirroredOffset is an offset for [Coordinator.CommitMirrored].
type MirroredOffset struct {
	protocol.TopicPartition
	TopicID  protocol.UUID
	Offset   int64
	Metadata string
	// SinceMs is when the topic became a mirror. An offset that a client has committed here since then is not replaced.
	SinceMs int64
	// OnlyForward keeps a higher mirrored offset. After a promotion the source may mirror this cluster, and have offsets
	// that it has lowered.
	OnlyForward bool
}

type mirroredCommitEvent struct {
	groupID string
	offsets []MirroredOffset
	done    func(inUse bool, err error)
}

// CommitMirrored commits the offsets that a group has at the source of a mirror. inUse reports that some were left out, because the
// group has members or offsets of its own here.
func (c *Coordinator) CommitMirrored(groupID string, offsets []MirroredOffset) (inUse bool, err error) {
	return c.awaitMirrored(groupID, func(done func(bool, error)) any {
		return mirroredCommitEvent{groupID: groupID, offsets: offsets, done: done}
	})
}

// awaitMirrored passes an event to the group's core, and waits for its result.
func (c *Coordinator) awaitMirrored(groupID string, newEvent func(done func(bool, error)) any) (inUse bool, err error) {
	result := make(chan error, 1)
	done := func(isInUse bool, err error) {
		inUse = isInUse
		result <- err
	}
	if code := c.Do(groupID, newEvent(done)); code != protocol.None {
		return false, code
	}
	err = <-result // a write ends within offsets.commit.timeout.ms
	return inUse, err
}

func (c *core) commitMirrored(e mirroredCommitEvent) {
	if len(e.groupID) > maxStringBytes || c.shares[e.groupID] != nil {
		c.reply(func() { e.done(true, nil) })
		return
	}
	g := c.getOrCreate(e.groupID)
	defer c.finishChange(g)
	var commit commitEvent
	inUse := false
	for _, o := range e.offsets {
		key := partitionKey{topic: o.Topic, partition: o.Partition}
		old, exists := g.offsets[key]
		exists = exists && !old.topicGone
		isMirrored := exists && old.expireTimestampMs == mirroredExpiry
		next := offsetAndMetadata{metadata: o.Metadata, commitTimestampMs: c.now.wallMs, expireTimestampMs: mirroredExpiry}
		switch {
		case g.usesOffset(key, o.SinceMs):
			inUse = true
			continue
		case isMirrored && o.OnlyForward && old.offset > o.Offset:
			continue
		case isMirrored && old.offset == o.Offset && old.metadata == o.Metadata && c.now.wallMs-old.commitTimestampMs < mirroredRefresh.Milliseconds():
			continue
		}
		next.offset, next.leaderEpoch = o.Offset, -1
		commit.offsets = append(commit.offsets, partitionOffset{partition: key, topicID: o.TopicID, offset: next})
	}
	commit.done = func() {
		var err error
		for _, o := range commit.offsets {
			if o.code != protocol.None {
				err = o.code
			}
		}
		e.done(inUse, err)
	}
	c.deleted.markRejected(commit.offsets, protocol.ErrUnknownTopicID)
	c.rejectOversizedMetadata(commit.offsets)
	more := c.admitCommit(g, &commit) // mirrored offsets have no owner until a client uses the group
	w := c.offsetWrite(e.groupID, keyOffsetCommit, commit.offsets)
	if len(w.records) == 0 && len(c.beforeLate[g.id]) > 0 {
		// The offsets may be unchanged only because an earlier attempt was late. This write waits for its replication.
		w.finish = func(c *core, code protocol.ErrorCode) {
			commit.offsets = append(commit.offsets, partitionOffset{code: commitWriteCode(code)})
			c.reply(commit.done)
		}
		c.write(w)
		return
	}
	if len(w.records) == 0 {
		c.reply(commit.done)
		return
	}
	c.reserve(g.id, w, more)
	g.writes++
	c.commitNonTransactional(g, w, &commit)
}

// usesOffset reports whether clients of this cluster have used the group since a partition became a mirror, so that its offset
// there is left alone.
func (g *group) usesOffset(key partitionKey, sinceMs int64) bool {
	old, exists := g.offsets[key]
	isOwn := exists && !old.topicGone && old.expireTimestampMs != mirroredExpiry
	isCommittedHere := isOwn && old.commitTimestampMs >= sinceMs
	isCommitting := g.hasPendingOffset(key) || g.pendingCommits[key] > 0
	return !g.isUnused() || isCommitting || isCommittedHere
}

type mirroredDeleteEvent mirroredCommitEvent

// DeleteMirrored deletes a group's offsets in partitions in which it has none at the source of a mirror. Only their
// partitions and SinceMs count. inUse is as for [Coordinator.CommitMirrored].
func (c *Coordinator) DeleteMirrored(groupID string, offsets []MirroredOffset) (inUse bool, err error) {
	return c.awaitMirrored(groupID, func(done func(bool, error)) any {
		return mirroredDeleteEvent{groupID: groupID, offsets: offsets, done: done}
	})
}

func (c *core) deleteMirrored(e mirroredDeleteEvent) {
	g, inUse := c.groups[e.groupID], false
	var remove []partitionKey
	for _, o := range e.offsets {
		key := partitionKey{topic: o.Topic, partition: o.Partition}
		switch {
		case g == nil || !g.hasOffset(key):
		case g.usesOffset(key, o.SinceMs):
			inUse = true
		default:
			remove = append(remove, key)
		}
	}
	if len(remove) == 0 {
		c.reply(func() { e.done(inUse, nil) })
		return
	}
	c.removeOffsets(g, remove, func(c *core, code protocol.ErrorCode) {
		var err error
		if code != protocol.None {
			err = code
		}
		c.reply(func() { e.done(inUse, err) })
	})
}

// MirrorShareOffsets sets the start offsets that a share group has at the source of a mirror, unless the group is in use here: it
// has members, or is of another type. It returns the group's epoch afterwards; see [Coordinator.ShareGroupEpoch].
func (c *Coordinator) MirrorShareOffsets(groupID string, partitions []SharedPartition) (epoch int32, inUse bool, err error) {
	if groupID == "" || len(groupID) > maxStringBytes {
		return 0, false, protocol.ErrInvalidGroupID
	}
	result := make(chan error, 1)
	c.SetShareOffsets(RequestContext{}, groupID, partitions, func(err error, errs []error) { result <- cmp.Or(err, cmp.Or(errs...)) })
	err = <-result
	if e, ok := errors.AsType[*protocol.Error](err); ok && (e == errNotEmpty || e.Code == protocol.ErrGroupIDNotFound) {
		return 0, true, nil
	}
	return c.ShareGroupEpoch(groupID), false, err
}

// ShareGroupEpoch returns a number that changes when members join or leave a share group, or -1 if it does not exist here.
func (c *Coordinator) ShareGroupEpoch(groupID string) int32 {
	epoch := int32(-1)
	_ = c.withLockedCore(groupID, func(core *core) {
		if sg := core.shares[groupID]; sg != nil {
			epoch = sg.epoch
		}
	})
	return epoch
}

func (g *group) isUnused() bool {
	n := g.modernState()
	return g.state == stateEmpty && (n == nil || n.size() == 0)
}

// mayComeFromSource reports whether an unknown member may have joined its group at the source of a mirror. It then gets
// UNKNOWN_MEMBER_ID and joins again. GROUP_ID_NOT_FOUND would be fatal for it.
func (c *core) mayComeFromSource(groupID string) bool {
	return c.shares[groupID] == nil && c.cfg.HasHadMirror != nil && c.cfg.HasHadMirror()
}

// TopicRestored accepts commits for a topic id again. A mirror brings back the id of a deleted topic.
func (c *Coordinator) TopicRestored(id protocol.UUID) {
	c.deleted.mu.Lock()
	defer c.deleted.mu.Unlock()
	delete(c.deleted.ids, id)
}

// LoadedPartitions returns the partitions of __consumer_offsets whose groups this broker serves now.
func (c *Coordinator) LoadedPartitions() (loaded []int32) {
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(*shard) { loaded = append(loaded, p.ID()) })
	}
	return loaded
}
