package admin

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// autoCreateTimeout bounds the creation of topics on demand.
const autoCreateTimeout = 30 * time.Second

// autoCreation returns the command that creates topics with the broker's defaults, and internal topics with Kafka's settings for them.
func (h *Handlers) autoCreation(names ...string) metadata.CreateTopics {
	c := metadata.CreateTopics{OnDemand: true}
	for _, name := range names {
		c.Topics = append(c.Topics, h.Config().WithTieringDefault(h.withGrowth(h.autoCreatedTopicSpec(name))))
	}
	return c
}

// createOnDemand executes a command that no CreateTopics request has asked for. It returns the errors of the topics that it could not
// create. A topic that another client created at the same time is no error. The names must differ. The second result is the error of
// the whole command, which each topic then has too.
func (h *Handlers) createOnDemand(ctx context.Context, c metadata.CreateTopics) (map[string]error, error) {
	ctx, cancel := context.WithTimeout(ctx, autoCreateTimeout)
	defer cancel()
	c.Topics = slices.Clone(c.Topics)
	for i, t := range c.Topics {
		c.Topics[i] = h.Image().WithEncryptionOfNamesake(t)
	}
	results, err := h.Metadata.CreateTopics(ctx, c)
	if err != nil {
		h.LimitedLogger("", "").Warn("cannot create topics on demand", "err", err)
		return failAll(c, err), err
	}
	failed := map[string]error{}
	for _, res := range results {
		switch request.CodeOf(res.Err) {
		case protocol.None, protocol.ErrTopicAlreadyExists:
			continue
		case protocol.ErrInvalidReplicationFactor, protocol.ErrInvalidTopicException, protocol.ErrTopicAuthorizationFailed:
		case protocol.ErrPolicyViolation:
			// A Metadata response has no place for a message.
			h.LimitedLogger("", "").Warn("a rule rejects the automatic creation of a topic", "topic", res.Name, "err", res.Err)
		default:
			h.LimitedLogger("", "").Warn("cannot create a topic on demand", "topic", res.Name, "err", res.Err)
		}
		failed[res.Name] = res.Err
	}
	return failed, nil
}

// The reasons for which this broker does not send the command.
var (
	errCreationThrottled = protocol.Errorf(protocol.ErrThrottlingQuotaExceeded, "The throttling quota has been exceeded.")
	errCreationUnaudited = errors.New("the audit event cannot be written")
)

// metadataCodeOf returns the error code that a Metadata response has for a topic whose creation has ended with err.
func metadataCodeOf(err error) protocol.ErrorCode {
	if err == errCreationThrottled || err == errCreationUnaudited { //nolint:errorlint // these very errors, not others with their code
		return protocol.ErrUnknownTopicOrPartition
	}
	switch code := request.CodeOf(err); code {
	case protocol.None, protocol.ErrInvalidReplicationFactor, protocol.ErrInvalidTopicException, protocol.ErrTopicAuthorizationFailed,
		protocol.ErrPolicyViolation:
		return code
	}
	return protocol.ErrLeaderNotAvailable
}

func failAll(c metadata.CreateTopics, err error) map[string]error {
	failed := map[string]error{}
	for _, t := range c.Topics {
		failed[t.Name] = err
	}
	return failed
}

// autoCreatedTopicSpec returns the partitions, replicas and settings of a topic that is created on demand.
func (h *Handlers) autoCreatedTopicSpec(name string) metadata.NewTopic {
	c := h.Config().Broker()
	factor := h.initialReplicationFactor(name)
	entry := func(key, value string) metadata.ConfigEntry { return metadata.ConfigEntry{Name: key, Value: &value} }
	switch name {
	case metadata.OffsetsTopic:
		return metadata.NewTopic{Name: name, Partitions: c.Group.OffsetsTopicPartitions, ReplicationFactor: factor,
			Configs: []metadata.ConfigEntry{
				entry("cleanup.policy", "compact"), entry("compression.type", "producer"),
				entry("segment.bytes", strconv.Itoa(int(c.Group.OffsetsTopicSegmentBytes))),
			}}
	case metadata.TransactionStateTopic:
		return metadata.NewTopic{Name: name, Partitions: c.Transaction.StateLogPartitions, ReplicationFactor: factor,
			Configs: []metadata.ConfigEntry{
				entry("cleanup.policy", "compact"), entry("compression.type", "uncompressed"),
				entry("segment.bytes", strconv.Itoa(int(c.Transaction.StateLogSegmentBytes))),
				// Cap min.insync.replicas at the replication factor. A higher value would make all transactions fail.
				entry("min.insync.replicas", strconv.Itoa(int(min(c.Transaction.StateLogMinISR, int32(factor))))), entry("unclean.leader.election.enable", "false"),
			}}
	case metadata.ShareStateTopic:
		return metadata.NewTopic{Name: name, Partitions: c.ShareState.Partitions, ReplicationFactor: factor,
			Configs: []metadata.ConfigEntry{
				entry("cleanup.policy", "delete"), entry("compression.type", "producer"), entry("retention.ms", "-1"),
				entry("segment.bytes", strconv.Itoa(int(c.ShareState.SegmentBytes))),
				entry("min.insync.replicas", strconv.Itoa(int(min(c.ShareState.MinISR, int32(factor))))),
			}}
	case metadata.SchemasTopic:
		if len(c.HTTPListeners) > 0 { // without our own registry, _schemas is an ordinary topic that another registry may use
			return metadata.NewTopic{Name: name, Partitions: 1, ReplicationFactor: factor, Configs: []metadata.ConfigEntry{entry("cleanup.policy", "compact")}}
		}
	}
	// As in Apache Kafka 4, the controller's defaults (-1) apply only to what this broker does not set itself.
	t := metadata.NewTopic{Name: name, Partitions: -1, ReplicationFactor: -1}
	if h.Config().IsSet("num.partitions") {
		t.Partitions = c.Topics.NumPartitions
	}
	if h.Config().IsSet("default.replication.factor") {
		t.ReplicationFactor = c.Topics.DefaultReplicationFactor
	}
	return t
}
