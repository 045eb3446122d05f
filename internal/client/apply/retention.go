package apply

import (
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// retentionKeys are the settings of a topic that decide which records are deleted.
var retentionKeys = []string{"cleanup.policy", "delete.retention.ms", "min.compaction.lag.ms", "remote.storage.enable", "retention.bytes", "retention.ms"}

// retentionDefaults maps settings for all brokers to the retentionKeys whose defaults they are.
var retentionDefaults = map[string]string{
	"log.cleanup.policy":                "cleanup.policy",
	"log.cleaner.delete.retention.ms":   "delete.retention.ms",
	"log.cleaner.min.compaction.lag.ms": "min.compaction.lag.ms",
	"log.retention.bytes":               "retention.bytes",
	"log.retention.ms":                  "retention.ms",
}

// canLoseRecords reports whether a topic can lose records when a setting gets the value next. effective returns the present
// value of one of retentionKeys.
func canLoseRecords(key, next string, effective func(key string) string) bool {
	switch key {
	case "delete.retention.ms", "min.compaction.lag.ms": // how long compaction keeps tombstones and replaced records
		nextMs, _ := strconv.ParseInt(next, 10, 64)
		presentMs, _ := strconv.ParseInt(effective(key), 10, 64)
		return nextMs < presentMs && strings.Contains(effective("cleanup.policy"), "compact")
	case "remote.storage.enable": // its end deletes the remote records (KIP-950)
		return IsSameValue(effective(key), "true") && !IsSameValue(next, "true")
	}
	return ops.CanLoseRecords(key, next, effective(key))
}

// DefaultCanLoseRecords reports whether a topic can lose records when a setting for all brokers gets the value next. own has
// the topic's own settings, and effective returns the value that a topic setting has for it now.
func DefaultCanLoseRecords(brokerKey, next string, own map[string]string, effective func(key string) string) bool {
	key, decides := retentionDefaults[brokerKey]
	_, overrides := own[key]
	return decides && !overrides && canLoseRecords(key, next, effective)
}
