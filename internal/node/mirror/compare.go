package mirror

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// This file reads the two sites for [mirrorapi.Compare].

// groupOffsets has committed offsets, by group.
type groupOffsets = map[string]map[protocol.TopicPartition]int64

// sitesOf returns the topics that a mirror has or selects, without their logs. v is nil if the source has never responded.
func sitesOf(m *metadata.Mirror, image *metadata.Image, v *view) (source, here mirrorapi.Site) {
	here.Topics = map[string]mirrorapi.SiteTopic{}
	isWanted := func(name string) bool { return selects(m, name) || image.Topic(name).BelongsTo(m.Name) }
	for t := range image.Topics() {
		if isWanted(t.Name) && !metadata.IsInternal(t.Name) {
			here.Topics[t.Name] = mirrorapi.SiteTopic{ID: t.ID, Logs: map[int32]metadata.OffsetRange{}}
		}
	}
	if v == nil {
		return source, here
	}
	source.Topics = map[string]mirrorapi.SiteTopic{}
	for name, t := range v.topics {
		if isWanted(name) {
			source.Topics[name] = mirrorapi.SiteTopic{ID: t.TopicID, Logs: map[int32]metadata.OffsetRange{}}
		}
	}
	return source, here
}

// sourceBounds are the two ends of a log of the source.
type sourceBounds struct{ start, end listedOffset }

// listBounds returns the ends of partitions whose topics the view has. It leaves out a partition without a leader, for
// which the later steps of each command wait.
func (s *source) listBounds(ctx context.Context, v *view, partitions []protocol.TopicPartition) (map[protocol.TopicPartition]sourceBounds, error) {
	leaders := map[protocol.TopicPartition]leader{}
	for _, tp := range partitions {
		if at, err := v.leaderByName(tp.Topic, tp.Partition); err == nil {
			leaders[tp] = at
		}
	}
	starts, startErr := s.listOffsets(ctx, leaders, log.TimestampEarliest, readUncommitted)
	ends, endErr := s.listOffsets(ctx, leaders, log.TimestampLatest, readUncommitted)
	if err := cmp.Or(startErr, endErr); err != nil {
		return nil, fmt.Errorf("cannot list the offsets of the source: %w", err)
	}
	all := map[protocol.TopicPartition]sourceBounds{}
	for tp := range leaders {
		all[tp] = sourceBounds{start: starts[tp], end: ends[tp]}
	}
	return all, nil
}

// compareSites returns this broker's share of the differences: those of whole topics, of the partitions that it leads, and
// of the groups that it coordinates.
func (s *Service) compareSites(ctx context.Context, in mirrorapi.Comparison) ([]mirrorapi.Part, error) {
	st, err := s.beginStep(mirrorapi.Topics{Mirror: in.Mirror})
	if err != nil {
		return nil, err
	}
	v := st.source.view.Load()
	if !in.LastKnown {
		if v, err = st.refreshView(ctx); err != nil {
			return nil, err
		}
	}

	// This cluster is read first. Its log start offsets follow the source's, so the other order could find them ahead.
	source, here := sitesOf(&st.report.Mirror, st.image, v)
	for name, t := range here.Topics {
		if !st.image.Topic(name).BelongsTo(st.name) {
			t.ID = protocol.UUID{} // an undeleted topic has the source's id, but it is no copy any more
			here.Topics[name] = t
		}
	}
	st.readOwnLogs(here)
	err = st.forGroups(func() (err error) {
		here.Groups = st.readOwnOffsets()
		if in.LastKnown {
			source.Groups = st.lastCopiedOffsets()
			return nil
		}
		source.Groups, err = st.readSourceOffsets(ctx, v, here.Groups)
		return err
	})
	if err == nil && !in.LastKnown {
		err = st.readSourceLogs(ctx, v, source)
	}
	if err != nil {
		return nil, err
	}
	st.report.Differences = append(mirrorapi.Compare(source, here), st.absentReplicas()...)
	return mirrorapi.Split(st.report), nil
}

// absentReplicas returns the brokers that may have missed a failback of the partitions that this broker leads. One that is only cut
// off still serves its old records, at offsets that now have others. A consumer with its metadata would skip those.
func (s *step) absentReplicas() (all []mirrorapi.Difference) {
	for _, t := range topicsOf(s.image, s.name) {
		for _, n := range s.ledPartitions(t) {
			p := t.Partition(n)
			isAfterFailback := t.Mirror.State == metadata.Mirroring && p.LeaderEpoch >= controller.MirrorEpochMargin // one of the sites has switched
			for _, id := range p.Replicas {
				if isAfterFailback && !s.image.IsAlive(id) {
					all = append(all, mirrorapi.Difference{Kind: mirrorapi.AbsentReplica, Topic: t.Name, Partition: n, Broker: id})
				}
			}
		}
	}
	return all
}

// readOwnLogs adds the partitions that this broker leads.
func (s *step) readOwnLogs(here mirrorapi.Site) {
	for _, t := range topicsOf(s.image, s.name) {
		topic := here.Topics[t.Name]
		for _, end := range endsOf(t) {
			topic.TakenOverAt = append(topic.TakenOverAt, end.Offset)
		}
		for _, n := range s.ledPartitions(t) {
			plog, err := s.leaderLogOf(t, n)
			if err != nil {
				continue
			}
			offsets := metadata.OffsetRange{From: plog.LogStartOffset(), To: plog.HighWatermark()}
			if int(n) < len(topic.TakenOverAt) {
				// The markers with which a failover has aborted transactions are no records of this cluster.
				hasOwn, err := plog.hasRecordsFrom(max(topic.TakenOverAt[n], offsets.From))
				if err == nil && !hasOwn {
					offsets.To = max(offsets.From, min(offsets.To, topic.TakenOverAt[n]))
				}
			}
			topic.Logs[n] = offsets
		}
		here.Topics[t.Name] = topic
	}
}

// readSourceLogs adds the source's partitions, apart from those that another broker leads here.
func (s *step) readSourceLogs(ctx context.Context, v *view, source mirrorapi.Site) error {
	var asked []protocol.TopicPartition
	for _, t := range topicsOf(s.image, s.name) {
		if source.Topics[t.Name].ID != t.ID {
			continue
		}
		for n := range int32(len(v.topics[t.Name].Partitions)) {
			if p := t.Partition(n); p == nil || p.Leader == s.NodeID || p.Leader == metadata.NoLeader {
				asked = append(asked, protocol.TopicPartition{Topic: t.Name, Partition: n})
			}
		}
	}
	all, err := s.source.listBounds(ctx, v, asked)
	if err != nil {
		return err
	}
	for _, tp := range asked {
		t := s.image.Topic(tp.Topic)
		bounds, ok := all[tp]
		if !ok && t.Mirror.IsOpened() { // no later step compares this topic
			return fmt.Errorf("%v has no leader at the source", tp)
		}
		offsets := metadata.OffsetRange{From: bounds.start.Offset, To: bounds.end.Offset}
		if from, isLate := lateRecordsFrom(t, tp.Partition, bounds.end); t.Mirror.IsOpened() && !isLate {
			offsets.To = min(offsets.To, from) // the source has copied the other records from here
		}
		if ok {
			source.Topics[tp.Topic].Logs[tp.Partition] = offsets
		}
	}
	return nil
}

// readOwnOffsets returns the offsets that clients have committed here, for the groups and the topics of the mirror. Copied
// offsets are left out, because each round and each promotion makes them equal to the source's.
func (s *step) readOwnOffsets() groupOffsets {
	own := groupOffsets{}
	for o := range s.Groups.CommittedOffsets() {
		if !o.IsMirrored && s.image.Topic(o.Topic).BelongsTo(s.name) && mirrorapi.Matches(s.report.Groups, o.Group) {
			putNested(own, o.Group, protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}, o.Offset)
		}
	}
	return own
}

// readSourceOffsets returns the offsets that the groups of own have at the source. It removes from own the offsets that the
// next round replaces: those from before a failback, in a group that the source has and that is not in use here.
func (s *step) readSourceOffsets(ctx context.Context, v *view, own groupOffsets) (groupOffsets, error) {
	if len(own) == 0 {
		return nil, nil
	}
	listed, err := s.source.listGroups(ctx, v, s.report.Groups)
	if err != nil {
		return nil, fmt.Errorf("cannot list the groups of the source: %w", err)
	}
	maps.DeleteFunc(listed, func(name string, _ sourceGroup) bool { return own[name] == nil })
	read, err := s.source.readOffsets(ctx, v, listed)
	if err != nil {
		return nil, fmt.Errorf("cannot read the offsets of groups: %w", err)
	}
	s.mu.Lock()
	reports := s.groups
	s.mu.Unlock()
	theirs := groupOffsets{}
	for name, offsets := range read {
		for _, o := range offsets {
			putNested(theirs, name, o.TopicPartition, o.offset)
		}
		if !reports[name].Detached {
			maps.DeleteFunc(own[name], func(tp protocol.TopicPartition, _ int64) bool { return !s.image.Topic(tp.Topic).Mirror.IsOpened() })
		}
	}
	return theirs, nil
}

// rememberOffsets keeps the source's offsets of a reading, for the plan of a failover. A topic that has been failed over is
// in no reading, and so keeps the offsets that it had at that time.
func (l *link) rememberOffsets(r *reading) {
	byTopic := map[string]map[string][]sourceOffset{}
	for name, g := range r.groups {
		for _, o := range g.offsets {
			putNested(byTopic, o.Topic, name, append(byTopic[o.Topic][name], o))
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for topic, offsets := range l.lastOffsets {
		if byTopic[topic] == nil && r.image.Topic(topic).BelongsTo(l.name) {
			byTopic[topic] = offsets
		}
	}
	l.lastOffsets = byTopic
}

// lastCopiedOffsets returns what rememberOffsets has kept.
func (l *link) lastCopiedOffsets() groupOffsets {
	l.mu.Lock()
	byTopic := l.lastOffsets
	l.mu.Unlock()
	all := groupOffsets{}
	for _, groups := range byTopic {
		for name, offsets := range groups {
			for _, o := range offsets {
				putNested(all, name, o.TopicPartition, o.offset)
			}
		}
	}
	return all
}
