package cli

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestListingOffsetsWithoutOneLeader(t *testing.T) {
	part := kmsg.NewPtrListOffsetsRequest()
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = "t"
	topic.Partitions = append(topic.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: 3})
	part.Topics = append(part.Topics, topic)
	listed := kadm.ListedOffsets{"t": {0: {Topic: "t", Offset: 7}}}
	got, err := ops.WithErrors(listed, &kadm.ShardErrors{Errs: []kadm.ShardError{{Req: part, Err: kerr.LeaderNotAvailable}}})
	if err != nil {
		t.Fatal(err)
	}
	if o, _ := got.Lookup("t", 0); o.Offset != 7 || o.Err != nil {
		t.Errorf("partition 0: %+v", o)
	}
	if o, _ := got.Lookup("t", 3); !errors.Is(o.Err, kerr.LeaderNotAvailable) {
		t.Errorf("partition 3: %+v", o)
	}
	if _, err := ops.WithErrors(nil, &kadm.ShardErrors{AllFailed: true}); err == nil {
		t.Error("a response without any partition is no error")
	}
}
