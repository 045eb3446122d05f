package group

import (
	"cmp"
	"container/list"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	maxChanges      = 50      // of one group
	maxHistoryBytes = 8 << 20 // of all groups
)

// changeHistory keeps the last changes of the groups that this broker coordinates, in memory. It does not count in the budget of groups,
// because it must never cause a rejection. When it is full, the principal that has the most loses the history of the group that
// has been unchanged for the longest time.
type changeHistory struct {
	mu         sync.Mutex // a leaf lock
	limitBytes int64
	bytes      int64
	groups     map[string]*groupHistory
	owners     map[string]*ownerHistory
}

type ownerHistory struct {
	bytes  int64
	groups list.List // of group ids; the last one has changed last
}

type groupHistory struct {
	owner string
	place *list.Element // in ownerHistory.groups
	bytes int64

	changes  []adminapi.GroupChange // oldest first
	suspects suspects
	counts   map[adminapi.ChangeReason]int64
	moved    int64 // -1 until an assignment could be counted
}

func newHistory() *changeHistory {
	return &changeHistory{limitBytes: maxHistoryBytes, groups: map[string]*groupHistory{}, owners: map[string]*ownerHistory{}}
}

func (ch *change) describe() adminapi.GroupChange {
	return adminapi.GroupChange{Time: time.UnixMilli(ch.at.wallMs).UTC(), Reason: ch.reason, MemberID: ch.id, ClientID: ch.clientID, Host: ch.host,
		ClientReason: ch.clientReason, Epoch: -1, Moved: -1}
}

// add records a change. It changes the reason of a join that turns out to be a return.
func (h *changeHistory) add(ch *change) {
	h.mu.Lock()
	defer h.mu.Unlock()
	g := h.removeLocked(ch.groupID)
	if g == nil {
		g = &groupHistory{counts: map[adminapi.ChangeReason]int64{}, moved: -1}
	}
	if g.suspects.observe(ch) {
		ch.reason = adminapi.MemberReturned
	}
	if ch.reason == "" {
		g.addAssignment(ch)
	} else {
		g.addChange(ch.describe())
	}
	owner := cmp.Or(h.owners[ch.owner], new(ownerHistory))
	g.owner, g.place, g.bytes = ch.owner, owner.groups.PushBack(ch.groupID), g.measure()
	h.groups[ch.groupID], h.owners[ch.owner] = g, owner
	h.bytes += g.bytes
	owner.bytes += g.bytes
	for h.bytes > h.limitBytes {
		largest := slices.MaxFunc(slices.Collect(maps.Values(h.owners)), func(a, b *ownerHistory) int { return cmp.Compare(a.bytes, b.bytes) })
		h.removeLocked(largest.groups.Front().Value.(string))
	}
}

func (h *changeHistory) forget(groupID string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.removeLocked(groupID)
}

// removeLocked returns what it has removed, or nil.
func (h *changeHistory) removeLocked(groupID string) *groupHistory {
	g := h.groups[groupID]
	if g == nil {
		return nil
	}
	delete(h.groups, groupID)
	owner := h.owners[g.owner]
	owner.groups.Remove(g.place)
	h.bytes -= g.bytes
	owner.bytes -= g.bytes
	if owner.groups.Len() == 0 {
		delete(h.owners, g.owner)
	}
	return g
}

func (g *groupHistory) addChange(c adminapi.GroupChange) {
	if len(g.changes) == maxChanges {
		g.changes = slices.Delete(g.changes, 0, 1)
	}
	g.changes = append(g.changes, c)
	g.counts[c.Reason]++
}

// addAssignment completes the changes that have waited for an assignment. If there are none, no member has caused it.
func (g *groupHistory) addAssignment(ch *change) {
	waits := func(c adminapi.GroupChange) bool {
		return c.Epoch < 0 && c.Reason != adminapi.StaticMemberLeft && c.Reason != adminapi.StaticMemberBack
	}
	if !slices.ContainsFunc(g.changes, waits) {
		c := ch.describe()
		c.Reason = adminapi.MetadataChanged
		g.addChange(c)
	}
	for i := range g.changes {
		if c := &g.changes[i]; waits(*c) {
			c.Epoch, c.Moved = ch.epoch, ch.moved
		}
	}
	if ch.moved >= 0 {
		g.moved = max(g.moved, 0) + int64(ch.moved)
	}
}

// measure estimates the heap. The group itself holds its id.
func (g *groupHistory) measure() int64 {
	const fixedBytes, slotBytes, departureBytes = 1024, 128, 288
	bytes := int64(fixedBytes + slotBytes*cap(g.changes))
	for i := range g.changes {
		c := &g.changes[i]
		bytes += stringBytes(c.MemberID, c.ClientID, c.Host, c.ClientReason)
	}
	for _, s := range g.suspects {
		for _, ch := range []*change{s.first, s.last, s.away} {
			if ch != nil {
				bytes += departureBytes + stringBytes(ch.id, s.memberID, ch.clientID, ch.host, ch.clientReason)
			}
		}
	}
	return bytes
}

// logChange is called without a lock.
func (c *Coordinator) logChange(ch *change) {
	groupID := shorten(ch.groupID)
	skipped, ok := c.logLimiter.Allow(ch.owner, string(ch.reason), groupID+" "+ch.clientID+" "+ch.host, time.Now())
	if !ok {
		return
	}
	if ch.reason == "" {
		c.logger.Info("a group has a new assignment", "group", groupID, "epoch", ch.epoch, "moved", ch.moved, "repeated", skipped)
		return
	}
	c.logger.Info("a group has changed", "group", groupID, "reason", ch.reason.Text(), "member", ch.id, "client", ch.clientID, "host", ch.host,
		"clientReason", ch.clientReason, "repeated", skipped)
}

// Changes returns the last changes of a group since this broker became its coordinator, oldest first.
func (c *Coordinator) Changes(groupID string) ([]adminapi.GroupChange, error) {
	if code := c.withLockedCore(groupID, func(*core) {}); code != protocol.None {
		return nil, code
	}
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	changes := []adminapi.GroupChange{}
	if g := c.history.groups[groupID]; g != nil {
		changes = append(changes, g.changes...)
	}
	return changes, nil
}

// UnstableMembers returns the members that keep their groups rebalancing. The first one of each group comes before the second one
// of any group, and otherwise the oldest comes first.
func (c *Coordinator) UnstableMembers() []UnstableMember {
	nowMs := c.now().monotonicMs
	byAge := func(a, b UnstableMember) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.FirstMemberID, b.FirstMemberID))
	}
	c.history.mu.Lock()
	defer c.history.mu.Unlock()
	var first, further []UnstableMember
	for _, g := range c.history.groups {
		if found := g.suspects.unstable(nowMs); len(found) > 0 {
			slices.SortFunc(found, byAge)
			first, further = append(first, found[0]), append(further, found[1:]...)
		}
	}
	slices.SortFunc(first, byAge)
	slices.SortFunc(further, byAge)
	return append(first, further...)
}

// writeChangeMetrics writes the counters of each group that has a history.
func (c *Coordinator) writeChangeMetrics(w *exposition.Writer) {
	counts, moved := map[string]map[adminapi.ChangeReason]int64{}, map[string]int64{}
	c.history.mu.Lock()
	for id, g := range c.history.groups {
		if len(id) <= maxChangeTextBytes {
			counts[id], moved[id] = maps.Clone(g.counts), g.moved
		}
	}
	c.history.mu.Unlock()
	w.Counter("barnabas_group_changes_total", "Changes of a group, by reason, while this broker keeps its history. Ids above 255 bytes are left out.")
	for id := range counts {
		for reason, count := range counts[id] {
			w.Int(count, "consumergroup", id, "reason", string(reason))
		}
	}
	w.Counter("barnabas_group_moved_partitions_total", "Partitions or active tasks that these changes gave to a member that did not have them.")
	for id, count := range moved {
		if count >= 0 {
			w.Int(count, "consumergroup", id)
		}
	}
}
