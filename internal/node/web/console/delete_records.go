package console

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// deleteRecords deletes the records that its plan has shown. Newer ones stay, and so do those of a new topic with the same name.
func (v *pageRequest) deleteRecords() error {
	c, t, err := v.topicChangeForm("Delete records", "/delete-records")
	if err != nil {
		return err
	}
	if t.internal {
		return inputError("the records of an internal topic cannot be deleted")
	}
	kept := map[protocol.TopicPartition]metadata.OffsetRange{}
	identity := ""
	err = v.walkTopics([]string{t.name}, func(described *kmsg.DescribeTopicPartitionsResponseTopic) {
		identity = hex.EncodeToString(described.TopicID[:])
		for _, p := range described.Partitions {
			kept[protocol.TopicPartition{Topic: t.name, Partition: p.Partition}] = metadata.OffsetRange{}
		}
	})
	if err != nil {
		return err
	}
	dropped, err := ops.FindDropped(v.ctx, v.newOpsClient(), kept)
	if err != nil {
		return err
	}
	var ranges []records.Range
	for _, d := range dropped {
		ranges = append(ranges, records.Range{Topic: t.name, Partition: d.Partition, Start: d.From, End: d.To})
	}
	c.Text, c.Destroys = "The topic has no records.", true
	if len(dropped) > 0 {
		c.Text = "The topic, its settings and newer records stay. The console cannot undo this."
		c.Loss = newLossPreview(ops.RetentionLoss{Dropped: dropped}, identity+" "+search.FormatRanges(ranges))
	}
	c.Command = suggest.Command("barnabas topic delete-records %s --all --execute", t.name)
	c.run = func() error {
		of, plan, _ := strings.Cut(v.r.PostFormValue("confirm"), " ")
		confirmed, err := search.ParseRanges(plan)
		if err != nil || of != identity {
			return inputError("nothing was deleted: check the records below, and confirm")
		}
		return v.deleteRanges(t, confirmed)
	}
	return v.serveChange(c)
}

func (v *pageRequest) deleteRanges(t *topicMetadata, ranges []records.Range) error {
	requests := map[int32]*kmsg.DeleteRecordsRequest{}
	for _, r := range ranges {
		leader, err := t.leader(r.Partition)
		if err != nil {
			return err
		}
		if requests[leader] == nil {
			requests[leader] = &kmsg.DeleteRecordsRequest{Version: 2, TimeoutMillis: changeTimeoutMs, Topics: []kmsg.DeleteRecordsRequestTopic{{Topic: t.name}}}
		}
		topic := &requests[leader].Topics[0]
		topic.Partitions = append(topic.Partitions, kmsg.DeleteRecordsRequestTopicPartition{Partition: r.Partition, Offset: r.End})
	}
	return requestBrokersConcurrently(v.cluster, requests, func(_ int32, resp *kmsg.DeleteRecordsResponse) error {
		return singleResultError(resp.Topics, func(topic kmsg.DeleteRecordsResponseTopic) error {
			for _, p := range topic.Partitions {
				if p.ErrorCode == kerr.PolicyViolation.Code {
					return inputError("the topic does not allow this: it is only compacted, a mirror, or protected")
				}
				if err := responseError(p.ErrorCode, nil, acl.Delete, acl.Topic(t.name)); err != nil {
					return fmt.Errorf("partition %d: %w", p.Partition, err)
				}
			}
			return nil
		})
	})
}
