package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
)

// maxMissedTopics is how many topics a warning names.
const maxMissedTopics = 10

// ReviewMinISR warns if edits set a min.insync.replicas for the brokers that some topics will not have, because they have their own.
// An operator who lowers the value in an outage would otherwise wonder why writes still fail.
func ReviewMinISR(ctx context.Context, client Client, edits []ConfigEdit) []Warning {
	for _, e := range edits {
		for _, c := range e.Changes {
			if e.Kind == kmsg.ConfigResourceTypeBroker && c.Key == metadata.MinISRKey && c.Op == kmsg.IncrementalAlterConfigOpSet {
				return reviewMissedTopics(ctx, client, strings.TrimSpace(orEmpty(c.Value)))
			}
		}
	}
	return nil
}

func reviewMissedTopics(ctx context.Context, client Client, value string) []Warning {
	ctx, cancel := context.WithTimeout(ctx, BrokerTimeout)
	defer cancel()
	missed, err := topicsWithOtherMinISR(ctx, client, value)
	var warnings []Warning
	if len(missed) > 0 {
		names := strings.Join(missed[:min(len(missed), maxMissedTopics)], ", ")
		if more := len(missed) - maxMissedTopics; more > 0 {
			names += fmt.Sprintf(" and %d more", more)
		}
		warnings = append(warnings, notice(WarnMissesTopics, "", "topics with their own %s keep it, unless you delete that setting: %s",
			metadata.MinISRKey, names))
	}
	if err != nil {
		warnings = append(warnings, notice(WarnUnchecked, "", "topics may have their own %s: %v", metadata.MinISRKey, err))
	}
	return warnings
}

// topicsWithOtherMinISR returns the topics whose own min.insync.replicas is not value, sorted, each with its value. After an error it
// still returns those that it could read.
func topicsWithOtherMinISR(ctx context.Context, client Client, value string) (missed []string, err error) {
	all, err := allTopics(ctx, client)
	if err != nil || len(all.Topics) == 0 {
		return nil, err
	}
	names := mapSlice(all.Topics, func(t kmsg.MetadataResponseTopic) string { return orEmpty(t.Topic) })
	resources, err := DescribeConfigs(ctx, client, ConfigsRequest(kmsg.ConfigResourceTypeTopic, names, metadata.MinISRKey))
	for _, r := range resources {
		for _, c := range r.Configs {
			if c.Source == kmsg.ConfigSourceDynamicTopicConfig && orEmpty(c.Value) != value {
				missed = append(missed, r.ResourceName+" ("+orEmpty(c.Value)+")")
			}
		}
	}
	slices.Sort(missed)
	return missed, err
}
