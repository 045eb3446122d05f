package kafkatools

import (
	"cmp"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// scriptsOfClasses has the script for each class that older guides start with kafka-run-class.sh. The names have no
// package, because Apache Kafka has moved most of these classes.
var scriptsOfClasses = map[string]string{
	"AclCommand":              "kafka-acls",
	"ConfigCommand":           "kafka-configs",
	"ConsoleConsumer":         "kafka-console-consumer",
	"ConsoleProducer":         "kafka-console-producer",
	"ConsumerGroupCommand":    "kafka-consumer-groups",
	"ConsumerOffsetChecker":   "kafka-consumer-offset-checker",
	"DumpLogSegments":         "kafka-dump-log",
	"FeatureCommand":          "kafka-features",
	"GetOffsetShell":          "kafka-get-offsets",
	"Kafka":                   "kafka-server-start",
	"MirrorMaker":             "kafka-mirror-maker",
	"ProducerPerformance":     "kafka-producer-perf-test",
	"ReplayLogProducer":       "kafka-replay-log-producer",
	"ReplicaVerificationTool": "kafka-replica-verification",
	"SimpleConsumerShell":     "kafka-simple-consumer-shell",
	"TopicCommand":            "kafka-topics",
}

// replacementOf returns the command to use in place of a script that this program lacks, or "".
func replacementOf(name string, args []string) string {
	if name != "kafka-run-class" {
		return insteadOfTools[name]
	}
	for _, arg := range args {
		if script := scriptsOfClasses[arg[strings.LastIndex(arg, ".")+1:]]; script != "" {
			return cmp.Or(insteadOfTools[script], suggest.Command("barnabas %s.sh", script).Text())
		}
	}
	return ""
}
