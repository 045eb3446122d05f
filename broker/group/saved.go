package group

import (
	"slices"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// savedState tracks how much of a group's state has been written. The state changes in memory first and its records are written
// afterwards, but the next coordinator knows only what was written. A member must not learn of state that is not
// written yet, or the next coordinator could give the same partition to another member.
//
// So every response that is derived from the state goes through core.save, even if it adds no records. core.save waits
// until all records that describe the current state are replicated. If one of them could not be written, the response is an
// error, and the next save writes the whole state first.
type savedState struct {
	position  int64    // core.position of the newest write of this state
	unsaved   bool     // a write has failed, so the next one must contain the whole state
	unwritten []record // tombstones whose write failed; they delete members, or records of the group's former type
	failures  int      // number of failed writes of the state
}

// save writes the records for a change that has already been made in memory. It calls finish when these records and all
// earlier ones are replicated, which may be immediately. If an earlier write has failed, save writes the whole state
// instead. To get it, save calls the callback named all with the tombstones that must be included, and writes the records
// that the callback returns. If that callback is nil, save writes only the given records.
func (c *core) save(s *savedState, records []record, all func(tombstones []record) []record, finish func(protocol.ErrorCode)) {
	removed, put := records, c.write
	switch {
	case all != nil && (s.unsaved || len(s.unwritten) > 0):
		removed = slices.Concat(s.unwritten, records)
		s.unsaved, s.unwritten = false, nil
		records, put = all(removed), c.writeParts
	case len(records) == 0 && s.position <= c.replicated:
		finish(protocol.None)
		return
	}
	failures := s.failures
	put(&write{records: records, finish: func(_ *core, code protocol.ErrorCode) {
		switch {
		case !wasAppendedToLog(code) && len(records) > 0:
			s.unsaved, s.unwritten = true, append(s.unwritten, tombstonesOf(removed)...)
			s.failures++
		case code == protocol.None && s.failures != failures:
			code = protocol.ErrCoordinatorNotAvailable // these records are in the log, but an earlier write failed
		}
		finish(code)
	}})
	s.position = c.position
}

// saveMembers calls save for a consumer or streams group, and then calls finishChange.
func (c *core) saveMembers(g *group, records []record, finish func(protocol.ErrorCode)) {
	all := g.allRecords
	if g.modernState() == nil { // it has just become a classic group, whose one record holds the whole state
		all = nil
	}
	waits := false
	g.writes++
	c.save(&g.savedState, records, all, func(code protocol.ErrorCode) {
		g.writes--
		finish(code)
		if waits && c.groups[g.id] == g {
			c.finishChange(g)
		}
	})
	waits = true
	c.finishChange(g)
}

// respondToMemberWhenReplicated responds to a request from a member of a consumer or streams group, once all the state that the response depends on
// is replicated. An error is returned immediately.
func (c *core) respondToMemberWhenReplicated(groupID string, records []record, err error, respond func(error)) {
	g := c.groups[groupID]
	if err != nil {
		c.reply(func() { respond(err) })
		if g != nil {
			c.finishChange(g)
		}
		return
	}
	c.saveMembers(g, records, func(code protocol.ErrorCode) {
		if code != protocol.None {
			err = coordinator.WriteCode(code)
		}
		c.reply(func() { respond(err) })
	})
}

// allRecords returns the whole state of a consumer or streams group. The records are preceded by tombstones for the group's
// possible former types, and by the given tombstones.
func (g *group) allRecords(tombstones []record) []record {
	return slices.Concat(g.formerTypeTombstones(), tombstones, g.modernState().allRecords(g))
}

// keepFailedTombstones keeps the tombstones of a failed write, so that the group's next write includes them.
func (s *savedState) keepFailedTombstones(records []record) {
	s.unwritten = append(s.unwritten, tombstonesOf(records)...)
}

// tombstonesOf lists the tombstones among records.
func tombstonesOf(records []record) (list []record) {
	for _, r := range records {
		if r.value == nil {
			list = append(list, r)
		}
	}
	return list
}
