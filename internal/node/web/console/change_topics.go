package console

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// topicChangeForm returns a form for a topic.
func topicChangeForm(t *topicMetadata, title, path string) *changeForm {
	back := "/topics/" + t.name
	return &changeForm{Title: title, Button: title, Section: "topics", Back: back, BackText: t.name, Action: back + path}
}

func (v *pageRequest) addPartitions(t *topicMetadata) error {
	c := topicChangeForm(t, "Add partitions", "/partitions")
	c.Back += "?tab=partitions"
	count := v.trimmedFormValue("partitions")
	c.Text = fmt.Sprintf("The topic has %s. After you add partitions, new records may go to a different partition "+
		"than older records with the same key. Partitions cannot be removed.", ops.FormatCount(len(t.partitions), "partition"))
	c.Fields = []formField{{Name: "partitions", Label: "New total number of partitions", Value: count, Kind: "text", Required: true}}
	c.Command = suggest.Command("barnabas topic alter %s -p %s", t.name, cmp.Or(count, "N"))
	c.needs, c.success = deniedError{acl.Alter, acl.Topic(t.name)}, fmt.Sprintf("Topic %s now has %s partitions.", t.name, count)
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		n, err := strconv.ParseInt(count, 10, 32)
		if err != nil {
			return nil, inputError(fmt.Sprintf("%q is not a valid number of partitions", count))
		}
		return ops.PlanPartitions(ctx, client, []ops.Growth{{Topic: t.name, Count: int32(n)}}, false)
	}
	return v.serveChange(c)
}

func (v *pageRequest) deleteTopic(t *topicMetadata) error {
	c := topicChangeForm(t, "Delete the topic", "/delete")
	c.Text, c.success = "All records of "+t.name+" are deleted.", "Deleted topic "+t.name+"."
	c.Destroys, c.done, c.isPreviewed, c.needs = true, "/topics", true, deniedError{acl.Delete, acl.Topic(t.name)}
	c.Fields = []formField{{Name: "topic", Label: "Name of the topic", Value: v.r.PostFormValue("topic"),
		Help: "Type it to confirm.", Kind: "text", Required: true}}
	c.Command = suggest.Command("barnabas topic delete %s", t.name)
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		plan, err := ops.PlanTopicDeletion(ctx, client, []string{t.name})
		if err != nil {
			return nil, err
		}
		if u, isKnown := plan.Users[t.name]; isKnown {
			c.Text += " The topic " + u.Prospect() + "."
			c.success += " It " + u.Prospect() + "."
			if u.KeptMs > 0 && v.who.MayQuietly(acl.Describe, acl.Cluster()) {
				c.done = deletedTopicsPath
			}
		}
		if v.isPost() && strings.TrimSpace(c.Fields[0].Value) != t.name {
			return plan.Plan, inputError("this is not the name of the topic")
		}
		return plan.Plan, nil
	}
	return v.serveChange(c)
}
