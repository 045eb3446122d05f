package zkstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/protocol"
)

// consumerOffsetPath returns the znode with a group's offset for a partition. Consumers up to Kafka 0.8 write it directly,
// and brokers write it for OffsetCommit version 0.
func consumerOffsetPath(group string, tp protocol.TopicPartition) string {
	return fmt.Sprintf("/consumers/%s/offsets/%s/%d", group, tp.Topic, tp.Partition)
}

// ConsumerOffsets returns the offsets that a group has in /consumers. Offsets and errors are in the order of the partitions.
// A partition without an offset gets UNKNOWN_TOPIC_OR_PARTITION.
func (s *Store) ConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition) ([]int64, []error) {
	offsets, errs := make([]int64, len(partitions)), make([]error, len(partitions))
	parallel(len(partitions), func(i int) error {
		offsets[i], errs[i] = s.consumerOffset(ctx, consumerOffsetPath(group, partitions[i]))
		return nil
	})
	return offsets, errs
}

func (s *Store) consumerOffset(ctx context.Context, path string) (int64, error) {
	var data []byte
	err := s.retryOnConnectionLoss(ctx, func(session *session) (err error) {
		data, _, err = session.conn.Get(session.chroot + path)
		return err
	})
	if errors.Is(err, zk.ErrNoNode) || (err == nil && len(data) == 0) {
		return -1, protocol.ErrUnknownTopicOrPartition
	}
	if err != nil {
		return -1, err
	}
	offset, err := strconv.ParseInt(string(data), 10, 64)
	if err != nil {
		return -1, fmt.Errorf("znode %s holds no offset: %w", path, err)
	}
	return offset, nil
}

// ReadConsumerOffsets returns all offsets in /consumers, by group.
func ReadConsumerOffsets(ctx context.Context, opts Options) (map[string]map[protocol.TopicPartition]int64, error) {
	opts.setDefaults()
	ctx, cancel := context.WithTimeout(ctx, opts.ConnectTimeout)
	defer cancel()
	session, err := connect(ctx, &opts)
	if err != nil {
		return nil, err
	}
	defer session.close()
	all := map[string]map[protocol.TopicPartition]int64{}
	groups, err := session.children("/consumers")
	if err != nil {
		return nil, err
	}
	for _, group := range groups {
		topics, err := session.children("/consumers/" + group + "/offsets")
		if err != nil {
			return nil, err
		}
		for _, topic := range topics {
			partitions, err := session.children("/consumers/" + group + "/offsets/" + topic)
			if err != nil {
				return nil, err
			}
			for _, name := range partitions {
				partition, err := strconv.ParseInt(name, 10, 32)
				if err != nil {
					continue
				}
				tp := protocol.TopicPartition{Topic: topic, Partition: int32(partition)}
				data, _, err := session.get(consumerOffsetPath(group, tp))
				if err != nil {
					return nil, err
				}
				offset, err := strconv.ParseInt(string(data), 10, 64)
				if err != nil {
					continue // not a valid offset; a broker could not serve it either
				}
				if all[group] == nil {
					all[group] = map[protocol.TopicPartition]int64{}
				}
				all[group][tp] = offset
			}
		}
	}
	return all, nil
}

// SetConsumerOffsets writes offsets of a group to /consumers. Offsets and errors are in the order of the partitions.
func (s *Store) SetConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition, offsets []int64) []error {
	errs := make([]error, len(partitions))
	parallel(len(partitions), func(i int) error {
		errs[i] = s.setConsumerOffset(ctx, consumerOffsetPath(group, partitions[i]), strconv.AppendInt(nil, offsets[i], 10))
		return nil
	})
	return errs
}

func (s *Store) setConsumerOffset(ctx context.Context, path string, data []byte) error {
	return s.retryOnConnectionLoss(ctx, func(session *session) error {
		for {
			_, err := session.conn.Set(session.chroot+path, data, -1)
			if !errors.Is(err, zk.ErrNoNode) {
				return err
			}
			if err := session.ensurePaths(s.aclFor, parent(path)); err != nil {
				return err
			}
			_, err = session.conn.Create(session.chroot+path, data, 0, s.aclFor(path))
			if !errors.Is(err, zk.ErrNodeExists) {
				return err
			}
		}
	})
}

// retryOnConnectionLoss calls f, and retries it for as long as it fails because the connection or session is lost, or until ctx
// ends.
func (s *Store) retryOnConnectionLoss(ctx context.Context, f func(*session) error) error {
	for {
		if ctx.Err() != nil {
			return protocol.ErrRequestTimedOut
		}
		err := f(s.current.Load())
		if !isConnectionLoss(err) && !errors.Is(err, errSessionEnded) {
			return err
		}
		select {
		case <-s.closing:
			return protocol.ErrBrokerNotAvailable
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
}
