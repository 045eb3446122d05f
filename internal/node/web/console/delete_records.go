package console

import (
	"cmp"
	"context"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// deleteRecords deletes the records that its plan has shown. Newer ones stay, and so do those of a new topic with the same name.
func (v *pageRequest) deleteRecords(t *topicMetadata) error {
	c := topicChangeForm(t, "Delete records", "/delete-records")
	if t.internal {
		return inputError("the records of an internal topic cannot be deleted")
	}
	c.Text, c.Destroys, c.needs = "The topic has no records.", true, deniedError{acl.Delete, acl.Topic(t.name)}
	c.isPreviewed, c.success, c.nothingDone = true, "Deleted the records of topic "+t.name+".", "nothing was deleted"
	c.Command = suggest.Command("barnabas topic delete-records %s --all --execute", t.name)
	c.plan = func(ctx context.Context, client ops.Client) (*ops.Plan, error) {
		_, shown, _ := strings.Cut(v.r.PostFormValue("confirm"), " ")
		if ranges, err := search.ParseRanges(shown); err == nil && len(ranges) > 0 {
			plan, err := planRangeDeletion(ctx, client, t.name, ranges)
			c.input = shown
			if err == nil && v.r.PostFormValue("confirm") == string(plan.Fingerprint())+" "+shown {
				return plan, nil
			}
		}
		// Nothing is confirmed, or the confirmation was for another topic. The page shows all records that there are now.
		kept := map[protocol.TopicPartition]metadata.OffsetRange{}
		for _, p := range t.partitions {
			kept[protocol.TopicPartition{Topic: t.name, Partition: p.Partition}] = metadata.OffsetRange{}
		}
		dropped, err := ops.FindDropped(ctx, client, kept)
		if len(dropped) == 0 {
			if v.isPost() {
				err = cmp.Or(err, error(inputError("nothing was deleted, because the topic has no records")))
			}
			return nil, err
		}
		var ranges []records.Range
		for _, d := range dropped {
			ranges = append(ranges, records.Range{Topic: t.name, Partition: d.Partition, Start: d.From, End: d.To})
		}
		c.Text = "The topic, its settings and newer records stay. The console cannot undo this."
		c.Loss, c.input = newLossPreview(ops.RetentionLoss{Dropped: dropped}), search.FormatRanges(ranges)
		return planRangeDeletion(ctx, client, t.name, ranges)
	}
	return v.serveChange(c)
}

func planRangeDeletion(ctx context.Context, client ops.Client, topic string, ranges []records.Range) (*ops.Plan, error) {
	before := map[int32]int64{}
	for _, r := range ranges {
		before[r.Partition] = r.End
	}
	plan, err := ops.PlanRecordDeletion(ctx, client, topic, before)
	if err != nil {
		return nil, err
	}
	return plan.Plan, nil
}
