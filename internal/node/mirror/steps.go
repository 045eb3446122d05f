package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/client/mirrorctl"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// step is this broker's part of one step of a command: the partitions that it leads, or the groups that it coordinates.
//
// What fails in one partition becomes its Problem in the report. Only what fails for all is an error.
//
// Package mirrorctl sends the steps in these orders, with the controller's changes in brackets:
//
//	promote   compare, copy-offsets, compare, [promote], compare, settle, copy-offsets, [open]
//	failover  inspect, [failover], settle, lower-offsets, [open]
//	failback  plan-cuts, [fail, return or drain], plan-cuts, [return], plan-cuts, apply-cuts, lower-offsets, [restart or drop]
//
// All begin with the comparison in compare.go.
//
// A step hardly waits. It starts what is needed, and reports a problem until that is done; the command asks again.
type step struct {
	*link
	image  *metadata.Image            // the topics of the step have their asked versions in it
	values map[string]map[int32]int64 // of the command, by topic; it has an entry for each
	report mirrorapi.Report
}

// existingLink returns the link of a mirror, and an image that has the mirror.
func (s *Service) existingLink(name string) (*link, *metadata.Image, error) {
	image, l := s.Metadata.Image(), s.linkOf(name)
	if l == nil || image.Mirror(name) == nil {
		return nil, nil, fmt.Errorf("there is no mirror '%s'", name)
	}
	return l, image, nil
}

// beginStep checks that the topics are in the states on which a command is based, and describes them.
//
// A broker whose metadata is behind rejects the step, and the command tries again. So no step acts on a state that
// another command has left.
func (s *Service) beginStep(in mirrorapi.Topics) (*step, error) {
	l, image, err := s.existingLink(in.Mirror)
	if err != nil {
		return nil, err
	}
	st := &step{link: l, image: image, values: map[string]map[int32]int64{},
		report: mirrorapi.Report{Mirror: *image.Mirror(l.name)}}
	for _, asked := range in.Topics {
		t := image.Topic(asked.Name)
		if !t.BelongsTo(l.name) || t.Mirror.Version != asked.Version {
			return nil, fmt.Errorf("the state of the topic '%s' has changed", asked.Name)
		}
		st.values[t.Name] = map[int32]int64{}
		maps.Copy(st.values[t.Name], asked.Values)
		topic := describeTopic(&st.report.Mirror, t)
		topic.Led = l.describeLed(t, 0)
		topic.Tiered = image.IsTiered(t.Name)
		topic.Fence = nil // the source decides its size, and this response has no pages
		st.report.TopicStates = append(st.report.TopicStates, topic)
	}
	return st, nil
}

// runStep responds with the topics that the request names. The lists of the whole mirror are left to Service.list, which
// has pages.
func (s *Service) runStep(ctx context.Context, op metadata.MirrorOp, in mirrorapi.Truncations) (mirrorapi.Report, error) {
	if len(in.Topics.Topics) == 0 {
		return mirrorapi.Report{}, fmt.Errorf("the step '%s' names no topic", op)
	}
	st, err := s.beginStep(in.Topics)
	if err != nil {
		return mirrorapi.Report{}, err
	}
	switch op {
	case mirrorctl.Inspect:
		st.eachLed(inspect)
	case mirrorctl.Compare:
		err = st.compare(ctx)
	case mirrorctl.Settle:
		st.eachLed(func(p ledPartition) error { return st.settle(ctx, p) })
	case mirrorctl.CopyOffsets:
		err = st.forGroups(func() error { return st.copyOffsets(ctx) })
	case mirrorctl.LowerOffsets:
		err = st.forGroups(func() error { return st.lower(ctx) })
	case mirrorctl.PlanTruncations:
		// The groups are lowered after the truncation, which needs all their coordinators. So the plan reports these too, and
		// the command goes on only if none is missing. Otherwise it would remove the records, and then be unable to finish.
		err = st.forGroups(func() error { return st.planTruncations(ctx) })
		st.reportShares(s.Positions.Shares.ActivePartitions())
	case mirrorctl.ApplyTruncations:
		err = st.truncate(ctx, in.Truncations)
	}
	return st.report, err
}

// ledPartition is a partition in a step.
type ledPartition struct {
	*mirrorapi.Partition // in the report
	topic                *metadata.Topic
	log                  *leaderLog
}

func (p ledPartition) name() protocol.TopicPartition { return p.log.Partition() }

// eachLed calls f for the partitions of the report. The error of f replaces a partition's Problem.
//
// It reads the offsets of each log anew, so f sees them as they are now. A partition that this broker has stopped
// leading gets a problem, and f is not called for it.
func (s *step) eachLed(f func(ledPartition) error) {
	for _, topic := range s.report.TopicStates {
		t := s.image.Topic(topic.Name)
		for i := range topic.Led {
			p := &topic.Led[i]
			plog, err := s.leaderLogOf(t, p.Partition)
			if err == nil {
				readOffsets(p, plog)
				err = f(ledPartition{Partition: p, topic: t, log: plog})
			}
			p.Problem = describe(err)
		}
	}
}

// refreshView asks the source now. A step does not trust the view of the last round.
func (s *step) refreshView(ctx context.Context) (*view, error) {
	v, err := s.source.refresh(ctx, false)
	if err != nil {
		return nil, fmt.Errorf("cannot reach the source: %w", err)
	}
	return v, nil
}

// inspect finds where the copied batches end, and which transactions are open there. That stays the same when a
// failover has aborted them, so a command that is run again reports the same.
func inspect(p ledPartition) error {
	for _, open := range p.log.openTransactions() {
		p.Open = append(p.Open, mirrorapi.Transaction{ProducerID: open.ProducerID, FirstOffset: open.TxnStartOffset})
	}

	// The copied batches end where this cluster's own epochs begin. Only markers can follow, and each has aborted a
	// transaction.
	if p.topic.Mirror.State == metadata.MirrorSwitching {
		logEnd := p.End
		_, p.End = p.log.EndOffsetForEpoch(p.topic.Mirror.Partitions[p.Partition.Partition].OwnEpoch - 1)
		if p.End >= 0 && p.End < logEnd {
			aborted, err := p.log.AbortedTxnsIn(p.End, logEnd)
			if err != nil {
				return err
			}
			for _, a := range aborted {
				p.Open = append(p.Open, mirrorapi.Transaction{ProducerID: a.ProducerID, FirstOffset: a.FirstOffset})
			}
		}
	}
	slices.SortFunc(p.Open, func(a, b mirrorapi.Transaction) int { return cmp.Compare(a.FirstOffset, b.FirstOffset) })
	return nil
}

// settle makes a switching partition ready for writes. It returns an error until the partition is.
//
// Ready means that no transaction is open, and that each replica in sync has the whole log on its disk.
func (s *step) settle(ctx context.Context, p ledPartition) error {
	m, n := p.topic.Mirror, p.Partition.Partition
	if m.State != metadata.MirrorSwitching {
		return fmt.Errorf("the state is %s", m.State)
	}
	if err := inspect(p); err != nil {
		return err
	}
	// A power cut or an unclean election may have shortened the log since it was compared.
	if compared := m.Partitions[n].End; m.Planned && p.End < compared {
		reason := fmt.Sprintf("in partition %d, the copy has lost the offsets %d to %d during its promotion",
			n, p.End, compared-1)
		change := metadata.MirrorTopicChange{Name: p.topic.Name, Version: m.Version, Reason: reason}
		if err := s.changeTopics(ctx, metadata.ReturnTopics, []metadata.MirrorTopicChange{change}); err != nil {
			return err
		}
		return errors.New("the copy has lost records")
	}
	// The log start offset may have waited for the offsets of groups, which a promotion copies next.
	if start := min(s.values[p.topic.Name][n], p.HighWatermark); start > p.Start && !m.KeepsOlder {
		if err := p.log.raiseStart(start); err != nil {
			return err
		}
	}
	for _, open := range p.log.openTransactions() {
		s.Logger.Warn("a failover aborts a transaction", "mirror", s.name, "topic", p.topic.Name, "partition", n,
			"producerId", open.ProducerID, "offset", open.TxnStartOffset)
	}
	if err := p.log.abortTransactions(s.nowMs()); err != nil {
		return err
	}
	// The source may be shut down afterwards, so the records must survive a power cut here.
	end := p.log.LogEndOffset()
	if p.log.DurableOffset() < end {
		// This only starts the sync. A later try of the step sees its result.
		p.log.WaitDurable(end, func(error) {})
	}
	switch {
	case p.log.LastStableOffset() < end:
		return errors.New("its records are not on enough replicas yet")
	case p.log.DurableOffset() < end || !p.log.partition.FollowersHaveFetched(p.log.epoch, end):
		return errors.New("its records are not on the disks of all replicas in sync yet")
	}
	return nil
}

// sourceOffsets are the offsets of one partition at the source.
type sourceOffsets struct{ start, stable, end int64 }

// compare asks the source for its offsets now. A partition has a problem unless it can be promoted.
//
// It asks the source's leaders themselves, and not what the fetchers have last seen. Their response may be seconds old,
// and a switching topic has no fetcher.
func (s *step) compare(ctx context.Context) error {
	s.speedUpRounds()
	v, err := s.refreshView(ctx)
	if err != nil {
		return err
	}
	leaders := map[protocol.TopicPartition]leader{}
	s.eachLed(func(p ledPartition) error {
		at, err := v.leaderOf(p.topic, p.Partition.Partition)
		if err == nil {
			leaders[p.name()] = at
		}
		return err
	})

	// The ends are listed last. A record that arrives between these requests then shows as a difference.
	starts, startErr := s.source.listOffsets(ctx, leaders, log.TimestampEarliest, readUncommitted)
	stable, stableErr := s.source.listOffsets(ctx, leaders, log.TimestampLatest, readCommitted)
	ends, endErr := s.source.listOffsets(ctx, leaders, log.TimestampLatest, readUncommitted)
	if err := cmp.Or(startErr, stableErr, endErr); err != nil {
		return fmt.Errorf("cannot list the offsets of the source: %w", err)
	}
	for _, t := range s.report.TopicStates {
		for i := range t.Led {
			t.Led[i].SourceEnd = -1 // what a fetcher has seen may be stale
		}
	}
	logs := &sourceLogs{ctx: ctx, source: s.source}
	for tp, at := range leaders {
		logs.expectEpoch(epochQuestion{TopicPartition: tp, leader: at, epoch: at.epoch})
	}
	led := s.ledNow()
	s.eachLed(func(p ledPartition) error {
		tp := p.name()
		at, ok := leaders[tp]
		if !ok {
			return errors.New(cmp.Or(p.Problem, "it has just got its leader"))
		}
		theirs := sourceOffsets{start: starts[tp].Offset, stable: stable[tp].Offset, end: ends[tp].Offset}
		p.SourceStart, p.SourceEnd = theirs.start, theirs.end
		if len(v.topics[tp.Topic].Partitions) != len(p.topic.Partitions) {
			return errors.New("the source has another number of partitions")
		}

		// With acks=1 the source acknowledges records above its high watermark. Its present epoch ends where its log
		// does.
		_, logEnd, err := logs.of(tp, at).endOfEpoch(at.epoch)
		if err != nil {
			return err
		}
		if logEnd > theirs.end {
			return fmt.Errorf("the source has not replicated its offsets %d to %d yet", theirs.end, logEnd-1)
		}
		return s.comparePartition(p, theirs, at, led[partitionID{p.topic.ID, tp.Partition}])
	})
	return nil
}

// comparePartition returns why a partition cannot be promoted. copied is nil if this broker has only just begun to lead
// it.
//
// Equal offsets are not enough. The fetcher must have compared the last batch with the leader that has just responded.
func (s *step) comparePartition(p ledPartition, theirs sourceOffsets, at leader, copied *partition) error {
	var last progress
	if copied != nil {
		last = copied.load()
	}
	switch stable := min(theirs.stable, p.log.LastStableOffset()); {
	case last.err != nil:
		return last.err
	case p.End != theirs.end || p.HighWatermark != p.End:
		return fmt.Errorf("the source has the offsets %d to %d, and the copy %d to %d",
			theirs.start, theirs.end, p.Start, p.HighWatermark)
	case stable != p.End:
		return fmt.Errorf("a transaction is open at offset %d", stable)
	case p.topic.Mirror.State == metadata.MirrorSwitching:
		return nil // it has no fetcher that could compare the last batch, and Compared says so
	case !p.Compared || last.assignment.leader != at:
		signal(s.changed)
		return errors.New("it has not been compared with the source's present leader")
	}
	return nil
}

// forGroups calls f, and reports the partitions of __consumer_offsets that this broker has coordinated all the time.
//
// A partition that has changed its leader during f is left out, because f may have missed its groups. The command
// repeats the step until the brokers together have covered all partitions.
func (s *step) forGroups(f func() error) error {
	loaded := s.Groups.LoadedPartitions()
	if err := f(); err != nil {
		return err
	}
	t := s.Metadata.Image().Topic(group.OffsetsTopic)
	if t == nil {
		return nil
	}
	s.report.Coordinators = len(t.Partitions)
	s.report.Coordinated = slices.DeleteFunc(loaded, func(n int32) bool {
		before, after := s.image.Topic(t.Name).Partition(n), t.Partition(n)
		return before == nil || after == nil || before.LeaderEpoch != after.LeaderEpoch
	})
	return nil
}

// copyOffsets copies the offsets in topics that are being promoted. For topics that still copy, the step only checks
// that the offsets can be read and written.
func (s *step) copyOffsets(ctx context.Context) error {
	s.speedUpRounds()
	v, err := s.refreshView(ctx)
	if err != nil {
		return err
	}
	s.forgetGroupSettings()
	r := s.readGroups(ctx, v, s.values)
	if r.failure != nil {
		return fmt.Errorf("cannot read the offsets of groups: %w", r.failure)
	}
	for _, name := range sortedKeys(r.groups) {
		if s.hasTooLargeMetadata(r.groups[name]) {
			return fmt.Errorf("in the group %.250s, %w", name, errMetadataTooLarge)
		}
	}
	if len(r.groups) > 0 {
		if err := s.checkResults(ctx); err != nil {
			return err
		}
	}
	if len(s.report.In(metadata.MirrorSwitching)) < len(s.report.TopicStates) {
		return nil
	}
	if err := s.commit(ctx, r, false); err != nil {
		return fmt.Errorf("cannot copy the offsets of groups: %w", err)
	}
	return s.lower(ctx)
}

// resultsWait is how long a step waits for the topics that stay mirrors. It is well below the time limit of a request.
const resultsWait = 4 * time.Second

// checkResults returns an error unless offsets that have just been read count; see hold.go. A job may write its results
// to a topic that is not part of the promotion.
func (s *step) checkResults(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var last *hold
	var timer *time.Timer // it starts with the first reason to wait, because the questions alone may take longer
	err := s.awaitResultsAndNotify(ctx, offsetsRank, func(h *hold) {
		last = h
		if h != nil && timer == nil {
			timer = time.AfterFunc(resultsWait, cancel)
		}
	})
	if timer != nil {
		timer.Stop()
	}
	if err == nil || last == nil {
		return err
	}
	h := mirrorapi.Hold{What: "the offsets of groups", Topic: last.topic, Reason: last.reason, IsProblem: true}
	return errors.New(h.Text(s.name))
}

// lower lowers all groups of this broker to the ends that the command has sent, also those that the mirror does not copy.
func (s *step) lower(ctx context.Context) error {
	s.committing.Lock()
	defer s.committing.Unlock()
	ends := adminapi.LogEnds{}
	for name, values := range s.values {
		ends[s.image.Topic(name).ID.String()] = values
	}
	notes, covered, err := s.Positions.Lower(ctx, ends, func(id protocol.UUID) bool {
		now := s.Metadata.Image().TopicByID(id)
		return now.BelongsTo(s.name) && now.Mirror.Version == s.image.TopicByID(id).Mirror.Version
	})
	if err != nil {
		return fmt.Errorf("cannot lower the offsets of groups: %w", err)
	}
	for _, n := range notes[:min(len(notes), maxLoweredNotes)] {
		s.report.Notes = append(s.report.Notes, n.Text)
	}
	if more := len(notes) - maxLoweredNotes; more > 0 {
		s.report.Notes = append(s.report.Notes, fmt.Sprintf("the log of broker %d has %d more lines on lowered groups", s.NodeID, more))
	}
	s.reportShares(covered.ShareStates)
	return nil
}

// reportShares reports the partitions of __share_group_state that this broker covers.
func (s *step) reportShares(covered []int32) {
	if t := s.image.Topic(metadata.ShareStateTopic); t != nil {
		s.report.ShareCoordinators, s.report.ShareCoordinated = len(t.Partitions), covered
	}
}

// planTruncations says for each partition what it must give up to follow the source again. The topics may be in any state.
func (s *step) planTruncations(ctx context.Context) error {
	v, err := s.refreshView(ctx)
	if err != nil {
		return err
	}

	// After a switch, the source may have become the copy of this cluster. Only it can say so.
	var switched []string
	for _, t := range s.report.TopicStates {
		if v.topics[t.Name] != nil && (t.IsOpened() || t.KeepsOlder) {
			switched = append(switched, t.Name)
		}
	}
	states, err := s.source.topicStates(ctx, v.from, switched)
	if err != nil {
		return fmt.Errorf("cannot ask the source whether it follows this cluster: %w", err)
	}

	logs := &sourceLogs{ctx: ctx, source: s.source, collectsEpochs: true}
	s.eachLed(func(p ledPartition) error {
		at, err := v.leaderOf(p.topic, p.Partition.Partition)
		if err == nil {
			logs.expectBounds(p.name(), at)
		}
		return err
	})

	// Each pass takes every partition up to its next question about an epoch. One request then asks for all of them.
	for isOpen := true; isOpen; isOpen = logs.sendCollectedQueries() {
		s.eachLed(func(p ledPartition) error {
			truncation, err := s.planPartition(p, v, logs, states[p.topic.Name])
			if err != nil {
				return err // the truncation means nothing then, and the command must not reject it
			}
			p.Truncation = truncation
			p.Truncation.Rejection = s.reasonToRejectTruncation(states[p.topic.Name])
			// A failed topic takes no marker, so it would never learn that the transaction was committed.
			if p.topic.Mirror.State == metadata.MirrorDraining && p.log.LastStableOffset() < p.log.LogEndOffset() {
				return errors.New("a transaction is open, or its end is not replicated: stop the applications that write here")
			}
			return nil
		})
	}
	s.planRemoteTruncations(ctx, states)
	return nil
}

// planPartition is planTruncation, after the cases in which the whole topic must be copied anew. Partitions cannot be removed,
// so those that were added here are such a case.
func (s *step) planPartition(p ledPartition, v *view, logs *sourceLogs, atSource mirrorapi.TopicState) (mirrorapi.Truncation, error) {
	t, isTiered := p.topic, s.image.IsTiered(p.topic.Name)
	at, leaderErr := v.leaderOf(t, p.Partition.Partition)
	if leaderErr == nil && isTiered {
		start, _, err := logs.of(p.name(), at).bounds()
		if err != nil {
			return mirrorapi.Truncation{}, err
		}
		p.SourceStart = start
	}
	if theirs := v.topics[t.Name]; theirs != nil {
		isOtherTopic := theirs.TopicID != t.ID || len(theirs.Partitions) < len(t.Partitions)
		if isOtherTopic || t.Mirror.Anew {
			return mirrorapi.Truncation{Anew: true}, nil
		}
	}
	if leaderErr != nil {
		return mirrorapi.Truncation{}, leaderErr
	}
	// The registry cannot follow a truncation, but reads its topic again when that is copied anew.
	rules := truncationRules{isCompacted: p.log.Config().Compact || t.Name == metadata.SchemasTopic, keepsOlder: t.Mirror.KeepsOlder || isTiered}
	if n := int(p.Partition.Partition); n < len(atSource.Ends) {
		rules.takenOverAt = atSource.Ends[n]
	} else if isTiered && len(atSource.Ends) == 0 {
		rules.takenOverAt = maxOffset // the source has never been the copy
	}
	truncation, err := planTruncation(p.log, logs.of(p.name(), at), rules)
	truncation.SourceEpoch = at.epoch

	// A log is emptied if the source has deleted the batches that would show where the logs part. So the source may
	// never have had its records.
	truncation.HasOnlyOlder = t.Mirror.Differs || rules.keepsOlder
	truncation.HasOnlyCopy = truncation.HasOnlyCopy || (truncation.Empty && truncation.HasOnlyOlder)
	return truncation, err
}

// reasonToRejectTruncation says why a partition may not be truncated as planned, or returns "". theirs is the state of its topic at
// the source.
//
// A rejection is final, unlike a problem: the command ends before it has changed anything.
func (s *step) reasonToRejectTruncation(theirs mirrorapi.TopicState) string {
	if theirs.SourceCluster == s.image.ClusterID() {
		return "the source follows this cluster now, so neither would take writes: promote it there first"
	}
	return ""
}

// truncate truncates the partitions of failed topics, unless that is done. A partition has a problem until it is.
//
// It trusts the command with the truncation offsets, and with having saved the records. The version of a topic's state proves that
// the log has not grown since the truncation was planned.
//
// No replica in sync may start above the end of the remote log, because it could be elected with that gap. So a remote log is
// truncated after the replicas, and removed before them. After an election in between, the next plan finds the same truncation.
func (s *step) truncate(ctx context.Context, truncations map[string]map[int32]mirrorapi.Truncation) error {
	// The copy of a share group's offsets writes to other brokers. It must end before those lower the group in the next step.
	s.committing.Lock()
	defer s.committing.Unlock()
	var changes []metadata.RemoteLogChange
	pass := func(p ledPartition) error {
		if state := p.topic.Mirror.State; state != metadata.MirrorFailed {
			return fmt.Errorf("the state is %s", state)
		}
		truncation, ok := truncations[p.topic.Name][p.Partition.Partition]
		if !ok || truncation.Offset < 0 || truncation.Offset > maxOffset {
			return errors.New("the command has no valid cut for it")
		}
		remote := p.log.remoteLog()
		if truncation.Empty && remote.Exists {
			changes = append(changes, p.log.remoteTruncation(0))
			return errRemoteNotTruncated
		}
		if err := truncateReplicas(p, truncation); err != nil {
			return err
		}
		if remote.NextOffset() > truncation.Offset {
			changes = append(changes, p.log.remoteTruncation(truncation.Offset))
			return errRemoteNotTruncated
		}
		return nil
	}
	s.eachLed(pass)
	if len(changes) == 0 {
		return nil
	}
	_, err := s.Metadata.ChangeRemoteLogs(ctx, changes) // the second pass finds those that are rejected
	s.eachLed(pass)
	return err
}

// truncateReplicas returns an error until the followers are truncated too, because one of them may be the next leader.
func truncateReplicas(p ledPartition, truncation mirrorapi.Truncation) error {
	isDone := p.End <= truncation.Offset
	if truncation.Empty {
		isDone = p.Start == truncation.Offset && p.End == truncation.Offset && p.log.LatestEpoch() < 0
	}
	if !isDone {
		if err := p.log.partition.TruncateMirror(p.log.epoch, truncation.Offset, truncation.Empty); err != nil {
			return err
		}
		readOffsets(p.Partition, p.log)
	}
	if !p.log.partition.FollowersHaveFetched(p.log.epoch, p.End) {
		return errors.New("its followers have not been truncated yet")
	}
	return nil
}
