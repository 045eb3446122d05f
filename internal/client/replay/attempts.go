package replay

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// attemptHeaders count the attempts of a framework, or the time that they have taken: those of Spring for Apache Kafka, and of Quarkus.
var attemptHeaders = []string{
	"retry_topic-attempts", "retry_topic-backoff-timestamp", "retry_topic-original-timestamp", "kafka_deliveryAttempt",
	"delayed-retry-count", "delayed-retry-first-processing-timestamp",
}

// DropAttempts removes the headers by which a replayed record would get fewer attempts than a new one, and returns their names.
func DropAttempts(r *kgo.Record) (dropped []string) {
	r.Headers = slices.DeleteFunc(r.Headers, func(h kgo.RecordHeader) bool {
		counts := slices.Contains(attemptHeaders, h.Key)
		if counts && !slices.Contains(dropped, h.Key) {
			dropped = append(dropped, h.Key)
		}
		return counts
	})
	return dropped
}

// IsOriginOf reports whether a record of the topic in is a dead letter whose headers name the target.
func (t *Target) IsOriginOf(r *kgo.Record, in string) bool {
	origin, isDeadLetter := Origin(r, in, t.Topic)
	return isDeadLetter && origin.Topic == t.Topic
}
