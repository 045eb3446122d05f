//go:build long

package moves

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// readCommitted returns the committed records that a topic has now. Those of one partition are in order.
func (s *site) readCommitted(name string) (records []*kgo.Record, err error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	topics, err := kadm.NewClient(s.client).ListTopics(ctx, name)
	if err != nil {
		return nil, err
	}
	topic := topics[name]
	if topic.Err != nil || len(topic.Partitions) == 0 {
		return nil, fmt.Errorf("%s has no partitions: %w", name, topic.Err)
	}
	for _, p := range topic.Partitions {
		for offset, end := int64(0), int64(1); offset < end; {
			fetched, err := s.fetch(ctx, topic, p, offset)
			if err != nil {
				return nil, fmt.Errorf("%s-%d: %w", name, p.Partition, err)
			}
			options := kgo.ProcessFetchPartitionOpts{Offset: offset, IsolationLevel: kgo.ReadCommitted(), Topic: name,
				Partition: p.Partition}
			part, next := kgo.ProcessFetchPartition(options, fetched, kgo.DefaultDecompressor(), nil)
			if part.Err != nil {
				return nil, part.Err
			}
			if next == offset && offset < fetched.LastStableOffset {
				return nil, fmt.Errorf("%s-%d has no batch at offset %d", name, p.Partition, offset)
			}
			records = append(records, part.Records...)
			offset, end = next, fetched.LastStableOffset
		}
	}
	return records, nil
}

func (s *site) fetch(ctx context.Context, topic kadm.TopicDetail, p kadm.PartitionDetail,
	offset int64) (*kmsg.FetchResponseTopicPartition, error) {
	const maxBytes, readCommitted = 16 << 20, 1
	wanted := kmsg.NewFetchRequestTopicPartition()
	wanted.Partition, wanted.FetchOffset, wanted.PartitionMaxBytes = p.Partition, offset, maxBytes
	req := kmsg.NewPtrFetchRequest()
	req.MaxBytes, req.IsolationLevel = maxBytes, readCommitted
	req.Topics = []kmsg.FetchRequestTopic{{Topic: topic.Topic, TopicID: topic.ID,
		Partitions: []kmsg.FetchRequestTopicPartition{wanted}}}
	resp, err := req.RequestWith(ctx, s.client.Broker(int(p.Leader)))
	if err != nil {
		return nil, err
	}
	if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
		return nil, errors.Join(errors.New("the response lacks the partition"), kerr.ErrorForCode(resp.ErrorCode))
	}
	fetched := &resp.Topics[0].Partitions[0]
	return fetched, kerr.ErrorForCode(fetched.ErrorCode)
}

// readNumbers returns the values of a topic that has a number in each record.
func (s *site) readNumbers(topic string) (numbers []int, err error) {
	records, err := s.readCommitted(topic)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		n, err := strconv.Atoi(string(r.Value))
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, n)
	}
	return numbers, nil
}

// writeNumbers returns when the numbers are acknowledged. Their keys spread them over the partitions.
func (s *site) writeNumbers(topic string, numbers []int) error {
	var records []*kgo.Record
	for _, n := range numbers {
		text := []byte(strconv.Itoa(n))
		records = append(records, &kgo.Record{Topic: topic, Key: text, Value: text})
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), *waitTimeout)
	defer cancel()
	return s.client.ProduceSync(ctx, records...).FirstErr()
}
