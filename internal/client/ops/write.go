package ops

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// writeBatchBytes is the size up to which records share a batch.
	writeBatchBytes = 16 << 10
	// writeTimeout is how long a leader may wait for its followers.
	writeTimeout = 10 * time.Second
)

// WritePlan is the plan that writes some records without a producer, and so without retries. The execution stops at the first
// batch that fails, so that the records of a partition keep their order.
type WritePlan struct {
	Plan
	Records []*kgo.Record // one for each effect; the execution sets the Offset of those that it has written
}

// PlanWrite plans to write each record to its Partition of a topic. A record without a Timestamp gets the time of the
// execution. It fails if one of these partitions has no leader.
func PlanWrite(ctx context.Context, client Client, topic string, all []*kgo.Record) (*WritePlan, error) {
	t, err := LookUpTopic(ctx, client, topic, false)
	if err != nil {
		return nil, &Error{Op: "cannot write to topic " + topic, Err: err, Topic: topic}
	}
	plan := &WritePlan{Records: slices.SortedStableFunc(slices.Values(all), func(a, b *kgo.Record) int { return cmp.Compare(a.Partition, b.Partition) })}
	plan.dependOn(t.TopicID)
	for rest := plan.Records; len(rest) > 0; {
		batch := firstBatch(rest)
		rest = rest[len(batch):]
		name := protocol.TopicPartition{Topic: topic, Partition: batch[0].Partition}
		i := slices.IndexFunc(t.Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return p.Partition == name.Partition })
		if i < 0 || t.Partitions[i].Leader < 0 {
			return nil, &Error{Op: "cannot write to " + name.String(), Reason: "the partition has no leader", Topic: topic}
		}
		plan.dependOn(digestOfRecords(batch))
		effects := slices.Repeat([]Effect{{topic, "write a record to " + name.String()}}, len(batch))
		plan.addStep(effects, func(ctx context.Context, client Client) []error {
			err := writeBatch(ctx, client, t.Partitions[i].Leader, kmsg.ProduceRequestTopic{Topic: topic, TopicID: t.TopicID}, batch)
			return slices.Repeat([]error{err}, len(batch))
		})
	}
	return plan, nil
}

// firstBatch returns the first records that share a batch.
func firstBatch(all []*kgo.Record) []*kgo.Record {
	size := 0
	for i, r := range all {
		size += records.BatchBytes(r)
		if i > 0 && (r.Partition != all[0].Partition || size > writeBatchBytes) {
			return all[:i]
		}
	}
	return all
}

func digestOfRecords(all []*kgo.Record) []byte {
	digest := sha256.New()
	add := func(part []byte) {
		fmt.Fprintln(digest, len(part), part == nil)
		digest.Write(part)
	}
	for _, r := range all {
		fmt.Fprintln(digest, r.Timestamp.UnixMilli(), len(r.Headers))
		add(r.Key)
		add(r.Value)
		for _, h := range r.Headers {
			add([]byte(h.Key))
			add(h.Value)
		}
	}
	return digest.Sum(nil)
}

// writeBatch writes records of one partition. to has both the name and the id of the topic, for any version of the request.
func writeBatch(ctx context.Context, client Client, leader int32, to kmsg.ProduceRequestTopic, batch []*kgo.Record) error {
	now, name := time.Now(), protocol.TopicPartition{Topic: to.Topic, Partition: batch[0].Partition}
	converted := make([]protocol.Record, len(batch))
	for i, r := range batch {
		converted[i] = protocol.Record{Offset: int64(i), Timestamp: cmp.Or(r.Timestamp, now).UnixMilli(), Key: r.Key, Value: r.Value}
		for _, h := range r.Headers {
			converted[i].Headers = append(converted[i].Headers, protocol.Header{Key: []byte(h.Key), Value: h.Value})
		}
	}
	encoded, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, converted...)
	if err != nil {
		return &Error{Op: "cannot write to " + name.String(), Reason: err.Error()}
	}
	to.Partitions = []kmsg.ProduceRequestTopicPartition{{Partition: name.Partition, Records: encoded}}
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.TimeoutMillis, req.Topics = -1, int32(writeTimeout.Milliseconds()), []kmsg.ProduceRequestTopic{to}
	resp, err := request(ctx, AtBroker(client, leader), req)
	topic, err := only(resp.Topics, err)
	result, err := only(topic.Partitions, err)
	if result.ErrorCode == kerr.NotLeaderForPartition.Code {
		// A leader that is replaced while it waits for its followers also responds so, and its successor may have the records.
		// Without its code, the error does not count as a rejection.
		return wrapError(errors.New("the partition has got another leader"), "cannot write to %s", name)
	}
	if err := requestError(err, result.ErrorCode, result.ErrorMessage, "cannot write to %s", name); err != nil {
		return err
	}
	for i, r := range batch {
		r.Offset = result.BaseOffset + int64(i)
	}
	return nil
}
