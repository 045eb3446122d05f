package group

import (
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file decides what becomes of an offset with a [coordinator.Stamp], once the leader has said where the stamp's epoch ends:
//
//	the offset is not beyond that end            it stays, and needs no further check in the present epoch
//	it is beyond the end of an earlier epoch     the log has lost records, so the offset is lowered to that end
//	the same, but the log is known to be intact  it gets the stamp of the present epoch, and is checked again
//	it is beyond the end of the present epoch    it was committed beyond the log on purpose, so it loses its stamp and is never lowered
//
// lost_records_checks.go asks the leaders.

// stampState says what is known about an offset with a stamp. It is not stored.
type stampState int8

const (
	// stampLoaded: the offset was read from the log. After a power cut of the whole cluster, the metadata can still show the former
	// leader in the stamp's epoch. So the offset needs a check even if the epoch seems unchanged.
	stampLoaded stampState = iota
	// stampUncompared: the offset was committed here, and may lie beyond the log end offset, which only another broker knows.
	stampUncompared
	// stampChecked: the offset was within the log in the stamp's epoch.
	stampChecked
)

// stampOffsets stamps the offsets of a commit.
func (c *Coordinator) stampOffsets(offsets []partitionOffset, isOfMember bool) {
	if c.leaders == nil {
		return
	}
	for i := range offsets {
		o := &offsets[i].offset
		if o.offset <= 0 {
			continue
		}
		stamp, isCompared := c.leaders.Stamp(offsets[i].partition.topicPartition(), o.offset)
		o.stamp, o.stampState = stamp, stampChecked
		switch {
		case isCompared:
		case isOfMember && o.leaderEpoch >= 0:
			// The member names the epoch of a record that it has read, so the leader need not be asked. If that epoch is newer than
			// this broker's metadata, an older stamp would make the record look lost.
			o.stamp = max(stamp, coordinator.StampOf(o.leaderEpoch))
		default:
			o.stampState = stampUncompared
		}
	}
}

func (p partitionKey) topicPartition() protocol.TopicPartition {
	return protocol.TopicPartition{Topic: p.topic, Partition: p.partition}
}

// checkRule reports whether an offset needs a check. The stamp's epoch is not above the leader epoch.
type checkRule func(o *offsetAndMetadata, check *epochEnd) bool

// mayBeLost is the rule for an offset that a consumer is about to get.
func mayBeLost(o *offsetAndMetadata, check *epochEnd) bool {
	return o.stampState == stampLoaded || (check.isOfEarlierEpoch() && !check.isIntact)
}

// isUncompared is the rule for the background.
func isUncompared(o *offsetAndMetadata, _ *epochEnd) bool { return o.stampState == stampUncompared }

// epochEnd is the check of one offset: the question, and the leader's response.
type epochEnd struct {
	coordinator.EpochQuery
	isIntact bool // see [coordinator.Leaders]
	offset   int64
	end      int64
	err      error
}

func (e *epochEnd) key() partitionKey { return partitionKey{e.Topic, e.Partition} }

// epochEndsEvent has the leaders' responses for one group. done gets those that have lowered an offset, and those that must be repeated
// because the stamp could not be removed yet.
type epochEndsEvent struct {
	groupID string
	ends    []epochEnd
	done    func(lowered, postponed []epochEnd)
}

// groupPartition names one offset.
type groupPartition struct {
	groupID   string
	partition partitionKey
}

// eachHiddenOffset visits the offsets of a partition that are not in group.offsets, and that an OffsetFetch can return in a moment: those
// of transactions, and the one before a late commit.
func (c *core) eachHiddenOffset(g *group, p partitionKey, visit func(*offsetAndMetadata)) {
	if before := c.beforeLate[g.id][p]; before != nil {
		visit(before)
	}
	for _, offsets := range g.transactions {
		for i := range offsets[p] {
			visit(&offsets[p][i].offsetAndMetadata)
		}
	}
}

// applyEpochEnds changes the offsets in memory at once. A lowered offset need not wait for its record, because the old record has its
// stamp, which leads the next coordinator to the same end. The new record is for the programs that read __consumer_offsets.
func (c *core) applyEpochEnds(e epochEndsEvent) {
	var lowered, postponed []epochEnd
	var changed []partitionOffset
	c.reply(func() { e.done(lowered, postponed) })
	g := c.groups[e.groupID]
	if g == nil {
		return
	}
	for _, found := range e.ends {
		p, hasLowered := found.key(), false
		hasWrongStamp := found.isBeyond() && !found.isLost() // the stored stamp would lower the offset later
		c.eachHiddenOffset(g, p, func(o *offsetAndMetadata) {
			switch {
			case !found.isAbout(o):
			case hasWrongStamp: // it is compared again when its transaction commits
				o.stampState = stampUncompared
			default:
				*o, hasLowered = found.applyTo(*o), found.isLost()
			}
		})
		// A new record would supersede the offset of a transaction, or undo a deletion that is still being written.
		mayWrite := !g.isInTransaction(p) && g.writes == len(g.commits)
		switch o := g.offsets[p]; {
		case !found.isAbout(&o.offsetAndMetadata):
		case hasWrongStamp && !mayWrite:
			postponed = append(postponed, found)
		default:
			o.offsetAndMetadata = found.applyTo(o.offsetAndMetadata)
			g.offsets[p], hasLowered = o, found.isLost()
			c.noteIfUncompared(g, p)
			if found.isBeyond() && mayWrite && g.pendingCommits[p] == 0 {
				changed = append(changed, partitionOffset{partition: p, topicID: o.topicID, offset: o.offsetAndMetadata})
			}
		}
		if hasLowered {
			lowered = append(lowered, found)
		}
	}
	if len(changed) > 0 {
		w := c.offsetWrite(g.id, keyOffsetCommit, changed)
		w.finish = func(*core, protocol.ErrorCode) {} // the memory has the offsets already
		c.writeParts(w)
	}
}

// noteIfUncompared asks the shell for a check in the background, if the offset of a partition needs one.
func (c *core) noteIfUncompared(g *group, p partitionKey) {
	if g.offsets[p].stampState == stampUncompared {
		c.out.uncompared = append(c.out.uncompared, groupPartition{g.id, p})
	}
}

// isAbout reports false if the group has committed another offset since the question.
func (e *epochEnd) isAbout(o *offsetAndMetadata) bool {
	return o.stamp == e.Stamp && o.offset == e.offset && !o.topicGone
}

func (e *epochEnd) isOfEarlierEpoch() bool { return e.Stamp.LeaderEpoch() < e.LeaderEpoch }

func (e *epochEnd) isBeyond() bool { return e.end >= 0 && e.offset > e.end }

func (e *epochEnd) isLost() bool { return e.isBeyond() && e.isOfEarlierEpoch() && !e.isIntact }

// applyTo is the table at the top of this file.
func (e *epochEnd) applyTo(o offsetAndMetadata) offsetAndMetadata {
	o.stamp, o.stampState = coordinator.StampOf(e.LeaderEpoch), stampChecked
	switch {
	case !e.isBeyond():
	case e.isLost():
		o = loweredTo(o, e.end)
	case e.isOfEarlierEpoch():
		o.stampState = stampUncompared
	default:
		o.stamp = 0
	}
	return o
}
