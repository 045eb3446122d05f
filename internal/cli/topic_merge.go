package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/trafficapi"
	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// `topic undelete --merge` saves the records of the topic that has taken the name, exchanges the two topics in one change of the
// metadata, and appends the records. The other topic stays as a deleted one until it expires. Each step can be repeated.

// takenName describes the topic that has taken the name of a deleted one.
type takenName struct {
	ID         string              `json:"id"`
	Partitions int                 `json:"partitions"`
	Offsets    int64               `json:"offsets"`
	Creator    *trafficapi.Creator `json:"creator,omitempty"`
	Users      []string            `json:"users,omitempty"`
	// IsUndeleted is true if the topic has come back itself. Only one that has not is known to be newer than all deleted ones.
	IsUndeleted bool `json:"undeleted,omitempty"`
}

func describeTakenName(ctx context.Context, a *admin, live kadm.TopicDetail, users ops.TopicUsers) (*takenName, error) {
	t := &takenName{ID: ops.FormatTopicID(live.ID), Partitions: len(live.Partitions), Creator: users.Creator, Users: users.Names(), IsUndeleted: users.IsUndeleted}
	starts, startErr := a.ListStartOffsets(ctx, live.Topic)
	ends, endErr := a.ListEndOffsets(ctx, live.Topic)
	if err := errors.Join(startErr, endErr); err != nil {
		return nil, session.WrapFailure(err, "cannot list the offsets of the topic that has taken the name %s", live.Topic)
	}
	for n, end := range ends[live.Topic] {
		t.Offsets += end.Offset - starts[live.Topic][n].Offset
	}
	return t, nil
}

func (t *takenName) writeTo(w io.Writer) {
	printLine(w, "Another topic has taken the name: id %s, %s, up to %s.", t.ID,
		ops.FormatCount(t.Partitions, "partition"), ops.FormatCount(int(t.Offsets), "record"))
	if c := t.Creator; c != nil {
		printLine(w, "  created%s at %s by %s", textIf(c.API != "CreateTopics", " automatically"), formatTimestamp(c.TimeMs), ops.FormatClient(c.Name))
	} else {
		fmt.Fprintln(w, "  no running broker remembers who created it; see the brokers' logs")
	}
	printUsers(w, t.Users)
}

// mayReplaceTaken reports whether the live topic is known to be the newer one. A merge that has begun may have undeleted it; see checkSaved.
func (u *topicUndeletion) mayReplaceTaken() bool {
	return !u.Taken.IsUndeleted || (u.merge.HasBegun() && u.merge.TakenID == u.Taken.ID)
}

const partitionerAdvice = "your producers' partitioner as --partitioner: murmur2_random for Java, consistent_random for librdkafka, fnv1a_random for Sarama"

func (u *topicUndeletion) writeMergePlan(w io.Writer) {
	fmt.Fprintln(w, "--merge saves its committed records and deletes it. Of its settings, only encryption and other protections carry over.")
	rule := backup.MergeRule{From: int32(u.Taken.Partitions), To: int32(len(u.Partitions)), IsCompacted: u.IsCompacted, Partitioner: u.flags.partitioner}
	switch {
	case rule.IsCompacted:
		fmt.Fprintln(w, "No record is appended, because the deleted topic is compacted: they would replace its values.")
	case rule.NeedsPartitioner():
		printLine(w, "Only records without a key are appended, because the numbers of partitions differ. "+
			"To append records with keys too, pass %s.", partitionerAdvice)
	default:
		fmt.Fprintln(w, "The records are appended. Groups that have read them get them again.")
	}
}

func writeMergeResult(w io.Writer, r *backup.MergeResult) {
	printLine(w, "appended %s of the topic that had taken the name", ops.FormatCount(int(r.Appended), "record"))
	if r.OnlySaved == 0 {
		return
	}
	printLine(w, "only saved %s, in the backup %s", ops.FormatCount(int(r.OnlySaved), "record"), r.Backup)
	if r.NeedsPartitioner {
		printLine(w, "To append them, run the command again before the clients start, and pass %s.", partitionerAdvice)
	} else {
		fmt.Fprintln(w, "docs/guides/undelete.md says how to write them back, and when not to.")
	}
}

func (u *topicUndeletion) saveTaken(a *admin) error {
	var ends []int64
	for _, p := range u.Partitions {
		ends = append(ends, p.To)
	}
	u.merge.IsCompacted = u.IsCompacted
	return backupFailure(u.merge.Save(a.Ctx, u.Taken.ID, u.Deleted.ID, ends))
}

// finishMerge follows the exchange of the topics.
func (u *topicUndeletion) finishMerge(a *admin) error {
	isProven, err := u.checkSaved(a)
	if err != nil {
		return err
	}
	result, err := u.merge.Finish(a.Ctx, u.flags.partitioner)
	if err != nil {
		return errors.Join(backupFailure(err), &session.Failure{What: "topic " + u.Name + " is undeleted, but the merge is not finished",
			Advice: "Run the command again. " + u.flags.mergeDir + " has the records."})
	}
	if !isProven {
		printLine(a.Stderr, "warning: no running broker has all files of the topic %s, so it is not known whether it got records during the merge",
			u.merge.TakenID)
	}
	u.Others = slices.DeleteFunc(u.Others, func(d adminapi.DeletedTopic) bool { return d.ID == u.merge.TakenID })
	u.Merged = &result
	return nil
}

// explainInterruption replaces the error of a merge that a signal has ended. "interrupted" alone would hide that the topic may be
// back with only a part of its records.
func (u *topicUndeletion) explainInterruption(a *admin, err error) error {
	isInterrupted := errors.Is(err, context.Canceled) && a.Ctx.Err() != nil
	if !isInterrupted || u.flags.mergeDir == "" {
		return err
	}
	return &session.Failure{What: "interrupted", Why: "the merge is not finished, and topic " + u.Name + " may lack records",
		Advice: "Run the command again before you start the clients. Keep the directory " + u.flags.mergeDir + "."}
}

// checkSaved compares the saved records with the replaced topic, which can no longer grow. If a client has written in between, it
// exchanges the topics again.
func (u *topicUndeletion) checkSaved(a *admin) (isProven bool, _ error) {
	ctx, cancel := a.stepContext()
	defer cancel()
	deleted, err := a.CurrentDeletedTopics(ctx, u.Name)
	i := slices.IndexFunc(deleted, func(d adminapi.DeletedTopic) bool { return d.ID == u.merge.TakenID })
	if err != nil || i < 0 {
		return false, err
	}
	if deleted[i].SumOfEnds <= u.merge.SumOfEnds {
		return deleted[i].Incomplete == 0, nil
	}
	_, err = ops.UndeleteTopic(ctx, a.AsClient(), adminapi.TopicUndelete{ID: u.merge.TakenID, Name: u.Name, Replaces: u.merge.DeletedID})
	return false, errors.Join(err, &session.Failure{What: "cannot undelete topic " + u.Name, Why: "a client has written to it during the merge",
		Advice: "No record is lost. Stop all clients of the topic, and run the command again."})
}
