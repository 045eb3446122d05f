package console

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kerr"
)

func (v *pageRequest) serveGroupDeletion() error {
	id := v.r.URL.Query().Get("id")
	if _, err := v.describeGroup(id); err != nil {
		return err
	}
	query := "?" + queryOf("id", id)
	c := &changeForm{Title: "Delete the group", Button: "Delete the group", Section: "groups", Back: "/group" + query, BackText: id,
		Action: "/group/delete" + query, plannedChange: plannedChange{Destroys: true, Command: suggest.Command("barnabas group delete %s", id)},
		Text: fmt.Sprintf("The committed offsets of %s are deleted. Its consumers then begin where their auto.offset.reset says. This cannot be undone.", id)}
	if v.serveCommandIfRequested(c.Command) {
		return nil
	}
	if v.isPost() {
		bounded, end := v.withShortTimeout() // the plan asks all brokers
		defer end()
		_, err := ops.PlanGroupDeletion(bounded.ctx, bounded.newOpsClient(), id).Execute(v.ctx, v.newOpsClient(), ops.Confirmed)
		if err == nil {
			return v.succeed("Deleted group "+escapeUnprintable(id)+".", "/groups")
		}
		c.Failure = v.describeGroupFailure(err, acl.Delete, id)
	}
	return v.showPage("change", c.Title, c.Section, c)
}

// describeGroupFailure explains why a change of a group has failed.
func (v *pageRequest) describeGroupFailure(err error, op acl.Operation, id string) *displayedError {
	switch {
	case errors.Is(err, kerr.NonEmptyGroup), errors.Is(err, kerr.UnknownMemberID), errors.Is(err, kerr.StaleMemberEpoch):
		return v.toDisplayedError(inputError("the group has members: stop its consumers first"))
	case ops.OutcomeOf(err) == ops.Unknown:
		return v.describeUnknownOutcome(err, "The change may have been made: look at the group before you repeat it.")
	}
	return v.toDisplayedError(groupError(err, op, id))
}
