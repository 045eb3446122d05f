package console

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
)

// resetForm is the form that moves the committed offsets of a group.
type resetForm struct {
	Topic     string // the topic to reset; empty for all topics
	Partition string // of Topic; empty for all
	Skipped   string // the link to the record that the plan skips
	To        string // earliest, latest, offset, time or skip
	At        string
	Command   suggest.Line

	// partitions lists the partitions of Topic that have a committed offset. It is empty if every partition has one.
	partitions []string
}

func (v *pageRequest) readResetForm() resetForm {
	return resetForm{Topic: v.trimmedFormValue("topic"), Partition: v.trimmedFormValue("partition"),
		To: cmp.Or(v.trimmedFormValue("to"), "earliest"), At: v.trimmedFormValue("at")}
}

func (f *resetForm) selects(name protocol.TopicPartition) bool {
	return (f.Topic == "" || f.Topic == name.Topic) && (f.Partition == "" || f.Partition == fmt.Sprint(name.Partition))
}

// plannedOffsetChange is a planned change of one committed offset.
type plannedOffsetChange struct {
	Topic     string
	Partition int32
	From, To  int64
}

// commandLine returns the command line that does the same as the form.
func (f *resetForm) commandLine(group string, execute bool) suggest.Line {
	var words suggest.Options
	if f.Topic == "" {
		words = append(words, "--all-topics")
	} else if f.Partition != "" {
		words = append(words, "--topic", f.Topic+":"+f.Partition)
	} else if len(f.partitions) > 0 {
		words = append(words, "--topic", f.Topic+":"+strings.Join(f.partitions, ","))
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
	if v.trimmedFormValue("do") == "execute" {
		if p.Plan, err = readResetPlan(v.r.PostForm["move"]); err == nil {
			err = v.commitResetPlan(p)
		}
		if err == nil {
			return v.seeOther("/group", "id", id, "moved", strconv.Itoa(len(p.Plan)))
		}
		if len(p.Plan) > 0 {
			// The submitted form contains only the resulting offsets, not the chosen target, so no command line can be
			// shown.
			p.Reset.Command = suggest.Line{}
		}
	} else {
		p.Plan, err = v.planOffsetReset(p)
		p.Planned = err == nil
		p.Reset.Command = p.Reset.commandLine(id, len(p.Plan) > 0)
	}
	p.Failure = v.toDisplayedError(err)
	return v.showGroup(p)
}

// target returns the offsets that the form asks for, without the partitions.
func (f *resetForm) target() (ops.Reset, error) {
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
		if f.Partition == "" || !f.selects(o.TopicPartition) || o.Committed < 0 {
			continue
		}
		unread := records.Range{Topic: t.name, Partition: o.Partition, Start: o.Committed, End: o.End}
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
func (v *pageRequest) planOffsetReset(p *groupPage) ([]plannedOffsetChange, error) {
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
	for _, o := range p.offsets.Positions {
		if p.Reset.selects(o.TopicPartition) {
			reset.Partitions = append(reset.Partitions, o.TopicPartition)
		}
	}
	if len(reset.Partitions) == 0 {
		return nil, inputError("the group has no committed offsets for the selected partitions")
	}
	if len(reset.Partitions) > maxMoves {
		return nil, inputError(fmt.Sprintf("%d partitions are selected, but the console can change at most %d: use the command line",
			len(reset.Partitions), maxMoves))
	}
	if err := ops.RejectShareGroup(p.offsets.Group); err != nil {
		return nil, groupError(err, acl.Describe, p.ID)
	}
	client := v.newOpsClient()
	changes, err := ops.PlanReset(v.cluster.ctx, client, p.offsets, reset)
	if err != nil {
		return nil, groupError(err, acl.Describe, p.ID)
	}
	plan := []plannedOffsetChange{}
	for _, c := range changes {
		if t := client.topics[p.Reset.Topic]; t != nil && len(changes) < len(t.partitions) {
			p.Reset.partitions = append(p.Reset.partitions, strconv.Itoa(int(c.Partition)))
		}
		if c.Offset != c.From {
			plan = append(plan, plannedOffsetChange{Topic: c.Topic, Partition: c.Partition, From: c.From, To: c.Offset})
		}
	}
	return plan, nil
}

// String encodes a move for the form that carries the plan. readResetPlan decodes it.
func (m plannedOffsetChange) String() string {
	return fmt.Sprintf("%s/%d/%d", m.Topic, m.Partition, m.To)
}

func readResetPlan(fields []string) (plan []plannedOffsetChange, err error) {
	for _, f := range fields {
		words := strings.Split(f, "/")
		if len(words) != 3 {
			return nil, inputError("the plan is damaged: create it again")
		}
		partition, err1 := strconv.ParseInt(words[1], 10, 32)
		to, err2 := strconv.ParseInt(words[2], 10, 64)
		if err1 != nil || err2 != nil || partition < 0 || to < 0 {
			return nil, inputError("the plan is damaged: create it again")
		}
		plan = append(plan, plannedOffsetChange{Topic: words[0], Partition: int32(partition), From: -1, To: to})
	}
	if len(plan) == 0 {
		return nil, inputError("the plan is empty")
	}
	return plan, nil
}

// commitResetPlan commits the offsets of a plan.
func (v *pageRequest) commitResetPlan(p *groupPage) error {
	changes := make([]ops.OffsetChange, len(p.Plan))
	for i, m := range p.Plan {
		changes[i] = ops.OffsetChange{Topic: m.Topic, Partition: m.Partition, Offset: m.To}
	}
	err := ops.CommitOffsets(v.cluster.ctx, v.newOpsClient(), p.ID, changes)
	if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.StaleMemberEpoch) {
		return inputError("the group has members: stop its consumers, then move the offsets")
	}
	return groupError(err, acl.Read, p.ID)
}
