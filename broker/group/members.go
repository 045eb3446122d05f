package group

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Consumer, share and streams groups (KIP-848, KIP-932, KIP-1071) have the same rules for their members. The coordinator
// computes a target assignment (the "target") for each member and raises the epoch of the group. Each member converges on
// its target through its own heartbeats, so a change never stops the whole group, as a classic rebalance does. The groups
// differ in what is assigned: partitions, or tasks of a Streams application.

// assignable is a thing that can be assigned: a partition or a task.
type assignable[U any] interface {
	comparable
	compare(U) int
}

// set is a set of units.
type set[U assignable[U]] map[U]struct{}

func (s set[U]) sorted() []U { return slices.SortedFunc(maps.Keys(s), U.compare) }

// assignment is a set of units that a member owns or should own. For consumers it is a set of partitions.
type assignment[U assignable[U], S any] interface {
	isKnown() bool // false for the zero value, which means "not reported" or "not computed yet"
	isEmpty() bool
	equal(S) bool
	// split divides the receiver's units into those that are also in the argument (keep) and the others (rest). Both results
	// are newly allocated, even if they are empty.
	split(wanted S) (keep, rest S)
	// exclusiveUnits returns the units that only one member may have at a time.
	exclusiveUnits() set[U]
	// grantFreeUnits adds each of the receiver's units to the first argument, the member's current assignment, if the callback isFree
	// allows it. It reports whether any unit was not free, so that the member has to wait.
	grantFreeUnits(has S, isFree func(u U, exclusive bool) bool) (waits bool)
}

func (s set[U]) isKnown() bool           { return s != nil }
func (s set[U]) isEmpty() bool           { return len(s) == 0 }
func (s set[U]) equal(other set[U]) bool { return maps.Equal(s, other) }
func (s set[U]) exclusiveUnits() set[U]  { return s }

func (s set[U]) split(wanted set[U]) (keep, rest set[U]) {
	keep, rest = set[U]{}, set[U]{}
	for u := range s {
		if _, ok := wanted[u]; ok {
			keep[u] = struct{}{}
		} else {
			rest[u] = struct{}{}
		}
	}
	return keep, rest
}

func (s set[U]) grantFreeUnits(has set[U], isFree func(U, bool) bool) (waits bool) {
	for u := range s {
		if _, ok := has[u]; ok {
			continue
		}
		if isFree(u, true) {
			has[u] = struct{}{}
		} else {
			waits = true
		}
	}
	return waits
}

// modernGroup is the state of a consumer group or a streams group, apart from its offsets.
type modernGroup interface {
	kind() string // the group type, as ListGroups reports it
	stateName() string
	size() int // number of members
	nextDeadline() int64
	checkMember(memberID string, epoch int32) protocol.ErrorCode
	mayCommit(*commitEvent) protocol.ErrorCode
	// activateAfterLoad starts the sessions of the members after the group has been loaded from the log.
	activateAfterLoad(c *core, g *group)
	// removeOverdueMembers removes members that have missed a deadline, and returns their number and the records to write.
	removeOverdueMembers(c *core, g *group) (removed int, records []record)
	// allRecords returns the records of the group and of all its members.
	allRecords(g *group) []record
}

// modernState returns the group's consumer or streams state, or nil if it is a classic group.
func (g *group) modernState() modernGroup {
	switch {
	case g.consumer != nil:
		return g.consumer
	case g.streams != nil:
		return g.streams
	}
	return nil
}

// memberState says how far a member is on the way to its target.
//
//	memberStable, memberWaits → memberMustRevoke           the member has units that are not in its target
//	memberMustRevoke          → memberStable, memberWaits  the member reports that it has given them up
//	memberStable              → memberWaits                the target has a unit that is not free yet
//	memberWaits               → memberStable               all units of the target are free, or assigned to the member
//
// memberTable.reconcile makes these transitions. A member that stays in memberMustRevoke for longer than its rebalance timeout
// is removed, which frees its units.
type memberState int8

// The values are those that Apache Kafka stores in its records.
const (
	memberStable     memberState = 0
	memberMustRevoke memberState = 1 // the member must first give up units that are not in its target
	memberWaits      memberState = 2 // the member waits for units that other members still have to give up
)

// Special epochs that members send in heartbeats.
const (
	epochJoin        int32 = 0
	epochLeave       int32 = -1
	epochStaticLeave int32 = -2 // a static member leaves temporarily
)

// memberBase is the state that members of consumer, share and streams groups have in common.
type memberBase[U assignable[U], S assignment[U, S]] struct {
	id, instanceID       string
	isStatic             bool
	rack                 string
	clientID, clientHost string
	rebalanceTimeoutMs   int32
	classic              *classicMemberState // nil unless the member of a consumer group speaks the classic protocol
	arrival

	epoch, previousEpoch int32
	state                memberState
	assigned             S
	revoking             S // the units that the member has been asked to give up
	target               S
	// since maps each unit in the fields assigned and revoking to the epoch in which the member received it. The member may
	// commit offsets for the unit with that epoch or any later one (KIP-1251).
	since map[U]int32

	deadlineMs int64 // end of the session
	// reconcileDeadlineMs is the deadline for giving up the units in the field revoking. For a classic member it is the
	// deadline for its next JoinGroup or SyncGroup. It is 0 if there is none.
	reconcileDeadlineMs int64
}

func (a *memberBase[U, S]) common() *memberBase[U, S] { return a }

func (a *memberBase[U, S]) deadline() int64 {
	if a.reconcileDeadlineMs != 0 {
		return min(a.deadlineMs, a.reconcileDeadlineMs)
	}
	return a.deadlineMs
}

// checkEpoch rejects a member whose epoch is not the one that the coordinator knows. There is one exception: a member
// that has missed the last response may repeat its request with its previous epoch, if it reports only units that
// are assigned to it.
func (a *memberBase[U, S]) checkEpoch(kind string, epoch int32, owned S) error {
	switch {
	case epoch == a.epoch:
		return nil
	case epoch < a.epoch && epoch == a.previousEpoch && owned.isKnown():
		if _, beyond := owned.split(a.assigned); beyond.isEmpty() {
			return nil
		}
	}
	return fencedMemberEpochError(kind, epoch, a.epoch)
}

// fencedMemberEpochError returns the FENCED_MEMBER_EPOCH error for a member whose epoch differs from the one that the coordinator knows.
func fencedMemberEpochError(kind string, epoch, known int32) error {
	than := "smaller"
	if epoch > known {
		than = "greater"
	}
	return protocol.Errorf(protocol.ErrFencedMemberEpoch,
		"The %s group member has a %s member epoch (%d) than the one known by the group coordinator (%d). "+
			"The member must abandon all its partitions and rejoin.", kind, than, epoch, known)
}

// setRevocationDeadline sets the deadline by which a member must have given up the units that it is revoking: one rebalance
// timeout from now. A running deadline is restarted only if the argument moved is true, which means that the member has just
// been asked to give up units.
func (a *memberBase[U, S]) setRevocationDeadline(nowMs int64, moved bool) {
	switch {
	case a.classic != nil: // the handlers of the classic requests set this member's deadline
	case a.state != memberMustRevoke:
		a.reconcileDeadlineMs = 0
	case a.reconcileDeadlineMs == 0 || moved:
		a.reconcileDeadlineMs = nowMs + int64(a.rebalanceTimeoutMs)
	}
}

// ownedAllSinceEpoch reports whether the member has owned the units of all these offsets continuously since the given epoch or an
// earlier one. Such a commit is accepted although its epoch is old (KIP-1251): the member may not have received its newest
// epoch yet, and no other member has read the partitions since.
func (a *memberBase[U, S]) ownedAllSinceEpoch(offsets []partitionOffset, unitOf func(*partitionOffset) U, epoch int32) bool {
	for i := range offsets {
		since, ok := a.since[unitOf(&offsets[i])]
		if offsets[i].code == protocol.None && (!ok || epoch < since) {
			return false
		}
	}
	return true
}

// memberTable holds the members of a group and their assignments.
type memberTable[U assignable[U], S assignment[U, S], M interface {
	comparable
	common() *memberBase[U, S]
}] struct {
	epoch   int32 // the group epoch; it is raised whenever the targets change, so it is also the epoch of the targets
	members map[string]M
	static  map[string]M // by instance id
	// owners maps each exclusive unit to the member that owns it or still has to give it up.
	// Invariant: the unit is not assigned to any other member.
	owners map[U]M
	// staleTargets is true if the targets belong to an earlier epoch than the group's. Apache Kafka raises the epoch when a
	// member leaves, and computes the targets with a later heartbeat. No member may enter the epoch before that has been done.
	staleTargets bool
	// loadedTargetEpoch is the epoch of the targets according to the log, 0 if the log has none. Only restore reads it.
	loadedTargetEpoch int32
	// assignedMs is when this coordinator last computed targets, or longAgoMs if it has not, or the group has been empty since.
	assignedMs int64
}

const longAgoMs = math.MinInt32

func (r *memberTable[U, S, M]) init() {
	r.epoch = 1
	r.assignedMs = longAgoMs
	r.members = map[string]M{}
	r.static = map[string]M{}
	r.owners = map[U]M{}
}

func (r *memberTable[U, S, M]) size() int { return len(r.members) }

// sortedMembers returns the members in the order of their ids, so that a result does not depend on the order of a map.
func (r *memberTable[U, S, M]) sortedMembers() []M {
	members := make([]M, 0, len(r.members))
	for _, id := range slices.Sorted(maps.Keys(r.members)) {
		members = append(members, r.members[id])
	}
	return members
}

func (r *memberTable[U, S, M]) add(m M) {
	a := m.common()
	r.members[a.id] = m
	if a.isStatic {
		r.static[a.instanceID] = m
	}
}

// remove takes a member out of the group.
func (r *memberTable[U, S, M]) remove(m M) {
	a := m.common()
	delete(r.members, a.id)
	if a.isStatic && r.static[a.instanceID] == m {
		delete(r.static, a.instanceID)
	}
	r.release(m, a.assigned)
	r.release(m, a.revoking)
}

func (r *memberTable[U, S, M]) release(m M, units S) {
	for u := range units.exclusiveUnits() {
		if r.owners[u] == m {
			delete(r.owners, u)
		}
	}
}

// rebuildIndexes rebuilds the indexes of members and owners after a load.
func (r *memberTable[U, S, M]) rebuildIndexes() {
	r.staleTargets = r.loadedTargetEpoch != 0 && r.loadedTargetEpoch < r.epoch
	for _, id := range slices.Sorted(maps.Keys(r.members)) {
		m := r.members[id]
		a := m.common()
		r.add(m)
		if a.since == nil { // the member has no record of its assignment
			a.since = map[U]int32{}
		}
		for _, units := range []S{a.assigned, a.revoking} {
			for u := range units.exclusiveUnits() {
				r.owners[u] = m
			}
		}
	}
}

// find returns the existing member that has sent a heartbeat. It is not used for heartbeats that join.
func (r *memberTable[U, S, M]) find(groupID, memberID string, instanceID *string) (m M, err error) {
	m, ok := r.members[memberID]
	if instanceID != nil {
		if owner, taken := r.static[*instanceID]; taken && owner.common().id != memberID {
			return m, protocol.Errorf(protocol.ErrFencedInstanceID, "Static member %s with instance id %s was fenced by member %s.",
				memberID, *instanceID, owner.common().id)
		}
	}
	if !ok {
		return m, protocol.Errorf(protocol.ErrUnknownMemberID, "Member %s is not a member of group %s.", memberID, groupID)
	}
	if a := m.common(); instanceID != nil && (!a.isStatic || a.instanceID != *instanceID) {
		return m, protocol.Errorf(protocol.ErrUnknownMemberID, "Static member %s with instance id %s is unknown in group %s.", memberID, *instanceID, groupID)
	}
	return m, nil
}

// reconcile moves a member one step towards its target, and reports whether the member's state has changed. The argument
// owned holds the units that the member reports owning; it is the zero value if the heartbeat does not list them. The
// optional callback mayHave can withhold a unit even if no other member owns it.
//
// Two phases keep two members from owning a unit at the same time. First the member gives up the units that are not in its
// target: it stays in its epoch, in memberMustRevoke, until it reports that it owns none of them. Only then does it enter
// the epoch of the group and get the units of its target that have no other owner. If some units still have another owner,
// the member enters memberWaits and gets them with a later heartbeat.
func (r *memberTable[U, S, M]) reconcile(m M, owned S, mayHave func(U) bool) bool {
	a := m.common()
	var none S
	if a.state == memberMustRevoke {
		if !a.hasRevoked(owned) {
			return false
		}
		r.release(m, a.revoking)
		a.revoking = none
	} else if a.state == memberStable && a.epoch == r.epoch && a.assigned.equal(a.target) {
		return false
	}
	// The member has no revocation outstanding. If it must give up further units, it keeps its epoch and remains their
	// owner in r.owners, so that it can still commit their offsets and no other member gets them.
	keep, revoke := a.assigned.split(a.target)
	before := *a
	if !revoke.isEmpty() {
		a.state, a.assigned, a.revoking = memberMustRevoke, keep, revoke
		return true
	}
	// Everything that the member has is in its target. It now takes the free units of the target and enters the group epoch.
	waits := a.target.grantFreeUnits(keep, func(u U, exclusive bool) bool {
		if owner, taken := r.owners[u]; (exclusive && taken && owner != m) || (mayHave != nil && !mayHave(u)) {
			return false
		}
		if exclusive {
			r.owners[u] = m
		}
		return true
	})
	a.assigned, a.state, a.since = keep, memberStable, make(map[U]int32, len(keep.exclusiveUnits()))
	had := before.assigned.exclusiveUnits()
	for u := range keep.exclusiveUnits() {
		a.since[u] = r.epoch
		if _, ok := had[u]; ok {
			a.since[u] = before.since[u]
		}
	}
	if waits {
		a.state = memberWaits
	}
	if a.epoch != r.epoch {
		a.previousEpoch, a.epoch = a.epoch, r.epoch
	}
	return a.state != before.state || a.epoch != before.epoch || !a.assigned.equal(before.assigned)
}

// hasRevoked reports whether a member must give up only units that it does not report. If it has missed the response with
// those units, its assignment looks unchanged, and it never reports again. So the same heartbeat must end the revocation, as in
// Apache Kafka.
func (a *memberBase[U, S]) hasRevoked(owned S) bool {
	if a.state != memberMustRevoke || !owned.isKnown() {
		return false
	}
	still, _ := a.revoking.split(owned)
	return still.isEmpty()
}

// releaseUnseenUnits releases the units that a member was given in an epoch that it has never seen, because the response was lost or
// the member has restarted. The parameter heard is the epoch that the member sent. The member does not know that it owns
// these units, so it would never report that it has given them up, and no other member could get them.
func (r *memberTable[U, S, M]) releaseUnseenUnits(m M, heard int32, owned S) {
	a := m.common()
	if heard == a.epoch {
		return
	}
	has, lacks := a.assigned.split(owned)
	known, unheard := has.exclusiveUnits(), lacks.exclusiveUnits()
	for u := range unheard {
		if a.since[u] <= heard { // the member has been notified of this unit, and may be about to start processing it
			known[u] = struct{}{}
			delete(unheard, u)
		}
	}
	r.release(m, lacks)
	a.assigned = has
}

// markTemporarilyLeft records that a static member has left and will be back. The member stays in the group and keeps its
// assignment, but the units that it was revoking are released.
func (r *memberTable[U, S, M]) markTemporarilyLeft(m M) {
	a := m.common()
	r.release(m, a.revoking)
	var none S
	a.epoch = epochStaticLeave
	a.state = memberStable
	a.revoking = none
	a.reconcileDeadlineMs = 0
}

// updateTargets calls the function assign, which computes new targets, and returns the members whose targets have changed.
// moved is the number of exclusive units that are new in these targets.
func (r *memberTable[U, S, M]) updateTargets(assign func()) (changed []M, moved int) {
	before := make(map[string]S, len(r.members))
	for id, m := range r.members {
		before[id] = m.common().target
	}
	assign()
	r.staleTargets = false
	for _, id := range slices.Sorted(maps.Keys(r.members)) {
		if m := r.members[id]; !before[id].isKnown() || !before[id].equal(m.common().target) {
			changed = append(changed, m)
			moved += countAdded(before[id].exclusiveUnits(), m.common().target.exclusiveUnits())
		}
	}
	return changed, moved
}

// noteAssignment notes that the targets are new.
func (r *memberTable[U, S, M]) noteAssignment(nowMs int64) {
	r.assignedMs = nowMs
	if len(r.members) == 0 {
		r.assignedMs = longAgoMs
	}
}

// assignmentWaitMs returns how long a change must wait for its assignment, so that quick changes share one
// (*.assignment.interval.ms). The first heartbeat after that time computes it. A group that has become empty does not wait,
// because no heartbeat will come.
func (r *memberTable[U, S, M]) assignmentWaitMs(nowMs int64, interval time.Duration) int64 {
	if len(r.members) == 0 {
		return 0
	}
	return max(0, r.assignedMs+interval.Milliseconds()-nowMs)
}

// overdueMembers returns the members whose session is over, and those that did not give up units in time. It first extends the
// sessions of members whose connection was held.
func (r *memberTable[U, S, M]) overdueMembers(nowMs int64) (list []M) {
	for _, id := range slices.Sorted(maps.Keys(r.members)) {
		m := r.members[id]
		if a := m.common(); a.deadlineMs <= nowMs {
			a.deadlineMs += a.takeHeldMs(a.rebalanceTimeoutMs)
		}
		if m.common().deadline() <= nowMs {
			list = append(list, m)
		}
	}
	return list
}

// nextDeadline returns the earliest deadline of a member, 0 without members.
func (r *memberTable[U, S, M]) nextDeadline() (next int64) {
	for _, m := range r.members {
		if at := m.common().deadline(); next == 0 || at < next {
			next = at
		}
	}
	return next
}

// allReachedTargets reports whether all members have reached their targets.
func (r *memberTable[U, S, M]) allReachedTargets() bool {
	for _, m := range r.members {
		if a := m.common(); a.state != memberStable || a.epoch != r.epoch {
			return false
		}
	}
	return true
}

// checkMember checks that a request about offsets comes from a member, in its current epoch.
func (r *memberTable[U, S, M]) checkMember(memberID string, epoch int32) protocol.ErrorCode {
	m, ok := r.members[memberID]
	switch {
	case !ok:
		return protocol.ErrUnknownMemberID
	case m.common().epoch == epoch:
		return protocol.None
	case m.common().classic != nil:
		return protocol.ErrIllegalGeneration
	}
	return protocol.ErrStaleMemberEpoch
}

// checkCommit checks that a commit comes from a member with a valid epoch. An older epoch is valid if the member has owned
// the units of the offsets since then; unitOf maps an offset to its unit. Members that use a newer protocol must send
// OffsetCommit v9 or later, because older versions do not carry member epochs.
func (r *memberTable[U, S, M]) checkCommit(e *commitEvent, unitOf func(*partitionOffset) U) protocol.ErrorCode {
	if e.transactional && e.generation < 0 && e.memberID == "" {
		return protocol.None // TxnOffsetCommit before v3 has no member id and no generation
	}
	m, ok := r.members[e.memberID]
	if !ok {
		return protocol.ErrUnknownMemberID
	}
	a := m.common()
	switch {
	case !e.transactional && a.classic == nil && e.version < 9:
		return protocol.ErrUnsupportedVersion
	case e.generation == a.epoch || (e.generation < a.epoch && a.ownedAllSinceEpoch(e.offsets, unitOf, e.generation)):
		return protocol.None
	case a.classic != nil || (e.transactional && e.version < 6): // these clients do not know STALE_MEMBER_EPOCH
		return protocol.ErrIllegalGeneration
	}
	return protocol.ErrStaleMemberEpoch
}
