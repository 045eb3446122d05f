package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// DescribeProducers overrides kadm's method, which leaves out the partitions whose leaders are missing or do not respond. Each
// partition of the set is in the result, with its producers or with an error. The error is for a call without any response.
func (a *Admin) DescribeProducers(ctx context.Context, set kadm.TopicsSet) (kadm.DescribedProducersTopics, error) {
	described, err := a.Client.DescribeProducers(ctx, set)
	if err != nil && len(described) == 0 {
		return nil, err
	}
	addMissing := func(topic string, partition int32, reason error) {
		if _, hasTopic := described[topic]; !hasTopic {
			described[topic] = kadm.DescribedProducersTopic{Topic: topic, Partitions: kadm.DescribedProducersPartitions{}}
		}
		if _, isDescribed := described[topic].Partitions[partition]; !isDescribed {
			described[topic].Partitions[partition] = kadm.DescribedProducersPartition{Leader: -1, Topic: topic, Partition: partition, Err: reason}
		}
	}
	if shards, ok := errors.AsType[*kadm.ShardErrors](err); ok {
		for _, shard := range shards.Errs {
			req, _ := shard.Req.(*kmsg.DescribeProducersRequest)
			for _, t := range cmp.Or(req, &kmsg.DescribeProducersRequest{}).Topics {
				for _, p := range t.Partitions {
					addMissing(t.Topic, p, shard.Err)
				}
			}
		}
	}
	set.Each(func(topic string, partition int32) { addMissing(topic, partition, cmp.Or(err, errNoResponse)) })
	return described, nil
}

// TransactionEnd names the open transaction of a producer in one partition, and its outcome.
type TransactionEnd struct {
	Topic            string
	Partition        int32
	ProducerID       int64
	ProducerEpoch    int16
	CoordinatorEpoch int32 // of the producer's last marker in the partition; -1 if there is none
	Commit           bool
}

// Op returns what has failed if the transaction could not be ended, as [Error] has it.
func (t TransactionEnd) Op() string {
	return fmt.Sprintf("cannot end the transaction of producer %d in %s-%d", t.ProducerID, t.Topic, t.Partition)
}

// EndTransaction writes a marker into a partition, without the transaction's coordinator (KIP-664). The marker ends whatever the
// producer has open there, so the caller must have checked that no coordinator will.
func (a *Admin) EndTransaction(ctx context.Context, t TransactionEnd) error {
	marker := kmsg.NewWriteTxnMarkersRequestMarker()
	marker.ProducerID, marker.ProducerEpoch = t.ProducerID, t.ProducerEpoch
	marker.Committed = t.Commit
	marker.CoordinatorEpoch = max(t.CoordinatorEpoch, 0) // a higher epoch would fence the real coordinator
	marker.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: t.Topic, Partitions: []int32{t.Partition}}}
	resp, err := request(ctx, a.target, &kmsg.WriteTxnMarkersRequest{Markers: []kmsg.WriteTxnMarkersRequestMarker{marker}})
	if err != nil {
		return wrapError(err, "%s", t.Op())
	}
	if len(resp.Markers) != 1 || len(resp.Markers[0].Topics) != 1 || len(resp.Markers[0].Topics[0].Partitions) != 1 {
		return &Error{Op: t.Op(), Reason: "the broker's response is not about this partition"}
	}
	return ResponseError(resp.Markers[0].Topics[0].Partitions[0].ErrorCode, nil, "%s", t.Op())
}
