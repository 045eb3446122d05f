package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// runStep carries out this broker's part of a step.
func (s *Service) runStep(ctx context.Context, c mirrorctl.Command) (r mirrorapi.Report, err error) {
	image, l := s.Image(), s.linkOf(c.Mirror.Name)
	if l == nil || image.Mirror(l.name) == nil {
		return r, fmt.Errorf("there is no mirror '%s'", c.Mirror.Name)
	}
	values := map[string]map[int32]int64{}
	for _, asked := range c.Topics {
		if t := image.Topic(asked.Name); !t.BelongsTo(l.name) || t.Mirror.Version != asked.Version {
			return r, fmt.Errorf("the state of the topic '%s' has changed", asked.Name)
		}
		values[asked.Name] = asked.Values
	}
	var v *view
	if slices.Contains([]metadata.MirrorOp{mirrorctl.Sync, mirrorctl.Compare, mirrorctl.PlanCuts, mirrorctl.CopyOffsets}, c.Op) {
		if v, err = l.source.refresh(ctx, false); err != nil {
			return r, fmt.Errorf("cannot reach the source: %w", err)
		}
	}
	r = l.report(image, 0)
	if len(values) > 0 {
		r.TopicStates = slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool { _, ok := values[t.Name]; return !ok })
	}
	switch c.Op {
	case mirrorctl.List:
	case mirrorctl.Sync:
		if err = l.syncTopics(ctx, v, true); err == nil || err == errSkipped {
			err = l.syncACLs(ctx, v)
		}
		r.Skipped = l.report(image, 0).Skipped
	case mirrorctl.Compare:
		err = l.compare(ctx, image, v, &r)
	case mirrorctl.CopyOffsets, mirrorctl.LowerOffsets:
		err = l.stepGroups(ctx, image, v, values, &r)
	default:
		err = l.eachLed(image, r, func(t *metadata.Topic, plog *leaderLog, p *mirrorapi.Partition) error {
			return l.stepPartition(ctx, c, v, t, plog, p)
		})
	}
	return r, err
}

// eachLed calls f for the partitions of a report.
func (l *link) eachLed(image *metadata.Image, r mirrorapi.Report, f func(*metadata.Topic, *leaderLog, *mirrorapi.Partition) error) error {
	for _, topic := range r.TopicStates {
		for i := range topic.Led {
			t, p := image.Topic(topic.Name), &topic.Led[i]
			plog, err := l.leaderLogOf(t, p.Partition)
			if err == nil {
				p.Start, p.HighWatermark, p.End = plog.LocalStartOffset(), plog.HighWatermark(), plog.LogEndOffset()
				err = f(t, plog, p)
			}
			if err != nil {
				return fmt.Errorf("%s-%d: %w", t.Name, p.Partition, err)
			}
		}
	}
	return nil
}

func (l *link) stepPartition(ctx context.Context, c mirrorctl.Command, v *view, t *metadata.Topic, plog *leaderLog, p *mirrorapi.Partition) error {
	switch state := t.Mirror.State; {
	case c.Op == mirrorctl.Inspect:
		for _, open := range plog.openTransactions() {
			p.Open = append(p.Open, mirrorapi.Transaction{ProducerID: open.ProducerID, FirstOffset: open.TxnStartOffset})
		}
		return nil
	case c.Op == mirrorctl.Settle && state == metadata.MirrorStopping:
		_, p.End = plog.EndOffsetForEpoch(t.Mirror.Partitions[p.Partition].OwnEpoch - 1)
		if compared := t.Mirror.Partitions[p.Partition].End; t.Mirror.Planned && p.End < compared { // by a power cut or an unclean election
			reason := fmt.Sprintf("in partition %d, the copy has lost the offsets %d to %d during its promotion", p.Partition, p.End, compared-1)
			return cmp.Or(l.changeTopics(ctx, metadata.FailTopics, []metadata.MirrorTopicChange{{Name: t.Name, Version: t.Mirror.Version, Reason: reason}}), errors.New(reason))
		}
		if err := plog.abortTransactions(l.nowMs()); err != nil {
			return err
		}
		end := plog.LogEndOffset()
		if p.Problem = ""; plog.LastStableOffset() < end {
			p.Problem = "its records are not on enough replicas yet"
		} else if plog.DurableOffset() < end || !plog.partition.FollowersHaveFetched(plog.epoch, end) {
			p.Problem = "its records are not on the disks of all replicas in sync yet"
			plog.WaitDurable(end, func(error) {})
		}
		return nil
	case c.Op == mirrorctl.PlanCuts:
		at, err := v.leaderOf(t, p.Partition)
		if theirs := v.topics[t.Name]; theirs != nil && (t.Mirror.Anew && !l.isTrusted(t.Name) || theirs.TopicID != t.ID || len(theirs.Partitions) < len(t.Partitions)) {
			p.Cut.Anew = true
			return nil
		}
		if l.isTrusted(t.Name) { // the registry reads its topic again only if the id changes
			return errors.New("the schema registry cannot follow a truncation: fail the topic over, and use `barnabas mirror schemas`")
		}
		if err == nil {
			p.Cut, err = planCut(plog, &remoteLog{ctx: ctx, source: l.source, tp: plog.Partition(), leader: at}, plog.Config().Compact)
		}
		return err
	case c.Op == mirrorctl.ApplyCuts && state == metadata.MirrorFailed:
		if cut, ok := c.Cuts[t.Name][p.Partition]; ok && cut.Offset >= 0 {
			return plog.partition.CutMirror(plog.epoch, cut.Offset, cut.Empty)
		}
		return nil
	}
	return fmt.Errorf("the step '%s' does not fit the state %s", c.Op, t.Mirror.State)
}

// compare asks the source for its offsets now, and sets the Problem of each partition that cannot be promoted yet.
func (l *link) compare(ctx context.Context, image *metadata.Image, v *view, r *mirrorapi.Report) error {
	leaders := map[protocol.TopicPartition]leader{}
	err := l.eachLed(image, *r, func(t *metadata.Topic, plog *leaderLog, p *mirrorapi.Partition) (err error) {
		leaders[plog.Partition()], err = v.leaderOf(t, p.Partition)
		return err
	})
	if err != nil {
		return err
	}
	starts, startErr := l.source.listOffsets(ctx, leaders, log.TimestampEarliest, readUncommitted)
	stable, stableErr := l.source.listOffsets(ctx, leaders, log.TimestampLatest, readCommitted)
	ends, endErr := l.source.listOffsets(ctx, leaders, log.TimestampLatest, readUncommitted)
	if err := cmp.Or(startErr, stableErr, endErr); err != nil {
		return fmt.Errorf("cannot list the offsets of the source: %w", err)
	}
	l.mu.Lock()
	partitions := l.partitions
	l.mu.Unlock()
	return l.eachLed(image, *r, func(t *metadata.Topic, plog *leaderLog, p *mirrorapi.Partition) error {
		tp, copied := plog.Partition(), partitions[partitionID{t.ID, p.Partition}]
		if start := starts[tp].Offset; start < p.Start {
			r.Notes = append(r.Notes, fmt.Sprintf("only the source has the offsets %d to %d of %v: this cluster has deleted them", start, p.Start-1, tp))
		}
		switch p.SourceEnd = ends[tp].Offset; {
		case p.Problem != "":
		case len(v.topics[t.Name].Partitions) != len(t.Partitions):
			p.Problem = "the source has another number of partitions"
		case p.End != p.SourceEnd || p.HighWatermark != p.End || p.Start < starts[tp].Offset:
			p.Problem = fmt.Sprintf("the source has the offsets %d to %d, and the copy %d to %d", starts[tp].Offset, p.SourceEnd, p.Start, p.HighWatermark)
		case stable[tp].Offset != p.End || plog.LastStableOffset() != p.End:
			p.Problem = fmt.Sprintf("a transaction is open at offset %d", min(stable[tp].Offset, plog.LastStableOffset()))
		case !p.Compared || copied == nil || copied.load().assignment.leader != leaders[tp]:
			p.Problem = "it has not been compared with the source's present leader"
			signal(l.changed)
		}
		return nil
	})
}

// stepGroups copies offsets if v is not nil, and lowers them. It reports the partitions of __consumer_offsets for which it has done so.
func (l *link) stepGroups(ctx context.Context, image *metadata.Image, v *view, ends map[string]map[int32]int64, r *mirrorapi.Report) (err error) {
	loaded := l.Groups.LoadedPartitions()
	if v != nil {
		if err := l.syncGroups(ctx, v, ends); err != nil {
			return fmt.Errorf("cannot copy the offsets of groups: %w", err)
		}
	}
	r.Notes, err = l.lowerOffsets(image, ends)
	if t := l.Image().Topic(group.OffsetsTopic); t != nil {
		r.Coordinators = len(t.Partitions)
		r.Coordinated = slices.DeleteFunc(loaded, func(n int32) bool {
			before := image.Topic(t.Name).Partition(n)
			return before == nil || t.Partition(n) == nil || before.LeaderEpoch != t.Partitions[n].LeaderEpoch
		})
	}
	return err
}
