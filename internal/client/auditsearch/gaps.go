package auditsearch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
)

// Gap is a part of the period for which the result may be incomplete.
type Gap struct {
	Subject  string    // a node, a file or a topic
	From, To time.Time // zero for no bound
	Reason   string
}

// String describes the gap in one line.
func (g Gap) String() string {
	text := g.Subject
	for i, t := range []time.Time{g.From, g.To} {
		if !t.IsZero() {
			text += []string{" from ", " until "}[i] + t.UTC().Format("2006-01-02T15:04:05.000Z")
		}
	}
	return text + ": " + g.Reason
}

// evidence is what one log says about its own completeness, about other nodes, and about the topic of the search.
type evidence struct {
	oldest      *adminapi.AuditOldest
	missing     []Gap
	uncompared  Gap                   // spans the failed logins whose hidden names could not be compared; zero if there are none
	upgraded    time.Time             // the last start after a run that has recorded no spans
	lacksSpans  bool                  // an access before the period has no span, and no start has followed it
	left        map[int32][]time.Time // when brokers have stopped or were removed, from the start of the period on
	removed     map[int32][]time.Time // when nodes, or earlier disks of them, were removed from Raft, from the start of the period on
	transitions []transition
	hasAccess   bool // the topic was audited at some time
}

// transition is a change of the topic's state.
type transition struct {
	time          time.Time
	before, after string
}

func isStart(e *Entry) bool {
	return e.Kind == audit.Coverage && (e.Outcome == audit.Founded || e.Outcome == audit.Started || e.Outcome == audit.Upgraded)
}

func (v *evidence) note(f *Filter, e *Entry) {
	switch {
	case e.Kind == audit.Access:
		v.hasAccess = v.hasAccess || e.Resource == "Topic:"+f.Topic
		v.lacksSpans = v.lacksSpans || (e.Until.IsZero() && e.Operation != followerOperation && e.Time.Before(f.Since))
	case e.Kind != audit.Coverage:
	case isStart(e):
		v.lacksSpans = false
		if e.Outcome == audit.Upgraded {
			v.upgraded = e.Time
		}
	case e.Outcome == audit.Missing:
		v.missing = append(v.missing, Gap{From: e.Since, To: e.Time, Reason: e.Reason})
	default:
		for _, c := range e.Changes {
			v.noteChange(f, e.Time, c)
		}
	}
}

// noteHiddenName notes a failed login that may be one of the filter's principal, because the key of its hidden name is missing. compared
// is [adminapi.AuditPage.HiddenPrefix].
func (v *evidence) noteHiddenName(f Filter, e *Entry, compared string) {
	if !f.mayMatchHiddenNames() || !audit.IsHiddenName(e.Tried) || (compared != "" && strings.HasPrefix(e.Tried, compared)) {
		return
	}
	f.Principal = ""
	if f.isInPeriod(&e.Event) && f.matches(&e.Event) {
		g, first, end := v.uncompared, cmp.Or(e.Since, e.Time), e.Time.Add(time.Millisecond)
		times := []time.Time{first, end, cmp.Or(g.From, first), cmp.Or(g.To, end)}
		v.uncompared = Gap{From: slices.MinFunc(times, time.Time.Compare), To: slices.MaxFunc(times, time.Time.Compare),
			Reason: "failed logins have hidden names, and their key is not beside the log"}
	}
}

// noteHoles notes the holes of a page. hasUnreadable says whether some of its lines could not be parsed. The node does not parse them, so it
// can miss damage in the middle of a line.
func (v *evidence) noteHoles(holes []adminapi.AuditHole, hasUnreadable bool) {
	const damaged = "its log has lines that are not entries"
	for _, h := range holes {
		g := Gap{From: h.From, To: h.To, Reason: "one of its files does not continue the one before"}
		if h.IsDamaged {
			g.Reason, hasUnreadable = damaged, false
		}
		v.missing = append(v.missing, g)
	}
	if whole := (Gap{Reason: damaged}); hasUnreadable && !slices.Contains(v.missing, whole) {
		v.missing = append(v.missing, whole)
	}
}

func (v *evidence) noteChange(f *Filter, at time.Time, c audit.Change) {
	if c.Resource == "Topic:"+f.Topic {
		before, after, _ := strings.Cut(c.What, audit.StateSeparator)
		v.transitions = append(v.transitions, transition{at, before, after})
	}
	noteNode := func(prefix string, times *map[int32][]time.Time) {
		if id, err := strconv.ParseInt(strings.TrimPrefix(c.Resource, prefix), 10, 32); err == nil && !at.Before(f.Since) {
			if *times == nil {
				*times = map[int32][]time.Time{}
			}
			(*times)[int32(id)] = append((*times)[int32(id)], at)
		}
	}
	noteNode("Broker:", &v.left)
	if f.mayMatchControllers() {
		noteNode(audit.RemovedMember, &v.removed)
	}
}

func nodeName(id int32) string { return fmt.Sprint("node ", id) }

// gaps returns the gaps of a search whose readers have finished, cut to its period.
func (s *Search) gaps(readers []*reader) (gaps []Gap) {
	left, removed := map[int32][]time.Time{}, map[int32][]time.Time{}
	for _, r := range readers {
		if r.isFile() { // a user who names files does not expect the other nodes
			continue
		}
		for id, times := range r.left {
			left[id] = append(left[id], times...)
		}
		for id, times := range r.removed {
			removed[id] = append(removed[id], times...)
		}
	}
	for _, r := range readers {
		for _, g := range s.gapsOfLog(r, left[r.Node], removed[r.Node]) {
			g.Subject = r.Name
			gaps = append(gaps, g)
		}
		delete(left, r.Node)
		delete(removed, r.Node)
	}
	for id, times := range removed {
		left[id] = append(left[id], times...)
	}
	for _, id := range slices.Sorted(maps.Keys(s.Unreached)) {
		gaps = append(gaps, Gap{Subject: nodeName(id), Reason: s.Unreached[id]})
		delete(left, id)
	}
	for _, id := range slices.Sorted(maps.Keys(left)) {
		gaps = append(gaps, Gap{Subject: nodeName(id), To: slices.MaxFunc(left[id], time.Time.Compare), Reason: "it has left the cluster; search its files"})
	}
	if s.QuorumErr != nil && s.mayMatchControllers() {
		gaps = append(gaps, Gap{Subject: "dedicated controllers, if there are any", Reason: s.QuorumErr.Error()})
	}
	if s.Topic != "" && s.mayMatchAccesses() {
		gaps = append(gaps, s.gapsOfTopic(readers)...)
	}
	return s.cutToPeriod(gaps)
}

// gapsOfLog returns the gaps of one log. left has the times at which other nodes saw its node leave, and removed those at which
// they removed it from Raft.
func (s *Search) gapsOfLog(r *reader, left, removed []time.Time) []Gap {
	if r.err != nil {
		return []Gap{{Reason: r.err.Error()}}
	}
	gaps := r.missing
	if r.uncompared.Reason != "" {
		gaps = append(gaps, r.uncompared)
	}
	switch {
	case r.oldest == nil:
		return append(gaps, Gap{Reason: "its log has no entries"})
	case r.isFile() && s.Since.IsZero(): // the question is what the file has
		return gaps
	case r.oldest.IsFounding:
		const otherDisk = "it had other data directories"
		if left = slices.DeleteFunc(slices.Clone(left), r.oldest.Time.Before); len(left) > 0 {
			gaps = append(gaps, Gap{To: slices.MaxFunc(left, time.Time.Compare), Reason: otherDisk})
		} else if slices.ContainsFunc(removed, r.oldest.Time.Add(lateness).After) {
			// The leader removes the old disk while the node starts on the new one, so either entry may be the earlier.
			gaps = append(gaps, Gap{To: r.oldest.Time, Reason: otherDisk})
		}
	case r.oldest.IsStart || !r.mayMatchSpans():
		gaps = append(gaps, Gap{To: r.oldest.Time, Reason: "its log begins then"})
	default: // the deleted files may have the first entries of spans that reach beyond them
		gaps = append(gaps, Gap{To: r.oldest.Time.Add(audit.MaxSpan), Reason: "its log begins an hour before that time, and may lack older connections"})
	}
	const noSpans = "an earlier version has recorded only the first use of each connection"
	if r.lacksSpans && s.mayMatchSpans() {
		gaps = append(gaps, Gap{Reason: noSpans})
	} else if r.upgraded.After(r.oldest.Time) && s.mayMatchSpans() {
		gaps = append(gaps, Gap{To: r.upgraded, Reason: noSpans})
	}
	return gaps
}

// gapsOfTopic returns the times at which the topic existed, and was not audited. Each broker records each transition, at a slightly
// different time. So the time between two entries is a gap if either of them says so.
func (s *Search) gapsOfTopic(readers []*reader) (gaps []Gap) {
	var all []transition
	hasAccess := false
	for _, r := range readers {
		all, hasAccess = append(all, r.transitions...), hasAccess || r.hasAccess
	}
	subject := "topic " + s.Topic
	switch {
	case len(all) > 0 || hasAccess:
	case s.TopicState == "":
		return []Gap{{Subject: subject, Reason: "nothing shows that it was audited"}}
	case s.TopicState == audit.TopicAbsent:
		return []Gap{{Subject: subject, Reason: "there is no such topic"}}
	}
	slices.SortStableFunc(all, func(a, b transition) int { return a.time.Compare(b.time) })
	var previous transition
	for _, next := range append(all, transition{before: s.TopicState}) {
		switch last := len(gaps) - 1; {
		case previous.after != audit.TopicUnaudited && next.before != audit.TopicUnaudited:
		case last >= 0 && gaps[last].To.Equal(previous.time):
			gaps[last].To = next.time
		default:
			gaps = append(gaps, Gap{Subject: subject, From: previous.time, To: next.time, Reason: "it was not audited"})
		}
		previous = next
	}
	return gaps
}

func (s *Search) cutToPeriod(gaps []Gap) (cut []Gap) {
	for _, g := range gaps {
		if g.From.Before(s.Since) {
			g.From = s.Since
		}
		if !s.Until.IsZero() && cmp.Or(g.To, s.Until).Compare(s.Until) >= 0 {
			g.To = s.Until
		}
		if g.To.IsZero() || g.From.Before(g.To) {
			cut = append(cut, g)
		}
	}
	return cut
}
