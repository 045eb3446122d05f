package group

import (
	"errors"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each group counts in the broker's budget for its owner: the principal that has last made it grow. So a principal cannot
// use another's share by filling that principal's groups.
//
// A request that may make a group grow first predicts by how much (growth.go), and is rejected before it has any effect if
// the owner or the tenant has no room (core.admit). A request that needs no more than the group already counts is never
// rejected. At the end of the step, the group is measured again (memory.go). The count therefore follows from the state, and
// a wrong prediction does not last.

// Tenants applies the rules of tenants to groups. Its method must not block.
type Tenants interface {
	// AdmitGroup counts a new group, or more bytes of offsets in a group. It returns an error and counts nothing if a rule
	// does not allow that.
	AdmitGroup(groupID string, isNew bool, storedBytes int64) error
}

// charge is what one group id counts in the budget.
//
// Invariant: between steps, core.charges has exactly the ids of core.groups, core.shares, core.zooKeeper and core.kept, and those with
// a reservation.
//
// Each member counts the names of its topics, even if it shares them with other members. So a group can count much more than its heap.
type charge struct {
	groupID      string
	owner        string
	countedBytes int64 // what the account has for this group. Invariant: between steps, it equals totalBytes

	memberBytes     int64 // by core.measureMembers
	mostMemberBytes int64 // the highest memberBytes since the maps of members were last shrunk
	roomBytes       int64 // the larger of core.memberRoom and the kept room; it does not count
	kept            keptRoom

	// offsets is what core.measureOffsets last returned, plus the predicted growth since. A commit must not walk all offsets
	// of its group, so they are measured again only when an eighth of them has changed.
	offsets       offsetsSize
	offsetChanges int
	hasDeletions  bool

	reserved offsetsSize // the predicted growth that takes effect when a write completes

	hasNewMembers    bool // members or assignments may have changed in this step
	hasOnlyKept      bool // nothing is left but kept offsets, so the group does not exist for clients and tenants
	hasOffsetsToMove bool // see core.noteMove
	isTouched        bool // the charge is in core.touched
}

func (ch *charge) totalBytes() int64 { return ch.otherBytes() + ch.memberBytes }

// otherBytes returns what the group counts besides its members.
func (ch *charge) otherBytes() int64 {
	return groupBytes + stringBytes(ch.owner, ch.groupID) + ch.offsets.heapBytes + ch.reserved.heapBytes
}

// growth is what a request is predicted to add to a group. A negative number counts as 0.
type growth struct {
	memberBytes int64
	offsets     offsetsSize
}

// admit decides whether a request of the owner may make a group grow or, if there is no such group, create it. It returns the
// bytes that it has counted. The error is a rejection by the budget or by a tenant's rule; see rejectionCode.
func (c *core) admit(groupID, owner string, more growth) (bytes int64, err error) {
	ch := c.charges[groupID]
	isNew := ch == nil
	if isNew {
		ch = &charge{groupID: groupID, owner: owner, memberBytes: memberTableBytes} // settle measures the members
		bytes = ch.totalBytes()
	}
	needed := ch.memberBytes + more.memberBytes
	bytes += max(0, more.memberBytes) + more.offsets.heapBytes
	claim := limit.Claim{Owner: owner, Bytes: bytes, IsNew: isNew, FormerOwner: ch.owner, FormerBytes: ch.countedBytes}
	if !isNew && needed <= ch.roomBytes && more.offsets.heapBytes == 0 {
		claim = limit.Claim{Owner: ch.owner, Bytes: bytes, IsResuming: true}
	}
	if bytes > 0 {
		if err := c.account.Take(claim); err != nil {
			return 0, err
		}
	}
	isNew = isNew || ch.hasOnlyKept
	if c.cfg.Tenants != nil && (isNew || more.offsets.storedBytes > 0) {
		err = c.cfg.Tenants.AdmitGroup(groupID, isNew, more.offsets.storedBytes)
	}
	if err != nil && c.cfg.onTenantFull != nil {
		c.cfg.onTenantFull()
	}
	switch {
	case err != nil && bytes > 0:
		c.account.Add(claim.Owner, -bytes)
		c.account.Move(claim.Owner, ch.owner, ch.countedBytes)
		return 0, err
	case err != nil:
		return 0, err
	case bytes > 0:
		ch.owner = claim.Owner
		ch.countedBytes += bytes
	}
	if more.memberBytes > 0 && !claim.IsResuming {
		ch.kept.bytes = max(ch.kept.bytes, withSpare(needed))
	}
	if ch.owner == coordinator.NoOwner { // the group comes from Apache Kafka
		c.setOwner(ch, owner)
	}
	c.charges[groupID] = ch
	c.touch(ch)
	return bytes, nil
}

// admitMember is admit for a request about members. The error has a code and a message for the client.
//
// GROUP_MAX_SIZE_REACHED ends a consumer, so only a new group gets it. In a group that exists, the request may come from a
// running member, or from one that has restarted and gets its room when the former session ends.
func (c *core) admitMember(groupID, owner string, memberBytes int64) error {
	code := protocol.ErrCoordinatorNotAvailable
	if c.charges[groupID] == nil {
		code = protocol.ErrGroupMaxSizeReached
	}
	return c.admitMemberBytes(groupID, owner, memberBytes, code)
}

// admitMemberBytes is admitMember with the code for a rejection.
func (c *core) admitMemberBytes(groupID, owner string, memberBytes int64, code protocol.ErrorCode) error {
	_, err := c.admit(groupID, owner, growth{memberBytes: memberBytes})
	if err == nil {
		c.noteMembers(groupID)
		return nil
	}
	var explained *protocol.Error
	if errors.As(err, &explained) {
		return protocol.Errorf(rejectionCode(err, code), "%s", explained.Message)
	}
	return protocol.Errorf(rejectionCode(err, code), "The group cannot grow: %v.", err)
}

// rejectionCode returns the error code for a rejection by admit: lasting, unless the client only has to wait for a load.
func rejectionCode(err error, lasting protocol.ErrorCode) protocol.ErrorCode {
	if errors.Is(err, limit.ErrUncounted) {
		return protocol.ErrCoordinatorLoadInProgress
	}
	return lasting
}

// reserve keeps growth counted that takes effect only when a write completes.
func (c *core) reserve(groupID string, w *write, size offsetsSize) {
	w.charge, w.reserved = c.chargeOf(groupID), size
	w.charge.reserved.add(size)
	c.touch(w.charge)
}

func (c *core) setOwner(ch *charge, owner string) {
	c.account.Move(ch.owner, owner, ch.countedBytes)
	ch.owner = owner
}

func (c *core) chargeOf(groupID string) *charge {
	ch := c.charges[groupID]
	if ch == nil {
		ch = &charge{groupID: groupID}
		c.charges[groupID] = ch
	}
	return ch
}

func (c *core) touch(ch *charge) {
	if !ch.isTouched {
		ch.isTouched = true
		c.touched = append(c.touched, ch)
	}
}

// noteMembers has the members of a group measured at the end of the step. It also notes that a group may be gone.
func (c *core) noteMembers(groupID string) {
	ch := c.chargeOf(groupID)
	ch.hasNewMembers = true
	c.touch(ch)
}

// noteOffsets notes that n offsets of a group have changed.
func (c *core) noteOffsets(groupID string, n int) *charge {
	ch := c.chargeOf(groupID)
	ch.offsetChanges += n
	c.touch(ch)
	return ch
}

// noteWrite notes the change that a write records, when it is queued and again when it completes. It returns the charge of the
// group, or nil for a write without records.
func (c *core) noteWrite(w *write) *charge {
	if len(w.records) == 0 {
		return nil
	}
	id, isOfOffsets := w.subject()
	ch := c.charges[string(id)]
	if ch == nil {
		ch = c.chargeOf(string(id))
	}
	if isOfOffsets {
		c.noteOffsets(ch.groupID, len(w.records))
	} else {
		c.noteMembers(ch.groupID)
	}
	return ch
}

// subject returns the group of a write that has records, and whether they are offsets.
func (w *write) subject() (groupID []byte, isOfOffsets bool) {
	// Every key begins with its version and the id of its group. The records of a write belong to one group.
	key := protocol.NewReader(w.records[0].key)
	switch key.Int16() {
	case keyOffsetCommit, keyZooKeeperOffset, keyKeptOffset, keyKeptZooKeeperOffset:
		isOfOffsets = true
	}
	return key.String(false), isOfOffsets
}

// noteWritten is called before the outcome of a write is applied.
func (c *core) noteWritten(w *write) {
	c.noteWrite(w)
	if ch := w.charge; ch != nil {
		ch.reserved.add(offsetsSize{-w.reserved.heapBytes, -w.reserved.storedBytes})
		if !ch.hasNewMembers { // the write is a commit; an assignment is measured with the members
			ch.offsets.add(w.reserved)
		}
	}
}

// settleCharges measures the groups that have changed in this step, and updates the account.
func (c *core) settleCharges() {
	for _, ch := range c.touched {
		c.settle(ch)
	}
	c.touched = nil
	c.mostCharges = max(c.mostCharges, len(c.charges))
	if len(c.charges) < c.mostCharges/2 {
		c.mostCharges = len(c.charges)
		c.charges = shrunk(c.charges)
		c.groups = shrunk(c.groups)
		c.shares = shrunk(c.shares)
		c.zooKeeper = shrunk(c.zooKeeper)
		c.kept = shrunk(c.kept)
	}
}

func (c *core) settle(ch *charge) {
	const measureDivisor = 8
	id := ch.groupID
	g := c.groups[id]
	ch.isTouched = false
	exists := g != nil || c.shares[id] != nil || c.zooKeeper[id] != nil
	ch.hasOnlyKept = !exists && c.kept[id] != nil
	if !exists && !ch.hasOnlyKept && ch.reserved == (offsetsSize{}) {
		c.account.Add(ch.owner, -ch.countedBytes)
		delete(c.charges, id)
		c.out.dropped = append(c.out.dropped, id)
		return
	}
	if ch.hasNewMembers || ch.roomBytes == 0 {
		ch.hasNewMembers = false
		if g != nil { // the id counts once, so the charge and its key share the group's copy
			ch.groupID = g.id
			c.charges[g.id] = ch
		}
		ch.memberBytes = c.measureMembers(id)
		ch.mostMemberBytes = max(ch.mostMemberBytes, ch.memberBytes)
		if ch.memberBytes < ch.mostMemberBytes*3/4 {
			ch.mostMemberBytes = ch.memberBytes
			c.shrinkMembers(id)
		}
	}
	if ch.offsetChanges > 0 && ch.offsetChanges >= c.countOffsets(id)/measureDivisor {
		if ch.hasDeletions && g != nil {
			g.shrinkOffsets()
		}
		ch.offsets, ch.offsetChanges, ch.hasDeletions = c.measureOffsets(id), 0, false
	}
	if !c.isReading {
		c.keepRoom(ch)
	}
	ch.roomBytes = max(c.memberRoom(id), ch.kept.bytes)
	total := ch.totalBytes()
	c.account.Add(ch.owner, total-ch.countedBytes)
	ch.countedBytes = total
}

// countOffsets returns about how many entries measureOffsets walks.
func (c *core) countOffsets(groupID string) int {
	count := len(c.zooKeeper[groupID])
	for _, k := range c.kept[groupID] {
		count += len(k.offsets)
	}
	if g := c.groups[groupID]; g != nil {
		count += len(g.offsets)
		for _, offsets := range g.transactions {
			count += len(offsets)
		}
	}
	return count
}

// noteAllGroups has every group measured in full at the end of the step.
func (c *core) noteAllGroups() {
	for id := range c.groups {
		c.chargeOf(id)
	}
	for id := range c.shares {
		c.chargeOf(id)
	}
	for id := range c.zooKeeper {
		c.chargeOf(id)
	}
	for id := range c.kept {
		c.chargeOf(id)
	}
	for id := range c.charges {
		c.noteMembers(id)
		c.noteOffsets(id, 1+c.countOffsets(id))
	}
}

// EachStored calls f for each group that this broker coordinates, with the size of its offsets as records. f must not block
// or call the coordinator.
func (c *Coordinator) EachStored(f func(groupID string, storedBytes int64)) {
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) { // skips a partition that is not loaded
			for id, ch := range s.core.charges {
				if !ch.hasOnlyKept {
					f(id, ch.offsets.storedBytes+ch.reserved.storedBytes)
				}
			}
		})
	}
}
