package ops

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// MinISR is the min.insync.replicas of a topic.
type MinISR struct {
	Value     int
	IsDefault bool // no one has chosen it
}

// MinISRs returns min.insync.replicas by topic. It leaves out the topics on which the user lacks DescribeConfigs, and denial is the
// error of the first. It also leaves out the topics that the broker does not know, and returns them in deleted.
func MinISRs(ctx context.Context, from kmsg.Requestor, names []string) (out map[string]MinISR, deleted map[string]bool, denial, err error) {
	resp, err := request(ctx, from, ConfigsRequest(kmsg.ConfigResourceTypeTopic, names, "min.insync.replicas"))
	if err != nil {
		return nil, nil, nil, wrapError(err, "cannot read settings")
	}
	out, deleted = map[string]MinISR{}, map[string]bool{}
	for i, r := range resp.Resources {
		err := ConfigsError(resp.Resources[i : i+1])
		if r.ErrorCode == kerr.TopicAuthorizationFailed.Code {
			denial = cmp.Or(denial, err)
		} else if r.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			deleted[r.ResourceName] = true
		} else if err != nil {
			return nil, nil, nil, err
		}
		for _, entry := range r.Configs {
			if entry.Value != nil {
				value, _ := strconv.Atoi(*entry.Value)
				out[r.ResourceName] = MinISR{Value: value, IsDefault: entry.Source == kmsg.ConfigSourceDefaultConfig}
			}
		}
	}
	return out, deleted, denial, nil
}

// readMoveSettings sets Drained, DrainedKnown and ReassignmentRate. They stay zero if they cannot be read, because the user is
// not authorized or the broker is Apache Kafka.
func (s *State) readMoveSettings(ctx context.Context, newest kmsg.Requestor) error {
	resp, err := request(ctx, newest, ConfigsRequest(kmsg.ConfigResourceTypeBroker, []string{""}, metadata.DrainedBrokersKey, ReassignmentRateKey))
	if err != nil {
		return wrapError(err, "cannot read which brokers are drained")
	}
	s.DrainedKnown = true
	for _, r := range resp.Resources {
		if r.ErrorCode == kerr.ClusterAuthorizationFailed.Code {
			s.DrainedKnown = false
			return nil
		}
		for _, entry := range r.Configs {
			switch {
			case entry.Name == metadata.DrainedBrokersKey && entry.Value == nil: // Apache's brokers hide the values of keys that they do not know
				s.DrainedKnown = false
			case entry.Name == metadata.DrainedBrokersKey:
				s.Drained = metadata.ParseDrainedBrokers(*entry.Value)
			case entry.Name == ReassignmentRateKey && entry.Value != nil:
				s.ReassignmentRate, _ = strconv.ParseInt(*entry.Value, 10, 64)
			}
		}
	}
	return ConfigsError(resp.Resources)
}

// ConfigsError returns the first error in a DescribeConfigs response.
func ConfigsError(resources []kmsg.DescribeConfigsResponseResource) error {
	for i := range resources {
		r := &resources[i]
		if err := ResponseError(r.ErrorCode, r.ErrorMessage, "cannot read settings of %s", DescribeResource(r.ResourceType, r.ResourceName)); err != nil {
			return err
		}
	}
	return nil
}

// DescribeResource names a resource that has settings, for a message: "topic orders", or "all brokers".
func DescribeResource(kind kmsg.ConfigResourceType, name string) string {
	if kind == kmsg.ConfigResourceTypeBroker && name == "" {
		return "all brokers"
	}
	return strings.ToLower(strings.ReplaceAll(strings.TrimSuffix(kind.String(), "_CONFIG"), "_", " ")) + " " + name
}

// CanLoseRecords reports whether a topic can lose records when one of its settings changes from present to next.
func CanLoseRecords(key, next, present string) bool {
	switch key {
	case "cleanup.policy":
		adds := func(policy string) bool { return strings.Contains(next, policy) && !strings.Contains(present, policy) }
		return adds("delete") || adds("compact")
	case "retention.ms", "retention.bytes":
		nextLimit, _ := strconv.ParseInt(strings.TrimSpace(next), 10, 64)
		presentLimit, _ := strconv.ParseInt(present, 10, 64)
		return nextLimit >= 0 && (presentLimit < 0 || nextLimit < presentLimit)
	}
	return false
}
