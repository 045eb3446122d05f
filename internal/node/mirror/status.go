package mirror

import (
	"cmp"
	"context"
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
	"github.com/barnabas-broker/barnabas/metadata"
)

// patience is how long an error must last before it is an incident: three rounds, and 15 seconds at most.
func (l *link) patience() time.Duration { return min(3*l.interval(), 15*time.Second) }

// report returns this broker's view of a mirror. Errors that are younger than minAge are left out.
func (l *link) report(image *metadata.Image, minAge time.Duration) mirrorapi.Report {
	r := mirrorapi.Report{Mirror: *image.Mirror(l.name)}
	topics := topicsOf(image, l.name)
	needsSource := !r.Paused && (!r.Closed || slices.ContainsFunc(topics, (*metadata.Topic).IsMirror))
	l.mu.Lock()
	partitions := l.partitions
	r.Skipped, r.GroupStates = maps.Clone(l.skipped), slices.Collect(maps.Values(l.groups))
	for task, f := range l.failures {
		if needsSource && time.Since(f.since) >= minAge {
			r.Problems = append(r.Problems, fmt.Sprintf("cannot %s: %s", task, f.text))
		}
	}
	l.mu.Unlock()
	slices.Sort(r.Problems)
	for _, t := range topics {
		topic := mirrorapi.Topic{Name: t.Name, ID: t.ID.String(), TopicMirror: *t.Mirror, PartitionCount: len(t.Partitions), Encrypted: t.IsEncrypted()}
		for _, n := range l.ledPartitions(t) {
			if t.IsMirror() {
				topic.Led = append(topic.Led, l.partitionState(t, n, partitions[partitionID{t.ID, n}], minAge))
			}
		}
		r.TopicStates = append(r.TopicStates, topic)
	}
	return r
}

// partitionState describes a partition that this broker leads. p is nil if it has only just begun to.
func (l *link) partitionState(t *metadata.Topic, n int32, p *partition, minAge time.Duration) mirrorapi.Partition {
	state := mirrorapi.Partition{Partition: n, Leader: l.NodeID, SourceEnd: -1}
	plog, err := l.leaderLogOf(t, n)
	if err == nil {
		state.Start, state.HighWatermark, state.End = plog.LocalStartOffset(), plog.HighWatermark(), plog.LogEndOffset()
	}
	if p != nil {
		last := p.load()
		state.SourceEnd = last.sourceEnd
		state.CurrentMs, state.LagMs = last.currentMs, max(0, l.nowMs()-cmp.Or(last.currentMs, p.ledSinceMs))
		state.Compared = err == nil && last.compared && last.err == nil && last.assignment.localEpoch == plog.epoch
		if time.Since(last.errSince) >= minAge {
			state.Problem = describe(last.err)
		}
	}
	return state
}

func (s *Service) reports(patient bool) (all []mirrorapi.Report) {
	image := s.Image()
	for _, m := range image.Mirrors() {
		if l := s.linkOf(m.Name); l == nil {
			all = append(all, mirrorapi.Report{Mirror: *m})
		} else if patient {
			all = append(all, l.report(image, l.patience()))
		} else {
			all = append(all, l.report(image, 0))
		}
	}
	return all
}

// status returns this broker's view of all mirrors, without the topics and groups that the caller may not see.
func (s *Service) status(_ context.Context, may adminapi.Filter, _ adminapi.None) ([]mirrorapi.Part, error) {
	isHidden := func(name acl.Resource) bool { return !may(acl.DescribeConfigs, name) }
	shown := func(patterns []string, resource func(string) acl.Resource) []string {
		return slices.DeleteFunc(slices.Clone(patterns), func(p string) bool { return p != "*" && isHidden(resource(strings.TrimPrefix(p, "!"))) })
	}
	all := s.reports(false)
	for i := range all {
		r := &all[i]
		r.Topics, r.Deleted, r.Groups = shown(r.Topics, acl.Topic), shown(r.Deleted, acl.Topic), shown(r.Groups, acl.Group)
		r.TopicStates = slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return isHidden(acl.Topic(t.Name)) })
		r.GroupStates = slices.DeleteFunc(r.GroupStates, func(g mirrorapi.Group) bool { return isHidden(acl.Group(g.Name)) })
		maps.DeleteFunc(r.Skipped, func(name, _ string) bool { return isHidden(acl.Topic(name)) })
	}
	return mirrorapi.Split(all...), nil
}

// Incidents returns the mirrors that have stopped, or cannot copy.
func (s *Service) Incidents() (open []incident.Incident) {
	for _, r := range s.reports(true) {
		stalled := incident.Incident{Key: incident.KindMirror + " " + r.Name, Broker: &s.NodeID, Do: "see `barnabas mirror describe " + r.Name + "`"}
		if len(r.Problems) > 0 {
			stalled.Cause = fmt.Sprintf("A mirror does not copy everything: %s %s", r.Name, strings.Join(r.Problems, "; "))
		}
		for _, t := range r.TopicStates {
			names := []acl.Resource{acl.Topic(t.Name)}
			for _, p := range t.Led {
				if p.Problem != "" && stalled.Cause == "" {
					stalled.Cause, stalled.Names = fmt.Sprintf("A mirror does not copy everything: %s-%d: %s", t.Name, p.Partition, p.Problem), names
				}
			}
			i := incident.Incident{Key: stalled.Key + " " + t.ID, Names: names}
			switch {
			case t.State == metadata.MirrorFailed:
				i.Cause = fmt.Sprintf("A mirror topic has stopped, and may hold the only copy of records: %s: %s", t.Name, t.Reason)
				i.Do = "`barnabas mirror recopy " + r.Name + "` shows what it must give up to follow the source again"
			case t.State == metadata.MirrorStopping:
				i.Cause = "A mirror topic no longer copies, and is not writable yet: " + t.Name
				i.Do = "if the command was interrupted, run `barnabas mirror promote` or `barnabas mirror failover` again"
			case t.Reason != "":
				i.Cause = fmt.Sprintf("A producer has written to the old cluster: %s: %s", t.Name, t.Reason)
				i.Do = "move that producer, and send those records again; `barnabas mirror delete " + r.Name + "` ends the watch"
			default:
				continue
			}
			open = append(open, i)
		}
		if stalled.Cause != "" {
			open = append(open, stalled)
		}
	}
	for i := range open {
		open[i].Over = "An incident of a mirror is over: " + open[i].Key
	}
	return open
}

// WriteMetrics writes the lag and the problems of mirrors. The lag is always by topic.
func (s *Service) WriteMetrics(w *exposition.Writer, _ bool) {
	reports := s.reports(true)
	byTopic := func(name, help string, value func(mirrorapi.Topic) float64) {
		w.Gauge(name, help)
		for _, r := range reports {
			for _, t := range r.TopicStates {
				if len(t.Led) > 0 {
					w.Float(value(t), "mirror", r.Name, "topic", t.Name)
				}
			}
		}
	}
	byTopic("barnabas_mirror_lag_records", "Offsets that the source was last seen to have and that cannot be read here, in the mirror partitions that this broker leads.",
		func(t mirrorapi.Topic) float64 { return float64(t.Lag()) })
	byTopic("barnabas_mirror_lag_seconds", "Time since these partitions were last known to have all records of the source. It grows while the source does not answer.",
		func(t mirrorapi.Topic) float64 { return t.LagTime().Seconds() })
	w.Gauge("barnabas_mirror_problems", "Topics of a mirror that differ from the source, and tasks of it that keep failing on this broker.")
	for _, r := range reports {
		differing := slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return t.Reason == "" })
		w.Int(int64(len(differing)+len(r.Problems)), "mirror", r.Name)
	}
}
