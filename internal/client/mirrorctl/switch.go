package mirrorctl

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A switch makes topics writable. It is a promotion or a failover, and has two halves:
//
//  1. The topics stop copying, and become "switching". A promotion does that for all of them at once, and only when
//     they are equal to the source's. A failover does it at once.
//  2. Each topic is opened as soon as no transaction is open in it, its records are on the disks, and no committed
//     offset lies beyond them. One topic does not wait for another.

// SwitchOptions are the choices of a promotion or a failover.
type SwitchOptions struct {
	Selection Selection
	// RestoreWrites has the principals that get back the write permissions which the mirror has revoked.
	RestoreWrites []string

	// Only for a promotion.
	Still  time.Duration // how long the source must have taken no record
	Accept Accepted
}

// PlanPromotion compares the selected topics with the source.
//
// It changes no topic. With ACLs it makes the mirror copy them now, which the next rounds would do anyway.
func (c *Client) PlanPromotion(ctx context.Context, o SwitchOptions) (mirrorapi.Report, error) {
	r, err := c.compare(ctx, o)
	if err != nil || !r.ACLs {
		return r, err
	}
	// The plan lists the permissions that the mirror has removed, and the operator may have removed them at the source just
	// now.
	if _, err := c.Send(ctx, commandFor(Sync, nil, nil)); err != nil {
		return r, err
	}
	return c.compare(ctx, o)
}

// compare returns the selected topics. Those that are read-only have a problem unless they end where the source's do.
//
// A topic that is writable already is returned as the metadata has it. So a command that has opened some topics can be
// run again. The report also has the differences that waiting does not remove.
func (c *Client) compare(ctx context.Context, o SwitchOptions) (mirrorapi.Report, error) {
	r, err := c.list(ctx, o.Selection)
	if err != nil {
		return r, err
	}
	for _, t := range r.ReadOnly() {
		if err := checkPromotable(t, r.Paused, o); err != nil {
			return mirrorapi.Report{}, err
		}
	}
	if r.Differences, err = c.promotionDifferences(ctx, r, o); err != nil {
		return mirrorapi.Report{}, err
	}
	compared, err := c.step(ctx, commandFor(Compare, r.ReadOnly(), nil))
	if err != nil {
		return mirrorapi.Report{}, err
	}
	copyFences(compared.TopicStates, r.TopicStates)
	r.TopicStates = append(compared.TopicStates, r.In(metadata.MirrorWritable)...)
	return r, nil
}

// promotionDifferences needs the source, unless all topics have been promoted: it may then be shut down.
func (c *Client) promotionDifferences(ctx context.Context, r mirrorapi.Report, o SwitchOptions) ([]mirrorapi.Difference, error) {
	if isPromoted(r) {
		responds, err := adminapi.ProbeMirror.Call(ctx, c.anyBroker(), mirrorapi.Name{Mirror: c.Name})
		if err != nil || !responds {
			return nil, err
		}
	}
	return c.differences(ctx, r, promotionPolicy, o.Selection, o.Accept)
}

// isPromoted reports whether a promotion of the whole mirror has ended.
func isPromoted(r mirrorapi.Report) bool {
	return r.Closed && !slices.ContainsFunc(r.TopicStates, func(t mirrorapi.Topic) bool { return t.State != metadata.MirrorWritable || !t.Planned })
}

// copyFences gives topics the fences that they have in a list. The responses of steps have none.
func copyFences(topics, listed []mirrorapi.Topic) {
	fences := map[string][]metadata.FenceEntry{}
	for _, t := range listed {
		fences[t.Name] = t.Fence
	}
	for i, t := range topics {
		topics[i].Fence = fences[t.Name]
	}
}

// checkPromotable rejects a topic for which waiting cannot help.
func checkPromotable(t mirrorapi.Topic, isPaused bool, o SwitchOptions) error {
	switch {
	case t.State == metadata.MirrorFailed:
		return differs(t)
	case t.State == metadata.MirrorSwitching && !t.Planned:
		return rejectf("a failover of %s has begun: use `barnabas mirror failover` or `barnabas mirror undo`", t.Name)
	case t.State == metadata.MirrorDraining:
		return rejectf("%s is on its way back to the source: use `barnabas mirror undo` or `barnabas mirror failover`", t.Name)
	case isPaused:
		return rejectf("the mirror is paused: use `barnabas mirror resume`")
	case t.StaleKeys != "" && !mirrorapi.Matches(o.Accept, t.Name):
		return rejectf("%s may have keys that the source has deleted (%s): raise that setting at the source and use "+
			"`barnabas mirror undo`, or add %s", t.Name, t.StaleKeys, suggest.Command("--accept %s", t.Name).Bare())
	}
	return nil
}

func differs(t mirrorapi.Topic) error {
	return rejectf("%s differs from the source (%s): use `barnabas mirror undo` or `barnabas mirror failover`, "+
		"or leave it out with --exclude", t.Name, t.Reason)
}

// Promote waits until the topics are equal to the source's and have stayed so for a while. It then makes them writable.
//
// It can be run again after an interruption at any point, and then trusts nothing that the earlier run has checked.
func (c *Client) Promote(ctx context.Context, o SwitchOptions) (r mirrorapi.Report, err error) {
	c = c.begin()
	if err := c.rollBackInterruptedPromotion(ctx, o); err != nil {
		return r, err
	}
	err = c.retry(ctx, func() (err error) {
		r, err = c.beginPromotion(ctx, o)
		return err
	})
	if err != nil {
		return r, err
	}
	after, err := c.finishSwitch(ctx, o, true)
	if err != nil {
		return mirrorapi.Report{Notes: after.Notes}, err // the result of the comparison may no longer hold
	}
	// The result shows the comparison, with the groups and the permissions as they are now.
	copyFences(r.TopicStates, after.TopicStates)
	r.GroupStates, r.Holds = after.GroupStates, nil
	r.Notes = append(r.Notes, after.Notes...)
	return r, nil
}

// rollBackInterruptedPromotion makes switching topics copy again. The source may have taken records since they were
// compared, so nothing that the earlier command has checked counts.
//
// A switching topic has only copied batches, so this rollback discards nothing and needs no files. It also goes on with
// the topics of a run that was interrupted in here.
func (c *Client) rollBackInterruptedPromotion(ctx context.Context, o SwitchOptions) error {
	var names Selection
	err := c.retry(ctx, func() error {
		r, err := c.list(ctx, o.Selection)
		if err != nil {
			return err
		}
		names = nil
		for _, t := range r.ReadOnly() {
			isInterrupted := t.State == metadata.MirrorFailed && t.Reason == promotionTakenBack
			if isInterrupted {
				t.State = metadata.Mirroring
			}
			if err := checkPromotable(t, r.Paused, o); err != nil {
				return err
			}
			if isInterrupted || t.State == metadata.MirrorSwitching {
				names = append(names, t.Name)
			}
		}
		return nil
	})
	if err != nil || len(names) == 0 {
		return err
	}
	wants := func(t mirrorapi.Topic) bool { // another command may have opened it since
		isPromoting := t.State == metadata.MirrorSwitching && t.Planned
		return isPromoting || (t.State == metadata.MirrorFailed && t.Reason == promotionTakenBack)
	}
	back := failback{Client: c, selection: names, reason: promotionTakenBack, wants: wants}
	_, err = back.run(ctx)
	return err
}

// promotionTakenBack is the reason of a topic on its way from an interrupted promotion to a new one.
const promotionTakenBack = "an interrupted promotion is being taken back"

// beginPromotion makes the topics switching, if two comparisons in a row find them equal and unchanged.
//
// All selected topics change together. A job that writes to several then has all its results here, or the source still
// has the job.
func (c *Client) beginPromotion(ctx context.Context, o SwitchOptions) (mirrorapi.Report, error) {
	compare := func() (mirrorapi.Report, error) {
		r, err := c.compare(ctx, o)
		if err != nil {
			return r, err
		}
		if err := CheckAccepted(r.Differences); err != nil {
			return r, err
		}
		_, err = withoutProblems(r.ReadOnly())
		return r, err
	}
	first, err := compare()
	if err != nil {
		return first, err
	}
	if first.Closed && len(first.ReadOnly()) == 0 {
		return first, nil // all is done, and the source may be gone
	}
	// A lack of permissions on the groups shows now, while the topics still follow the source.
	ends := commandFor(CopyOffsets, first.In(metadata.Mirroring), endOf)
	if _, err := c.step(ctx, ends); err != nil {
		return first, err
	}

	// The pause shows a producer that still runs. A topic that the source creates in it is found by the sync.
	if err := pace.Sleep(ctx, o.Still); err != nil {
		return first, err
	}
	needed := slices.Clone(o.Selection)
	for _, d := range first.Differences {
		if d.Kind == mirrorapi.OtherTopic { // it is accepted, and cannot be copied
			needed = append(needed, "!"+d.Topic)
		}
	}
	if err := c.sync(ctx, needed); err != nil {
		return first, err
	}
	second, err := compare()
	if err != nil {
		return second, err
	}
	for _, d := range second.Differences {
		if d.Kind == mirrorapi.TopicOnlyAtSource && second.Creates(d.SourceID) {
			return second, fmt.Errorf("%s is not copied yet", d.Topic)
		}
	}
	if !reflect.DeepEqual(ends, commandFor(CopyOffsets, second.In(metadata.Mirroring), endOf)) {
		return second, errors.New("the source still takes records")
	}
	return second, c.change(ctx, commandFor(metadata.PromoteTopics, second.In(metadata.Mirroring), endOf))
}

func endOf(p mirrorapi.Partition) int64 { return p.End }

// PlanFailover says what the topics lack, which transactions are open, how much the groups read, and whether the source
// responds. For a topic that is writable already, it says what its switch has noted, and what was written and committed here
// since. It compares with what the brokers remember of the source.
func (c *Client) PlanFailover(ctx context.Context, o SwitchOptions) (mirrorapi.Report, error) {
	r, err := c.list(ctx, o.Selection)
	if err != nil {
		return r, err
	}
	// Nothing blocks a failover, so it goes on without the comparison.
	if compared, err := c.sendToAll(ctx, commandFor(CompareLastKnown, nil, nil)); err != nil {
		r.Notes = append(r.Notes, "warning: the clusters could not be compared: "+err.Error())
	} else {
		r.Differences = policy(failoverPolicy).judge(r, compared.Differences, o.Selection, nil)
		r.Notes = append(r.Notes, rehearsalNotes(r)...)
	}
	inspected, err := c.step(ctx, commandFor(Inspect, r.In(metadata.Mirroring, metadata.MirrorFailed, metadata.MirrorSwitching), nil))
	if err != nil {
		return mirrorapi.Report{}, err
	}
	copyFences(inspected.TopicStates, r.TopicStates)
	r.TopicStates = append(inspected.TopicStates, r.Opened()...)
	r.GroupStates, r.Holds = nil, nil
	if len(inspected.TopicStates) == 0 {
		return r, nil
	}
	if r.GroupStates, err = c.inspectGroups(ctx, inspected.TopicStates); err != nil {
		return mirrorapi.Report{}, err
	}
	r.SourceResponds, err = adminapi.ProbeMirror.Call(ctx, c.anyBroker(), mirrorapi.Name{Mirror: c.Name})
	return r, err
}

// rehearsalNotes warns if clients have used topics since an earlier failover. Only the operator knows whether they were tests.
func rehearsalNotes(r mirrorapi.Report) []string {
	topics := situationOf(r).topics
	for _, d := range r.Differences {
		t := topics[d.Topic]
		if isOwn := d.Kind == mirrorapi.NewerHere || d.Kind == mirrorapi.OtherOffset; isOwn && t.SwitchedMs > 0 && t.IsOpened() {
			return []string{"warning: clients have used this cluster since the failover of " + time.UnixMilli(t.SwitchedMs).UTC().Format(time.RFC3339) +
				"; if that was a rehearsal, its records stay, and the offsets of its groups must be reset before they start"}
		}
	}
	return nil
}

// inspectGroups returns the groups that have offsets in topics.
func (c *Client) inspectGroups(ctx context.Context, topics []mirrorapi.Topic) ([]mirrorapi.Group, error) {
	ends := mirrorapi.Topics{Mirror: c.Name, Topics: commandFor(Inspect, topics, endOf).Topics}
	groups, err := askEachBroker(ctx, c, func(ctx context.Context, broker kmsg.Requestor) ([]mirrorapi.Group, error) {
		return adminapi.InspectMirrorGroups.All(ctx, broker, ends)
	})
	return mirrorapi.Merge([]mirrorapi.Report{{GroupStates: groups}})[0].GroupStates, err
}

// Failover makes the topics writable as they are. The report has the groups as planned, and the topics as the metadata
// has them now.
//
// It needs no response from the source. A topic that is not ready within c.Wait stays switching, and the error names it.
func (c *Client) Failover(ctx context.Context, o SwitchOptions) (plan mirrorapi.Report, err error) {
	c = c.begin()
	err = c.retry(ctx, func() (err error) {
		if plan, err = c.PlanFailover(ctx, o); err != nil {
			return err
		}
		return c.beginFailover(ctx, o.Selection)
	})
	if err != nil {
		return plan, err
	}
	after, err := c.finishSwitch(ctx, o, false)
	plan.TopicStates, plan.Notes = after.TopicStates, append(plan.Notes, after.Notes...)
	return plan, err
}

// beginFailover makes the topics switching, and puts into the metadata what their leaders know of the source.
//
// Leaders know the source's ends only from memory. From here on, a restart or an election no longer loses them.
func (c *Client) beginFailover(ctx context.Context, selection Selection) error {
	if err := c.failOverListed(ctx, selection); err != nil || len(selection) > 0 {
		return err
	}
	// The mirror is closed only when it has a switch that can be undone. The next list has all topics that it will ever
	// have.
	if err := c.closeIfAll(ctx, selection); err != nil {
		return err
	}
	return c.failOverListed(ctx, selection)
}

func (c *Client) failOverListed(ctx context.Context, selection Selection) error {
	r, err := c.list(ctx, selection)
	if err != nil {
		return err
	}
	topics := slices.DeleteFunc(r.TopicStates, func(t mirrorapi.Topic) bool {
		_, ok := t.StateAfter(metadata.FailOverTopics)
		return !ok
	})
	// The change is sent even without topics, because it ends an undo that still waits for the source.
	return c.sendBound(ctx, withLosses(commandFor(metadata.FailOverTopics, topics, nil), topics))
}

// withLosses adds the losses of topics to the command that was made for them.
func withLosses(command Command, topics []mirrorapi.Topic) Command {
	for i, t := range topics {
		command.Topics[i].Losses = map[int32]metadata.PartitionLoss{}
		for _, p := range t.Led {
			command.Topics[i].Losses[p.Partition] = p.Loss()
		}
	}
	return command
}

// closeIfAll makes the mirror take no new topics, unless the switch leaves some topics out.
func (c *Client) closeIfAll(ctx context.Context, selection Selection) error {
	if len(selection) > 0 {
		return nil
	}
	return c.sendBound(ctx, commandFor(metadata.CloseMirror, nil, nil))
}

// finishSwitch opens the switching topics, and restores permissions. It returns the selected topics as they are
// afterwards.
//
// It is the same for a first run and for a later one. It goes by the states in the metadata, and not by what this
// command has done.
func (c *Client) finishSwitch(ctx context.Context, o SwitchOptions, isPlanned bool) (mirrorapi.Report, error) {
	var r mirrorapi.Report
	var notes []string
	var restored Selection
	err := c.retry(ctx, func() error {
		if err := c.closeIfAll(ctx, o.Selection); err != nil {
			return err
		}
		lowered, openErr := c.open(ctx, o.Selection, isPlanned)
		notes = append(notes, lowered...)

		// The topics that are open get their permissions back, even if others have to wait.
		listed, err := c.list(ctx, o.Selection)
		if err != nil {
			return err
		}
		r = listed
		principals, err := c.restoreWrites(ctx, r.TopicStates, o.RestoreWrites)
		restored = append(restored, principals...)
		if err != nil {
			return err
		}
		if openErr != nil {
			return openErr
		}
		return checkAllWritable(r)
	})
	if waiting := len(r.In(metadata.MirrorSwitching)); err != nil && waiting > 0 && !errors.Is(err, ErrConcurrentChange) {
		err = fmt.Errorf("%d of %d topics are not writable yet; run the command again, or `barnabas mirror undo`: %w",
			waiting, len(r.TopicStates), err)
	}

	// A principal for which nothing was given back may be mistyped, so that is said too.
	for _, principal := range o.RestoreWrites {
		if slices.Contains(restored, principal) {
			notes = append(notes, principal+" has got the operation Write back")
		} else if err == nil {
			notes = append(notes, "there is no write permission that can be restored for "+principal)
		}
	}
	r.Notes = notes
	return r, err
}

// checkAllWritable decides whether a switch has ended. Only a topic that is still switching is worth another try.
func checkAllWritable(r mirrorapi.Report) error {
	for _, t := range r.ReadOnly() {
		switch t.State {
		case metadata.MirrorFailed:
			return differs(t)
		case metadata.Mirroring:
			return rejectf("%s was created while the command ran, and is still a mirror: run the command again", t.Name)
		default:
			return fmt.Errorf("%s is not open yet", t.Name)
		}
	}
	return nil
}

// open makes those switching topics writable that are ready for it. It returns notes on lowered offsets, and an error
// if a topic has to wait.
//
// A topic passes these steps, and stays switching if one of them reports a problem:
//
//  1. In a promotion, it is compared with the source once more.
//  2. Its open transactions are aborted, and its records reach the disks of all replicas in sync.
//  3. A promotion copies the offsets of groups. Both kinds lower the offsets that lie beyond the copy.
//  4. The controller makes it writable, and notes its ends.
func (c *Client) open(ctx context.Context, selection Selection, isPlanned bool) (notes []string, err error) {
	r, err := c.list(ctx, selection)
	if err != nil {
		return nil, err
	}
	// Another command may have turned the promotion into a failover, or begun a promotion.
	topics := slices.DeleteFunc(r.In(metadata.MirrorSwitching), func(t mirrorapi.Topic) bool { return t.Planned != isPlanned })
	settle, offsetsStep := commandFor(Settle, topics, nil), LowerOffsets
	var unequal error
	if isPlanned {
		// The command may have waited for minutes since the last comparison.
		compared, err := c.step(ctx, commandFor(Compare, topics, nil))
		if err != nil {
			return nil, err
		}
		if err := checkStillEqual(compared.TopicStates); err != nil {
			return nil, err
		}
		topics, unequal = withoutProblems(compared.TopicStates)
		settle = commandFor(Settle, topics, func(p mirrorapi.Partition) int64 { return p.SourceStart })
		offsetsStep = CopyOffsets
	}

	// Each step goes on with the topics that have passed the one before. The offsets are lowered before a topic opens,
	// because afterwards a high offset could not be distinguished from one that a client has committed here.
	settled, err := c.step(ctx, settle)
	if err != nil {
		return nil, err
	}
	ready, unsettled := withoutProblems(settled.TopicStates)
	notes, err = lowerForSwitch(ctx, func() (mirrorapi.Report, error) { return c.step(ctx, commandFor(offsetsStep, ready, endOf)) })
	if err != nil {
		return notes, err
	}
	if err := c.change(ctx, withLosses(commandFor(metadata.OpenTopics, ready, endOf), ready)); err != nil {
		return notes, err
	}
	if unequal != nil {
		return notes, unequal
	}
	return notes, unsettled
}

// shareCoordinatorWait is how long a switch waits for the coordinators of share groups. It is enough for an election and a usual load.
const shareCoordinatorWait = 5 * time.Second

// lowerForSwitch runs a step that lowers groups, and returns its notes. A missing coordinator of share groups becomes a warning after a
// short time: it must not keep all applications down, and a group can be beyond the end only if the copy has become shorter before.
func lowerForSwitch(ctx context.Context, step func() (mirrorapi.Report, error)) (notes []string, _ error) {
	deadline := time.Now().Add(shareCoordinatorWait)
	for {
		r, err := step()
		notes = append(notes, r.Notes...)
		if !errors.Is(err, errShareCoordinatorMissing) {
			return notes, err
		}
		if !time.Now().Before(deadline) {
			return append(notes, "warning: some share groups were not checked, and skip new records if they are beyond the end of the copy: "+err.Error()), nil
		}
		if err := pace.Sleep(ctx, shareCoordinatorWait/10); err != nil {
			return notes, err
		}
	}
}

// checkStillEqual rejects switching topics that no longer end where the source's do. They do not copy, so waiting does
// not help.
//
// The next run of the command takes them back, and copies what the source has got.
func checkStillEqual(topics []mirrorapi.Topic) error {
	for _, t := range topics {
		for _, p := range t.Led {
			if p.SourceEnd >= 0 && p.SourceEnd != p.End {
				return rejectf("%s-%d now ends at offset %d at the source, and at %d here", t.Name, p.Partition, p.SourceEnd, p.End)
			}
		}
	}
	return nil
}

// restoreWrites gives principals their permissions on writable topics back, and removes those from the topics' fences. It
// returns the principals that have got a permission.
//
// Permissions come back only after a topic is writable. Until then its ACLs follow the source, and the next round would
// remove them again.
func (c *Client) restoreWrites(ctx context.Context, topics []mirrorapi.Topic, principals []string) (restored []string, err error) {
	comesBack := func(t mirrorapi.Topic) func(metadata.FenceEntry) bool {
		return func(f metadata.FenceEntry) bool {
			return slices.Contains(principals, f.Principal) && f.IsRestorable(t.SwitchedMs)
		}
	}
	var command Command
	command.Op = metadata.RestoreWrites
	for _, t := range topics {
		if t.State == metadata.MirrorWritable && slices.ContainsFunc(t.Fence, comesBack(t)) {
			command.Topics = append(command.Topics,
				metadata.MirrorTopicChange{Name: t.Name, Version: t.Version, Principals: principals})
		}
	}
	if err := c.change(ctx, command); err != nil {
		return nil, err
	}
	for i, t := range topics {
		if t.State != metadata.MirrorWritable {
			continue
		}
		for _, f := range t.Fence {
			if comesBack(t)(f) {
				restored = append(restored, f.Principal)
			}
		}
		topics[i].Fence = slices.DeleteFunc(t.Fence, comesBack(t))
	}
	return restored, nil
}
