package integration

import (
	"reflect"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Records that are not exactly one batch get the error for that, even if the topic is internal and may not be written to.
func TestAProduceToAnInternalTopicIsJudgedByItsShapeFirst(t *testing.T) {
	b := brokertest.Start(t)
	made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "__consumer_offsets", Partitions: 1, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	good := fixture.OneRecord(t, "k", "v")
	for _, c := range []struct {
		name    string
		records []byte
		want    protocol.ErrorCode
	}{
		{"a batch", good, protocol.ErrInvalidTopicException},
		{"two batches", append(append([]byte{}, good...), good...), protocol.ErrInvalidRecord},
		{"nothing", []byte{}, protocol.ErrInvalidRecord},
	} {
		if code := protocol.ErrorCode(
			w.Call(fixture.ProduceOf("__consumer_offsets", -1, c.records)).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode); code != c.want {
			t.Errorf("%s: %v, want %v", c.name, code, c.want)
		}
	}
}

func TestAMaxMessageBytesOfZeroLetsNothingThrough(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "closed", metadata.ConfigEntry{Name: "max.message.bytes", Value: kmsg.StringPtr("0")})
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(8)
	req.Acks, req.TimeoutMillis = -1, 10_000
	rt := kmsg.NewProduceRequestTopic()
	rt.Topic = "closed"
	rp := kmsg.NewProduceRequestTopicPartition()
	rp.Records = fixture.OneRecord(t, "k", "v")
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	if code := protocol.ErrorCode(fixture.Dial(t, b).Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode); code != protocol.ErrMessageTooLarge {
		t.Error(code)
	}
}

func TestNullRecordsAreRejectedForTheirPartitionAlone(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "nulls")
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(8)
	req.Acks, req.TimeoutMillis = -1, 10_000
	for _, topic := range []string{"nulls", "none"} {
		rt := kmsg.NewProduceRequestTopic()
		rt.Topic = topic
		rt.Partitions = append(rt.Partitions, kmsg.NewProduceRequestTopicPartition())
		req.Topics = append(req.Topics, rt)
	}
	other := kmsg.NewProduceRequestTopicPartition()
	other.Partition = 7
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, other)
	resp := fixture.Dial(t, b).Call(req).(*kmsg.ProduceResponse)
	var got []protocol.ErrorCode
	for _, topic := range resp.Topics {
		for _, p := range topic.Partitions {
			got = append(got, protocol.ErrorCode(p.ErrorCode))
		}
	}
	want := []protocol.ErrorCode{protocol.ErrInvalidRecord, protocol.ErrUnknownTopicOrPartition, protocol.ErrUnknownTopicOrPartition}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
