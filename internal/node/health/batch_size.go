package health

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// CheckMessageMaxBytes returns an incident if message.max.bytes allows record batches that the broker has no memory to receive.
func CheckMessageMaxBytes(c *config.Config, memory *mempool.Budget) []incident.Incident {
	return checkBatchSetting(c, memory, "message.max.bytes", int64(c.Topic(nil).MaxMessageSize))
}

func checkBatchSetting(c *config.Config, memory *mempool.Budget, setting string, bytes int64) []incident.Incident {
	most := memory.MaxBatchBytes()
	if min(bytes, int64(c.Broker().Network.SocketRequestMaxBytes)) <= most {
		return nil
	}
	return []incident.Incident{{Kind: incident.KindMemory, Key: "batch-size",
		Headline: "The memory is too small for the largest records that the settings allow",
		Detail: fmt.Sprintf("%s is %d, but with a memory limit of %d MiB, a batch of more than %d bytes can get MESSAGE_TOO_LARGE",
			setting, bytes, memory.LimitBytes()>>20, most),
		Advice: fmt.Sprintf("lower the setting to %d, or give the broker 13 times as much memory as its largest batch", most)}}
}

func (w *Watch) checkBatchSize() []incident.Incident {
	if w.Memory == nil {
		return nil
	}
	if found := CheckMessageMaxBytes(w.Config(), w.Memory); found != nil {
		return found
	}
	largest := w.topicWithLargestBatches()
	return checkBatchSetting(w.Config(), w.Memory, "max.message.bytes of the topic "+largest.topic, largest.bytes)
}

// topicBatchSize is max.message.bytes of a topic in an image.
type topicBatchSize struct {
	image *metadata.Image
	topic string
	bytes int64
}

func (w *Watch) topicWithLargestBatches() *topicBatchSize {
	largest := &topicBatchSize{image: w.Store.Image()}
	if known := w.largestTopic.Load(); known != nil && known.image == largest.image {
		return known
	}
	for topic, settings := range largest.image.Configs(metadata.TopicResource) {
		if value, isSet := settings["max.message.bytes"]; isSet && !metadata.IsInternal(topic) {
			if bytes, _ := strconv.ParseInt(strings.TrimSpace(value), 10, 64); bytes > largest.bytes {
				largest.topic, largest.bytes = topic, bytes
			}
		}
	}
	w.largestTopic.Store(largest)
	return largest
}
