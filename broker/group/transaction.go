package group

import "slices"

// An offset of a transaction is pending from the moment it is written until the transaction's commit or abort marker is
// written. A pending offset is not returned to consumers, but its partition is unstable: an OffsetFetch that requires
// stable offsets gets UNSTABLE_OFFSET_COMMIT.

func (c *core) setPendingOffset(g *group, producerID int64, p partitionKey, o pendingOffset) {
	if g.transactions == nil {
		g.transactions = make(map[int64]map[partitionKey][]pendingOffset)
	}
	offsets := g.transactions[producerID]
	if offsets == nil {
		offsets = make(map[partitionKey][]pendingOffset)
		g.transactions[producerID] = offsets
	}
	p.topic = intern(p.topic)
	if o.write == nil { // already in the log, so it supersedes the earlier pending offsets
		offsets[p] = append(offsets[p][:0], o)
	} else {
		offsets[p] = append(offsets[p], o)
	}
	groups := c.producers[producerID]
	if groups == nil {
		groups = make(map[*group]struct{})
		c.producers[producerID] = groups
	}
	groups[g] = struct{}{}
}

// replacePendingOffsets replaces the pending offsets of a producer for one partition.
func (c *core) replacePendingOffsets(g *group, producerID int64, p partitionKey, list []pendingOffset) {
	offsets := g.transactions[producerID]
	if len(list) > 0 {
		offsets[p] = list
		return
	}
	delete(offsets, p)
	if len(offsets) > 0 {
		return
	}
	delete(g.transactions, producerID)
	if len(g.transactions) == 0 {
		g.transactions = nil
	}
	delete(c.producers[producerID], g)
	if len(c.producers[producerID]) == 0 {
		delete(c.producers, producerID)
	}
}

// onPendingOffsetWritten handles the outcome of the write of a pending offset. If the write has failed, the offset that the
// transaction wrote before it stays pending.
func (c *core) onPendingOffsetWritten(g *group, producerID int64, p partitionKey, w *write, inLog bool) {
	list := g.transactions[producerID][p]
	i := slices.IndexFunc(list, func(o pendingOffset) bool { return o.write == w })
	if i < 0 {
		return // the offset was deleted while its write was under way
	}
	o := list[i]
	switch {
	case !inLog, o.ended == endedAborted:
		list = slices.Delete(list, i, i+1)
	case o.ended == endedCommitted:
		c.setOffset(g, p, committedOffset{offsetAndMetadata: o.offsetAndMetadata, position: o.position})
		c.stats.OffsetCommits++
		list = slices.Delete(list, i, i+1)
	default:
		list[i].write = nil
		list = slices.Delete(list, 0, i)
	}
	c.replacePendingOffsets(g, producerID, p, list)
}

// endTransaction commits or drops the pending offsets of a producer when the marker of its transaction has been
// written. An offset whose append is under way is committed or dropped when the append ends. An offset whose write
// was not submitted yet comes after the marker in the log, so it belongs to the next transaction and stays pending.
func (c *core) endTransaction(e transactionMarkerEvent) {
	for g := range c.producers[e.producerID] {
		c.noteOffsets(g.id, len(g.transactions[e.producerID]))
		for p, list := range g.transactions[e.producerID] {
			var keep []pendingOffset
			for _, o := range list {
				switch {
				case o.write == nil:
					if e.committed {
						c.setOffset(g, p, committedOffset{offsetAndMetadata: o.offsetAndMetadata, position: o.position})
						c.stats.OffsetCommits++
					}
					continue
				case o.ended != notEnded: // an earlier marker has decided
				case o.write.submitted && e.committed:
					o.ended = endedCommitted
				case o.write.submitted:
					o.ended = endedAborted
				}
				keep = append(keep, o)
			}
			c.replacePendingOffsets(g, e.producerID, p, keep)
		}
		c.finishChange(g)
	}
}
