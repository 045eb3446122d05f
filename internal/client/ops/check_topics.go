package ops

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file finds the changes of topics that cannot be undone.

// reviewDeletion returns the warnings on topics that are to be deleted.
func reviewDeletion(ctx context.Context, client Client, topics map[string]kmsg.MetadataResponseTopic, users map[string]TopicUsers) (warnings []Warning) {
	atRisk := maps.Clone(topics)
	maps.DeleteFunc(atRisk, func(name string, _ kmsg.MetadataResponseTopic) bool {
		return users[name].KeptMs > 0 && !users[name].LacksRoom
	})
	hasRecords := findFilledTopics(ctx, client, atRisk)
	for _, name := range slices.Sorted(maps.Keys(topics)) {
		if names := users[name].Names(); len(names) > 0 {
			warnings = append(warnings, risk(WarnTopicInUse, name, "clients are using %s: %s", name, strings.Join(names, ", ")))
		}
		if hasRecords[name] {
			warnings = append(warnings, risk(WarnCannotUndelete, name, "topic %s has records, and %s", name, users[name].Prospect()))
		}
		if name == metadata.SchemasTopic {
			warnings = append(warnings, notice(WarnStopsRegistry, name, "topic %s has all schemas, and the schema registry stops without it", name))
		}
	}
	return warnings
}

// findFilledTopics returns the topics that are not known to be empty. A partition without a leader is not asked, because the
// client would wait for one.
func findFilledTopics(ctx context.Context, client Client, topics map[string]kmsg.MetadataResponseTopic) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, timeForDetails(ctx))
	defer cancel()
	found := map[string]bool{}
	var partitions []protocol.TopicPartition
	for name, t := range topics {
		for _, p := range t.Partitions {
			if p.Leader < 0 {
				found[name] = true
			} else {
				partitions = append(partitions, protocol.TopicPartition{Topic: name, Partition: p.Partition})
			}
		}
	}
	maps.Copy(found, MayHaveRecords(ctx, client, partitions))
	return found
}

// MayHaveRecords returns the topics of those partitions that have records, or do not respond.
func MayHaveRecords(ctx context.Context, client Client, partitions []protocol.TopicPartition) map[string]bool {
	found := map[string]bool{}
	starts := ListOffsets(ctx, client, partitions, EarliestOffset)
	for p, end := range ListOffsets(ctx, client, partitions, LatestOffset) {
		if start := starts[p]; start.Err != nil || end.Err != nil || start.Offset != end.Offset {
			found[p.Topic] = true
		}
	}
	return found
}

// readCleanupPolicies returns cleanup.policy by topic, and an error if it lacks a topic. It asks only for what the user may read,
// because the broker would log a denial for a request that the user has not made.
func readCleanupPolicies(ctx context.Context, client Client, topics map[string]kmsg.MetadataResponseTopic) (policies map[string]string, err error) {
	var readable []string
	for name, t := range topics {
		if lacks(t.AuthorizedOperations, acl.DescribeConfigs) {
			err = errors.New("that needs DescribeConfigs on the topic")
		} else {
			readable = append(readable, name)
		}
	}
	if len(readable) == 0 {
		return nil, err
	}
	slices.Sort(readable)
	resources, failure := DescribeConfigs(ctx, client, ConfigsRequest(kmsg.ConfigResourceTypeTopic, readable, cleanupPolicyKey))
	policies = map[string]string{}
	for i, r := range resources {
		if r.ErrorCode == 0 {
			policies[r.ResourceName] = valuesOf(resources[i : i+1])[cleanupPolicyKey]
		}
	}
	return policies, cmp.Or(err, failure)
}

// ReviewGrowth warns of each compacted topic with records that gets more partitions. Compaction works within a partition. So
// a key that moves keeps its last value in the old partition for ever, even after a tombstone.
func ReviewGrowth(ctx context.Context, client Client, growths []Growth) (warnings []Warning, _ error) {
	if len(growths) == 0 {
		return nil, nil
	}
	_, topics, err := describeForChange(ctx, client, mapSlice(growths, Growth.topic))
	if err != nil {
		return nil, err
	}
	policies, unread := readCleanupPolicies(ctx, client, topics)
	maps.DeleteFunc(topics, func(name string, _ kmsg.MetadataResponseTopic) bool {
		policy, isKnown := policies[name]
		return isKnown && !strings.Contains(policy, "compact")
	})
	for _, name := range slices.Sorted(maps.Keys(findFilledTopics(ctx, client, topics))) {
		state := "is compacted"
		if _, isKnown := policies[name]; !isKnown {
			state = fmt.Sprintf("may be compacted (its settings are not known: %v)", unread)
		}
		warnings = append(warnings, risk(WarnKeysMove, name,
			"topic %s has records and %s: with more partitions, keys move, and no new value or tombstone replaces their old values", name, state))
	}
	return warnings, nil
}
