package group

// A commit is late if its record is in the log, and was not replicated within the timeout. Its client gets an error. The core
// applies it all the same, so that the state equals the log. But OffsetFetch must not show it yet: the next coordinator may lack the
// record, and the offset would then go back. The next successful write shows that all earlier records are replicated.

// setLateOffset is setOffset for a late commit.
func (c *core) setLateOffset(g *group, p partitionKey, o committedOffset) {
	var before *offsetAndMetadata
	if replicated, ok := c.replicatedOffset(g, p); ok {
		before = &replicated
	}
	c.setOffset(g, p, o)
	if c.beforeLate == nil {
		c.beforeLate = make(map[string]map[partitionKey]*offsetAndMetadata)
	}
	if c.beforeLate[g.id] == nil {
		c.beforeLate[g.id] = make(map[partitionKey]*offsetAndMetadata)
	}
	p.topic = intern(p.topic)
	c.beforeLate[g.id][p] = before
}

// replicatedOffset returns the offset of a partition without the late commits. It reports false if there is none, or if the topic
// was deleted.
func (c *core) replicatedOffset(g *group, p partitionKey) (offsetAndMetadata, bool) {
	newest, exists := g.offsets[p]
	before, isLate := c.beforeLate[g.id][p]
	switch {
	case !exists, newest.topicGone, isLate && before == nil:
		return offsetAndMetadata{}, false
	case isLate:
		return *before, true
	}
	return newest.offsetAndMetadata, true
}
