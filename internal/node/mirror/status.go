package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// staleAfterMs is the time without a response after which the source's end of a partition is only a lower bound.
	staleAfterMs = 10_000
	// startTime is how long a new partition may take to begin, before that is shown as a problem.
	startTime = 5 * time.Second
)

// gracePeriod is how long an error must last before it is an incident: three rounds, and 15 seconds at most.
func (l *link) gracePeriod() time.Duration { return min(3*l.interval(), 15*time.Second) }

// report returns this broker's view of a mirror. Errors that are younger than minAge are left out.
//
// It asks neither the source nor another broker, so it also works during a disaster. mirrorapi.Merge adds up the
// views.
func (l *link) report(image *metadata.Image, minAge time.Duration) mirrorapi.Report {
	r := mirrorapi.Report{Mirror: *image.Mirror(l.name)}
	topics := topicsOf(image, l.name)
	for _, t := range topics {
		topic := describeTopic(&r.Mirror, t)
		if t.IsMirror() {
			topic.Led = l.describeLed(t, minAge)
		}
		r.TopicStates = append(r.TopicStates, topic)
	}

	// After the switch of all topics, the source is expected to go away, and groups to run here. Neither is a problem
	// then.
	hasEnded := r.Closed && !slices.ContainsFunc(topics, (*metadata.Topic).IsMirror)

	l.mu.Lock()
	defer l.mu.Unlock()
	r.Skipped = maps.Clone(l.skipped)
	for _, g := range l.groups {
		if hasEnded {
			g.Detached, g.Problem = false, ""
		}
		r.GroupStates = append(r.GroupStates, g)
	}
	if r.Paused || hasEnded {
		return r // it does not need the source
	}
	r.Uncopied = uncopiedTopics(&r.Mirror, l.source.view.Load())
	for _, task := range sortedKeys(l.failures) {
		if f := l.failures[task]; time.Since(f.since) >= minAge {
			r.Problems = append(r.Problems, fmt.Sprintf("cannot %s: %s", task, f.text))
		}
	}
	r.AddACLProblems(sortedKeys(l.aclProblems)...)

	// Each round waits for a moment. A hold is shown only if it lasts, and is a problem only after longHold.
	for _, what := range slices.Sorted(maps.Keys(l.holds)) {
		h := l.holds[what]
		if age := time.Since(h.since); age >= l.gracePeriod() || (h.isLasting && age >= minAge) {
			r.Holds = append(r.Holds, mirrorapi.Hold{What: what.String(), Topic: h.topic, Reason: h.reason,
				IsProblem: h.isLasting || age >= longHold})
		}
	}
	return r
}

// uncopiedTopics returns mirrorapi.Report.Uncopied. A deleted copy does not return by itself, so a failover would lack it.
func uncopiedTopics(m *metadata.Mirror, v *view) (names []string) {
	if v == nil {
		return nil
	}
	for _, d := range m.Deleted {
		if theirs := v.topics[d.Name]; theirs != nil && theirs.TopicID == d.ID && !d.WasWritable && selects(m, d.Name) {
			names = append(names, d.Name)
		}
	}
	return names
}

// fullReport is the report for an operator.
func (l *link) fullReport(image *metadata.Image) mirrorapi.Report {
	r := l.report(image, 0)
	if v := l.source.view.Load(); v != nil {
		r.LeftOut = leftOutTopics(&r.Mirror, v)
	}
	return r
}

// describeTopic returns what the metadata says of a topic.
func describeTopic(m *metadata.Mirror, t *metadata.Topic) mirrorapi.Topic {
	return mirrorapi.Topic{Name: t.Name, ID: t.ID.String(), TopicMirror: *t.Mirror, Encrypted: t.IsEncrypted(),
		HasPositions: rankOf(m, t.Name) > resultsRank, Replicas: len(t.Partitions[0].Replicas),
		PartitionCount: len(t.Partitions), Ends: endsOf(t)}
}

// endsOf returns what the switch of a topic has noted, or nil unless the topic is writable or draining.
func endsOf(t *metadata.Topic) (ends []mirrorapi.End) {
	if !t.Mirror.IsOpened() {
		return nil
	}
	for n, p := range t.Mirror.Partitions {
		ends = append(ends, mirrorapi.End{Partition: int32(n), Offset: p.End, PartitionLoss: p.Loss})
	}
	return ends
}

// describeLed describes the partitions of a topic that this broker leads.
func (l *link) describeLed(t *metadata.Topic, minAge time.Duration) (led []mirrorapi.Partition) {
	copied, nowMs := l.ledNow(), l.nowMs()
	for _, n := range l.ledPartitions(t) {
		state := mirrorapi.Partition{Partition: n, Leader: l.NodeID, SourceEnd: -1}
		plog, err := l.leaderLogOf(t, n)
		if err == nil {
			readOffsets(&state, plog)
		}
		if p := copied[partitionID{t.ID, n}]; p != nil { // it is nil if this broker has only just begun to lead
			last := p.load()
			state.SourceEnd, state.IsStale = last.sourceEnd, last.err != nil || nowMs-last.respondedMs > staleAfterMs
			state.CaughtUpMs, state.CopiedMs = last.caughtUpMs, last.copiedMs
			if last.heldBelow > 0 {
				state.SourceEnd = max(state.SourceEnd, p.listedEnd.Load())
			}

			// The lag in time needs no response from the source, so it grows while the link is down.
			state.LagMs = max(0, nowMs-cmp.Or(last.caughtUpMs, p.ledSinceMs))
			isCopying := err == nil && last.err == nil && last.assignment.localEpoch == plog.epoch
			state.Compared = isCopying && last.compared
			state.Problem = problemOf(last, minAge)
			if err == nil && last.startsLater && deletesOnlyWithSource(t, plog.Config()) {
				state.OlderAtSource = max(0, state.Start-last.sourceStart)
			}
		}
		// What a failover has put into the metadata outlasts restarts and elections.
		if t.Mirror.State == metadata.MirrorSwitching && !t.Mirror.Planned {
			loss := t.Mirror.Partitions[n].Loss
			state.SourceEnd, state.CaughtUpMs = loss.SourceEnd, loss.CompleteMs
		}
		led = append(led, state)
	}
	return led
}

// deletesOnlyWithSource reports whether the logs of a topic should start where the source's do.
func deletesOnlyWithSource(t *metadata.Topic, cfg *log.Config) bool {
	hasOwnRetention := cfg.RetentionAge >= 0 || cfg.RetentionSize >= 0
	return t.Mirror.State == metadata.Mirroring && !hasOwnRetention && !cfg.Compact
}

func readOffsets(p *mirrorapi.Partition, plog *leaderLog) {
	p.Start = plog.LogStartOffset()
	p.HighWatermark = plog.HighWatermark()
	p.End = plog.LogEndOffset()
}

// problemOf returns the error of a partition if it has lasted for minAge. The steps of a new partition get more time.
func problemOf(last progress, minAge time.Duration) string {
	if errors.Is(last.err, errRaisingEpoch) || errors.Is(last.err, errNoView) {
		minAge = max(minAge, startTime)
	}
	if time.Since(last.errSince) < minAge {
		return ""
	}
	return describe(last.err)
}

// reports calls report for each mirror that has a link.
func (s *Service) reports(report func(*link, *metadata.Image) mirrorapi.Report) (all []mirrorapi.Report) {
	image := s.Metadata.Image()
	for _, m := range image.Mirrors() {
		if l := s.linkOf(m.Name); l == nil {
			all = append(all, mirrorapi.Report{Mirror: *m})
		} else {
			all = append(all, report(l, image))
		}
	}
	return all
}

// reportWithoutTransientErrors leaves out the errors that may still pass.
func (l *link) reportWithoutTransientErrors(image *metadata.Image) mirrorapi.Report {
	return l.report(image, l.gracePeriod())
}

// status returns this broker's view of all mirrors, without the topics and groups that the caller may not see.
func (s *Service) status(_ context.Context, may adminapi.Filter, _ adminapi.None) ([]mirrorapi.Part, error) {
	all := s.reports((*link).fullReport)
	for i := range all {
		hideNames(&all[i], may)
	}
	return mirrorapi.Split(all...), nil
}

// hideNames removes the topics and groups on which the caller lacks DescribeConfigs, also from patterns. The lists of r
// belong to the image, so they are replaced and not changed.
func hideNames(r *mirrorapi.Report, may adminapi.Filter) {
	isHidden := func(name acl.Resource) bool { return !may(acl.DescribeConfigs, name) }
	shown := func(patterns []string, resource func(string) acl.Resource) []string {
		return slices.DeleteFunc(slices.Clone(patterns), func(p string) bool {
			return p != "*" && isHidden(resource(strings.TrimPrefix(p, "!")))
		})
	}
	for _, list := range []*[]string{&r.Topics, &r.Positions, &r.Ignored, &r.Dropped, &r.LeftOut, &r.Uncopied} {
		*list = shown(*list, acl.Topic)
	}
	r.Deleted = slices.DeleteFunc(slices.Clone(r.Deleted), func(d metadata.DeletedCopy) bool { return isHidden(acl.Topic(d.Name)) })
	r.Groups = shown(r.Groups, acl.Group)
	maps.DeleteFunc(r.Skipped, func(name, _ string) bool { return isHidden(acl.Topic(name)) })
	r.TopicStates = slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return isHidden(acl.Topic(t.Name)) })
	for i := range r.TopicStates {
		r.TopicStates[i].Fence = nil // ACLs need another permission
	}
	r.GroupStates = slices.DeleteFunc(r.GroupStates, func(g mirrorapi.Group) bool { return isHidden(acl.Group(g.Name)) })
	for i, g := range r.GroupStates {
		r.GroupStates[i].Lacks = shown(g.Lacks, acl.Topic)
	}
	for i, h := range r.Holds {
		if isHidden(acl.Topic(h.Topic)) {
			r.Holds[i].Topic = ""
		}
	}
}

// Incidents returns the mirrors that have stopped, or cannot copy.
//
// There is one for each topic with a state that needs an operator, and at most one more for each mirror. A link that is
// down would otherwise open one for each partition.
func (s *Service) Incidents() (open []incident.Incident) {
	for _, r := range s.reports((*link).reportWithoutTransientErrors) {
		for _, t := range r.TopicStates {
			if headline, detail, advice := topicIncident(r.Name, t); headline != "" {
				open = append(open, incident.Incident{Kind: incident.KindMirror, Key: r.Name + " " + t.ID, Names: []acl.Resource{acl.Topic(t.Name)},
					Headline: headline, Detail: detail, Advice: advice})
			}
		}
		if cause, names := firstStall(r); cause != "" {
			open = append(open, incident.Incident{Kind: incident.KindMirror, Key: r.Name, Broker: &s.NodeID, Names: names,
				Headline: "A mirror does not copy everything", Detail: cause, Advice: "see " + suggest.Command("barnabas mirror describe %s", r.Name).String()})
		}
	}
	return open
}

// topicIncident describes what the metadata says is wrong with a topic. All brokers report it alike.
func topicIncident(mirror string, t mirrorapi.Topic) (headline, detail, advice string) {
	undo := suggest.Command("barnabas mirror undo %s %s", mirror, t.Name).String()
	switch {
	case t.State == metadata.MirrorFailed:
		return "A mirror topic has stopped, and may hold the only copy of records", t.Name + ": " + t.Reason,
			undo + " shows what it must give up to follow the source again"
	case t.State == metadata.MirrorSwitching:
		return "A mirror topic no longer copies, and is not writable yet", t.Name,
			"if the command was interrupted, run it again; " + suggest.Command("barnabas mirror undo %s", mirror).String() + " shows the way back"
	case t.State == metadata.MirrorDraining:
		return "A mirror topic no longer takes writes, and does not copy yet", t.Name,
			"if the command was interrupted, " + undo + " shows how it ends; " +
				suggest.Command("barnabas mirror failover %s", mirror).String() + " makes the topic writable again"
	case t.Reason != "":
		return "A producer has written to the old cluster", t.Name + ": " + t.Reason,
			"move that producer, and send those records again; " + suggest.Command("barnabas mirror delete %s", mirror).String() + " ends the watch"
	case t.State == metadata.Mirroring && t.StaleKeys != "":
		return "A mirror topic may have keys that the source has deleted", t.Name + ": " + t.StaleKeys,
			"raise delete.retention.ms at the source above the time that a copy takes, and see " + undo
	}
	return "", "", ""
}

// firstStall describes one thing that this broker does not copy, with the names in that text.
func firstStall(r mirrorapi.Report) (cause string, names []acl.Resource) {
	for _, problem := range r.Problems {
		if strings.HasPrefix(problem, "cannot "+reachSource) { // the other problems follow from it
			return r.Name + " " + problem, nil
		}
	}
	if len(r.Problems) > 0 {
		return r.Name + " " + strings.Join(r.Problems, "; "), nil
	}
	for _, t := range r.TopicStates {
		for _, p := range t.Led {
			if p.Problem != "" {
				return fmt.Sprintf("%s-%d: %s", t.Name, p.Partition, p.Problem), []acl.Resource{acl.Topic(t.Name)}
			}
		}
	}
	for _, h := range r.Holds {
		if h.IsProblem {
			return h.Text(r.Name), []acl.Resource{acl.Topic(h.Topic)}
		}
	}
	for _, t := range r.TopicStates {
		if problem := t.OlderProblem(); problem != "" {
			return t.Name + ": " + problem, []acl.Resource{acl.Topic(t.Name)}
		}
	}
	if len(r.Uncopied) > 0 {
		return r.Uncopied[0] + " was deleted here, and the source has it", []acl.Resource{acl.Topic(r.Uncopied[0])}
	}
	groups := slices.DeleteFunc(r.GroupStates, func(g mirrorapi.Group) bool { return !g.HasProblem() })
	if len(groups) == 0 {
		return "", nil
	}
	g := slices.MinFunc(groups, func(a, b mirrorapi.Group) int { return strings.Compare(a.Name, b.Name) })
	return fmt.Sprintf("the group %.250q: %s", g.Name, g.Remark()), []acl.Resource{acl.Group(g.Name)}
}

// WriteMetrics writes the lag and the problems of mirrors. The lag is always by topic.
//
// A broker reports the lag of the partitions that it leads. So the lag in records is summed over the brokers, and the
// lag in time is their maximum.
func (s *Service) WriteMetrics(w *exposition.Writer, _ bool) {
	reports := s.reports((*link).reportWithoutTransientErrors)
	byTopic := func(value func(mirrorapi.Topic) float64) {
		for _, r := range reports {
			for _, t := range r.TopicStates {
				if len(t.Led) > 0 {
					w.Float(value(t), "mirror", r.Name, "topic", t.Name)
				}
			}
		}
	}
	w.Gauge("barnabas_mirror_lag_records",
		"Offsets that the source was last seen to have and that cannot be read here, in the mirror partitions that this broker leads.")
	byTopic(func(t mirrorapi.Topic) float64 { return float64(t.Lag()) })
	w.Gauge("barnabas_mirror_lag_seconds",
		"Time since these partitions were last known to have all records of the source. It grows while the source does not respond.")
	byTopic(func(t mirrorapi.Topic) float64 { return t.LagTime().Seconds() })
	w.Gauge("barnabas_mirror_problems",
		"Topics of a mirror that differ from the source, groups that no longer follow it, and tasks that keep failing on this broker.")
	for _, r := range reports {
		count := r.CountOtherProblems()
		for _, t := range r.TopicStates {
			if t.Reason != "" || t.OlderAtSource() > 0 || (t.State == metadata.Mirroring && t.StaleKeys != "") {
				count++
			}
		}
		w.Int(int64(count), "mirror", r.Name)
	}
}
