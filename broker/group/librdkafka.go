package group

import (
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// librdkafkaOffsetStored is RD_KAFKA_OFFSET_STORED of librdkafka's API: the position is to be fetched from the coordinator.
const librdkafkaOffsetStored = -1000

// isLibrdkafka reports whether a client's software (KIP-511) is librdkafka or one of its bindings.
func isLibrdkafka(name, version string) bool {
	return strings.HasPrefix(name, "confluent-kafka-") || strings.Contains(name, "rdkafka") || strings.Contains(version, "rdkafka")
}

// makeLibrdkafkaRetry replaces the offset of each partition that has UNSTABLE_OFFSET_COMMIT.
//
// If its assignment has changed since the request, librdkafka 2.16 starts at that offset despite the error. Apache Kafka's -1
// makes it apply auto.offset.reset, so it skips or repeats records.
func makeLibrdkafkaRetry(resp *kmsg.OffsetFetchResponse) {
	const unstable = int16(protocol.ErrUnstableOffsetCommit)
	for _, t := range resp.Topics { // up to v7
		for i, p := range t.Partitions {
			if p.ErrorCode == unstable {
				t.Partitions[i].Offset = librdkafkaOffsetStored
			}
		}
	}
	for _, g := range resp.Groups {
		for _, t := range g.Topics {
			for i, p := range t.Partitions {
				if p.ErrorCode == unstable {
					t.Partitions[i].Offset = librdkafkaOffsetStored
				}
			}
		}
	}
}
