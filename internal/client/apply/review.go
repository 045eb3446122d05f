package apply

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
)

// Review runs the checks of package ops on the changes of a validated plan. It rejects new entries that can have no effect, and
// adds the warnings, with the confirmations that they need, and the records that the plan drops.
func (c *Cluster) Review(ctx context.Context, p *Plan) error {
	ctx, cancel := context.WithTimeout(ctx, 3*c.Timeout) // for topics, users and settings
	defer cancel()
	client := c.Admin.AsClient()
	var problems Problems
	for _, change := range p.changesOf(alterCluster) {
		if err := ops.CheckSettingKeys(ctx, client, change.edit()); err != nil {
			problems.Add(change.at, "%v", err)
		}
	}
	growing := p.changesOf(addPartitions)
	warnings, err := ops.ReviewGrowth(ctx, client, each(growing, (*Change).growth))
	if err != nil {
		return err
	}
	for _, w := range warnings {
		p.warn(w, func(c *Change) bool { return c.step == addPartitions && c.Name == w.Subject })
	}
	p.Warnings = append(p.Warnings, ops.ReviewMinISR(ctx, client, each(p.changesOf(alterCluster), (*Change).edit))...)
	p.reviewAccess(ctx, client, &problems)
	if err := problems.Err(); err != nil {
		return err
	}
	return p.reviewLoss(ctx, client)
}

// changesOf returns copies of the changes of some steps.
func (p *Plan) changesOf(steps ...step) []Change {
	return slices.DeleteFunc(slices.Clone(p.Changes), func(c Change) bool { return !slices.Contains(steps, c.step) })
}

// warn adds a warning. If it needs a confirmation, the changes that cause it need that too.
func (p *Plan) warn(w ops.Warning, isCause func(*Change) bool) {
	p.Warnings = append(p.Warnings, w)
	for i := range p.Changes {
		if w.NeedsConfirmation && isCause(&p.Changes[i]) {
			p.Changes[i].requireConfirmation(w.Subject, string(w.Kind), "see the warning")
		}
	}
}

func (p *Plan) reviewAccess(ctx context.Context, client ops.Client, problems *Problems) {
	logins := sync.OnceValue(func() *ops.Logins { return ops.ReadLogins(ctx, client) })
	for _, step := range []step{setCredential, deleteCredential} {
		byUser := map[string][]Change{}
		for _, c := range p.changesOf(step) {
			byUser[c.credential.User] = append(byUser[c.credential.User], c)
		}
		for _, user := range slices.Sorted(maps.Keys(byUser)) {
			changes := byUser[user]
			mechanisms := each(changes, func(c *Change) kadm.ScramMechanism { return c.credential.Mechanism })
			if mistake := logins().MechanismMistake(mechanisms); mistake != "" && changes[0].isNewUser {
				problems.Add(changes[0].at, "user %s: %s", user, mistake)
			}
			if !slices.ContainsFunc(changes, func(c Change) bool { return c.Action != Create }) {
				continue // no password ends
			}
			warnings := logins().ReviewPassword(user, mechanisms, step == deleteCredential)
			if step == setCredential {
				warnings = append(warnings, ops.ReviewTokens(ctx, client, user)...)
			}
			for _, w := range warnings {
				p.warn(w, func(c *Change) bool { return c.step == step && c.credential.User == user })
			}
		}
	}
	login := func(c *Change) ops.ScramCredential {
		return ops.ScramCredential{User: c.credential.User, Mechanism: c.credential.Mechanism.String()}
	}
	binding := func(c *Change) acl.Binding { return c.acl }
	change := ops.AccessChange{NewLogins: each(p.changesOf(setCredential), login), DeletedLogins: each(p.changesOf(deleteCredential), login),
		NewACLs: each(p.changesOf(createAllow, createDeny), binding), DeletedACLs: each(p.changesOf(deleteAllow, deleteDeny), binding)}
	for _, w := range ops.ReviewAdministrators(ctx, client, change) {
		p.warn(w, func(c *Change) bool { return c.step == deleteCredential || c.acl.ResourceType == acl.ClusterResource })
	}
}

// reviewLoss adds the records that the plan drops. NewPlan has asked for these confirmations already. They do not depend on the
// result, because a plan may be executed long after its review.
func (p *Plan) reviewLoss(ctx context.Context, client ops.Client) error {
	edits, doomed := p.changesOf(alterTopicFirst, alterTopic, alterCluster), p.changesOf(deleteTopic)
	if slices.ContainsFunc(edits, func(c Change) bool { return c.Risk != "" }) {
		var warnings []ops.Warning
		p.RetentionLoss, warnings = ops.ReviewRetention(ctx, client, each(edits, (*Change).edit))
		p.Warnings = append(p.Warnings, warnings...)
	}
	if len(doomed) == 0 {
		return nil
	}
	deletion, err := ops.PlanTopicDeletion(ctx, client, each(doomed, func(c *Change) string { return c.Name }))
	if err != nil {
		return err
	}
	p.Warnings = append(p.Warnings, deletion.Warnings...)
	deleted := map[protocol.TopicPartition]metadata.OffsetRange{}
	for _, c := range slices.DeleteFunc(doomed, func(c Change) bool { return c.present.IsEmpty }) {
		for n := range c.present.Partitions {
			deleted[protocol.TopicPartition{Topic: c.Name, Partition: n}] = metadata.OffsetRange{}
		}
	}
	if len(deleted) == 0 {
		return nil
	}
	whole, err := ops.FindDropped(ctx, client, deleted)
	if err != nil {
		p.Notes = append(p.Notes, "the records of the deleted topics are not known: "+err.Error())
		return nil
	}
	isDeleted := func(d ops.Dropped) bool {
		_, found := deleted[protocol.TopicPartition{Topic: d.Topic, Partition: d.Partition}]
		return found
	}
	p.Dropped = append(slices.DeleteFunc(p.Dropped, isDeleted), whole...)
	p.Compacted = slices.DeleteFunc(p.Compacted, isDeleted)
	return nil
}
