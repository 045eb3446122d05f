package migrate

import (
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	groups "github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/protocol"
)

// commitZooKeeperOffsets commits the offsets stored under /consumers in ZooKeeper to the cluster. It uses OffsetCommit v0, because the
// consumers that stored their offsets in ZooKeeper read them with OffsetFetch v0. Offsets that the cluster already has are
// not changed.
func (c *command) commitZooKeeperOffsets(ctx context.Context) error {
	if c.config.Broker().ZooKeeper.Connect == "" {
		return errors.New("server.properties has no zookeeper.connect")
	}
	all, err := node.ReadConsumerOffsets(ctx, c.config)
	if err != nil {
		return err
	}
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(protocol.KeyOffsetCommit, 0)
	versions.SetMaxKeyVersion(protocol.KeyOffsetFetch, 0)
	client, err := c.connect(kgo.MaxVersions(versions))
	if err != nil {
		return err
	}
	defer client.Close()
	committed, present, unknown := 0, 0, 0
	for group, offsets := range all {
		missing, err := missingOffsets(ctx, client, group, offsets)
		if err != nil {
			return fmt.Errorf("group %s: %w", group, err)
		}
		present += len(offsets) - len(missing)
		for tp, offset := range missing {
			var commit kadm.Offsets
			commit.AddOffset(tp.Topic, tp.Partition, offset, -1)
			switch err := ops.CommitWithoutMember(ctx, kadm.NewClient(client), group, commit); {
			case err == nil:
				committed++
			case errors.Is(err, kerr.UnknownTopicOrPartition):
				unknown++
			default:
				return fmt.Errorf("group %s, partition %s: %w", group, tp, err)
			}
		}
	}
	fmt.Fprintf(c.stdout, "%d offsets of %d groups in ZooKeeper: %d committed, %d already present, %d for deleted topics.\n",
		committed+present+unknown, len(all), committed, present, unknown)
	return nil
}

// missingOffsets returns the offsets of partitions for which the group has none in the cluster.
func missingOffsets(ctx context.Context, client *kgo.Client, group string,
	offsets map[protocol.TopicPartition]int64) (map[protocol.TopicPartition]int64, error) {
	request := kmsg.NewPtrOffsetFetchRequest()
	request.Group = group
	for tp := range offsets {
		request.Topics = append(request.Topics, kmsg.OffsetFetchRequestTopic{Topic: tp.Topic, Partitions: []int32{tp.Partition}})
	}
	response, err := request.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	missing := map[protocol.TopicPartition]int64{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			tp := protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}
			switch code := protocol.ErrorCode(p.ErrorCode); code {
			case protocol.None:
				if p.Metadata != nil && *p.Metadata == groups.FormerOffsetMetadata {
					missing[tp] = offsets[tp]
				}
			case protocol.ErrUnknownTopicOrPartition:
				missing[tp] = offsets[tp]
			default:
				return nil, code
			}
		}
	}
	return missing, nil
}
