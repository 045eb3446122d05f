package node

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The brokers of a compose file start at the same time, so a topic may need more of them than have registered.
const (
	initialTopicsPatience = 10 * time.Minute
	initialTopicsInterval = time.Second
)

// createInitialTopics creates the topics of KAFKA_CREATE_TOPICS that do not exist. It returns when all exist or are refused,
// when ctx ends, or after initialTopicsPatience.
func (n *Node) createInitialTopics(ctx context.Context) {
	waiting := n.opts.Config.InitialTopics()
	deadline := time.Now().Add(initialTopicsPatience)
	for {
		var later []metadata.NewTopic
		for _, topic := range waiting {
			switch err := n.createInitialTopic(ctx, deadline, topic); {
			case ctx.Err() != nil:
				return
			case err == nil:
				n.logger.Info("Created a topic of KAFKA_CREATE_TOPICS", "topic", topic.Name)
			case errors.Is(err, protocol.ErrTopicAlreadyExists):
			case errors.Is(err, protocol.ErrInvalidTopicException), errors.Is(err, protocol.ErrInvalidConfig), errors.Is(err, protocol.ErrPolicyViolation),
				time.Now().After(deadline):
				n.logger.Warn("Cannot create a topic of KAFKA_CREATE_TOPICS", "topic", topic.Name, "err", err)
			default:
				later = append(later, topic)
			}
		}
		if waiting = later; len(waiting) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(initialTopicsInterval):
		}
	}
}

func (n *Node) createInitialTopic(ctx context.Context, deadline time.Time, topic metadata.NewTopic) error {
	// The last attempt begins after the deadline. It gets some time, so that the warning has the controller's reason.
	ctx, cancel := context.WithDeadline(ctx, deadline.Add(time.Minute))
	defer cancel()
	results, err := n.store.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{topic}, OnDemand: true})
	if err != nil {
		return err
	}
	return results[0].Err
}
