//go:build long

package overload

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

const (
	recordsPerSecond = 2000
	waitTimeout      = 2 * time.Minute
)

// bystander is the other user: a producer at a fixed rate, and a consumer in a group that commits after every poll.
type bystander struct {
	address   string
	committed atomic.Int64 // records that the consumer has read and committed
	lagMs     atomic.Int64 // the age of the last of them
}

func (b *bystander) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	login := kgo.SASL(plain.Auth{User: "alice", Pass: password}.AsMechanism())
	return kgo.NewClient(append(options, kgo.SeedBrokers(b.address), login)...)
}

// startBystander creates the topic, and starts the clients. They run until ctx ends.
func startBystander(ctx context.Context, address string) (*bystander, error) {
	b := &bystander{address: address}
	producer, err := b.newClient(kgo.DefaultProduceTopic(topic))
	if err != nil {
		return nil, err
	}
	if _, err := kadm.NewClient(producer).CreateTopic(ctx, partitions, 1, nil, topic); err != nil {
		return nil, err
	}
	consumer, err := b.newClient(kgo.ConsumerGroup("alice"), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	if err != nil {
		return nil, err
	}
	go produce(ctx, producer)
	go b.consume(ctx, consumer)
	return b, b.awaitRecords(ctx)
}

func produce(ctx context.Context, client *kgo.Client) {
	defer client.Close()
	began := time.Now()
	for sent := 0; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for ; sent < int(time.Since(began).Seconds()*recordsPerSecond); sent++ {
			client.Produce(ctx, &kgo.Record{Value: make([]byte, 100)}, nil)
		}
	}
}

func (b *bystander) consume(ctx context.Context, client *kgo.Client) {
	defer client.Close()
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		if len(records) == 0 || client.CommitRecords(ctx, records...) != nil {
			continue
		}
		b.lagMs.Store(time.Since(records[len(records)-1].Timestamp).Milliseconds())
		b.committed.Add(int64(len(records)))
	}
}

// awaitRecords returns when the consumer commits fresh records, so that a backlog does not raise the next rate.
func (b *bystander) awaitRecords(ctx context.Context) error {
	before := b.committed.Load()
	return testkit.Poll(ctx, "fresh records at the other user's consumer", func() bool {
		return b.committed.Load() != before && b.lagMs.Load() <= 500
	}, testkit.Within(waitTimeout), testkit.Every(50*time.Millisecond))
}

// measureRate returns how many records the consumer reads and commits per second.
func (b *bystander) measureRate(ctx context.Context, d time.Duration) (float64, error) {
	before, began := b.committed.Load(), time.Now()
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return float64(b.committed.Load()-before) / time.Since(began).Seconds(), ctx.Err()
}

// joinAndCommit reads and commits in a new group.
func (b *bystander) joinAndCommit(ctx context.Context, group string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	client, err := b.newClient(kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.DisableAutoCommit())
	if err != nil {
		return err
	}
	defer client.Close()
	fetches := client.PollFetches(ctx)
	if err := fetches.Err(); err != nil {
		return fmt.Errorf("the other user cannot read in a new group: %w", err)
	}
	if err := client.CommitRecords(ctx, fetches.Records()...); err != nil {
		return fmt.Errorf("the other user cannot commit in a new group: %w", err)
	}
	return nil
}
