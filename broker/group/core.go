package group

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// eventTime is the time of an event, on both the monotonic clock and the wall clock.
type eventTime struct {
	monotonicMs int64 // for deadlines; starts near 1, never 0
	wallMs      int64 // for timestamps in records
}

// core holds the groups of one partition of __consumer_offsets. It makes decisions but has no side effects: step takes an
// event and returns the actions that the shell (the code around the core, see shard) must execute. The core has no
// goroutine, clock or I/O. Apart from events, its only input is the randomness for member ids.
//
// The two kinds of state change in opposite orders. Membership changes in memory first, and responses that carry an assignment
// wait for the write (see savedState). A committed offset takes effect only after its write has succeeded.
type core struct {
	cfg      *Config
	memberID func() protocol.UUID
	stats    *Stats
	deleted  *deletedTopics      // shared by all cores of a coordinator
	missing  map[string]struct{} // topics that have offsets in this core but did not exist when removeDeletedTopicLeftovers last ran

	groups     map[string]*group
	shares     map[string]*shareGroup                        // an id is never in both this map and groups
	zooKeeper  map[string]map[partitionKey]offsetAndMetadata // offsets committed with OffsetCommit v0, by group
	kept       map[string]map[protocol.UUID]*keptTopic       // offsets of deleted topics, by group; see kept_offsets.go
	producers  map[int64]map[*group]struct{}                 // groups with pending offsets of a producer
	position   int64                                         // sequence number of the newest record; a counter, not a log offset
	replicated int64                                         // all writes up to this position are replicated or have failed
	writeMs    int64                                         // how long the most recent write took

	// beforeLate has, by group, the replicated offset of each partition with a late commit, or nil; see late_commits.go.
	beforeLate map[string]map[partitionKey]*offsetAndMetadata

	// deletedShares lists deleted share groups, oldest first. A load restores those whose records compaction has not yet
	// removed.
	deletedShares []deletedShareGroup

	oversized []OversizedGroup // oldest first; see oversized.go

	// What the groups count in the broker's budget; see budget.go.
	account     *limit.Account // may be nil
	charges     map[string]*charge
	touched     []*charge // the charges to settle at the end of this step
	mostCharges int       // the highest number of charges since the maps of groups were last shrunk
	isReading   bool      // a batch of the log is being loaded, so the groups may be incomplete

	now eventTime // the time of the event that is being processed
	out actions
}

// actions is the result of a step. The shell first queues the writes, then sets the timers, and finally, with no lock held,
// sends the replies.
type actions struct {
	writes  []*write
	wakes   []timerRequest
	dropped []string // groups that are gone, and need their timers no more
	replies []func()
	changes []*change // for the history

	uncompared []groupPartition    // offsets with stampUncompared; the result arrives as an epochEndsEvent
	shareWork  []*shareStateChange // runs outside the core; the result arrives as a shareStateChangedEvent
}

// write is a list of records that belong together: they go into one batch, and succeed or fail together. A write without
// records is a barrier that completes when all earlier writes are replicated.
type write struct {
	records     []record
	sizeBytes   int
	timestampMs int64
	position    int64

	// Offsets of a transaction go into a batch of their own.
	transactional bool
	verification  any
	producerID    int64
	producerEpoch int16

	owner       string // see coordinator.OwnerHeaders
	ownerStride int    // every record whose index is a multiple of it names the owner
	roomBytes   int64  // for the header of the group's own record, or 0; see core.roomToStore

	// reserved counts in the charge until the write completes; see core.reserve.
	charge   *charge
	reserved offsetsSize

	submitted bool // set by the shell when it adds the records to a batch for appending

	// finish applies the outcome of the write to the core, and queues any responses in core.out. On failure, code is the error
	// code of Append, not yet translated into a code for the client.
	finish        func(c *core, code protocol.ErrorCode)
	isPart        bool // a later write has the outcome of the whole; see core.writeParts
	hasFailedPart bool
}

// record is a key and a value; a nil value is a tombstone.
type record struct {
	key, value []byte
	stamp      coordinator.Stamp // of an offset
}

// timerRequest asks the shell to send a tickEvent for the group at the given time.
type timerRequest struct {
	groupID string
	atMs    int64
}

// These events are not requests. The events for requests are declared next to their handlers.
type (
	// tickEvent reports that a timer has fired, which the core requested with a [timerRequest].
	tickEvent struct {
		groupID string
		atMs    int64
	}
	// readOnlyEvent is a read-only access to the core. It calls the function look, which must not modify the core.
	readOnlyEvent struct {
		groupID string // the group that is read
		every   bool   // all groups are read; groupID is ignored
		look    func(*core)
	}
	// writeResultEvent reports the outcome of a write.
	writeResultEvent struct {
		write *write
		code  protocol.ErrorCode
	}
	// expireOffsetsEvent makes the core remove the offsets whose retention time is over.
	expireOffsetsEvent struct {
		// If memory is short, limitMs is the most that Config.TopicRetention counts for, and 0 otherwise.
		limitMs int64
		// oldestKeptMs, unless it is nil, is raised to the age of each offset that only Config.TopicRetention keeps.
		oldestKeptMs *atomic.Int64
	}
	// transactionMarkerEvent reports the commit or abort marker of a producer's transaction.
	transactionMarkerEvent struct {
		producerID int64
		committed  bool
	}
	// unloadEvent responds to all waiting requests, because this broker no longer leads the partition.
	unloadEvent struct{}
)

func newCore(cfg *Config, memberID func() protocol.UUID, stats *Stats) *core {
	return &core{
		cfg: cfg, memberID: memberID, stats: stats, deleted: new(deletedTopics),
		charges:   make(map[string]*charge),
		groups:    make(map[string]*group),
		shares:    make(map[string]*shareGroup),
		zooKeeper: make(map[string]map[partitionKey]offsetAndMetadata),
		kept:      make(map[string]map[protocol.UUID]*keptTopic),
		producers: make(map[int64]map[*group]struct{}),
	}
}

// step processes one event. The caller owns the returned actions.
func (c *core) step(now eventTime, event any) actions {
	c.now, c.out = now, actions{}
	c.handleDueDeadlines(event)
	switch e := event.(type) {
	case joinEvent:
		c.join(e)
	case syncEvent:
		c.sync(e)
	case heartbeatEvent:
		c.heartbeat(e)
	case consumerHeartbeatEvent:
		c.consumerHeartbeat(e)
	case streamsDescriptionEvent:
		c.updateTopologyDescription(e)
	case streamsHeartbeatEvent:
		c.streamsHeartbeat(e)
	case shareHeartbeat:
		c.shareGroupHeartbeat(e)
	case shareOffsetsEvent:
		c.changeShareOffsets(e)
	case shareStateChangedEvent:
		c.onShareStateChanged(e)
	case leaveEvent:
		c.leave(e)
	case commitEvent:
		c.commit(e)
	case mirroredDeleteEvent:
		c.deleteMirrored(e)
	case mirroredCommitEvent:
		c.commitMirrored(e)
	case lowerEvent:
		c.lower(e)
	case epochEndsEvent:
		c.applyEpochEnds(e)
	case zooKeeperCommitEvent:
		c.zooKeeperCommit(e)
	case deleteOffsetsEvent:
		c.deleteOffsets(e)
	case deleteGroupEvent:
		c.deleteGroup(e)
	case readOnlyEvent:
		e.look(c)
	case tickEvent:
		c.handleDeadlines(e)
	case writeResultEvent:
		if len(e.write.records) > 0 {
			c.writeMs = now.wallMs - e.write.timestampMs
		}
		if e.code == protocol.None {
			c.replicated = max(c.replicated, e.write.position)
			c.beforeLate = nil
		}
		c.noteWritten(e.write)
		c.noteIfOversized(e.write, e.code)
		e.write.finish(c, e.code)
	case expireOffsetsEvent:
		c.expireOffsets(e)
		c.noteAllGroups()
	case topicsKeptEvent:
		c.findOffsetsToMove(e)
	case topicsDeletedEvent:
		c.onTopicsDeleted(e)
	case transactionMarkerEvent:
		c.endTransaction(e)
	case unloadEvent:
		c.unload()
	default:
		panic("group: unknown event")
	}
	c.moveNotedOffsets(event)
	c.settleCharges()
	return c.out
}

func (c *core) reply(f func()) { c.out.replies = append(c.out.replies, f) }

// write queues records for the log. Ownership of their memory passes to the shell.
func (c *core) write(w *write) {
	c.position++
	w.position = c.position
	w.timestampMs = c.now.wallMs
	for _, r := range w.records {
		w.sizeBytes += coordinator.RecordBytes(r.key, r.value) + r.stamp.HeaderBytes()
	}
	if ch := c.noteWrite(w); ch != nil && w.hasValues() {
		headerBytes := coordinator.OwnerHeaderBytes(ch.owner)
		w.owner, w.ownerStride = ch.owner, 1+len(w.records)*headerBytes/maxOwnerHeadersBytes
		w.sizeBytes += headerBytes * (1 + (len(w.records)-1)/w.ownerStride)
		for _, r := range w.records {
			if isGroupRecord(r) {
				w.roomBytes = c.roomToStore(ch)
				w.sizeBytes += roomHeaderBytes
			}
		}
	}
	c.out.writes = append(c.out.writes, w)
}

// maxOwnerHeadersBytes bounds the headers of one write, so that they do not make a large commit too large for a batch.
const maxOwnerHeadersBytes = 32 << 10

func (w *write) hasValues() bool {
	return slices.ContainsFunc(w.records, func(r record) bool { return r.value != nil })
}

// maxPartBytes is the size above which writeParts starts a new part.
const maxPartBytes = 4 << 10

// writeParts is like core.write, but splits the records into parts that may go into different batches, because the records
// of a large group do not fit into one. The shell puts as many parts into a batch as fit. If one part fails, the whole write
// counts as failed.
func (c *core) writeParts(w *write) {
	finish := w.finish
	failed := protocol.None
	size := 0
	begin := 0
	for i, r := range w.records {
		bytes := coordinator.RecordBytes(r.key, r.value) + r.stamp.HeaderBytes()
		size += bytes
		if size > maxPartBytes && i > begin {
			c.write(&write{records: w.records[begin:i], isPart: true, finish: func(_ *core, code protocol.ErrorCode) {
				if wasAppendedToLog(failed) && code != protocol.None {
					failed, w.hasFailedPart = code, true
				}
			}})
			begin, size = i, bytes
		}
	}
	w.records = w.records[begin:]
	w.finish = func(c *core, code protocol.ErrorCode) {
		if code == protocol.None || !wasAppendedToLog(failed) {
			code = failed
		}
		finish(c, code)
	}
	c.write(w)
}

func (c *core) getOrCreate(groupID string) *group {
	g := c.groups[groupID]
	if g == nil {
		g = &group{id: groupID, stateTimestampMs: c.now.wallMs}
		c.groups[groupID] = g
	}
	return g
}

// finishChange must be called at the end of every handler that has changed a group. If the group holds nothing and has no record
// in the log, it is dropped. Otherwise the timer is set for the group's next deadline.
func (c *core) finishChange(g *group) {
	if g.generation == 0 && g.modernState() == nil && g.holdsNothing() {
		c.dropGroup(g.id)
		return
	}
	c.scheduleTick(g)
}

func (c *core) dropGroup(groupID string) {
	delete(c.groups, groupID)
	c.noteMembers(groupID)
}

// scheduleTick asks the shell for a tick at the next deadline of the group. If the deadline has only moved later, as after a
// heartbeat, no new timer is needed: when the old timer fires, the core sets one for the new deadline.
func (c *core) scheduleTick(g *group) { c.requestTickAt(g, g.nextDeadline()) }

func (c *core) requestTickAt(g *group, atMs int64) {
	if atMs != 0 && (g.armedMs == 0 || atMs < g.armedMs) {
		g.armedMs = atMs
		c.out.wakes = append(c.out.wakes, timerRequest{groupID: g.id, atMs: atMs})
	}
}

// handleDeadlines handles all deadlines of a group that have passed.
func (c *core) handleDeadlines(e tickEvent) {
	if sg := c.shares[e.groupID]; sg != nil && sg.armedMs == e.atMs {
		c.expireShareMembers(sg)
		return
	}
	g := c.groups[e.groupID]
	if g == nil || g.armedMs != e.atMs {
		return // stale tick: the group is gone, or an earlier tick has replaced this one
	}
	g.armedMs = 0
	c.noteMembers(g.id)
	now := c.now.monotonicMs
	for id, at := range g.pending {
		if at <= now {
			c.stats.PendingMembersExpired++
			delete(g.pending, id)
		}
	}
	var expired []*member
	for _, m := range g.members {
		if m.deadlineMs <= now {
			m.deadlineMs += m.takeHeldMs(m.rebalanceTimeoutMs)
		}
		if at := m.sessionDeadline(); at != 0 && at <= now {
			expired = append(expired, m)
			c.reportTimeout(g, m, adminapi.MemberExpired, at)
		}
	}
	c.stats.SessionsExpired += int64(len(expired))
	c.removeMembers(g, expired, protocol.ErrUnknownMemberID)
	if g.syncDeadlineMs != 0 && g.syncDeadlineMs <= now {
		c.removeUnsyncedMembers(g)
	}
	if g.joinDeadlineMs != 0 && g.joinDeadlineMs <= now {
		c.onJoinDeadline(g)
	}
	c.tryCompleteJoin(g)
	if n := g.modernState(); n != nil {
		if removed, records := n.removeOverdueMembers(c, g); removed > 0 {
			c.stats.SessionsExpired += int64(removed)
			c.saveMembers(g, records, func(protocol.ErrorCode) {})
		}
	}
	c.finishChange(g)
}

// unload responds to all waiting members. The core is not used after that.
func (c *core) unload() {
	for _, sg := range c.shares {
		c.unloadShareGroup(sg)
	}
	for _, g := range c.groups {
		for _, m := range g.members {
			c.respondToJoin(g, m, joinResult{memberID: m.id, code: protocol.ErrNotCoordinator})
			c.respondToSync(m, syncResult{code: protocol.ErrNotCoordinator})
		}
	}
}

func addSaturating(a, b int64) int64 {
	if b > 0 && a > math.MaxInt64-b {
		return math.MaxInt64
	}
	return a + b
}
