package group

import (
	"maps"
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Since Apache Kafka 4.4 the records of members say in which epoch each partition was assigned; older ones do not.
func TestAssignmentEpochsAreKept(t *testing.T) {
	a, b := protocol.NewUUID(), protocol.NewUUID()
	want := map[topicPartition]int32{{a, 0}: 3, {a, 7}: 5, {b, 1}: 4}
	set := partitionSet{}
	for p := range want {
		set[p] = struct{}{}
	}
	for name, written := range map[string]map[topicPartition]int32{"with epochs": want, "without": nil} {
		r := protocol.NewReader(appendPartitionsWithEpochs(nil, set, written))
		since := map[topicPartition]int32{}
		got := readPartitionsWithEpochs(&r, since, 9)
		if r.Err() != nil || r.Remaining() != 0 || !maps.Equal(got, set) {
			t.Fatalf("%s: %v, %v", name, got, r.Err())
		}
		if written == nil {
			written = map[topicPartition]int32{{a, 0}: 9, {a, 7}: 9, {b, 1}: 9}
		}
		if !maps.Equal(since, written) {
			t.Errorf("%s: %v", name, since)
		}
	}
}

func TestCommitsInAnEarlierEpoch(t *testing.T) {
	topic := protocol.NewUUID()
	at := func(partition int32) partitionOffset {
		return partitionOffset{partition: partitionKey{"t", partition}, topicID: topic}
	}
	m, cg := newConsumerMember("m"), newConsumerGroup(&Config{})
	m.epoch, m.since = 5, map[topicPartition]int32{{topic, 0}: 3, {topic, 1}: 5}
	cg.add(m)
	for _, test := range []struct {
		epoch   int32
		version int16
		offsets []partitionOffset
		want    protocol.ErrorCode
	}{
		{5, 9, []partitionOffset{at(2)}, protocol.None},
		{4, 9, []partitionOffset{at(0)}, protocol.None},
		{3, 9, []partitionOffset{at(0)}, protocol.None},
		{2, 9, []partitionOffset{at(0)}, protocol.ErrStaleMemberEpoch},
		{4, 9, []partitionOffset{at(0), at(1)}, protocol.ErrStaleMemberEpoch}, // partition 1 belonged to another member in epoch 4
		{4, 9, []partitionOffset{at(2)}, protocol.ErrStaleMemberEpoch},
		{6, 9, []partitionOffset{at(0)}, protocol.ErrStaleMemberEpoch},
		{5, 8, []partitionOffset{at(0)}, protocol.ErrUnsupportedVersion},
	} {
		if got := cg.mayCommit(&commitEvent{memberID: "m", generation: test.epoch, version: test.version, offsets: test.offsets}); got != test.want {
			t.Errorf("epoch %d, version %d, %d partitions: %v, want %v", test.epoch, test.version, len(test.offsets), got, test.want)
		}
	}
}
