package console

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/protocol"
)

// resetForm is the form that moves the committed offsets of a group.
type resetForm struct {
	Topic   string // the topic to reset; empty for all topics
	To      string // earliest, latest, offset or time
	At      string
	Command string

	// partitions lists the partitions of Topic that have a committed offset. It is empty if every partition has one.
	partitions []string
}

// move is a planned change of one committed offset.
type move struct {
	Topic     string
	Partition int32
	From, To  int64
}

// command returns the command line that does the same as the form.
func (f *resetForm) command(group string, execute bool) string {
	var words []string
	if f.Topic == "" {
		words = append(words, "--all-topics")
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
	default:
		words = append(words, "--to-"+f.To)
	}
	if execute {
		words = append(words, "--execute")
	}
	return commandFor("group reset-offsets", group, words...)
}

// reset handles the form that moves offsets. The first submission only returns a plan. Offsets change when the user submits
// that plan, so the change is exactly what the user has seen.
func (v *visit) reset() error {
	id := v.r.FormValue("id")
	f := resetForm{Topic: v.value("topic"), To: v.value("to"), At: v.value("at")}
	if v.asksForCommand(f.command(id, false)) {
		return nil
	}
	p, err := v.groupPage(id)
	if err != nil {
		return err
	}
	if v.value("do") == "execute" {
		if p.Plan, err = readPlan(v.r.PostForm["move"]); err == nil {
			err = v.commit(p)
		}
		if err == nil {
			return v.seeOther("/group", "id", id, "moved", strconv.Itoa(len(p.Plan)))
		}
		if len(p.Plan) > 0 {
			// The submitted form contains only the resulting offsets, not the chosen target, so no command line can be
			// shown.
			p.Reset.Command = ""
		}
	} else {
		p.Plan, err = v.plan(p)
		p.Planned = err == nil
		p.Reset.Command = p.Reset.command(id, len(p.Plan) > 0)
	}
	p.Failure = v.problemOf(err)
	return v.showGroup(p)
}

// plan returns what a reset changes.
func (v *visit) plan(p *groupPage) ([]move, error) {
	at, fixed := int64(atStart), int64(-1)
	switch p.Reset.To {
	case "earliest":
	case "latest":
		at = atEnd
	case "offset":
		n, err := strconv.ParseInt(p.Reset.At, 10, 64)
		if err != nil || n < 0 {
			return nil, inputError(fmt.Sprintf("%q is not a valid offset", p.Reset.At))
		}
		fixed = n
	case "time":
		when, err := parseTime(p.Reset.At)
		if err != nil {
			return nil, err
		}
		at = max(when.UnixMilli(), 0) // negative timestamps have special meanings in ListOffsets
	default:
		return nil, inputError("the target must be the earliest offset, the latest offset, a given offset or a time")
	}
	wanted := map[protocol.TopicPartition]bool{}
	names := []string{}
	for _, o := range p.Positions {
		if p.Reset.Topic == "" || o.Topic == p.Reset.Topic {
			wanted[protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}] = true
			if !slices.Contains(names, o.Topic) {
				names = append(names, o.Topic)
			}
		}
	}
	if len(wanted) == 0 {
		return nil, inputError("the group has no committed offsets for the selected partitions")
	}
	if len(wanted) > maxMoves {
		return nil, inputError(fmt.Sprintf("%d partitions are selected, but the console can change at most %d: use the command line", len(wanted), maxMoves))
	}
	topics, err := v.cluster.topics(names)
	if err == nil {
		err = checkLeaders(topics, wanted)
	}
	if err != nil {
		return nil, err
	}
	found, err := v.offsets(topics, func(topic string, partition int32) bool {
		return wanted[protocol.TopicPartition{Topic: topic, Partition: partition}]
	}, at)
	if err != nil {
		return nil, err
	}
	plan := []move{}
	for _, o := range p.Positions {
		key := protocol.TopicPartition{Topic: o.Topic, Partition: o.Partition}
		if !wanted[key] {
			continue
		}
		if t := topics[p.Reset.Topic]; t != nil && len(wanted) < len(t.partitions) {
			p.Reset.partitions = append(p.Reset.partitions, strconv.Itoa(int(o.Partition)))
		}
		to, ok := found[key]
		if !ok {
			to = o.End // all records are older than the given time
		}
		if fixed >= 0 {
			to = min(max(fixed, o.Start), o.End)
		}
		if to < 0 {
			return nil, fmt.Errorf("the offsets of partition %s-%d are not known", o.Topic, o.Partition)
		}
		if to != o.Committed {
			plan = append(plan, move{o.Topic, o.Partition, o.Committed, to})
		}
	}
	return plan, nil
}

// checkLeaders returns an error if a wanted partition has no leader. Such a partition would be missing from the listed
// offsets, which looks the same as having no record after the given time. The plan would then move the group to the end,
// skipping everything that it has not read.
func checkLeaders(topics map[string]*topicParts, wanted map[protocol.TopicPartition]bool) error {
	led := 0
	for name, t := range topics {
		for _, p := range t.partitions {
			if key := (protocol.TopicPartition{Topic: name, Partition: p.Partition}); p.Leader >= 0 && wanted[key] {
				led++
			}
		}
	}
	if led < len(wanted) {
		return inputError(fmt.Sprintf("cannot list the offsets of %s now, because there is no leader: try again later", plural(len(wanted)-led, "partition")))
	}
	return nil
}

// String encodes a move for the form that carries the plan. readPlan decodes it.
func (m move) String() string { return fmt.Sprintf("%s/%d/%d", m.Topic, m.Partition, m.To) }

func readPlan(fields []string) (plan []move, err error) {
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
		plan = append(plan, move{words[0], int32(partition), -1, to})
	}
	if len(plan) == 0 {
		return nil, inputError("the plan is empty")
	}
	return plan, nil
}

// commit commits the offsets of a plan without joining the group. The coordinator rejects such a commit while the group has
// members.
func (v *visit) commit(p *groupPage) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Generation = 8, p.ID, -1
	for _, m := range p.Plan {
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != m.Topic {
			req.Topics = append(req.Topics, kmsg.OffsetCommitRequestTopic{Topic: m.Topic})
		}
		part := kmsg.NewOffsetCommitRequestTopicPartition()
		part.Partition, part.Offset, part.Metadata = m.Partition, m.To, kmsg.StringPtr("")
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, part)
	}
	resp, err := ask[*kmsg.OffsetCommitResponse](v.cluster, p.Coordinator, req)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		for _, part := range t.Partitions {
			code := protocol.ErrorCode(part.ErrorCode)
			if code == protocol.ErrUnknownMemberID || code == protocol.ErrStaleMemberEpoch {
				return inputError("the group has members: stop its consumers, then move the offsets")
			}
			resource, op := acl.Topic(t.Topic), acl.Read
			if code == protocol.ErrGroupAuthorizationFailed {
				resource = acl.Group(p.ID)
			}
			if err := denied(part.ErrorCode, nil, op, resource); err != nil {
				return err
			}
		}
	}
	return nil
}
