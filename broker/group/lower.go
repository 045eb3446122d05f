package group

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file lowers the offsets that lie beyond the end of a log which an operator's step has made shorter.

// loweredTo returns the offset if it is not beyond end. Otherwise it also drops the leader epoch, which was that of a lost record, and
// the metadata, which may name finished offsets that new records will get.
func loweredTo(o offsetAndMetadata, end int64) offsetAndMetadata {
	if o.offset > end {
		o.offset, o.leaderEpoch, o.metadata = end, -1, ""
	}
	return o
}

// LowerRecord returns the group and a new value if a record of __consumer_offsets has an offset beyond its end. Otherwise lowered is nil.
// It leaves the kept offsets of deleted topics to the undelete.
func LowerRecord(key, value []byte, ends coordinator.LogEnds) (groupID string, lowered []byte) {
	k, err := parseKey(key)
	if err != nil || len(k.topic) == 0 {
		return "", nil
	}
	o, err := parseOffsetValue(value)
	end, ok := ends(string(k.topic), o.topicID, k.partition)
	if err != nil || !ok || o.offset <= end.Offset {
		return "", nil
	}
	return string(k.group), appendOffsetValue(nil, new(loweredTo(o, end.Offset)))
}

// offsetPlace says where a group has an offset.
type offsetPlace struct {
	keyVersion   int16 // of its record
	partitionKey       // without a topic for a kept offset
	topicID      protocol.UUID
}

// offsetsBeyond has the highest offset of each place that is beyond its end.
type offsetsBeyond map[offsetPlace]offsetBeyond

type offsetBeyond struct {
	offset int64
	end    coordinator.LogEnd
}

// findBeyond returns the offsets beyond their ends, by group.
func (c *core) findBeyond(ends coordinator.LogEnds) map[string]offsetsBeyond {
	all := map[string]offsetsBeyond{}
	visit := func(groupID string, keyVersion int16, p partitionKey, o offsetAndMetadata) {
		end, ok := ends(p.topic, o.topicID, p.partition)
		isLeftOver := o.topicGone && !end.IsDeleted
		if !ok || o.offset <= end.Offset || isLeftOver {
			return
		}
		if o.topicID.IsZero() {
			o.topicID, _ = c.cfg.Topics().Topic(p.topic)
		}
		if all[groupID] == nil {
			all[groupID] = offsetsBeyond{}
		}
		at := offsetPlace{keyVersion, p, o.topicID}
		all[groupID][at] = offsetBeyond{max(o.offset, all[groupID][at].offset), end}
	}
	for id, g := range c.groups {
		c.eachPossibleOffset(g, func(p partitionKey, o offsetAndMetadata) { visit(id, keyOffsetCommit, p, o) })
	}
	for id, offsets := range c.zooKeeper {
		for p, o := range offsets {
			visit(id, keyZooKeeperOffset, p, o)
		}
	}
	for id, topics := range c.kept {
		for _, k := range topics {
			for key, o := range k.offsets {
				visit(id, key.version(), partitionKey{partition: key.partition}, o)
			}
		}
	}
	return all
}

// eachPossibleOffset visits the offsets that a group has, and those that it may get from a write or a transaction that has not ended.
func (c *core) eachPossibleOffset(g *group, visit func(partitionKey, offsetAndMetadata)) {
	for p, o := range g.offsets {
		visit(p, o.offsetAndMetadata)
		if before := c.beforeLate[g.id][p]; before != nil {
			visit(p, *before)
		}
	}
	for _, o := range slices.Concat(g.commits...) {
		if o.code == protocol.None {
			visit(o.partition, o.offset)
		}
	}
	for _, offsets := range g.transactions {
		for p, list := range offsets {
			for _, o := range list {
				visit(p, o.offsetAndMetadata)
			}
		}
	}
}

// FindBeyond returns what [Coordinator.Lower] would lower. A partition of a group can occur twice. It fails while groups are being loaded.
func (c *Coordinator) FindBeyond(ends coordinator.LogEnds) (all []coordinator.Beyond, _ error) {
	for _, p := range c.Partitions() {
		var found map[string]offsetsBeyond
		if code := p.Inspect(func(s *shard) { found = s.core.findBeyond(ends) }); code != protocol.None {
			return nil, code
		}
		for groupID, offsets := range found {
			for at, o := range offsets {
				all = append(all, coordinator.Beyond{Group: groupID, TopicID: at.topicID, Partition: at.partition, Offset: o.offset, End: o.end.Offset})
			}
		}
	}
	return all, nil
}

type lowerEvent struct {
	ends coordinator.LogEnds
	done func(error)
}

// Lower lowers the offsets of this broker's groups to the ends, and returns the partitions of __consumer_offsets that it has covered.
// It leaves out a partition that waits for its replicas and has no offset beyond an end. After an error it must be called again.
func (c *Coordinator) Lower(ctx context.Context, ends coordinator.LogEnds) (covered []int32, _ error) {
	maySkip := func(p *coordinator.Partition[*shard, *write]) (hasNone bool) {
		_ = p.Inspect(func(s *shard) { hasNone = len(s.core.findBeyond(ends)) == 0 })
		return hasNone
	}
	return c.DoAll(ctx, func(done func(error)) any { return lowerEvent{ends, done} }, maySkip)
}

var errOffsetsPending = protocol.Errorf(protocol.ErrUnstableOffsetCommit, "A group beyond the end has a commit or a transaction that has not ended.")

// lower makes small writes, so that none is too large for a batch.
func (c *core) lower(e lowerEvent) {
	c.findOffsetsToMove(nil)
	c.moveNotedOffsets(e)
	all := c.findBeyond(e.ends)
	for groupID, offsets := range all {
		for at, o := range offsets {
			// An ordinary record of a deleted topic would replace the kept one at the next load. Only a group whose moves have ended has none.
			isMoving := o.end.IsDeleted && (at.keyVersion == keyOffsetCommit || c.chargeOf(groupID).hasOffsetsToMove)
			if k := c.kept[groupID][at.topicID]; isMoving || (k != nil && k.isWriting) {
				c.noteMove(groupID)
				c.reply(func() { e.done(errOffsetsPending) })
				return
			}
		}
	}
	if len(all) == 0 {
		c.reply(func() { e.done(nil) })
		return
	}
	first := len(c.out.writes)
	for _, groupID := range slices.Sorted(maps.Keys(all)) {
		for at, o := range all[groupID] {
			switch at.keyVersion {
			case keyOffsetCommit:
				c.lowerOrdinary(c.groups[groupID], at, o.end.Offset)
			case keyZooKeeperOffset:
				c.lowerZooKeeper(groupID, at, o.end.Offset)
			}
		}
		for _, id := range sortedIDs(c.kept[groupID]) {
			c.lowerKept(groupID, id, all[groupID])
		}
	}
	replyAfter(c.out.writes[first:], e.done)
}

// replyAfter has done called when the last of the writes has ended, with the first error.
func replyAfter(writes []*write, done func(error)) {
	var failure error
	for i, w := range writes {
		finish, isLast := w.finish, i == len(writes)-1
		w.finish = func(c *core, code protocol.ErrorCode) {
			finish(c, code)
			if code != protocol.None {
				failure = cmp.Or(failure, error(commitWriteCode(code)))
			}
			if isLast {
				c.reply(func() { done(failure) })
			}
		}
	}
}

// lowerOrdinary also supersedes the pending offsets, which come earlier in the log. Their transactions may abort, so the group stays
// at its committed offset if that is not beyond the end.
func (c *core) lowerOrdinary(g *group, at offsetPlace, end int64) {
	next := offsetAndMetadata{offset: -1, leaderEpoch: -1, commitTimestampMs: c.now.wallMs, expireTimestampMs: -1}
	if old, exists := g.offsets[at.partitionKey]; exists && old.belongsToTopicID(at.topicID) {
		next = loweredTo(old.offsetAndMetadata, end)
	}
	commit := commitEvent{offsets: []partitionOffset{{partition: at.partitionKey, topicID: at.topicID, offset: next}}, done: func() {}}
	g.writes++
	c.commitNonTransactional(g, c.offsetWrite(g.id, keyOffsetCommit, commit.offsets), &commit)
}

// lowerZooKeeper and lowerKept change the memory only when the record is replicated, so that a retry finds the offset again.
func (c *core) lowerZooKeeper(groupID string, at offsetPlace, end int64) {
	next := loweredTo(c.zooKeeper[groupID][at.partitionKey], end)
	w := c.offsetWrite(groupID, keyZooKeeperOffset, []partitionOffset{{partition: at.partitionKey, topicID: at.topicID, offset: next}})
	w.finish = func(c *core, code protocol.ErrorCode) {
		if code == protocol.None {
			c.setZooKeeperOffset(groupID, at.partitionKey, next)
		}
	}
	c.write(w)
}

func (c *core) lowerKept(groupID string, id protocol.UUID, beyond offsetsBeyond) {
	k, w, ends := c.kept[groupID][id], new(write), map[keptKey]int64{}
	for _, key := range k.sortedKeys() {
		if o, ok := beyond[offsetPlace{key.version(), partitionKey{partition: key.partition}, id}]; ok {
			ends[key] = o.end.Offset
			value := appendOffsetValue(nil, new(loweredTo(k.offsets[key], o.end.Offset)))
			w.records = append(w.records, record{key: encodeKeptKey(groupID, id, key), value: value, stamp: k.offsets[key].stamp})
		}
	}
	if len(ends) == 0 {
		return
	}
	w.finish = func(_ *core, code protocol.ErrorCode) {
		k.endWrite(code)
		for key, end := range ends {
			if o, exists := k.offsets[key]; exists && code == protocol.None {
				k.offsets[key] = loweredTo(o, end)
			}
		}
	}
	k.isWriting = true
	c.writeParts(w)
}

// Consumers returns the client id and the host of each member of a group. It returns none for a share group, whose members keep no position.
func (c *Coordinator) Consumers(groupID string) (names []string) {
	_ = c.withLockedCore(groupID, func(core *core) {
		if g := core.groups[groupID]; g != nil {
			for _, m := range g.participants() {
				names = append(names, m.clientID+" at "+m.host)
			}
		}
	})
	slices.Sort(names)
	return names
}
