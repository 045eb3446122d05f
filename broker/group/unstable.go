package group

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Instability is a way in which one member makes its group rebalance again and again.
//
// The number of rebalances says little, because a rolling restart causes many. Client ids and hosts need not differ either. But
// in a rolling restart no process returns after it has left, and the members that leave were in the group at the same time.
type Instability int8

const (
	// DropsOut: a process loses its membership, and joins again with the same connection or member id.
	DropsOut Instability = iota
	// Crashes: members with one client id and host follow each other, and each soon falls silent.
	Crashes
	// Restarts is like Crashes, but each member leaves, and the group has others that are disturbed.
	Restarts
)

// instabilityRules has, for each Instability, the number of departures in a row that make a member unstable.
var instabilityRules = [...]struct {
	count     int
	maxLifeMs int64 // from the join to the last request
	maxGapMs  int64 // from the last request to the next join; for DropsOut, between two returns
}{
	DropsOut: {count: 3, maxGapMs: 20 * 60_000},                // max.poll.interval.ms is 5 minutes by default
	Crashes:  {count: 3, maxLifeMs: 120_000, maxGapMs: 50_000}, // a classic member first waits for its predecessor's session to end
	Restarts: {count: 5, maxLifeMs: 25_000, maxGapMs: 25_000},  // together less than the period of a cron job
}

const (
	maxSuspects = 32 // of one group
	// A member is stable again after calmMs without a departure, or after twice the time between its last two if that is longer.
	calmMs = 5 * 60_000
	// A deadline that is handled more than pausedMs late shows that the broker was paused, so the member may have been in time.
	pausedMs = 2000
	// toolClientID is that of `barnabas consume`, whose visits are short on purpose.
	toolClientID = "barnabas"
)

// UnstableMember is a member that makes its group rebalance again and again.
type UnstableMember struct {
	Group            string
	Instability      Instability
	Last             adminapi.GroupChange // its last departure
	Count            int                  // its departures in a row
	Since            time.Time            // the first of them
	FirstMemberID    string               // its id at that time
	RebalanceTimeout time.Duration        // 0 if it is not known
}

// suspect is a process, or a series of processes, whose departures may show an Instability.
type suspect struct {
	instability Instability
	first, last *change // departures
	count       int
	countedMs   int64 // when count last grew
	untilMs     int64 // the member is unstable before this time

	// For DropsOut: the process's newest member, and its departure if it has not returned yet.
	memberID string
	away     *change
}

// suspects finds the unstable members of one group. It is pure.
type suspects []*suspect

// observe takes the next change of the group. It reports whether that is the return of a process that had dropped out.
func (list *suspects) observe(ch *change) (hasReturned bool) {
	switch ch.reason {
	case adminapi.MemberJoined:
		return list.observeJoin(ch)
	case adminapi.MemberLeft:
		if mayHaveMissedPoll(ch) {
			list.awaitReturn(ch)
		}
		if ch.hasOthers {
			list.observeVisit(Restarts, ch)
		}
	case adminapi.MemberExpired, adminapi.MemberLate:
		if ch.overdueMs <= pausedMs {
			list.awaitReturn(ch)
			list.observeVisit(Crashes, ch)
		}
	}
	return false
}

// mayHaveMissedPoll reports whether max.poll.interval.ms can be why a member leaves. Only some clients say so. The interval can
// begin somewhat before the join.
func mayHaveMissedPoll(ch *change) bool {
	if ch.clientReason != "" {
		return strings.Contains(ch.clientReason, "poll")
	}
	return ch.joinedMs == 0 || ch.lastSeenMs-ch.joinedMs >= int64(ch.rebalanceTimeoutMs)/2
}

func (list *suspects) awaitReturn(ch *change) {
	s := list.findOrAdd(DropsOut, func(s *suspect) bool { return s.memberID == ch.id })
	s.memberID, s.away = ch.id, ch
}

func (list *suspects) observeJoin(ch *change) (hasReturned bool) {
	i := slices.IndexFunc(*list, func(s *suspect) bool { return s.away != nil && s.away.isSameProcess(ch.participant) })
	if i < 0 {
		return false
	}
	s, nowMs := (*list)[i], ch.at.monotonicMs
	departure := s.away
	s.memberID, s.away = ch.id, nil
	s.countDeparture(departure, nowMs, nowMs-s.countedMs)
	// The process has neither crashed nor restarted.
	*list = slices.DeleteFunc(*list, func(other *suspect) bool { return other != s && other.last == departure })
	return true
}

func (p participant) isSameClient(other participant) bool {
	return p.clientID == other.clientID && p.host == other.host
}

func (p participant) isSameProcess(other participant) bool {
	hasSameConnection := p.connection != 0 && p.connection == other.connection
	return p.isSameClient(other) && (hasSameConnection || p.id == other.id)
}

// observeVisit counts a departure if the member's life was short, and began after that of the last one that was counted.
func (list *suspects) observeVisit(instability Instability, ch *change) {
	isShort := ch.joinedMs != 0 && ch.lastSeenMs-ch.joinedMs <= instabilityRules[instability].maxLifeMs
	if !isShort || ch.clientID == toolClientID {
		return
	}
	s := list.findOrAdd(instability, func(s *suspect) bool { return s.last.isSameClient(ch.participant) })
	var gapMs int64
	if s.last != nil {
		gapMs = ch.joinedMs - s.last.lastSeenMs
	}
	if gapMs >= 0 {
		s.countDeparture(ch, ch.at.monotonicMs, gapMs)
	}
}

// countDeparture begins a new series after a long gap, unless the member is unstable already: a supervisor waits longer before
// each restart.
func (s *suspect) countDeparture(ch *change, nowMs, gapMs int64) {
	rule := instabilityRules[s.instability]
	hasEnded := gapMs > rule.maxGapMs && nowMs >= s.untilMs
	if s.count == 0 || hasEnded {
		s.count, s.first = 0, ch
	}
	s.count++
	if s.count >= rule.count {
		s.untilMs = nowMs + min(max(calmMs, 2*(nowMs-s.countedMs)), instabilityRules[DropsOut].maxGapMs)
	}
	s.last, s.countedMs = ch, nowMs
}

// findOrAdd makes room by forgetting the suspect with the lowest count in the older half of the list. So neither a rolling restart
// nor old suspects keep a member from being counted.
func (list *suspects) findOrAdd(instability Instability, matches func(*suspect) bool) *suspect {
	s := &suspect{instability: instability}
	i := slices.IndexFunc(*list, func(s *suspect) bool { return s.instability == instability && matches(s) })
	if i >= 0 {
		s = (*list)[i]
	} else if len(*list) == maxSuspects {
		i = slices.Index(*list, slices.MinFunc((*list)[:maxSuspects/2], func(a, b *suspect) int { return cmp.Compare(a.count, b.count) }))
	}
	if i >= 0 {
		*list = slices.Delete(*list, i, i+1)
	}
	*list = append(*list, s)
	return s
}

func (list *suspects) unstable(nowMs int64) (found []UnstableMember) {
	for _, s := range *list {
		if nowMs < s.untilMs {
			found = append(found, UnstableMember{Group: s.last.groupID, Instability: s.instability, Last: s.last.describe(), Count: s.count,
				Since: time.UnixMilli(s.first.at.wallMs), FirstMemberID: s.first.id,
				RebalanceTimeout: time.Duration(s.last.rebalanceTimeoutMs) * time.Millisecond})
		}
	}
	return found
}
