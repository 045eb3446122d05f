package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

const deletedTopicsPath = "/topics?only=deleted"

// deletedTopicRow is a topic that can be undeleted. The times are in UTC.
type deletedTopicRow struct {
	adminapi.DeletedTopic
	Deleted, FilesUntil, RemoteUntil string
}

// deletedTopicsPage shows the deleted topics, the newest deletion first.
func (v *pageRequest) deletedTopicsPage(p *topicsPage) error {
	all, err := ops.DeletedTopics(v.cluster.ctx, v.newOpsClient())
	switch {
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		return &deniedError{acl.Describe, acl.Cluster()}
	case errors.Is(err, kerr.InvalidRequest):
		p.Notes = append(p.Notes, "The metadata store of this cluster keeps no deleted topics.")
	case err != nil:
		return err
	}
	all = keepMatches(all, p.Find, func(d adminapi.DeletedTopic) string { return d.Name })
	slices.SortStableFunc(all, func(a, b adminapi.DeletedTopic) int { return cmp.Compare(b.DeletedMs, a.DeletedMs) })
	if len(all) > topicsOnPage {
		all = all[:topicsOnPage]
		p.Notes = append(p.Notes, fmt.Sprintf("Only the last %s deletions are shown. Search for a part of a name.", numberText(topicsOnPage)))
	}
	text := func(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.DateTime) + " UTC" }
	for _, d := range all {
		files, remote := ops.KeptUntil(d, text)
		p.Deleted = append(p.Deleted, deletedTopicRow{DeletedTopic: d, Deleted: text(d.DeletedMs), FilesUntil: files, RemoteUntil: remote})
	}
	return v.showPage("topics", "Topics", "topics", p)
}

// undeleteTopic serves the form that brings a deleted topic back. Only the command can merge it with a topic that has taken its name.
func (v *pageRequest) undeleteTopic() error {
	name, id := v.r.URL.Query().Get("name"), v.r.URL.Query().Get("id")
	c := &changeForm{Title: "Undelete the topic", Button: "Undelete the topic", Section: "topics", Back: deletedTopicsPath, BackText: "Deleted topics",
		Action: "/undelete-topic?" + queryOf("name", name, "id", id)}
	c.done = "/topics/" + url.PathEscape(name)
	c.Command = suggest.Command("barnabas topic undelete %s --id %s --execute", name, id)
	c.isPreviewed, c.needs, c.success = true, deniedError{acl.Alter, acl.Cluster()}, "Undeleted topic "+name+"."
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		plan, err := ops.PlanUndelete(ctx, client, adminapi.TopicUndelete{ID: id, Name: name})
		if errors.Is(err, kerr.TopicAlreadyExists) {
			return nil, inputError("another topic has taken the name " + name + ": to keep the records of both, run the command below with --merge DIR")
		}
		if err != nil {
			return nil, err
		}
		var offsets int64
		for _, p := range plan.Partitions {
			offsets += p.To - p.From
		}
		c.Text = fmt.Sprintf("Topic %s comes back with %s in %s, its settings, and the positions of its groups. The ACLs that now cover its name apply.",
			name, ops.FormatCount(int(offsets), "offset"), ops.FormatCount(len(plan.Partitions), "partition"))
		return plan.Plan, nil
	}
	return v.serveChange(c)
}
