package group

import (
	"errors"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// loader rebuilds a core from the batches of its partition.
type loader struct {
	core        *core
	reader      coordinator.Reader
	timestampMs int64                          // the timestamp of the record that is being loaded
	stamp       coordinator.Stamp              // its stamp
	unused      map[string]map[string]struct{} // keys for consumerGroup.unused, by group

	skipped int64 // the number of records and batches that could not be read
	failure error // the error for the first skipped record
}

// load reads one batch of any magic. Records and batches that cannot be read are counted and skipped, so that the
// others can be used.
func (l *loader) load(batch []byte) error {
	l.reader.Batch(batch, func(h *protocol.RecordBatch, r *protocol.Record) error {
		l.timestampMs, l.stamp = r.Timestamp, l.reader.Stamp(r)
		// Count each record, not each batch: an offset and its tombstone may be in the same batch, and their order matters.
		l.core.position++
		if h.IsControl() {
			return l.loadMarker(h, r)
		}
		producerID := int64(-1)
		if h.IsTransactional() {
			producerID = h.ProducerID
		}
		err := l.loadRecord(r.Key, r.Value, producerID)
		if err == nil {
			l.loadCharge(r)
		}
		return err
	})
	l.core.isReading = true
	l.core.settleCharges()
	l.core.isReading = false
	l.core.out.dropped = nil
	l.skipped, l.failure = l.reader.Skipped, l.reader.Failure
	return nil
}

// loadCharge takes the owner and the room of a group from a loaded record. After a tombstone it forgets a group of which
// nothing is left, because a log that is not compacted yet can have far more deleted groups than the memory holds.
func (l *loader) loadCharge(r *protocol.Record) {
	c, owner := l.core, l.reader.Owner(r)
	isOfGroup := isGroupRecord(record{key: r.Key, value: r.Value})
	hasNothingToTake := r.Value != nil && len(owner) == 0 && !isOfGroup
	if hasNothingToTake {
		return
	}
	key := protocol.NewReader(r.Key)
	key.Int16()
	id := key.String(false)
	if key.Err() != nil {
		return
	}
	ch := c.charges[string(id)]
	if ch == nil {
		ch = c.chargeOf(string(id))
	}
	if isOfGroup {
		ch.kept = parseRoom(l.reader.Header(r, roomHeader))
	}
	if r.Value != nil {
		if len(owner) > 0 && ch.owner != string(owner) {
			c.setOwner(ch, string(owner))
		}
		return
	}
	c.touch(ch)
	g := c.groups[ch.groupID]
	if g == nil || g.protocolType != "" {
		return
	}
	if g.generation == 0 && g.holdsNothing() {
		c.dropGroup(g.id)
	}
}

func (l *loader) loadMarker(h *protocol.RecordBatch, r *protocol.Record) error {
	marker, err := protocol.ParseEndTxnMarker(r.Key, r.Value)
	if err != nil {
		return err
	}
	l.core.endTransaction(transactionMarkerEvent{producerID: h.ProducerID, committed: marker.Commit})
	return nil
}

var errNoKey = errors.New("record without a key")

func (l *loader) loadRecord(keyBytes, value []byte, producerID int64) error {
	if keyBytes == nil {
		return errNoKey
	}
	key, err := parseKey(keyBytes)
	if err != nil {
		return err
	}
	switch key.version {
	case keyGroupMetadata:
		return l.loadClassicGroup(string(key.group), value)
	case keyOffsetCommit0, keyOffsetCommit:
		return l.loadOffset(&key, value, producerID)
	case keyKeptOffset, keyKeptZooKeeperOffset:
		return l.loadKeptOffset(&key, value)
	case keyZooKeeperOffset:
		return l.loadZooKeeperOffset(&key, value)
	}
	load := (*loader).loadShareRecord
	switch v := key.version; {
	case v == keyConsumerTopics || v == keyConsumerRegexp:
		return l.keepApacheOnlyKey(keyBytes, value == nil)
	case v >= keyConsumerGroup && v <= keyConsumerCurrent:
		load = (*loader).loadConsumerRecord
	case v >= keyStreamsGroup && v <= keyStreamsTopology && v != keyStreamsGroup+1:
		load = (*loader).loadStreamsRecord
	case v < keyShareMember || v > keyShareInitialized:
		return nil // a record type that this broker does not support; ignore it
	}
	r, err := parseLoadedRecord(key.version, keyBytes, value)
	if err != nil {
		return err
	}
	return load(l, &r)
}

func (l *loader) loadOffset(key *recordKey, value []byte, producerID int64) error {
	c := l.core
	p := partitionKey{topic: intern(string(key.topic)), partition: key.partition}
	if value == nil {
		if g := c.groups[string(key.group)]; g != nil {
			if producerID >= 0 {
				c.replacePendingOffsets(g, producerID, p, nil)
			} else {
				c.dropOffset(g, p, c.position)
			}
		}
		return nil
	}
	o, err := parseOffsetValue(value)
	if err != nil {
		return err
	}
	o.stamp = l.stamp
	g := c.groups[string(key.group)]
	if g == nil {
		g = c.getOrCreate(string(key.group))
	}
	if producerID >= 0 {
		c.setPendingOffset(g, producerID, p, pendingOffset{offsetAndMetadata: o, position: c.position})
	} else {
		c.setOffset(g, p, committedOffset{offsetAndMetadata: o, position: c.position})
	}
	return nil
}

func (l *loader) loadZooKeeperOffset(key *recordKey, value []byte) error {
	p := partitionKey{topic: intern(string(key.topic)), partition: key.partition}
	if value == nil {
		l.core.dropZooKeeperOffset(string(key.group), p)
		return nil
	}
	o, err := parseOffsetValue(value)
	if err != nil {
		return err
	}
	l.core.setZooKeeperOffset(string(key.group), p, o)
	return nil
}

// loadClassicGroup loads the record of a classic group, which replaces earlier ones. The offsets have records of their own.
func (l *loader) loadClassicGroup(groupID string, value []byte) error {
	c := l.core
	var rec groupRecord
	if value != nil {
		var err error
		if rec, err = parseGroupValue(value); err != nil {
			return err
		}
	}
	old := c.groups[groupID]
	if old == nil && value == nil {
		return nil
	}
	g := &group{id: groupID, stateTimestampMs: c.now.wallMs}
	if old != nil { // the offsets stay
		g.offsets, g.transactions = old.offsets, old.transactions
		for producerID := range old.transactions {
			delete(c.producers[producerID], old)
			c.producers[producerID][g] = struct{}{}
		}
	}
	c.groups[groupID] = g
	if value == nil {
		if old.consumer != nil || old.streams != nil {
			g.consumer, g.streams, g.protocolType = old.consumer, old.streams, old.protocolType
		}
		return nil
	}
	g.restore(&rec)
	return nil
}

// restore puts a record's content into a group without members.
func (g *group) restore(rec *groupRecord) {
	g.generation = rec.generation
	g.protocolType = intern(rec.protocolType)
	g.protocol, g.hasProtocol = intern(rec.protocol), rec.hasProtocol
	g.stateTimestampMs = rec.stateTimestampMs
	for i := range rec.members {
		r := &rec.members[i]
		if r.memberID == "" || g.member(r.memberID) != nil || (r.isStatic && g.static[r.instanceID] != nil) {
			continue // skip members without an id and duplicates; the first is kept
		}
		g.add(&member{
			id: r.memberID, instanceID: r.instanceID, isStatic: r.isStatic,
			clientID: intern(r.clientID), clientHost: intern(r.clientHost),
			rebalanceTimeoutMs: r.rebalanceTimeoutMs, sessionTimeoutMs: r.sessionTimeoutMs,
			protocols:  []protocolMetadata{{name: g.protocol, metadata: r.subscription}},
			assignment: r.assignment,
		})
	}
	if rec.hasLeader && g.member(rec.leader) != nil {
		g.leaderID = rec.leader
	}
	g.unassigned = !rec.hasLeader && len(g.members) > 0
	if len(g.members) > 0 {
		g.state = stateStable
	}
	g.subscribed, g.subscribedKnown = g.subscribedTopics()
}

// activateGroups activates the loaded groups: their members' sessions start, and groups that exceed the current size limit
// rebalance. The shell must execute the returned actions.
func (l *loader) activateGroups(now eventTime) actions {
	c := l.core
	c.now, c.out = now, actions{}
	for _, id := range slices.Sorted(maps.Keys(c.groups)) {
		g := c.groups[id]
		for _, m := range g.members {
			c.extendSession(m)
		}
		if g.consumer != nil {
			g.consumer.unused = slices.Sorted(maps.Keys(l.unused[id]))
		}
		if n := g.modernState(); n != nil {
			n.activateAfterLoad(c, g)
		}
		if len(g.members) > c.cfg.MaxSize || g.unassigned {
			g.unassigned = false
			c.prepareRebalance(g)
		}
		c.finishChange(g)
	}
	l.unused = nil
	for _, id := range slices.Sorted(maps.Keys(c.shares)) {
		c.activateShareGroup(c.shares[id])
	}
	c.noteAllGroups()
	c.findOffsetsToMove(nil)
	c.moveNotedOffsets(nil)
	c.settleCharges()
	return c.out
}
