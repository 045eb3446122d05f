package share

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Apache Kafka's share coordinator responds in any order, with the partitions of a topic together, and once for a partition
// that the request names several times.
func TestShareStatesAreFoundByTheirPartition(t *testing.T) {
	a, b := protocol.UUID{1}, protocol.UUID{2}
	type state = kmsg.ReadShareGroupStateResponseTopicPartition
	response := &kmsg.ReadShareGroupStateResponse{Topics: []kmsg.ReadShareGroupStateResponseTopic{
		{TopicID: b, Partitions: []state{{Partition: 0, StartOffset: 20}}},
		{TopicID: a, Partitions: []state{{Partition: 1, StartOffset: 11}, {Partition: 0, StartOffset: 10}, {Partition: 2, StartOffset: 12}}},
		{TopicID: b, Partitions: []state{{Partition: 1, ErrorCode: int16(protocol.ErrFencedLeaderEpoch)}}},
		{TopicID: b, Partitions: []state{{Partition: 1, StartOffset: 21}}},
	}}
	var calls []shareStateCall
	responded := 0
	for _, tt := range []struct {
		topic     protocol.UUID
		partition int32
		start     int64
		err       error
	}{
		{a, 0, 10, nil},
		{b, 0, 20, nil},
		{a, 1, 11, nil},
		{b, 1, 0, protocol.ErrFencedLeaderEpoch}, // named twice with two results, as this program does
		{b, 1, 21, nil},
		{a, 2, 0, protocol.ErrCoordinatorNotAvailable}, // named twice with one result: both are sent again
		{a, 2, 0, protocol.ErrCoordinatorNotAvailable},
		{a, 3, 0, protocol.ErrUnknownServerError}, // no result
	} {
		calls = append(calls, shareStateCall{api: protocol.KeyReadShareGroupState, key: sharestate.Key{Group: "g", Topic: tt.topic, Partition: tt.partition},
			done: func(got shareStateResult, err error) {
				responded++
				if got.state.StartOffset != tt.start || !errors.Is(err, tt.err) {
					t.Errorf("topic %d, partition %d: start offset %d, %v; want %d, %v", tt.topic[0], tt.partition, got.state.StartOffset, err, tt.start, tt.err)
				}
			}})
	}
	completeShareStateCalls(calls, response, nil)
	if responded != len(calls) {
		t.Errorf("%d of %d calls have completed", responded, len(calls))
	}
}
