package group

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLibrdkafkaIsRecognizedByItsSoftware(t *testing.T) {
	for software, want := range map[[2]string]bool{
		{"librdkafka", "2.0.2"}: true, {"confluent-kafka-go", "2.3.0"}: true, {"binding", "1.0-librdkafka-2.3.0"}: true,
		{"apache-kafka-java", "4.4.0"}: false, {"kgo", "1.20.0"}: false, {}: false,
	} {
		if got := isLibrdkafka(software[0], software[1]); got != want {
			t.Errorf("%q: got %v", software, got)
		}
	}
}

func TestLibrdkafkaRetriesOnlyUnstableOffsets(t *testing.T) {
	for code, want := range map[protocol.ErrorCode]int64{protocol.None: -1, protocol.ErrTopicAuthorizationFailed: -1, protocol.ErrUnstableOffsetCommit: -1000} {
		v7 := []kmsg.OffsetFetchResponseTopicPartition{{Offset: -1, ErrorCode: int16(code)}}
		v8 := []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: -1, ErrorCode: int16(code)}}
		makeLibrdkafkaRetry(&kmsg.OffsetFetchResponse{Topics: []kmsg.OffsetFetchResponseTopic{{Partitions: v7}},
			Groups: []kmsg.OffsetFetchResponseGroup{{Topics: []kmsg.OffsetFetchResponseGroupTopic{{Partitions: v8}}}}})
		if v7[0].Offset != want || v8[0].Offset != want {
			t.Errorf("%v: the offsets are %d and %d, want %d", code, v7[0].Offset, v8[0].Offset, want)
		}
	}
}
