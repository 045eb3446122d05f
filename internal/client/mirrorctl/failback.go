package mirrorctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// failback makes topics follow the source again, from any state:
//
//  1. It plans, and rejects what cannot be done, before it changes anything.
//  2. The topics stop: neither the source nor a client adds records. Those that were writable become "draining" until
//     their transactions have ended, and the others "failed". It plans again.
//  3. It saves what the partitions give up, at both ends of their logs. Only then do draining topics become "failed": until
//     then, a failover makes them writable as they were.
//  4. It truncates them, and lowers the committed offsets. Where that is not enough, it deletes the topic.
//  5. The topics become "mirroring".
//
// Invariant: a record that the source may lack is removed only after it is in a file and on the disk.
type failback struct {
	*Client
	selection Selection
	wants     func(mirrorapi.Topic) bool // chooses among the selected topics
	reason    string                     // of the topics while they are failed
	saveTo    SaveOptions
	// renews chooses topics that are copied anew, whatever their truncations are. It may be nil.
	renews func(mirrorapi.Topic) bool
	// policy judges the differences of the clusters, before anything is changed. It may be nil.
	policy   policy
	accepted Accepted

	// What earlier tries have done.
	first    map[string]mirrorapi.Topic // the plan of each topic before its truncation
	saved    map[savedRange]int64       // the end of each range
	followed map[string]bool            // topics that have reached step 5
	notes    []string
	// differences is the result of the policy. It stays once hasBegun says that the command has passed it.
	differences []mirrorapi.Difference
	hasBegun    bool
	onlyRepairs bool // the first plan had topics, and needsRepair held for all
}

// savedRange names offsets that are in a file, by the first one.
type savedRange struct {
	topicID   string
	partition int32
	from      int64
}

// FailbackOptions are the choices of an undo or a reversal.
type FailbackOptions struct {
	Selection Selection
	SaveOptions
	Accept Accepted
}

func isNotMirroring(t mirrorapi.Topic) bool { return t.State != metadata.Mirroring }

// needsRepair reports whether a topic has stopped being a true copy because of what the source has done.
func needsRepair(t mirrorapi.Topic) bool {
	return (t.State == metadata.MirrorFailed && t.Differs) || (t.State == metadata.Mirroring && t.StaleKeys != "") || t.OlderAtSource() > 0
}

// undo is the failback of the selected topics that do not follow the source, or may have stale keys. A topic that only
// lacks older records must be named in full, because this cluster has no whole copy of it until the new one has caught up.
func (c *Client) undo(o FailbackOptions) *failback {
	renews := func(t mirrorapi.Topic) bool {
		return t.StaleKeys != "" || (t.OlderAtSource() > 0 && slices.Contains(o.Selection, t.Name))
	}
	wants := func(t mirrorapi.Topic) bool { return isNotMirroring(t) || renews(t) }
	return &failback{Client: c, selection: o.Selection, wants: wants, saveTo: o.SaveOptions, policy: undoPolicy, accepted: o.Accept,
		renews: renews, reason: "`barnabas mirror undo` has stopped it"}
}

// FinishReversal makes the topics follow the source that a [Command] with Reverse has stopped. It does not wait for the copy,
// which can take hours.
func (c *Client) FinishReversal(ctx context.Context, o FailbackOptions) (mirrorapi.Report, error) {
	hasStopped := func(t mirrorapi.Topic) bool {
		return t.State == metadata.MirrorFailed || t.State == metadata.MirrorDraining
	}
	back := &failback{Client: c.begin(), wants: hasStopped, saveTo: o.SaveOptions, accepted: o.Accept,
		reason: "`barnabas mirror create --reverse` has stopped it"}
	r, err := back.run(ctx)
	if len(back.followed) > 0 && len(r.Groups) > 0 {
		r.Notes = append(r.Notes, groupsMayBeAhead)
	}
	return r, err
}

const groupsMayBeAhead = "until the topics have caught up, groups may be ahead of their results, and would skip work after a failover"

// PlanUndo says what the selected topics must give up in order to be mirrors again after a switch or a failure.
func (c *Client) PlanUndo(ctx context.Context, o FailbackOptions) (mirrorapi.Report, error) {
	return c.undo(o).plan(ctx)
}

// Undo executes the plan of PlanUndo. It then waits until the groups have the source's offsets again: a group that has
// run here has offsets whose results were just given up. It does not wait after a repair, whose new copy can take hours.
//
// It fails if that takes longer than c.Wait. A later call waits again, although it finds no topic to change.
func (c *Client) Undo(ctx context.Context, o FailbackOptions) (mirrorapi.Report, error) {
	c = c.begin()
	back := c.undo(o)
	r, err := back.run(ctx)
	if err != nil {
		return r, err
	}
	if r.Paused {
		r.Notes = append(r.Notes, "the mirror stays paused until `barnabas mirror resume`; "+
			"until then, a group that has run here would skip work after another failover")
	}
	if r.Paused || len(r.Groups) == 0 {
		return r, nil
	}
	if back.onlyRepairs {
		r.Notes = append(r.Notes, groupsMayBeAhead)
		return r, nil
	}
	began := time.Now()
	var notes []string
	err = c.retry(ctx, func() (err error) {
		notes, err = c.checkGroupsFollow(ctx, o.Selection, began)
		return err
	})
	if errors.Is(err, ErrConcurrentChange) {
		return r, err
	}
	if err != nil {
		return r, fmt.Errorf("the topics follow the source, but a group that has run here would skip work after another failover; "+
			"run the command again to wait for the groups: %w", err)
	}
	r.Notes = append(r.Notes, notes...)
	return r, nil
}

// checkGroupsFollow returns an error unless the source's groups have offsets that were read there after a time. The
// notes name the groups that keep offsets of their own, because the source has none in their place.
//
// Members that have stopped without leaving their group, as those of Kafka Streams do, count until their sessions end.
func (c *Client) checkGroupsFollow(ctx context.Context, selection Selection, since time.Time) (notes []string, err error) {
	isCopied, err := c.hasCopiedOffsets(ctx, since)
	if err != nil {
		return nil, err
	}
	r, err := c.list(ctx, nil) // a topic that is copied anew may not exist just now
	switch {
	case err != nil:
		return nil, err
	case !isCopied && len(r.Holds) > 0:
		return nil, errors.New(r.Holds[0].Text(c.Name))
	case !isCopied:
		return nil, errors.New("the offsets of groups are copied when the topics have caught up")
	}
	topics := slices.DeleteFunc(r.ReadOnly(), func(t mirrorapi.Topic) bool { return !selection.has(t.Name) })
	groups, err := c.inspectGroups(ctx, topics)
	if err != nil {
		return nil, err
	}
	for _, g := range groups {
		if g.Detached {
			return nil, fmt.Errorf("the group %s: %s", g.Name, g.Remark())
		}
		if g.InUse {
			notes = append(notes, "the group "+g.Name+" keeps offsets of its own, whose results may have been given up: "+
				"stop its members here, and use `barnabas group delete`")
		}
	}
	return notes, nil
}

// hasCopiedOffsets reports whether each broker has copied offsets that it has read at the source after a time.
//
// A broker reports the age of its last complete round. An age below the time that has passed here means that the round
// began later.
func (c *Client) hasCopiedOffsets(ctx context.Context, since time.Time) (bool, error) {
	passedMs := time.Since(since).Milliseconds()
	ages, err := askEachBroker(ctx, c, func(ctx context.Context, broker kmsg.Requestor) ([]mirrorapi.OffsetsAge, error) {
		age, err := adminapi.MirrorOffsetsAge.Call(ctx, broker, mirrorapi.Name{Mirror: c.Name})
		return []mirrorapi.OffsetsAge{age}, err
	})
	isOlder := func(a mirrorapi.OffsetsAge) bool { return a.AgeMs < 0 || a.AgeMs >= passedMs }
	return !slices.ContainsFunc(ages, isOlder), err
}

// plan returns the topics that are still to do, with a truncation point for each partition.
//
// The plan of a topic that still copies or takes writes is only an estimate. It serves to fail early.
func (w *failback) plan(ctx context.Context) (mirrorapi.Report, error) {
	selection := w.selection
	if len(w.followed) > 0 {
		selection = nil // a topic that is copied anew may not exist just now
	}
	r, err := w.list(ctx, selection)
	if err != nil {
		return r, err
	}
	if w.policy != nil && !w.hasBegun {
		if w.differences, err = w.Client.differences(ctx, r, w.policy, w.selection, w.accepted); err != nil {
			return mirrorapi.Report{}, err
		}
	}
	topics := slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool {
		return !w.selection.has(t.Name) || !w.wants(t) || w.followed[t.Name]
	})
	if !w.hasBegun && !w.selection.namesTopics() {
		if err := checkOnePurpose(topics); err != nil {
			return mirrorapi.Report{}, err
		}
	}
	planned, err := w.step(ctx, commandFor(PlanTruncations, topics, nil))
	r = mirrorapi.Report{Mirror: r.Mirror, TopicStates: planned.TopicStates, Differences: w.differences}
	for i := range r.TopicStates {
		// A topic is deleted as a whole, so one partition decides for all.
		t := &r.TopicStates[i]
		t.Anew = slices.ContainsFunc(t.Led, func(p mirrorapi.Partition) bool { return p.Truncation.Anew })
		t.Anew = t.Anew || (w.renews != nil && w.renews(*t))
		for n := range t.Led {
			t.Led[n].Truncation.Anew = t.Anew
		}
	}
	return r, err
}

// checkOnePurpose keeps the repair of a topic, or the undo of an unfinished switch, from taking back topics that applications use here.
func checkOnePurpose(topics []mirrorapi.Topic) error {
	writable := slices.IndexFunc(topics, func(t mirrorapi.Topic) bool { return t.State == metadata.MirrorWritable })
	other := slices.IndexFunc(topics, func(t mirrorapi.Topic) bool { return needsRepair(t) || t.State == metadata.MirrorSwitching })
	if writable < 0 || other < 0 {
		return nil
	}
	return rejectf("the command would take %s, but also %s, which is writable and would give up what was written here: name the topics, or '*' for all",
		topics[other].Name, topics[writable].Name)
}

// run returns the plan of each topic as it was executed, or as it was rejected.
//
// A topic that has reached step 5 is not taken again by a later try, even if the selection names it. The result has the
// notes on all files, also after an error.
func (w *failback) run(ctx context.Context) (r mirrorapi.Report, err error) {
	w.first, w.saved, w.followed = map[string]mirrorapi.Topic{}, map[savedRange]int64{}, map[string]bool{}
	if err := w.saveTo.Check(); err != nil {
		return r, err
	}
	err = w.retry(ctx, func() (err error) {
		r, err = w.try(ctx)
		return err
	})
	for _, t := range r.TopicStates {
		w.remember(t)
	}
	r.TopicStates, r.Notes = nil, w.notes
	for _, name := range slices.Sorted(maps.Keys(w.first)) {
		r.TopicStates = append(r.TopicStates, w.first[name])
	}
	return r, err
}

// remember keeps the first plan of a topic for the result. A later try finds the topic truncated, with nothing to give
// up. The plan of a draining topic is replaced by the one that is executed.
func (w *failback) remember(t mirrorapi.Topic) {
	if known, ok := w.first[t.Name]; !ok || known.State == metadata.MirrorDraining {
		w.first[t.Name] = t
	}
}

// try takes each topic as far as it can go now. A writable topic needs three passes: it is drained, it is saved and becomes
// failed, and it is truncated. Each pass has a new plan.
func (w *failback) try(ctx context.Context) (mirrorapi.Report, error) {
	const passes = 3
	isRunning := func(t mirrorapi.Topic) bool { return t.State != metadata.MirrorFailed }
	for pass := 1; ; pass++ {
		r, err := w.checkedPlan(ctx)
		if err != nil {
			return r, err
		}

		// No topic of the plan is rejected. The first error in saving ends the try before any topic is cut.
		ready, unplanned := withoutProblems(r.TopicStates)
		for _, t := range (mirrorapi.Report{TopicStates: ready}).In(metadata.MirrorDraining, metadata.MirrorFailed) {
			w.remember(t)
			if err := w.saveTopic(ctx, t); err != nil {
				return r, err
			}
		}
		if slices.ContainsFunc(ready, isRunning) && pass < passes {
			if err := w.stop(ctx, mirrorapi.Report{TopicStates: ready}); err != nil {
				return r, err
			}
			continue
		}

		// Only the plan of a failed topic is sure to stay true.
		if slices.ContainsFunc(ready, isRunning) {
			unplanned = errors.New("a topic has not stopped yet")
		}
		if err := w.truncateOrDelete(ctx, slices.DeleteFunc(ready, isRunning)); err != nil {
			return r, err
		}
		return r, unplanned
	}
}

// checkedPlan returns the plan, and a rejection if it is not allowed for one of the topics.
func (w *failback) checkedPlan(ctx context.Context) (mirrorapi.Report, error) {
	r, err := w.plan(ctx)
	if err != nil {
		return r, err
	}
	if err := CheckFailback(r, w.accepted, w.saveTo); err != nil {
		return r, err
	}
	if !w.hasBegun {
		w.onlyRepairs = len(r.TopicStates) > 0 && !slices.ContainsFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return !needsRepair(t) })
	}
	w.hasBegun = true
	return r, nil
}

// CheckFailback returns a rejection if the plan of an undo or a reversal is not allowed with these options.
func CheckFailback(r mirrorapi.Report, accepted []string, saveTo SaveOptions) error {
	if err := CheckAccepted(r.Differences); err != nil {
		return err
	}
	for _, t := range r.TopicStates {
		if t.Tiered && t.Anew && slices.ContainsFunc(t.Led, losesOlder) && !mirrorapi.Matches(accepted, t.Name) {
			return rejectf("%s is tiered here: %s, or add %s", t.Name, anewRemedy, suggest.Command("--accept %s", t.Name).Bare())
		}
		if err := checkTruncations(t, saveTo); err != nil {
			return err
		}
	}
	return nil
}

// losesOlder reports whether a new copy of a partition would start later than its log.
func losesOlder(p mirrorapi.Partition) bool { return p.Start < min(p.SourceStart, p.End) }

// checkTruncations decides whether a topic may give up what its plan says.
//
// It is the one place that allows records to be removed. They must go to a file unless the source has them, or they are
// only the markers of a failover.
func checkTruncations(t mirrorapi.Topic, o SaveOptions) error {
	savesInClear := t.Encrypted && o.Dir != ""
	if savesInClear && !o.InClear {
		return rejectf("%s is encrypted, and the files would not be: add --save-in-clear", t.Name)
	}
	for _, p := range t.Led {
		if p.Truncation.Rejection != "" {
			return rejectf("%s cannot follow the source again, so leave it out with --exclude: %s", t.Name, p.Truncation.Rejection)
		}
		for _, given := range p.GivesUp() {
			if given.MustSave && o.Dir == "" && p.Problem == "" {
				return rejectf("this cluster may hold the only copy of the offsets %d to %d of %s-%d: "+
					"`barnabas mirror undo` needs --save-to", given.From, given.To-1, t.Name, p.Partition)
			}
		}
	}
	return nil
}

// stop takes each topic one state nearer to "failed".
//
// A failed or draining topic takes no record from either side, and no retention applies to it. So its plan stays true,
// however long the saving takes.
func (w *failback) stop(ctx context.Context, r mirrorapi.Report) error {
	sourceEpoch := func(p mirrorapi.Partition) int64 { return int64(p.Truncation.SourceEpoch) }
	copying := r.In(metadata.Mirroring)
	fail := commandFor(metadata.FailTopics, copying, nil)
	for i, t := range copying {
		fail.Topics[i].Anew = t.Anew // a failed topic no longer shows that it lacks older records
	}
	for _, command := range []Command{
		fail,
		commandFor(metadata.DrainTopics, r.In(metadata.MirrorWritable), nil),
		commandFor(metadata.ReturnTopics, r.In(metadata.MirrorSwitching, metadata.MirrorDraining), sourceEpoch),
	} {
		for i := range command.Topics {
			command.Topics[i].Reason, command.Topics[i].IsStopped = w.reason, true
		}
		if err := w.change(ctx, command); err != nil {
			return err
		}
	}
	return nil
}

// saveTopic saves what the partitions of a topic give up, if there is a directory for it. Older records that came from the
// source, and that the source has deleted since, are not saved: a mirror deletes those all the time.
//
// An offset is saved once, because a stopped log does not change while the command is not overtaken. A command that is run
// again saves it again, to a new file.
func (w *failback) saveTopic(ctx context.Context, t mirrorapi.Topic) error {
	for _, p := range t.Led {
		for _, given := range p.GivesUp() {
			key := savedRange{topicID: t.ID, partition: p.Partition, from: given.From}
			isToSave := w.saveTo.Dir != "" && (given.MustSave || !given.IsOlder)
			if !isToSave || w.saved[key] >= given.To {
				continue
			}
			rest := metadata.OffsetRange{From: max(given.From, w.saved[key]), To: given.To}
			what := fmt.Sprintf("the offsets %d to %d of %s-%d", rest.From, rest.To-1, t.Name, p.Partition)
			file, err := w.save(ctx, w.saveTo.Dir, t, p, rest)
			if err != nil {
				return fmt.Errorf("cannot save %s: %w", what, err)
			}
			w.saved[key] = given.To
			w.notes = append(w.notes, what+" are saved in "+file)
		}
	}
	return nil
}

// truncateOrDelete truncates or deletes failed topics whose records are saved, and makes them copy again.
//
// A topic that is deleted comes back by itself, with the same id, once all brokers know of the deletion. It keeps the
// settings that an operator has given it here.
func (w *failback) truncateOrDelete(ctx context.Context, topics []mirrorapi.Topic) error {
	var dropped, kept []mirrorapi.Topic
	cuts := map[string]map[int32]mirrorapi.Truncation{}
	for _, t := range topics {
		if t.Anew {
			dropped = append(dropped, t)
			continue
		}
		kept = append(kept, t)
		cuts[t.Name] = map[int32]mirrorapi.Truncation{}
		for _, p := range t.Led {
			cuts[t.Name][p.Partition] = p.Truncation
		}
	}

	// A topic copies again only when its replicas are truncated, and no committed offset lies beyond the cut.
	apply := commandFor(ApplyTruncations, kept, nil)
	apply.Truncations = cuts
	applied, err := w.step(ctx, apply)
	if err != nil {
		return err
	}
	ready, uncut := withoutProblems(applied.TopicStates)
	groups, err := w.step(ctx, commandFor(LowerOffsets, ready, endOf))
	w.notes = append(w.notes, groups.Notes...)
	if err != nil {
		return err
	}
	w.noteLostOffsets(ctx, dropped)
	for _, command := range []Command{commandFor(metadata.RestartTopics, ready, nil), commandFor(metadata.DropTopics, dropped, nil)} {
		if err := w.change(ctx, command); err != nil {
			return err
		}
		for _, t := range command.Topics {
			w.followed[t.Name] = true
		}
	}
	return uncut
}

// noteLostOffsets names the groups of topics that are about to be deleted. An operator may execute the command without having
// read its plan, and after the deletion no broker knows these groups.
func (w *failback) noteLostOffsets(ctx context.Context, dropped []mirrorapi.Topic) {
	question := adminapi.GroupsQuestion{Ends: adminapi.LogEnds{}}
	for _, t := range dropped {
		question.Drop(t.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, w.Timeout)
	defer cancel()
	earlier := slices.Sorted(slices.Values(w.notes)) // a try that has failed may have named the same groups
	for _, note := range ops.DescribeGroupsBeyond(ctx, ops.NewClient(w.Kafka), question) {
		if _, isKnown := slices.BinarySearch(earlier, note); !isKnown {
			w.notes = append(w.notes, note)
		}
	}
}
