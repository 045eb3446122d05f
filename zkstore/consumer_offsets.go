package zkstore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/protocol"
)

// consumerOffsetPath returns the znode with a group's offset for a partition. Consumers up to Kafka 0.8 write it directly,
// and brokers write it for OffsetCommit version 0.
func consumerOffsetPath(group string, tp protocol.TopicPartition) string {
	return fmt.Sprintf("%s/%s/%d", groupOffsetsPath(group), tp.Topic, tp.Partition)
}

func groupOffsetsPath(group string) string { return consumersPath + "/" + group + "/offsets" }

// ConsumerOffsets returns the offsets that a group has in /consumers. Offsets and errors are in the order of the partitions.
// A partition without an offset gets UNKNOWN_TOPIC_OR_PARTITION.
func (s *Store) ConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition) ([]int64, []error) {
	if err := s.requestOffset(ctx, (*session).barrierOnce); err != nil { // the last commit may have gone to another server
		return slices.Repeat([]int64{-1}, len(partitions)), slices.Repeat([]error{err}, len(partitions))
	}
	offsets, errs := make([]int64, len(partitions)), make([]error, len(partitions))
	_ = parallel(len(partitions), func(i int) error { // the errors are in errs
		offsets[i], errs[i] = s.consumerOffset(ctx, consumerOffsetPath(group, partitions[i]))
		return nil
	})
	return offsets, errs
}

func (s *Store) consumerOffset(ctx context.Context, path string) (int64, error) {
	var data []byte
	err := s.requestOffset(ctx, func(session *session) (err error) {
		data, err = session.peekOnce(path)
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
	return withSession(ctx, opts, readConsumerOffsets)
}

func readConsumerOffsets(session *session) (map[string]map[protocol.TopicPartition]int64, error) {
	all := map[string]map[protocol.TopicPartition]int64{}
	groups, err := session.children(consumersPath)
	if err != nil {
		return nil, err
	}
	for _, group := range groups {
		topics, err := session.children(groupOffsetsPath(group))
		if err != nil {
			return nil, err
		}
		for _, topic := range topics {
			partitions, err := session.children(groupOffsetsPath(group) + "/" + topic)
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

// SetConsumerOffsets writes offsets of a group to /consumers. Offsets and errors are in the order of the partitions. If the
// partitions that have no offset yet do not fit the budget, they get INVALID_COMMIT_OFFSET_SIZE.
func (s *Store) SetConsumerOffsets(ctx context.Context, group string, partitions []protocol.TopicPartition, offsets []int64) []error {
	if checkZnodeName(group) != nil { // with a slash, the offsets would be below the znode of another group
		return slices.Repeat([]error{protocol.ErrInvalidGroupID}, len(partitions))
	}
	errs := make([]error, len(partitions))
	write := func(i int, isNew bool) {
		errs[i] = s.writeConsumerOffset(ctx, consumerOffsetPath(group, partitions[i]), offsets[i], isNew)
	}
	_ = parallel(len(partitions), func(i int) error { // the errors are in errs
		write(i, false)
		return nil
	})

	// The offsets that have a znode are written. The others need room.
	var missing []int
	countByTopic := map[string]int64{}
	for i, err := range errs {
		if errors.Is(err, zk.ErrNoNode) {
			missing = append(missing, i)
			countByTopic[partitions[i].Topic]++
		}
	}
	if len(missing) == 0 {
		return errs
	}
	err := s.offsets.creating.acquire(ctx)
	if err == nil {
		defer s.offsets.creating.release()
		err = s.retryOnConnectionLoss(ctx, func(session *session) error { return s.prepareNewOffsets(session, group, countByTopic) })
	}
	_ = parallel(len(missing), func(i int) error { // the errors are in errs
		errs[missing[i]] = err
		if err == nil {
			write(missing[i], true)
		}
		return nil
	})
	return errs
}

// prepareNewOffsets counts new offsets in the budget, and creates the parents of their znodes.
func (s *Store) prepareNewOffsets(session *session, group string, countByTopic map[string]int64) error {
	dir, size := groupOffsetsPath(group), groupOffsetsBytes(group)
	var topics []string
	for topic, count := range countByTopic {
		topics = append(topics, topic)
		size += (1 + count) * znodeBytes(dir+"/"+topic)
	}
	if err := s.admitOffsets(session, group, size); err != nil {
		return err
	}
	return session.ensurePaths(s.aclFor, joinPaths(dir, topics)...)
}

// writeConsumerOffset writes one offset. It creates the znode only if isNew is true.
func (s *Store) writeConsumerOffset(ctx context.Context, path string, offset int64, isNew bool) error {
	data := strconv.AppendInt(nil, offset, 10)
	return s.requestOffset(ctx, func(session *session) error {
		if isNew {
			if _, err := session.multi(s.creation(path, data)); !errors.Is(err, zk.ErrNodeExists) {
				return err
			}
		}
		_, err := session.multi(&zk.SetDataRequest{Path: path, Data: data, Version: -1})
		return err
	})
}

// requestOffset is retryOnConnectionLoss within the limit of Store.offsetRequests.
func (s *Store) requestOffset(ctx context.Context, f func(*session) error) error {
	if err := s.offsetRequests.acquire(ctx); err != nil {
		return err
	}
	defer s.offsetRequests.release()
	return s.retryOnConnectionLoss(ctx, f)
}

// retryOnConnectionLoss calls f, and retries it while it fails because the connection or session is lost. It gives up when ctx
// ends, or after maxLostConnections.
func (s *Store) retryOnConnectionLoss(ctx context.Context, f func(*session) error) error {
	connects := &s.opts.events.connects
	for first := connects.Load(); ctx.Err() == nil && connects.Load()-first <= maxLostConnections; {
		err := f(s.currentSession.Load())
		isLost := isConnectionLoss(err) || errors.Is(err, errUnknown) || errors.Is(err, errSessionEnded)
		if !isLost {
			return err
		}
		select {
		case <-s.closing:
			return protocol.ErrBrokerNotAvailable
		case <-ctx.Done():
		case <-time.After(100 * time.Millisecond):
		}
	}
	return protocol.ErrRequestTimedOut
}
