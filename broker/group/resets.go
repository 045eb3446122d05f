package group

import (
	"context"
	"hash/maphash"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// One client gets resetBurst audit entries for a partition of a group, and then one in each resetPause. Some applications
	// reset all the time: they read a topic again and again, or copy offsets from elsewhere.
	resetBurst = 10
	resetPause = 10 * time.Minute
	// maxResetCounts limits the table for that. A count that is dropped causes more entries, never fewer.
	maxResetCounts = 10_000
	// maxGroupsOfCommitter limits a [Committer].
	maxGroupsOfCommitter = 16
	// maxCheckingWeight limits the memory of the checks in the background. A check weighs weightOfCheck, and 1 for each partition of
	// its request. A commit that finds no room counts as a reset.
	maxCheckingWeight = 20_000
	weightOfCheck     = 20
)

// move is the change of one committed offset that a request asks for. An offset that is not set is -1.
type move struct {
	protocol.TopicPartition
	from, to int64
}

// standing is what the commits of one connection to one group have shown.
type standing int8

const (
	hasNotCommitted standing = iota
	hasCommitted
	isConsumer // a commit has followed the client's fetches
)

// Committer is what [Handlers.CheckReset] remembers of one connection. The zero value has seen nothing.
type Committer struct {
	mu     sync.Mutex          // a leaf lock
	groups map[uint64]standing // by the hash of the id
}

// raise sets the standing in a group to at least s, and returns the one before.
func (c *Committer) raise(group uint64, s standing) (before standing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	before, isKnown := c.groups[group]
	if !isKnown && (c.groups == nil || len(c.groups) >= maxGroupsOfCommitter) {
		c.groups = map[uint64]standing{}
	}
	c.groups[group] = max(before, s)
	return before
}

// CheckReset finds out whether an OffsetCommit resets a group's offsets, and must be audited. It runs before the commit.
//
// A tool that resets offsets sends the same request as a consumer that assigns its partitions itself, and chooses its own client id.
// So the effect decides. A commit without membership is a reset if it moves an offset back, or past what the client has fetched,
// or if it is the connection's first to a group that has had members. A connection that has committed what it fetched is a consumer.
// From then on, only its moves back count.
//
// Only the leaders know the fetches. A commit of an application must not wait for them, so they are asked beside the commit.
//
// The entry then follows its commit, and barnabas.audit.fail.closed cannot stop that commit. Only our own tools wait, and Java's
// AdminClient with its default client id. A leader that does not report the fetches within 200 ms makes the commit count as a reset.
func (h *Handlers) CheckReset(r *network.Request, c *Committer) (reset request.Reset) {
	req, ok := r.Msg.(*kmsg.OffsetCommitRequest)
	if !ok || req.Generation >= 0 || !h.Decide(r, acl.Read, acl.Group(req.Group)).Allowed {
		return reset
	}
	moves, hasHadMembers := h.groups.findMoves(req.Group, req.Version, h.permittedOffsets(r, req))
	if len(moves) == 0 {
		return reset
	}
	movesBack := slices.ContainsFunc(moves, func(m move) bool { return m.to < m.from })
	group := maphash.String(h.resets.seed, req.Group)
	before := c.raise(group, hasCommitted)
	if before == isConsumer && !movesBack {
		return reset
	}
	who := resetter{r.Session.Principal.String(), r.ClientID, r.Session.Host, group}
	if !h.resets.hasRoom(who, moves, time.Now()) {
		return reset
	}
	takesOver, conn := hasHadMembers && before == hasNotCommitted, request.ReadingOf(r)
	isOfConsumer := func() bool {
		hasFetched := h.hasFetched(conn, moves)
		if hasFetched {
			c.raise(group, isConsumer)
		}
		return hasFetched
	}
	switch {
	case movesBack, takesOver:
		reset.IsCertain = true
	case isResetTool(r.ClientID): // it may wait, so that barnabas.audit.fail.closed can stop its reset
		r.Wait(network.ForService, network.OwnDeadline, func(context.Context) { reset.IsCertain = !isOfConsumer() })
	default:
		reset.Late = h.checkInBackground(req, who, moves, isOfConsumer)
		reset.IsCertain = reset.Late == nil
	}
	if reset.IsCertain {
		reset.Omitted = h.resets.take(who, moves, time.Now())
	}
	return reset
}

// isResetTool reports whether a client id is that of Java's AdminClient, or of our command line or console.
func isResetTool(clientID string) bool {
	return strings.HasPrefix(clientID, "adminclient-") || clientID == toolClientID || clientID == "barnabas-console"
}

// checkInBackground returns the channel for [request.Reset].Late, or nil if too many checks are under way.
func (h *Handlers) checkInBackground(req *kmsg.OffsetCommitRequest, who resetter, moves []move, isOfConsumer func() bool) <-chan int64 {
	weight := int64(weightOfCheck)
	for _, t := range req.Topics {
		weight += int64(len(t.Partitions))
	}
	if h.checking.Add(weight) > maxCheckingWeight {
		h.checking.Add(-weight)
		return nil
	}
	verdict := make(chan int64, 1)
	h.wg.Go(func() {
		defer close(verdict)
		defer h.checking.Add(-weight)
		if !isOfConsumer() && h.resets.hasRoom(who, moves, time.Now()) {
			verdict <- h.resets.take(who, moves, time.Now())
		}
	})
	return verdict
}

// permittedOffsets returns the offsets of a request whose partitions exist, and which the client may commit. The field from is not set.
func (h *Handlers) permittedOffsets(r *network.Request, req *kmsg.OffsetCommitRequest) (all []move) {
	image := h.Image()
	for _, t := range req.Topics {
		topic := image.Topic(t.Topic)
		if req.Version >= 10 {
			topic = image.TopicByID(t.TopicID)
		}
		if topic == nil || !h.Decide(r, acl.Read, acl.Topic(topic.Name)).Allowed {
			continue
		}
		for _, p := range t.Partitions {
			if p.Partition >= 0 && int(p.Partition) < len(topic.Partitions) {
				all = append(all, move{TopicPartition: protocol.TopicPartition{Topic: topic.Name, Partition: p.Partition}, to: max(-1, p.Offset)})
			}
		}
	}
	return all
}

// findMoves sets the field from, and removes the offsets that stay the same. It modifies the slice. While the group is not loaded, and
// for the separate offsets of v0, no offset counts as set.
func (c *Coordinator) findMoves(groupID string, version int16, offsets []move) (moves []move, hasHadMembers bool) {
	for i := range offsets {
		offsets[i].from = -1
	}
	_ = c.withLockedCore(groupID, func(core *core) {
		g := core.groups[groupID]
		if g == nil || version == 0 {
			return
		}
		hasHadMembers = g.protocolType != "" || g.modernState() != nil
		for i := range offsets {
			if o, ok := g.offsets[partitionKey{offsets[i].Topic, offsets[i].Partition}]; ok && !o.topicGone {
				offsets[i].from = max(-1, o.offset)
			}
		}
	})
	moves = offsets[:0]
	for _, m := range offsets {
		if m.from != m.to {
			moves = append(moves, m)
		}
	}
	return moves, hasHadMembers
}

// hasFetched reports whether the client has an open connection that has fetched up to each new offset.
func (h *Handlers) hasFetched(conn *reading.Conn, moves []move) bool {
	if conn == nil || h.opts.FetchedBy == nil {
		return false
	}
	fetched := map[protocol.TopicPartition]int64{}
	for _, m := range moves {
		fetched[m.TopicPartition] = -1
	}
	h.opts.FetchedBy(conn.Key, fetched)
	for _, m := range moves {
		if m.to > fetched[m.TopicPartition] {
			return false
		}
	}
	return true
}

// resetter is a client that resets the offsets of a group.
type resetter struct {
	principal, clientID string
	host                netip.Addr
	group               uint64
}

type resetCount struct {
	refilledMs int64 // when a whole burst is allowed again
	omitted    int64
}

// resetLimiter limits the audit entries of resets.
type resetLimiter struct {
	seed maphash.Seed // constant

	mu     sync.Mutex            // a leaf lock
	counts map[uint64]resetCount // by the hash of resetter and partition
}

func (l *resetLimiter) keys(who resetter, moves []move) []uint64 {
	type key struct {
		who uint64
		protocol.TopicPartition
	}
	keys, hash := make([]uint64, len(moves)), maphash.Comparable(l.seed, who)
	for i, m := range moves {
		keys[i] = maphash.Comparable(l.seed, key{hash, m.TopicPartition})
	}
	return keys
}

// hasRoom reports whether one of the partitions is below its limit. If none is, it counts the request as omitted.
func (l *resetLimiter) hasRoom(who resetter, moves []move, now time.Time) bool {
	keys, latestMs := l.keys(who, moves), now.Add((resetBurst-1)*resetPause).UnixMilli()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		if l.counts[key].refilledMs <= latestMs {
			return true
		}
	}
	count := l.counts[keys[0]]
	count.omitted++
	l.counts[keys[0]] = count
	return false
}

// take counts an entry for each partition, and returns the number of requests that were omitted since their last one.
func (l *resetLimiter) take(who resetter, moves []move, now time.Time) (omitted int64) {
	keys, emptyMs := l.keys(who, moves), now.Add(resetBurst*resetPause).UnixMilli()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range keys {
		count, isKnown := l.counts[key]
		if !isKnown && len(l.counts) >= maxResetCounts {
			for other := range l.counts {
				delete(l.counts, other)
				break
			}
		}
		omitted += count.omitted
		l.counts[key] = resetCount{refilledMs: min(emptyMs, max(count.refilledMs, now.UnixMilli())+resetPause.Milliseconds())}
	}
	return omitted
}
