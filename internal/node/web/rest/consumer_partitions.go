package rest

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

type subscription struct {
	Topics  []string `json:"topics"`
	Pattern string   `json:"topic_pattern"`
}

var errExclusive = errorf(codeIllegalState, "Subscription to topics, partitions and pattern are mutually exclusive.")

func (c *apiRequest) subscribe(req subscription) (any, error) {
	switch {
	case len(req.Topics) > 0 && req.Pattern != "":
		return nil, errExclusive
	case len(req.Topics) == 0 && req.Pattern == "":
		return nil, errorf(codeUnprocessable, "A subscription must have either topics or a topic_pattern")
	case len(req.Topics) > maxTopics:
		return nil, errorf(codeUnprocessable, "A subscription may have at most %d topics", maxTopics)
	case slices.Contains(req.Topics, ""):
		return nil, errorf(codeUnprocessable, "The name of a topic must not be empty")
	}
	if _, err := pattern.Compile(req.Pattern); err != nil {
		return nil, errorf(codeUnprocessable, "The topic_pattern cannot be used: %.1000v", err)
	}
	req.Topics = slices.Compact(slices.Sorted(slices.Values(req.Topics)))
	return withInstance(c, func(i *consumerInstance) (any, error) {
		old := i.reader
		if old != nil && !old.isSubscribed() {
			return nil, errExclusive
		}
		if !c.who.May(acl.Read, acl.Group(i.group)) {
			return nil, deniedf(c.who.Action(acl.Read, acl.Group(i.group)), "Not authorized to read in the group %.300s", i.group)
		}
		if err := c.authorizeTopicReads(req.Topics...); err != nil {
			return nil, err
		}
		if old != nil && old.caller == identityOf(c.who) && old.subscription.Pattern == req.Pattern && slices.Equal(old.subscription.Topics, req.Topics) {
			return noContent{}, nil // the consumer keeps its partitions and positions
		}
		return noContent{}, i.startReader(c, req, nil)
	})
}

// subscription returns the topics that the consumer has subscribed to, or that its pattern matches.
func (c *apiRequest) subscription() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		topics := []string{}
		switch r := i.reader; {
		case r == nil:
		case r.subscription.Pattern == "":
			topics = append(topics, r.subscription.Topics...)
		default:
			topics = slices.DeleteFunc(append(topics, r.client.GetConsumeTopics()...), func(t string) bool { return !c.who.MayQuietly(acl.Describe, acl.Topic(t)) })
			slices.Sort(topics)
		}
		return map[string][]string{"topics": topics}, nil
	})
}

func (c *apiRequest) unsubscribe() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) {
		i.closeReader()
		return noContent{}, nil
	})
}

type assignment struct {
	Partitions []topicPartition `json:"partitions" required:"true"`
}

// assignPartitions assigns partitions to the instance manually, without a group rebalance. The instance keeps its position in those
// that it has already. An empty list ends the assignment.
func (c *apiRequest) assignPartitions(req assignment) (any, error) {
	topics := map[string]bool{}
	for _, p := range req.Partitions {
		topics[p.Topic] = true
		if p.Topic == "" || p.Partition < 0 {
			return nil, errorf(codeUnprocessable, "A partition must have a topic, and a number that is not negative")
		}
	}
	if len(topics) > maxTopics {
		return nil, errorf(codeUnprocessable, "An assignment may have at most %d topics", maxTopics)
	}
	return withInstance(c, func(i *consumerInstance) (any, error) {
		if i.reader != nil && i.reader.isSubscribed() {
			return nil, errExclusive
		}
		if len(topics) == 0 {
			i.closeReader()
			return noContent{}, nil
		}
		if err := c.authorizeTopicReads(slices.Sorted(maps.Keys(topics))...); err != nil {
			return nil, err
		}
		starts, err := withAdminClient(c, func(ctx context.Context, a *ops.Admin) (positions, error) {
			committed, err := fetchCommitted(ctx, a, i.group)
			if err != nil {
				return nil, err
			}
			own, known := i.positions(), positions{}
			for _, named := range req.Partitions {
				p := protocol.TopicPartition(named)
				known[p] = positionAt(unknownOffset)
				if at, ok := own[p]; ok {
					known[p] = at
				} else if o, ok := committed.Lookup(p.Topic, p.Partition); ok {
					known[p] = kgo.EpochOffset{Epoch: o.LeaderEpoch, Offset: o.At}
				}
			}
			return i.startPositions(ctx, a.Raw, known), nil
		})
		if err != nil {
			return nil, err
		}
		return noContent{}, i.startReader(c, subscription{}, starts)
	})
}

func (c *apiRequest) assignments() (any, error) {
	return withInstance(c, func(i *consumerInstance) (any, error) { return partitionList{i.visibleAssignment(c)}, nil })
}

// positions returns the positions of the consumer. The caller holds i.mu.
func (i *consumerInstance) positions() positions {
	if i.reader == nil {
		return nil
	}
	return i.reader.positions.all()
}

// visibleAssignment returns the partitions that the consumer has, sorted. A pattern may have matched topics for another address, or
// for other groups, so it leaves out those that the client of this request may not describe. The caller holds i.mu.
func (i *consumerInstance) visibleAssignment(c *apiRequest) []topicPartition {
	list := []topicPartition{}
	for _, p := range ops.SortedPartitions(i.positions()) {
		if c.who.MayQuietly(acl.Describe, acl.Topic(p.Topic)) {
			list = append(list, topicPartition(p))
		}
	}
	return list
}
