package ops

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
)

// limitsOfNewTopics has the settings of a broker by which a new topic rejects a record, with their keys in the topic.
var limitsOfNewTopics = map[string]string{
	"message.max.bytes":                   "max.message.bytes",
	"log.message.timestamp.type":          "message.timestamp.type",
	"log.message.timestamp.before.max.ms": "message.timestamp.before.max.ms",
	"log.message.timestamp.after.max.ms":  "message.timestamp.after.max.ms",
}

// ReadLimitsOfNewTopic returns the limits on records that a topic gets if a producer creates it. The result is empty if they cannot be
// read. A lack of the permission causes no denial in the broker's log.
func ReadLimitsOfNewTopic(ctx context.Context, client Client, broker int32) map[string]string {
	limits := map[string]string{}
	if lacksOnCluster(ctx, client, acl.DescribeConfigs) {
		return limits
	}
	settings, _ := ReadSettings(ctx, client, kmsg.ConfigResourceTypeBroker, fmt.Sprint(broker), slices.Collect(maps.Keys(limitsOfNewTopics))...)
	for key, value := range settings {
		limits[limitsOfNewTopics[key]] = value
	}
	return limits
}
