package rest

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/pattern"
)

type subscription struct {
	Topics  []string `json:"topics,omitempty"`
	Pattern string   `json:"topic_pattern,omitempty"`
}

func (c *apiRequest) subscribe() (any, error) {
	var req subscription
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	if (len(req.Topics) == 0) == (req.Pattern == "") {
		return nil, errorf(codeUnprocessable, "A subscription must have either topics or a topic_pattern")
	}
	if len(req.Topics) > maxTopics {
		return nil, errorf(codeUnprocessable, "A subscription may have at most %d topics", maxTopics)
	}
	if _, err := pattern.Compile(req.Pattern); err != nil {
		return nil, errorf(codeUnprocessable, "The topic_pattern cannot be used: %.1000v", err)
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if len(i.assigned) > 0 {
			return nil, errorf(http.StatusConflict, "Subscription to topics, partitions and pattern are mutually exclusive.")
		}
		if !c.who.May(acl.Read, acl.Group(i.group)) {
			return nil, errorf(codeForbidden, "Not authorized to read in the group %.300s", i.group)
		}
		if err := c.authorizeTopicReads(req.Topics...); err != nil {
			return nil, err
		}
		opts := []kgo.Opt{kgo.ConsumerGroup(i.group), kgo.ConsumeTopics(req.Topics...)}
		if req.Pattern != "" {
			opts = append(opts, kgo.ConsumeTopics("^(?:"+req.Pattern+")$"), kgo.ConsumeRegex())
		}
		commit := kgo.DisableAutoCommit()
		if i.autoCommit {
			commit = kgo.AutoCommitMarks()
		}
		opts = append(opts, commit)
		if err := i.startClient(c, opts...); err != nil {
			return nil, errorf(codeUnprocessable, "%v", err)
		}
		i.topics, i.pattern = req.Topics, req.Pattern
		return noContent{}, nil
	})
}

func (c *apiRequest) subscription() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		return map[string][]string{"topics": append([]string{}, i.topics...)}, nil
	})
}

func (c *apiRequest) unsubscribe() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		i.closeClient()
		return noContent{}, nil
	})
}

// assignPartitions assigns partitions to the instance manually, without a group rebalance. Reading starts at the group's committed
// offsets, where there are any.
func (c *apiRequest) assignPartitions() (any, error) {
	var req struct {
		Partitions []topicPartition `json:"partitions"`
	}
	if err := c.decodeJSONBody(&req); err != nil {
		return nil, err
	}
	topics := map[string]bool{}
	for _, p := range req.Partitions {
		topics[p.Topic] = true
	}
	if len(req.Partitions) > maxPartitions || len(topics) > maxTopics {
		return nil, errorf(codeUnprocessable, "An assignment may have at most %d partitions of %d topics", maxPartitions, maxTopics)
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if len(i.topics) > 0 || i.pattern != "" {
			return nil, errorf(http.StatusConflict, "Subscription to topics, partitions and pattern are mutually exclusive.")
		}
		if err := c.authorizeTopicReads(slices.Sorted(maps.Keys(topics))...); err != nil {
			return nil, err
		}
		committed, err := withAdminClient(c, func(ctx context.Context, a *kadm.Client) (kadm.OffsetResponses, error) {
			return a.FetchOffsets(ctx, i.group)
		})
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return nil, err
		}
		starts := map[string]map[int32]kgo.Offset{}
		for _, p := range req.Partitions {
			if starts[p.Topic] == nil {
				starts[p.Topic] = map[int32]kgo.Offset{}
			}
			starts[p.Topic][p.Partition] = i.reset
			if o, ok := committed.Lookup(p.Topic, p.Partition); ok && o.Err == nil && o.At >= 0 {
				starts[p.Topic][p.Partition] = kgo.NewOffset().At(o.At)
			}
		}
		if err := i.startClient(c, kgo.ConsumePartitions(starts)); err != nil {
			return nil, err
		}
		i.assigned = req.Partitions
		return noContent{}, nil
	})
}

func (c *apiRequest) assignments() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		return map[string][]topicPartition{"partitions": append([]topicPartition{}, i.assigned...)}, nil
	})
}
