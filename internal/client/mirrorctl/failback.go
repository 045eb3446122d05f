package mirrorctl

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

// failback makes topics follow the source again, from any state:
//
//  1. It plans, and rejects what cannot be done, before it changes anything.
//  2. The topics become "failed", in which neither the source nor a client changes them. It plans again.
//  3. It saves what the partitions give up.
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
	// renewsStaleKeys says that a topic with metadata.TopicMirror.StaleKeys is copied anew.
	renewsStaleKeys bool

	// What earlier tries have done.
	first    map[string]mirrorapi.Topic // the plan of each topic before its truncation
	saved    map[string]bool            // ranges of offsets, with the version of their topic
	followed map[string]bool            // topics that have reached step 5
	notes    []string
}

func isNotMirroring(t mirrorapi.Topic) bool { return t.State != metadata.Mirroring }

// recopy is the failback of the topics that the selection names, or else of those that have failed or may have stale
// keys.
func (c *Client) recopy(selection Selection, o SaveOptions) *failback {
	wants := func(t mirrorapi.Topic) bool {
		hasStaleKeys := t.State == metadata.Mirroring && t.StaleKeys != ""
		return selection.namesTopics() || t.State == metadata.MirrorFailed || hasStaleKeys
	}
	return &failback{Client: c, selection: selection, wants: wants, saveTo: o, renewsStaleKeys: true,
		reason: "`barnabas mirror recopy` has stopped it"}
}

// undo is the failback of the selected topics that do not follow the source.
func (c *Client) undo(selection Selection, o SaveOptions) *failback {
	return &failback{Client: c, selection: selection, wants: isNotMirroring, saveTo: o,
		reason: "`barnabas mirror undo` has stopped it"}
}

// PlanRecopy says what topics must give up in order to follow the source again: those that the selection names, or else
// all that have failed or may have stale keys.
func (c *Client) PlanRecopy(ctx context.Context, selection Selection) (mirrorapi.Report, error) {
	return c.recopy(selection, SaveOptions{}).plan(ctx)
}

// Recopy executes the plan of PlanRecopy.
//
// It does not wait for the new copy, which can take hours.
func (c *Client) Recopy(ctx context.Context, selection Selection, o SaveOptions) (mirrorapi.Report, error) {
	back := c.recopy(selection, o)
	r, err := back.run(ctx)
	if len(back.followed) > 0 && len(r.Groups) > 0 {
		r.Notes = append(r.Notes, "until the topics have caught up, groups may be ahead of their results, "+
			"and would skip work after a failover")
	}
	return r, err
}

// PlanUndo says what the selected topics must give up in order to be mirrors again after a promotion or a failover.
func (c *Client) PlanUndo(ctx context.Context, selection Selection) (mirrorapi.Report, error) {
	return c.undo(selection, SaveOptions{}).plan(ctx)
}

// Undo executes the plan of PlanUndo. It then waits until the groups have the source's offsets again: a group that has
// run here has offsets whose results were just given up.
//
// It fails if that takes longer than c.Wait. A later call waits again, although it finds no topic to change.
func (c *Client) Undo(ctx context.Context, selection Selection, o SaveOptions) (mirrorapi.Report, error) {
	r, err := c.undo(selection, o).run(ctx)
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
	began := time.Now()
	var notes []string
	err = c.retry(ctx, func() (err error) {
		notes, err = c.checkGroupsFollow(ctx, selection, began)
		return err
	})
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
	topics := slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool {
		return !w.selection.has(t.Name) || !w.wants(t) || w.followed[t.Name]
	})
	planned, err := w.step(ctx, commandFor(PlanTruncations, topics, nil))
	r = mirrorapi.Report{Mirror: r.Mirror, TopicStates: planned.TopicStates}
	for i := range r.TopicStates {
		// A topic is deleted as a whole, so one partition decides for all.
		t := &r.TopicStates[i]
		t.Anew = slices.ContainsFunc(t.Led, func(p mirrorapi.Partition) bool { return p.Truncation.Anew })
		t.Anew = t.Anew || (w.renewsStaleKeys && t.StaleKeys != "")
		for n := range t.Led {
			t.Led[n].Truncation.Anew = t.Anew
		}
	}
	return r, err
}

// run returns the plan of each topic as it was executed, or as it was rejected.
//
// A topic that has reached step 5 is not taken again by a later try, even if the selection names it. The result has the
// notes on all files, also after an error.
func (w *failback) run(ctx context.Context) (r mirrorapi.Report, err error) {
	w.first, w.saved, w.followed = map[string]mirrorapi.Topic{}, map[string]bool{}, map[string]bool{}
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
// up.
func (w *failback) remember(t mirrorapi.Topic) {
	if _, ok := w.first[t.Name]; !ok {
		w.first[t.Name] = t
	}
}

// try takes each topic as far as it can go now.
func (w *failback) try(ctx context.Context) (mirrorapi.Report, error) {
	r, err := w.checkedPlan(ctx)
	if err != nil {
		return r, err
	}

	// No topic of the plan is rejected. Those that could be planned stop now, and are planned again.
	isRunning := func(t mirrorapi.Topic) bool { return t.State != metadata.MirrorFailed }
	if ready, _ := withoutProblems(r.TopicStates); slices.ContainsFunc(ready, isRunning) {
		if err := w.stop(ctx, mirrorapi.Report{TopicStates: ready}); err != nil {
			return r, err
		}
		if r, err = w.checkedPlan(ctx); err != nil {
			return r, err
		}
	}
	// Only the plan of a failed topic is sure to stay true.
	ready, unplanned := withoutProblems(r.TopicStates)
	if slices.ContainsFunc(ready, isRunning) {
		unplanned = errors.New("a topic has not stopped yet")
	}
	ready = slices.DeleteFunc(ready, isRunning)

	// The first error here ends the try before any topic is cut.
	for _, t := range ready {
		w.remember(t)
		if err := w.saveTopic(ctx, t); err != nil {
			return r, err
		}
	}
	if err := w.truncateOrDelete(ctx, ready); err != nil {
		return r, err
	}
	return r, unplanned
}

// checkedPlan returns the plan, and a rejection if it is not allowed for one of the topics.
func (w *failback) checkedPlan(ctx context.Context) (mirrorapi.Report, error) {
	r, err := w.plan(ctx)
	if err != nil {
		return r, err
	}
	for _, t := range r.TopicStates {
		if err := checkTruncations(t, w.saveTo); err != nil {
			return r, err
		}
	}
	return r, nil
}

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
		switch {
		case p.Truncation.Rejection != "":
			return rejectf("%s cannot follow the source again, so leave it out with --exclude: %s", t.Name, p.Truncation.Rejection)
		case p.MustSave() && o.Dir == "":
			return rejectf("this cluster may hold the only copy of the offsets %d to %d of %s-%d: "+
				"`barnabas mirror undo` or `barnabas mirror recopy` needs --save-to", p.GivesUpFrom(), p.End-1, t.Name, p.Partition)
		}
	}
	return nil
}

// stop makes topics failed.
//
// A failed topic takes no batch from either side, and nothing is deleted from it. So its plan stays true, however long
// the saving takes.
func (w *failback) stop(ctx context.Context, r mirrorapi.Report) error {
	for _, command := range []Command{
		commandFor(metadata.FailTopics, r.In(metadata.Mirroring), nil),
		commandFor(metadata.ReturnTopics, r.In(metadata.MirrorSwitching, metadata.MirrorWritable), nil),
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

// saveTopic saves what the partitions of a topic give up, if there is a directory for it.
//
// A range is saved once for each version of its topic's state. A command that is run again saves it again, to a new
// file.
func (w *failback) saveTopic(ctx context.Context, t mirrorapi.Topic) error {
	for _, p := range t.Led {
		what := fmt.Sprintf("the offsets %d to %d of %s-%d", p.GivesUpFrom(), p.End-1, t.Name, p.Partition)
		key := fmt.Sprint(what, " ", t.Version)
		isToSave := w.saveTo.Dir != "" && p.GivesUpFrom() < p.End
		if !isToSave || w.saved[key] {
			continue
		}
		file, err := w.save(ctx, w.saveTo.Dir, t, p)
		if err != nil {
			return fmt.Errorf("cannot save %s: %w", what, err)
		}
		w.saved[key] = true
		w.notes = append(w.notes, what+" are saved in "+file)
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
