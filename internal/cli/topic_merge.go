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
	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// `topic undelete --merge` saves the records of the topic that has taken the name, exchanges the two topics in one change of the
// metadata, and appends the records. The other topic is kept as a deleted one until then. Each step can be repeated.

// takenName describes the topic that has taken the name of a deleted one.
type takenName struct {
	ID         string              `json:"id"`
	Partitions int                 `json:"partitions"`
	Offsets    int64               `json:"offsets"`
	Creator    *trafficapi.Creator `json:"creator,omitempty"`
	Users      []string            `json:"users,omitempty"`
}

func describeTakenName(ctx context.Context, a *admin, live kadm.TopicDetail, users ops.TopicUsers) (*takenName, error) {
	t := &takenName{ID: ops.FormatTopicID(live.ID), Partitions: len(live.Partitions), Creator: users.Creator, Users: users.Names()}
	starts, startErr := ops.WithErrors(a.ListStartOffsets(ctx, live.Topic))
	ends, endErr := ops.WithErrors(a.ListEndOffsets(ctx, live.Topic))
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
	fmt.Fprintln(w, "--merge appends its committed records and then purges it, with its settings and offsets. Groups that have read these records get them again.")
}

func (u *topicUndeletion) saveTaken(a *admin) error {
	var ends []int64
	for _, p := range u.Partitions {
		ends = append(ends, p.To)
	}
	return backupFailure(u.merge.Save(a.env.Ctx, u.Taken.ID, u.Deleted.ID, ends))
}

// finishMerge follows the exchange of the topics.
func (u *topicUndeletion) finishMerge(a *admin) error {
	isProven, err := u.checkSaved(a)
	if err != nil {
		return err
	}
	if err := u.merge.Append(a.env.Ctx); err != nil {
		return errors.Join(backupFailure(err), &session.Failure{What: "topic " + u.Name + " is undeleted, but the merge is not finished",
			Advice: "Run the command again. " + u.flags.mergeDir + " has the records."})
	}
	if isProven {
		ctx, cancel := a.stepContext()
		defer cancel()
		if _, err := a.PurgeTopic(ctx, adminapi.TopicPurge{ID: u.merge.TakenID, Name: u.Name}); err != nil {
			return err
		}
	} else {
		printLine(a.env.Stderr, "warning: no running broker has all files of the topic %s, so it is not known whether it got records during the merge",
			u.merge.TakenID)
	}
	u.Others = slices.DeleteFunc(u.Others, func(d adminapi.DeletedTopic) bool { return d.ID == u.merge.TakenID })
	return u.merge.Remove()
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
	_, err = a.UndeleteTopic(ctx, adminapi.TopicUndelete{ID: u.merge.TakenID, Name: u.Name, Replaces: u.merge.DeletedID})
	return false, errors.Join(err, &session.Failure{What: "cannot undelete topic " + u.Name, Why: "a client has written to it during the merge",
		Advice: "No record is lost. Stop all clients of the topic, and run the command again."})
}
