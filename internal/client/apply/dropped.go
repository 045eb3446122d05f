package apply

import (
	"context"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// FindDropped adds the records that a plan drops to it, or a note if they are not known. The confirmations do not depend on
// the result, because a plan may be executed long after its review.
func (c *Cluster) FindDropped(ctx context.Context, p *Plan) {
	var edits []ops.ConfigEdit
	deleted := map[protocol.TopicPartition]metadata.OffsetRange{}
	isAtRisk := false
	for i := range p.Changes {
		change := &p.Changes[i]
		switch change.step {
		case alterTopicFirst, alterTopic:
			edits = append(edits, change.edit(kmsg.ConfigResourceTypeTopic, change.Name))
		case alterCluster:
			edits = append(edits, change.edit(kmsg.ConfigResourceTypeBroker, ""))
		case deleteTopic:
			for n := range change.present.Partitions {
				deleted[protocol.TopicPartition{Topic: change.Name, Partition: n}] = metadata.OffsetRange{}
			}
		default:
			continue
		}
		isAtRisk = isAtRisk || change.Risk != ""
	}
	if !isAtRisk {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	var err error
	if p.RetentionLoss, err = c.Admin.FindRetentionLoss(ctx, edits); err != nil {
		p.Notes = append(p.Notes, "the records that the new settings drop are not known: "+err.Error())
	}
	if len(deleted) == 0 {
		return
	}
	whole, err := ops.FindDropped(ctx, c.Admin.AsClient(), deleted)
	if err != nil {
		p.Notes = append(p.Notes, "the records of the deleted topics are not known: "+err.Error())
		return
	}
	isDeleted := func(d ops.Dropped) bool {
		_, found := deleted[protocol.TopicPartition{Topic: d.Topic, Partition: d.Partition}]
		return found
	}
	p.Dropped = append(slices.DeleteFunc(p.Dropped, isDeleted), whole...)
	p.Compacted = slices.DeleteFunc(p.Compacted, isDeleted)
}

func (c *Change) edit(kind kmsg.ConfigResourceType, name string) ops.ConfigEdit {
	e := ops.ConfigEdit{Kind: kind, Name: name}
	for _, key := range slices.Sorted(maps.Keys(c.settings)) {
		change := ops.ConfigChange{Op: kmsg.IncrementalAlterConfigOpSet, Key: key, Value: c.settings[key]}
		if change.Value == nil {
			change.Op = kmsg.IncrementalAlterConfigOpDelete
		}
		e.Changes = append(e.Changes, change)
	}
	return e
}
