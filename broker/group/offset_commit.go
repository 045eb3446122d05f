package group

import (
	"unicode/utf8"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// partitionOffset is one offset that a request wants committed.
type partitionOffset struct {
	partition partitionKey
	topicID   protocol.UUID // for a commit, the id of the topic that the lookup found
	offset    offsetAndMetadata
	code      protocol.ErrorCode // the result to report for this partition
}

// commitEvent is an OffsetCommit v1-v10 or a TxnOffsetCommit whose topics have been looked up. The core takes ownership of
// the offsets slice, and stores each partition's outcome in it before it calls done.
type commitEvent struct {
	groupID    string
	owner      string
	generation int32
	memberID   string
	instanceID *string
	offsets    []partitionOffset

	transactional bool
	verification  any
	producerID    int64
	producerEpoch int16
	version       int16 // the API version of the request

	done func()
}

// zooKeeperCommitEvent is an OffsetCommit v0. Apache Kafka kept the offsets of that version in ZooKeeper, separately from
// all others.
type zooKeeperCommitEvent struct {
	groupID string
	owner   string
	offsets []partitionOffset
	done    func()
}

func (c *core) commit(e commitEvent) {
	reject := func(code protocol.ErrorCode) {
		setOffsetErrorCodes(e.offsets, code)
		c.reply(e.done)
	}
	if len(e.groupID) > maxStringBytes {
		reject(protocol.ErrInvalidGroupID)
		return
	}
	c.deleted.markRejected(e.offsets, e.unknownTopicCode())
	if c.shares[e.groupID] != nil {
		reject(protocol.ErrGroupIDNotFound)
		return
	}
	g := c.groups[e.groupID]
	if g == nil {
		if e.generation >= 0 {
			reject(unknownGroupCommitCode(&e))
			return
		}
		// Create a group that only stores offsets, for a consumer that assigns its own partitions.
		g = c.getOrCreate(e.groupID)
	}
	defer c.finishChange(g)
	m, code := g.mayCommit(&e)
	if code == protocol.None && !e.transactional && m != nil {
		switch g.state {
		case stateStable, statePreparingRebalance:
			// Members may commit while a rebalance is being prepared, because they only learn of it from a heartbeat.
			c.extendSession(m)
		case stateCompletingRebalance:
			code = protocol.ErrRebalanceInProgress
		}
	}
	if code != protocol.None {
		reject(code)
		return
	}
	c.rejectOversizedMetadata(e.offsets)
	more := c.admitCommit(g, &e)
	w := c.offsetWrite(e.groupID, keyOffsetCommit, e.offsets)
	if len(w.records) == 0 {
		c.reply(e.done)
		return
	}
	c.reserve(g.id, w, more)
	g.writes++
	if e.transactional {
		c.commitTransactional(g, w, &e)
	} else {
		c.commitNonTransactional(g, w, &e)
	}
}

// unknownTopicCode returns the error for topics that do not exist. The newest versions name topics by id.
func (e *commitEvent) unknownTopicCode() protocol.ErrorCode {
	if (e.transactional && e.version >= 6) || (!e.transactional && e.version >= 10) {
		return protocol.ErrUnknownTopicID
	}
	return protocol.ErrUnknownTopicOrPartition
}

// unknownGroupCommitCode returns the error for a commit with a generation to a group that does not exist, as Apache
// Kafka 4.x does.
func unknownGroupCommitCode(e *commitEvent) protocol.ErrorCode {
	if (e.transactional && e.version >= 6) || (!e.transactional && e.version >= 9) {
		return protocol.ErrGroupIDNotFound
	}
	return protocol.ErrIllegalGeneration
}

// mayCommit checks that the commit comes from a member in its current generation. A commit without a member id and
// generation is allowed if the group has no members: it comes from a consumer that assigns partitions to itself.
func (g *group) mayCommit(e *commitEvent) (*member, protocol.ErrorCode) {
	switch n := g.modernState(); {
	case n != nil && n.size() > 0:
		return nil, n.mayCommit(e)
	case e.generation < 0 && g.state == stateEmpty:
		return nil, protocol.None
	case e.generation >= 0 || e.memberID != "" || e.instanceID != nil:
		m, code := g.validateMemberIDs(e.memberID, e.instanceID)
		if code == protocol.None && !g.isValidGeneration(m, e.generation) {
			code = protocol.ErrIllegalGeneration
		}
		return m, code
	case !e.transactional && g.state != stateEmpty:
		return nil, protocol.ErrUnknownMemberID
	}
	// TxnOffsetCommit before v3 has no member id and no generation.
	return nil, protocol.None
}

// mayCommit checks a commit to a consumer group that has members.
func (cg *consumerGroup) mayCommit(e *commitEvent) protocol.ErrorCode {
	return cg.checkCommit(e, func(o *partitionOffset) topicPartition { return topicPartition{o.topicID, o.partition.partition} })
}

// rejectOversizedMetadata sets OFFSET_METADATA_TOO_LARGE on each offset whose metadata is too long. The length is counted in UTF-16
// code units, as in Java.
func (c *core) rejectOversizedMetadata(offsets []partitionOffset) {
	for i := range offsets {
		o := &offsets[i]
		metadata := o.offset.metadata
		if o.code != protocol.None {
			continue
		}
		if len(metadata) > maxStringBytes ||
			(len(metadata) > c.cfg.OffsetMetadataMaxBytes && utf16Length(metadata) > c.cfg.OffsetMetadataMaxBytes) {
			o.code = protocol.ErrOffsetMetadataTooLarge
		}
	}
}

func utf16Length(s string) int {
	n := 0
	for _, r := range s {
		n++
		if r > 0xffff && r <= utf8.MaxRune {
			n++
		}
	}
	return n
}

func setOffsetErrorCodes(offsets []partitionOffset, code protocol.ErrorCode) {
	for i := range offsets {
		if offsets[i].code == protocol.None {
			offsets[i].code = code
		}
	}
}

// offsetWrite returns a write with the records of all offsets that have no error. The records share one buffer.
func (c *core) offsetWrite(groupID string, keyVersion int16, offsets []partitionOffset) *write {
	size, count := 0, 0
	for i := range offsets {
		if o := &offsets[i]; o.code == protocol.None {
			size += 2 + 2 + len(groupID) + 2 + len(o.partition.topic) + 4 + 2 + 8 + 4 + 3 + len(o.offset.metadata) + 8 + 19
			count++
		}
	}
	w := &write{records: make([]record, 0, count)}
	buf := make([]byte, 0, size)
	for i := range offsets {
		o := &offsets[i]
		if o.code != protocol.None {
			continue
		}
		if c.cfg.TopicIDs {
			o.offset.topicID = o.topicID
		}
		stored := o.offset
		if c.cfg.TopicIDsInMemoryOnly {
			stored.topicID = protocol.UUID{}
		}
		at := len(buf)
		buf = appendOffsetKey(buf, keyVersion, groupID, o.partition)
		mid := len(buf)
		buf = appendOffsetValue(buf, &stored)
		w.records = append(w.records, record{key: buf[at:mid:mid], value: buf[mid:len(buf):len(buf)], stamp: stored.stamp})
	}
	return w
}

func (c *core) commitNonTransactional(g *group, w *write, e *commitEvent) {
	if g.pendingCommits == nil {
		g.pendingCommits = make(map[partitionKey]int)
	}
	for i := range e.offsets {
		if e.offsets[i].code == protocol.None {
			g.pendingCommits[e.offsets[i].partition]++
		}
	}
	offsets, done := e.offsets, e.done
	g.commits = append(g.commits, offsets)
	w.finish = func(c *core, code protocol.ErrorCode) {
		g.writes--
		g.commits = g.commits[1:]
		set := c.setOffset
		if code != protocol.None {
			set = c.setLateOffset
		}
		for i := range offsets {
			o := &offsets[i]
			if o.code != protocol.None {
				continue
			}
			g.pendingCommits[o.partition]--
			if g.pendingCommits[o.partition] <= 0 {
				delete(g.pendingCommits, o.partition)
			}
			if wasAppendedToLog(code) {
				set(g, o.partition, committedOffset{offsetAndMetadata: o.offset, position: w.position})
				c.stats.OffsetCommits++
			}
			o.code = commitWriteCode(code)
		}
		if len(g.pendingCommits) == 0 {
			g.pendingCommits, g.commits = nil, nil
		}
		c.reply(done)
		c.finishChange(g)
	}
	c.write(w)
}

// commitTransactional writes transactional offsets, and keeps them pending under the producer id until the transaction ends.
func (c *core) commitTransactional(g *group, w *write, e *commitEvent) {
	w.transactional = true
	w.verification = e.verification
	w.producerID, w.producerEpoch = e.producerID, e.producerEpoch
	offsets, done, producerID := e.offsets, e.done, e.producerID
	w.finish = func(c *core, code protocol.ErrorCode) {
		g.writes--
		for i := range offsets {
			o := &offsets[i]
			if o.code != protocol.None {
				continue
			}
			c.onPendingOffsetWritten(g, producerID, o.partition, w, wasAppendedToLog(code))
			o.code = commitWriteCode(code)
		}
		c.reply(done)
		c.finishChange(g)
	}
	c.write(w)
	for i := range offsets {
		if o := &offsets[i]; o.code == protocol.None {
			c.setPendingOffset(g, producerID, o.partition, pendingOffset{offsetAndMetadata: o.offset, position: w.position, write: w})
		}
	}
}

func (c *core) zooKeeperCommit(e zooKeeperCommitEvent) {
	if len(e.groupID) > maxStringBytes {
		setOffsetErrorCodes(e.offsets, protocol.ErrInvalidGroupID)
		c.reply(e.done)
		return
	}
	c.deleted.markRejected(e.offsets, protocol.ErrUnknownTopicOrPartition)
	c.rejectOversizedMetadata(e.offsets)
	more := c.admitOffsets(e.groupID, e.owner, e.offsets, func(o *partitionOffset) offsetsSize {
		old, exists := c.zooKeeper[e.groupID][o.partition]
		return offsetGrowth(e.groupID, o, old.metadata, exists)
	})
	w := c.offsetWrite(e.groupID, keyZooKeeperOffset, e.offsets)
	if len(w.records) == 0 {
		c.reply(e.done)
		return
	}
	c.reserve(e.groupID, w, more)
	w.finish = func(c *core, code protocol.ErrorCode) {
		for i := range e.offsets {
			o := &e.offsets[i]
			if o.code != protocol.None {
				continue
			}
			if wasAppendedToLog(code) {
				c.setZooKeeperOffset(e.groupID, o.partition, o.offset)
			}
			o.code = commitWriteCode(code)
		}
		c.reply(e.done)
	}
	c.write(w)
}

func (c *core) setOffset(g *group, p partitionKey, o committedOffset) {
	if g.offsets == nil {
		g.offsets = make(map[partitionKey]committedOffset)
	}
	delete(c.beforeLate[g.id], p)
	old, exists := g.offsets[p]
	if exists && old.position > o.position {
		c.keepDisplaced(g.id, keptKey{partition: p.partition}, &o.offsetAndMetadata, &old.offsetAndMetadata)
		return
	}
	if c.isKept(o.topicID) {
		c.noteMove(g.id)
	}
	if exists {
		c.keepDisplaced(g.id, keptKey{partition: p.partition}, &old.offsetAndMetadata, &o.offsetAndMetadata)
	} else {
		p.topic = intern(p.topic)
	}
	g.offsets[p] = o
	c.noteIfUncompared(g, p)
}

func (c *core) setZooKeeperOffset(groupID string, p partitionKey, o offsetAndMetadata) {
	offsets := c.zooKeeper[groupID]
	if offsets == nil {
		offsets = make(map[partitionKey]offsetAndMetadata)
		c.zooKeeper[groupID] = offsets
	}
	if c.isKept(o.topicID) {
		c.noteMove(groupID)
	}
	if old, exists := offsets[p]; exists {
		c.keepDisplaced(groupID, keptKey{p.partition, true}, &old, &o)
	}
	p.topic = intern(p.topic)
	offsets[p] = o
}

// wasAppendedToLog reports whether a write with this outcome has been appended to the log, so that the next leader may have it. A
// write that was not replicated in time is an error for the client, which will retry, but the write is not undone.
func wasAppendedToLog(code protocol.ErrorCode) bool {
	return code == protocol.None || code == protocol.ErrRequestTimedOut || code == protocol.ErrNotEnoughReplicasAfterAppend
}

// commitWriteCode translates the error of an append for clients that commit offsets.
func commitWriteCode(code protocol.ErrorCode) protocol.ErrorCode {
	switch code {
	case protocol.ErrNetworkException: // the transaction coordinator could not be reached to verify the transaction
		return protocol.ErrCoordinatorLoadInProgress
	case protocol.ErrMessageTooLarge, protocol.ErrRecordListTooLarge, protocol.ErrInvalidFetchSize:
		return protocol.ErrInvalidCommitOffsetSize
	}
	return coordinator.WriteCode(code)
}
