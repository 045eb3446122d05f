package mirrorctl

import (
	"context"
	"fmt"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Each command begins with [mirrorapi.Compare]. Its policy then sorts the differences into three kinds: those that the
// command removes itself, those that it shows, and those for which it is rejected unless the operator accepts them.

// Accepted has names or patterns of the topics and groups whose differences an operator accepts.
type Accepted []string

// policy decides on a difference. It is shown if isShown. With a remedy, it rejects the command.
type policy func(s situation, d mirrorapi.Difference) (isShown bool, remedy string)

// situation is the state of a mirror, as a policy needs it.
type situation struct {
	mirror metadata.Mirror
	topics map[string]metadata.TopicMirror // the selected ones; the State of any other is empty
	// reopens and hasOpened say that a selected topic does not copy, and that one has taken writes.
	reopens, hasOpened bool
}

func situationOf(r mirrorapi.Report) situation {
	s := situation{mirror: r.Mirror, topics: map[string]metadata.TopicMirror{}}
	for _, t := range r.TopicStates {
		s.topics[t.Name] = t.TopicMirror
		s.reopens, s.hasOpened = s.reopens || isNotMirroring(t), s.hasOpened || t.IsOpened()
	}
	return s
}

const (
	replaceRemedy = "`barnabas mirror create --replace` with the topics makes the mirror copy it"
	deleteRemedy  = "if the records here are not needed, delete the topic here, so that the mirror can copy the source's"
	anewRemedy    = "a topic that is copied anew loses its older records; if the source has fewer partitions, add them there"
	undoRemedy    = "`barnabas mirror undo` makes the topic follow the source again"
)

// promotionPolicy demands that this cluster has all that the source has.
func promotionPolicy(s situation, d mirrorapi.Difference) (isShown bool, remedy string) {
	t := s.topics[d.Topic]
	isPromoted := t.IsOpened() && t.Planned
	switch d.Kind {
	case mirrorapi.TopicOnlyAtSource:
		if s.mirror.Creates(d.SourceID) {
			return true, "" // the promotion waits for it
		}
		return true, replaceRemedy
	case mirrorapi.OtherTopic:
		if t.State != "" {
			return true, undoRemedy // it saves the records
		}
		return true, deleteRemedy
	case mirrorapi.OlderAtSource:
		return !isPromoted, "`barnabas backup` saves them at the source"
	case mirrorapi.NewerAtSource:
		return t.IsOpened(), undoRemedy // the promotion waits for a topic that copies
	case mirrorapi.NewerHere:
		return t.IsOpened() && !isPromoted, undoRemedy
	case mirrorapi.OtherOffset:
		return !isPromoted, "stop its members here, and use `barnabas group delete`"
	case mirrorapi.AbsentReplica:
		return true, "wait until it is back, unless you are sure that it does not run"
	}
	return false, ""
}

// failoverPolicy rejects nothing. The table of the plan has the records that only the source has.
func failoverPolicy(s situation, d mirrorapi.Difference) (isShown bool, remedy string) {
	t := s.topics[d.Topic]
	switch d.Kind {
	case mirrorapi.TopicOnlyAtSource, mirrorapi.AbsentReplica:
		return true, ""
	case mirrorapi.OtherTopic:
		return t.State != metadata.MirrorFailed, "" // the plan has the reason of a failed topic
	case mirrorapi.TopicOnlyHere:
		return t.State != "", ""
	case mirrorapi.NewerHere, mirrorapi.OtherOffset:
		return !t.IsOpened() || !t.Planned, "" // after a failover, they may be those of a rehearsal
	}
	return false, ""
}

// undoPolicy demands that all topics of the source are copied afterwards. The plan has the records that are given up, and
// the command waits for the groups.
func undoPolicy(s situation, d mirrorapi.Difference) (isShown bool, remedy string) {
	switch d.Kind {
	case mirrorapi.TopicOnlyAtSource:
		if s.undoCreates(d.SourceID) {
			return false, ""
		}
		return true, replaceRemedy
	case mirrorapi.OtherTopic:
		return s.topics[d.Topic].State == "", deleteRemedy // a topic of the mirror is saved and copied anew
	case mirrorapi.OlderAtSource:
		return true, ""
	}
	return false, ""
}

// undoCreates reports whether the mirror creates a topic of the source after the undo.
func (s situation) undoCreates(id protocol.UUID) bool {
	staysDeleted := func(d metadata.DeletedCopy) bool { return d.ID == id && (!d.WasWritable || !s.hasOpened) }
	return (s.reopens || !s.mirror.Closed) && !slices.ContainsFunc(s.mirror.Deleted, staysDeleted)
}

// reversalPolicy demands that no record is deleted beyond the truncations, and that no topic stays writable here. Such a topic
// is newer than the failover, or the source has deleted it since, and the next mirror would bring it back.
func reversalPolicy(s situation, d mirrorapi.Difference) (isShown bool, remedy string) {
	switch d.Kind {
	case mirrorapi.TopicOnlyHere:
		return true, "delete it here if the source has deleted it, because it would stay writable"
	case mirrorapi.DeletedHere:
		return true, "use `barnabas topic undelete` first"
	case mirrorapi.OtherSetting:
		return true, ""
	case mirrorapi.DeletingSetting:
		return true, "give it the source's value with `barnabas topic alter`"
	case mirrorapi.OlderHere:
		t := s.topics[d.Topic]
		return t.KeepsOlder && t.Anew, anewRemedy
	}
	return false, ""
}

// judge returns the differences that a command shows. Those that reject it have a remedy.
func (p policy) judge(r mirrorapi.Report, all []mirrorapi.Difference, selection Selection, accepted Accepted) (shown []mirrorapi.Difference) {
	s := situationOf(r)
	for _, d := range all {
		isShown, remedy := p(s, d)
		if !isShown || !selection.has(d.Topic) {
			continue
		}
		if !mirrorapi.Matches(accepted, d.Name()) {
			d.Remedy = remedy
		}
		shown = append(shown, d)
	}
	return shown
}

// CheckAccepted rejects a command unless all its differences are accepted.
func CheckAccepted(differences []mirrorapi.Difference) error {
	i := slices.IndexFunc(differences, func(d mirrorapi.Difference) bool { return d.Remedy != "" })
	if i < 0 {
		return nil
	}
	d := differences[i]
	return rejectf("the clusters differ: %s: %s, or add %s", d.Text(), d.Remedy, d.AcceptFlag())
}

// differences has all brokers compare the two clusters, and applies a policy. r is the list of the selected topics.
func (c *Client) differences(ctx context.Context, r mirrorapi.Report, p policy, selection Selection, accepted Accepted) ([]mirrorapi.Difference, error) {
	compared, err := c.sendToAll(ctx, commandFor(CompareSites, nil, nil))
	if err == nil && len(compared.Coordinated) < compared.Coordinators {
		err = errCoordinatorMissing
	}
	if err != nil {
		return nil, fmt.Errorf("cannot compare the clusters: %w", err)
	}
	return p.judge(r, compared.Differences, selection, accepted), nil
}
