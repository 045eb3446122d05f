package rest

import (
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
)

// maxBatchBytesOption lets a Kafka client write records as large as their topic allows. The client asks once for each topic. The
// limit is never below the library's own, so that the broker, which knows the present setting, decides about smaller records.
func maxBatchBytesOption(node *request.Context) kgo.Opt {
	const libraryDefault = 1_000_012
	return kgo.ProducerBatchMaxBytesFn(func(topic string) int32 {
		settings := node.Config().Topic(node.Image().Config(metadata.TopicResource, topic))
		return int32(min(max(settings.MaxMessageSize, libraryDefault), 2*maxConvertedBytes))
	})
}
