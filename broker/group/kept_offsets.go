package group

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The offsets of a topic that can be undeleted are kept by topic id, under keys of their own. Clients do not see them, and a new
// topic of the same name cannot overwrite them. The metadata alone says where an offset belongs:
//
//	the topic is deleted      the offset is hidden at once; its kept record is written, and then the tombstone of the ordinary one
//	the topic has come back   the offset shows at once; its ordinary record is written later, and then the tombstone of the kept one
//
// Invariant: the log has each offset under at least one of the two keys. If it has both, the ordinary one is not older.
//
// core.moveOffsets takes the next step for a group, so it also continues after a failed write or a change of coordinator. It never
// writes over a pending offset: the transaction ends as it would have, and its offset moves then.
//
// A share group needs no move, because its states are stored by topic id.

// keptTopic has the kept offsets of one group in one topic.
type keptTopic struct {
	offsets   map[keptKey]offsetAndMetadata
	isUnsaved bool // the log may lack some kept records
	isWriting bool
}

type keptKey struct {
	partition   int32
	isZooKeeper bool // see keyZooKeeperOffset
}

// topicsKeptEvent reports that topics were deleted and kept, or have come back. It has the ids of the deleted ones by name.
type topicsKeptEvent map[string]protocol.UUID

// TopicsKept hides the offsets of deleted topics that can come back, and shows those of undeleted topics. [Config.Image] must have the change.
func (c *Coordinator) TopicsKept(deleted map[string]protocol.UUID) {
	c.DeliverAll(topicsKeptEvent(deleted))
}

func (c *core) isKept(id protocol.UUID) bool {
	image := c.cfg.image()
	return image != nil && image.DeletedBytes() > 0 && image.DeletedTopic(id) != nil
}

// findOffsetsToMove notes the groups that need core.moveOffsets. An offset without a topic id gets that of the deleted topic.
func (c *core) findOffsetsToMove(justDeleted topicsKeptEvent) {
	image := c.cfg.image()
	if image == nil || (image.DeletedBytes() == 0 && len(c.kept) == 0) {
		return
	}
	ids := map[string]protocol.UUID{}
	maps.Copy(ids, justDeleted)
	visit := func(groupID string, p partitionKey, o *offsetAndMetadata) (hasChanged bool) {
		if o.topicID.IsZero() && !o.topicGone {
			if _, isKnown := ids[p.topic]; !isKnown {
				ids[p.topic] = deletedIDOf(image, p.topic)
			}
			o.topicID = ids[p.topic]
			hasChanged = !o.topicID.IsZero()
		}
		if image.DeletedTopic(o.topicID) != nil {
			c.noteMove(groupID)
		}
		return hasChanged
	}
	for id := range c.groups {
		c.updateOffsets(id, visit)
	}
	for id := range c.zooKeeper {
		c.updateOffsets(id, visit)
	}
	for groupID, topics := range c.kept {
		for id, k := range topics {
			if k.isUnsaved || image.TopicByID(id) != nil {
				c.noteMove(groupID)
			}
		}
	}
}

// deletedIDOf returns the id of the deleted topic that was the last to have a name, or zero.
func deletedIDOf(image *metadata.Image, name string) (id protocol.UUID) {
	if image.Topic(name) != nil {
		return id
	}
	if d := image.LastDeletedTopic(name); d != nil {
		id = d.Topic.ID
	}
	return id
}

// updateOffsets lets update change, in memory, each committed and each pending offset of a group.
func (c *core) updateOffsets(groupID string, update func(string, partitionKey, *offsetAndMetadata) (hasChanged bool)) {
	var p partitionKey
	var o committedOffset // one variable for all, because it escapes
	for p, o.offsetAndMetadata = range c.zooKeeper[groupID] {
		if hasChanged := update(groupID, p, &o.offsetAndMetadata); hasChanged {
			c.zooKeeper[groupID][p] = o.offsetAndMetadata
		}
	}
	g := c.groups[groupID]
	if g == nil {
		return
	}
	for p, o = range g.offsets {
		if hasChanged := update(groupID, p, &o.offsetAndMetadata); hasChanged {
			g.offsets[p] = o
		}
	}
	for _, offsets := range g.transactions {
		for p, list := range offsets {
			for i := range list {
				update(groupID, p, &list[i].offsetAndMetadata)
			}
		}
	}
}

// noteMove has core.moveOffsets called for a group, at the end of each step that changes the group, until nothing is left to do.
func (c *core) noteMove(groupID string) {
	ch := c.chargeOf(groupID)
	ch.hasOffsetsToMove = true
	c.touch(ch)
}

// moveNotedOffsets ends the step of an event. After a failed write it writes nothing, so that the retry waits for a later step. An
// undelete does not wait for the records of all groups: each writes them at its next change, or at the next check for expired offsets.
func (c *core) moveNotedOffsets(event any) {
	written, isWritten := event.(writeResultEvent)
	if isWritten && written.write.isPart {
		return
	}
	mayWrite := !isWritten || (written.code == protocol.None && !written.write.hasFailedPart)
	_, isNotification := event.(topicsKeptEvent)
	for _, ch := range c.touched {
		if ch.hasOffsetsToMove {
			ch.hasOffsetsToMove = !c.moveOffsets(ch.groupID, mayWrite, isNotification)
		}
	}
}

func (c *core) moveOffsets(groupID string, mayWrite, isNotification bool) (isDone bool) {
	hidden := c.hideOffsets(groupID)
	isDone = mayWrite
	var saved []partitionKey
	for _, id := range sortedIDs(c.kept[groupID]) {
		k, live := c.kept[groupID][id], c.cfg.image().TopicByID(id)
		switch {
		case live != nil && (live.UndeletedEpoch == 0 || c.shares[groupID] != nil): // a mirror has brought the id, or the group has another type
			c.dropKept(groupID, id)
		case live != nil:
			c.restoreOffsets(groupID, live, k, mayWrite && !isNotification && !k.isWriting)
			isDone = false
		case k.isWriting || !mayWrite || c.groups[groupID].hasPendingIn(id):
			isDone = false
		case k.isUnsaved:
			c.saveKept(groupID, id, k)
			isDone = false
		default:
			saved = append(saved, hidden[id]...)
		}
	}
	if len(saved) == 0 || !isDone { // topics of one name share their keys, so the tombstones wait for all
		return isDone
	}
	g := c.groups[groupID]
	removable := slices.DeleteFunc(saved, func(p partitionKey) bool {
		isReplaced := !g.offsets[p].topicGone // by the offset of a topic that has come back
		return isReplaced || g.hasPendingOffset(p)
	})
	if len(removable) > 0 && !g.isRemovingKept {
		g.isRemovingKept = true
		sortPartitions(removable)
		c.removeOffsets(g, removable, func(*core, protocol.ErrorCode) { g.isRemovingKept = false })
	}
	return false
}

// hasPendingIn reports whether the group has a pending offset in a topic. A kept record must wait for it, or it could follow it in the
// log with an older offset. Compaction waits too, so the ordinary record is safe. g may be nil.
func (g *group) hasPendingIn(id protocol.UUID) bool {
	if g == nil {
		return false
	}
	for _, offsets := range g.commits {
		if slices.ContainsFunc(offsets, func(o partitionOffset) bool { return o.topicID == id }) {
			return true
		}
	}
	for _, offsets := range g.transactions {
		for _, list := range offsets {
			if slices.ContainsFunc(list, func(o pendingOffset) bool { return o.topicID == id }) {
				return true
			}
		}
	}
	return false
}

// hideOffsets keeps and hides a group's offsets of deleted topics. It returns the hidden offsets that need a tombstone. Those of
// OffsetCommit v0 need none, because no other program reads their records.
func (c *core) hideOffsets(groupID string) map[protocol.UUID][]partitionKey {
	for p, o := range c.zooKeeper[groupID] {
		if !o.topicGone && c.isKept(o.topicID) {
			c.keep(groupID, keptKey{p.partition, true}, o)
			o.topicGone = true
			c.zooKeeper[groupID][p] = o
		}
	}
	g, hidden := c.groups[groupID], map[protocol.UUID][]partitionKey{}
	if g == nil {
		return nil
	}
	for p, o := range g.offsets {
		if !c.isKept(o.topicID) {
			continue
		}
		hidden[o.topicID] = append(hidden[o.topicID], p)
		if !o.topicGone {
			c.keep(groupID, keptKey{partition: p.partition}, o.offsetAndMetadata)
			o.topicGone = true
			g.offsets[p] = o
		}
	}
	return hidden
}

// keepDisplaced keeps an offset whose key is taken by an offset of another topic, unless its own topic is gone for good.
func (c *core) keepDisplaced(groupID string, key keptKey, loser, winner *offsetAndMetadata) {
	if loser.topicID == winner.topicID || loser.topicGone || winner.topicID.IsZero() {
		return
	}
	if image := c.cfg.image(); image != nil && image.KeepsLogsOf(loser.topicID) {
		c.keep(groupID, key, *loser)
		c.noteMove(groupID)
	}
}

func (c *core) keep(groupID string, key keptKey, o offsetAndMetadata) {
	k := c.keptOf(groupID, o.topicID)
	k.offsets[key], k.isUnsaved = o, true
	c.noteOffsets(groupID, 1)
}

func (c *core) keptOf(groupID string, id protocol.UUID) *keptTopic {
	if c.kept[groupID] == nil {
		c.kept[groupID] = map[protocol.UUID]*keptTopic{}
	}
	if c.kept[groupID][id] == nil {
		c.kept[groupID][id] = &keptTopic{offsets: map[keptKey]offsetAndMetadata{}}
	}
	return c.kept[groupID][id]
}

func (c *core) saveKept(groupID string, id protocol.UUID, k *keptTopic) {
	w := &write{finish: func(_ *core, code protocol.ErrorCode) { k.endWrite(code) }}
	for _, key := range k.sortedKeys() {
		o := k.offsets[key]
		w.records = append(w.records, record{key: encodeKeptKey(groupID, id, key), value: appendOffsetValue(nil, &o), stamp: o.stamp})
	}
	k.isWriting, k.isUnsaved = true, false
	c.writeParts(w)
}

func (k *keptTopic) endWrite(code protocol.ErrorCode) {
	k.isWriting, k.isUnsaved = false, k.isUnsaved || code != protocol.None
}

// restoreOffsets shows the kept offsets of a topic that has come back, unless the group has newer ones.
func (c *core) restoreOffsets(groupID string, t *metadata.Topic, k *keptTopic, mayWrite bool) {
	g, name := c.getOrCreate(groupID), intern(t.Name)
	if g.offsets == nil {
		g.offsets = make(map[partitionKey]committedOffset, len(k.offsets))
	}
	for key, o := range k.offsets {
		p := partitionKey{topic: name, partition: key.partition}
		o.commitTimestampMs = c.now.wallMs // the group may have lost the time from which its retention counted
		if key.isZooKeeper {
			if now, exists := c.zooKeeper[groupID][p]; !exists || !now.belongsToTopicID(t.ID) {
				c.setZooKeeperOffset(groupID, p, o)
			}
			continue
		}
		if now, exists := g.offsets[p]; !exists || !now.belongsToTopicID(t.ID) {
			g.offsets[p] = committedOffset{offsetAndMetadata: o} // without a position, so each pending offset is newer
			delete(c.beforeLate[groupID], p)
		}
		mayWrite = mayWrite && !g.hasPendingOffset(p)
	}
	c.noteOffsets(groupID, len(k.offsets))
	if mayWrite && g.writes == 0 { // an unfinished write may delete offsets
		c.saveRestored(g, t, k)
	}
}

// saveRestored writes the ordinary records of restored offsets, and then drops the kept ones.
func (c *core) saveRestored(g *group, t *metadata.Topic, k *keptTopic) {
	var old []partitionOffset
	ordinary := make([]partitionOffset, 0, len(k.offsets))
	for _, key := range k.sortedKeys() {
		p := partitionKey{topic: t.Name, partition: key.partition}
		if key.isZooKeeper {
			old = append(old, partitionOffset{partition: p, topicID: t.ID, offset: c.zooKeeper[g.id][p]})
		} else {
			ordinary = append(ordinary, partitionOffset{partition: p, topicID: t.ID, offset: g.offsets[p].offsetAndMetadata})
		}
	}
	w := c.offsetWrite(g.id, keyOffsetCommit, ordinary)
	w.records = append(w.records, c.offsetWrite(g.id, keyZooKeeperOffset, old).records...)
	w.finish = func(c *core, code protocol.ErrorCode) {
		g.writes--
		k.endWrite(code)
		if !k.isUnsaved && !c.isKept(t.ID) {
			c.endRestore(g.id, t.ID, k)
		}
		c.finishChange(g)
	}
	g.writes++
	k.isWriting, k.isUnsaved = true, false
	c.writeParts(w)
}

// endRestore forgets the kept offsets only with their records, so that a later deletion of the offsets covers those.
func (c *core) endRestore(groupID string, id protocol.UUID, k *keptTopic) {
	k.isWriting = true
	c.writeParts(&write{records: k.tombstones(groupID, id), finish: func(c *core, code protocol.ErrorCode) {
		k.endWrite(code)
		if !k.isUnsaved && c.kept[groupID][id] == k {
			c.forgetKept(groupID, id)
		}
	}})
}

func (k *keptTopic) tombstones(groupID string, id protocol.UUID) []record {
	records := make([]record, 0, len(k.offsets))
	for _, key := range k.sortedKeys() {
		records = append(records, record{key: encodeKeptKey(groupID, id, key)})
	}
	return records
}

// dropKept removes a group's kept offsets of a topic. If the tombstones fail, the next coordinator finds the records again.
func (c *core) dropKept(groupID string, id protocol.UUID) {
	k := c.kept[groupID][id]
	if k == nil {
		return
	}
	c.forgetKept(groupID, id)
	c.writeParts(&write{records: k.tombstones(groupID, id), finish: func(*core, protocol.ErrorCode) {}})
}

// addKeptTombstones extends the deletion of restored offsets to their kept records, which would bring them back. The caller calls forget
// when the write is in the log.
func (c *core) addKeptTombstones(g *group, w *write, partitions []partitionKey) (forget func()) {
	var restored []topicPartition
	var records []record
	for _, p := range partitions {
		if o := g.offsets[p]; !o.topicGone && c.kept[g.id][o.topicID] != nil {
			restored = append(restored, topicPartition{o.topicID, p.partition})
			records = append(records, record{key: encodeKeptKey(g.id, o.topicID, keptKey{partition: p.partition})})
		}
	}
	w.records = slices.Insert(w.records, 0, records...)
	return func() {
		for _, p := range restored {
			c.forgetKeptOffset(g.id, p.topic, keptKey{partition: p.partition})
		}
	}
}

func (c *core) forgetKeptOffset(groupID string, id protocol.UUID, key keptKey) {
	if k := c.kept[groupID][id]; k != nil {
		delete(k.offsets, key)
		if len(k.offsets) == 0 {
			c.forgetKept(groupID, id)
		}
	}
}

func (c *core) forgetKept(groupID string, id protocol.UUID) {
	delete(c.kept[groupID], id)
	if len(c.kept[groupID]) == 0 {
		delete(c.kept, groupID)
	}
}

// dropKeptIf removes the kept offsets of the topics that can no longer come back.
func (c *core) dropKeptIf(isGone func(protocol.UUID) bool) {
	for _, groupID := range slices.Sorted(maps.Keys(c.kept)) {
		for _, id := range sortedIDs(c.kept[groupID]) {
			if isGone(id) {
				c.dropKept(groupID, id)
			}
		}
	}
}

func sortedIDs(topics map[protocol.UUID]*keptTopic) []protocol.UUID {
	return slices.SortedFunc(maps.Keys(topics), func(a, b protocol.UUID) int { return slices.Compare(a[:], b[:]) })
}

func (k *keptTopic) sortedKeys() []keptKey {
	return slices.SortedFunc(maps.Keys(k.offsets), func(a, b keptKey) int { return cmp.Compare(a.partition, b.partition) })
}

func (k keptKey) version() int16 {
	if k.isZooKeeper {
		return keyKeptZooKeeperOffset
	}
	return keyKeptOffset
}

func encodeKeptKey(groupID string, id protocol.UUID, key keptKey) []byte {
	b := binary.BigEndian.AppendUint16(make([]byte, 0, 2+2+len(groupID)+len(id)+4), uint16(key.version()))
	b = append(protocol.AppendString(b, false, groupID), id[:]...)
	return binary.BigEndian.AppendUint32(b, uint32(key.partition))
}

func (l *loader) loadKeptOffset(key *recordKey, value []byte) error {
	c, groupID, at := l.core, string(key.group), keptKey{key.partition, key.version == keyKeptZooKeeperOffset}
	if value == nil {
		c.forgetKeptOffset(groupID, key.topicID, at)
		return nil
	}
	o, err := parseOffsetValue(value)
	if err != nil {
		return err
	}
	o.topicID, o.stamp = key.topicID, l.stamp
	c.keptOf(groupID, key.topicID).offsets[at] = o
	return nil
}

// KeptOffsets returns the offsets that the groups of this broker have in a deleted topic, by partition, with -1 for none. It fails
// while groups are being loaded.
func (c *Coordinator) KeptOffsets(t *metadata.Topic) (map[string][]int64, error) {
	all := map[string][]int64{}
	for _, p := range c.Partitions() {
		code := p.Inspect(func(s *shard) {
			for groupID, topics := range s.core.kept {
				if k := topics[t.ID]; k != nil && s.core.shares[groupID] == nil {
					all[groupID] = k.byPartition(len(t.Partitions))
				}
			}
		})
		if code == protocol.ErrCoordinatorLoadInProgress {
			return nil, code
		}
	}
	return all, nil
}

func (k *keptTopic) byPartition(count int) []int64 {
	offsets := slices.Repeat([]int64{-1}, count)
	for key, o := range k.offsets {
		if n := int(key.partition); n >= 0 && n < count && (!key.isZooKeeper || offsets[n] < 0) {
			offsets[n] = o.offset
		}
	}
	return offsets
}
