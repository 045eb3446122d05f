package console

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol"
)

// resetForm is the form that moves the committed offsets of a group.
type resetForm struct {
	Topic     string // the topic to reset; empty for all topics
	Partition string // of Topic; empty for all
	Skipped   string // the link to the record that the plan skips
	To        string // earliest, latest, offset, time or skip
	At        string
	Command   suggest.Line
}

func (v *pageRequest) readResetForm() resetForm {
	return resetForm{Topic: v.trimmedFormValue("topic"), Partition: v.trimmedFormValue("partition"),
		To: cmp.Or(v.trimmedFormValue("to"), "earliest"), At: v.trimmedFormValue("at")}
}

// resetPreview shows a plan before its confirmation, or after an execution that has failed.
type resetPreview struct {
	*ops.ResetPlan
	Results ops.Results // one for each change; empty before the execution
}

// commandLine returns the command line that does the same as the form.
func (f *resetForm) commandLine(group string, execute bool) suggest.Line {
	var words suggest.Options
	if f.Topic == "" {
		words = append(words, "--all-topics")
	} else if f.Partition != "" {
		words = append(words, "--topic", f.Topic+":"+f.Partition)
	} else {
		words = append(words, "--topic", f.Topic)
	}
	switch f.To {
	case "offset":
		words = append(words, "--to-offset", f.At)
	case "time":
		words = append(words, "--to-datetime", timeArgument(f.At))
	case "skip":
		words = append(words, "--shift-by", "1")
	default:
		words = append(words, "--to-"+f.To)
	}
	if execute {
		words = append(words, "--execute")
	}
	return suggest.Unlogged("barnabas group reset-offsets %s %s", group, words)
}

// serveOffsetReset handles the form that moves offsets. The first submission only returns a plan. Offsets change when the user submits
// that plan, so the change is exactly what the user has seen.
func (v *pageRequest) serveOffsetReset() error {
	id := v.r.FormValue("id")
	f := v.readResetForm()
	if v.serveCommandIfRequested(f.commandLine(id, false)) {
		return nil
	}
	p, err := v.groupPage(id)
	if err != nil {
		return err
	}
	if err := ops.RejectShareGroup(p.offsets.Group); err != nil {
		p.Failure = v.toDisplayedError(groupError(err, acl.Describe, id))
		return v.showGroup(p)
	}
	if v.trimmedFormValue("do") == "execute" {
		return v.confirmOffsetReset(p)
	}
	plan, err := v.planOffsetReset(p)
	if err == nil {
		p.Plan = &resetPreview{ResetPlan: plan}
		p.Reset.Command = p.Reset.commandLine(id, len(plan.Changes) > 0)
	}
	p.Failure = v.toDisplayedError(groupError(err, acl.Describe, id))
	return v.showGroup(p)
}

// confirmOffsetReset commits the offsets that the preview has shown. It does not compute them again, because the end of a busy
// partition has moved on since then.
func (v *pageRequest) confirmOffsetReset(p *groupPage) error {
	var plan *ops.ResetPlan
	offsets, seen, err := readResetPlan(v.r.PostForm)
	if err == nil {
		plan, err = ops.PlanReset(v.ctx, v.newOpsClient(), p.offsets.Group, ops.Reset{Method: ops.ToListed, Offsets: offsets, SkipsUnchanged: true})
	}
	if err != nil {
		p.Failure = v.toDisplayedError(groupError(err, acl.Describe, p.ID))
		return v.showGroup(p)
	}
	results, failure := plan.Execute(v.ctx, v.newOpsClient(), seen)
	if failure == nil {
		return v.succeed(ops.FormatCount(len(results), "committed offset")+" changed.", "/group", "id", p.ID)
	}
	if errors.Is(failure, ops.ErrOutdated) {
		p.Failure = v.toDisplayedError(inputError(failure.Error() + ": the group or its topics have moved on"))
		return v.showGroup(p)
	}
	if now, err := v.groupPage(p.ID); err == nil { // otherwise the old figures must do, because only the results say what has changed
		p = now
	}
	p.Plan, p.Failure = &resetPreview{plan, results}, v.describeGroupFailure(failure, acl.Read, p.ID)
	return v.showGroup(p)
}

// target returns the offsets that the form asks for, without the partitions.
func (f *resetForm) target() (ops.Reset, error) {
	if f.At != "" && (f.To == "earliest" || f.To == "latest") {
		return ops.Reset{}, inputError(fmt.Sprintf("%q has no effect with the %s offset: choose Time or Offset, or clear that field", f.At, f.To))
	}
	switch f.To {
	case "earliest":
		return ops.Reset{Method: ops.ToEarliest}, nil
	case "latest":
		return ops.Reset{Method: ops.ToLatest}, nil
	case "offset":
		n, err := strconv.ParseInt(f.At, 10, 64)
		if err != nil || n < 0 {
			return ops.Reset{}, inputError(fmt.Sprintf("%q is not a valid offset", f.At))
		}
		return ops.Reset{Method: ops.ToOffset, Offset: n}, nil
	case "time":
		when, err := parseTime(f.At)
		return ops.Reset{Method: ops.ToTime, Time: when}, err
	}
	return ops.Reset{}, inputError("the target must be the earliest offset, the latest offset, a given offset or a time")
}

// resolveSkip changes the form to the offset after the group's next record. The committed offset itself can be that of a
// transaction's marker, or of a record that compaction has removed.
func (v *pageRequest) resolveSkip(p *groupPage) error {
	f := &p.Reset
	t, err := v.cluster.topic(f.Topic)
	if err != nil {
		return err
	}
	found := errors.New("found")
	for _, o := range p.offsets.Positions {
		if o.Topic != f.Topic || fmt.Sprint(o.Partition) != f.Partition || o.Unread <= 0 {
			continue
		}
		unread := records.Range{Topic: t.name, Partition: o.Partition, Start: o.FirstUnread(), End: o.End}
		_, err = v.newReader(t, search.Query{}).read(unread, func(r *search.Record) error {
			f.To, f.At, f.Skipped = "offset", fmt.Sprint(r.Offset+1), fmt.Sprintf("/topics/%s/records/%d/%d", t.name, r.Partition, r.Offset)
			return found
		})
	}
	if errors.Is(err, found) {
		return nil
	}
	return cmp.Or(err, error(inputError("the group has no unread record in this partition")))
}

// planOffsetReset returns what a reset changes.
func (v *pageRequest) planOffsetReset(p *groupPage) (*ops.ResetPlan, error) {
	if p.Reset.Partition != "" && p.Reset.Topic == "" {
		return nil, inputError("choose the topic of the partition")
	}
	if p.Reset.To == "skip" {
		if err := v.resolveSkip(p); err != nil {
			return nil, err
		}
	}
	reset, err := p.Reset.target()
	if err != nil {
		return nil, err
	}
	reset.SkipsUnchanged = true
	if p.Reset.Topic != "" {
		if reset.Partitions, err = v.partitionsToReset(&p.Reset); err != nil {
			return nil, err
		}
	} else if len(p.Topics) == 0 {
		return nil, inputError("the group has no committed offsets: enter a topic")
	}
	plan, err := ops.PlanReset(v.ctx, v.newOpsClient(), p.offsets.Group, reset)
	if err == nil && len(plan.Changes) > maxMoves {
		return nil, inputError(fmt.Sprintf("%d offsets would change, but the console can change at most %d: use the command line", len(plan.Changes), maxMoves))
	}
	return plan, err
}

// partitionsToReset returns the partitions of the form's topic that the form selects.
func (v *pageRequest) partitionsToReset(f *resetForm) (selected []protocol.TopicPartition, _ error) {
	t, err := v.cluster.topic(f.Topic)
	if err != nil {
		return nil, err
	}
	for _, p := range t.partitions {
		if f.Partition == "" || f.Partition == fmt.Sprint(p.Partition) {
			selected = append(selected, protocol.TopicPartition{Topic: t.name, Partition: p.Partition})
		}
	}
	if len(selected) == 0 {
		return nil, inputError(fmt.Sprintf("topic %s has no partition %s", t.name, f.Partition))
	}
	return selected, nil
}

// readResetPlan reads the form of a preview: each move as TOPIC/PARTITION/OFFSET, and the fingerprint of the plan.
func readResetPlan(form url.Values) (map[protocol.TopicPartition]int64, ops.Confirmation, error) {
	const damaged = inputError("the plan is damaged: create it again")
	offsets := map[protocol.TopicPartition]int64{}
	for _, move := range form["move"] {
		topic, place, _ := strings.Cut(move, "/")
		partition, offset, err := parsePlace(place)
		if err != nil {
			return nil, "", damaged
		}
		offsets[protocol.TopicPartition{Topic: topic, Partition: partition}] = offset
	}
	if len(offsets) == 0 || form.Get("plan") == "" {
		return nil, "", damaged
	}
	return offsets, ops.Confirmation(form.Get("plan")), nil
}
