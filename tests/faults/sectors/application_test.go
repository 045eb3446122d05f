//go:build long

package sectors

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	topic      = "payments"
	partitions = 2
	// Large payments come first, and fill some segments.
	largePayments, largeBytes, smallBytes = 60, 40 << 10, 500
)

func payment(number int64) []byte {
	size := smallBytes
	if number < largePayments {
		size = largeBytes
	}
	return fmt.Appendf(nil, "payment %0*d", size, number)
}

// application writes each payment to all partitions in a transaction, and aborts further transactions in between. A member of a group reads
// them. Any error fails the cluster.
type application struct {
	cluster         *cluster.Cluster
	committed, read atomic.Int64 // counts of payments
}

func startApplication(t *testing.T, c *cluster.Cluster) (a *application, stop func()) {
	a = &application{cluster: c}
	producer, err := kgo.NewClient(c.ClientOptions("producer", kgo.TransactionalID("payments"), kgo.TransactionTimeout(cluster.WaitTimeout),
		kgo.RetryTimeout(cluster.WaitTimeout), kgo.RequestRetries(1000), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	must(t, err)
	consumer, err := a.newConsumer("consumer", kgo.ConsumerGroup("accounts"), kgo.AutoCommitInterval(200*time.Millisecond))
	must(t, err)
	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for pace.Sleep(ctx, 50*time.Millisecond) == nil {
			if err := a.pay(c.Context(), producer); err != nil {
				c.Fail(fmt.Errorf("the producer, at payment %d: %w", a.committed.Load(), err))
				return
			}
		}
	})
	running.Go(func() {
		err := follow(ctx, consumer, func(count int64) bool { a.read.Store(count); return true })
		if ctx.Err() == nil {
			c.Fail(fmt.Errorf("the consumer: %w", err))
		}
	})
	t.Cleanup(func() { // the cluster's context must end first
		c.Close()
		running.Wait()
		producer.Close()
	})
	return a, func() {
		cancel()
		running.Wait()
		consumer.Close()
	}
}

func (a *application) newConsumer(name string, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(a.cluster.ClientOptions(name, append(options, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.FetchMaxWait(500*time.Millisecond), kgo.WithContext(a.cluster.Context()))...)...)
}

func (a *application) pay(ctx context.Context, producer *kgo.Client) error {
	write := func(value []byte, end kgo.TransactionEndTry) error {
		if err := producer.BeginTransaction(); err != nil {
			return err
		}
		var records []*kgo.Record
		for partition := range int32(partitions) {
			records = append(records, &kgo.Record{Topic: topic, Partition: partition, Value: value})
		}
		if err := producer.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return fmt.Errorf("produce: %w", err)
		}
		return producer.EndTransaction(ctx, end)
	}
	number := a.committed.Load()
	if number%3 == 0 {
		if err := write([]byte("aborted"), kgo.TryAbort); err != nil {
			return err
		}
	}
	if err := write(payment(number), kgo.TryCommit); err != nil {
		return err
	}
	a.committed.Add(1)
	return nil
}

// follow checks that each partition has each payment once, and in order. It reads as long as more returns true for the count of payments
// that all partitions have delivered.
func follow(ctx context.Context, consumer *kgo.Client, more func(count int64) bool) error {
	var next [partitions]int64
	for more(min(next[0], next[1])) {
		fetches := consumer.PollFetches(ctx)
		for r := range fetches.RecordsAll() {
			if !bytes.Equal(r.Value, payment(next[r.Partition])) {
				return fmt.Errorf("partition %d has %.8q…%q at offset %d, in the place of payment %d",
					r.Partition, r.Value, r.Value[max(0, len(r.Value)-8):], r.Offset, next[r.Partition])
			}
			next[r.Partition]++
		}
		if err := errors.Join(fetches.Err(), ctx.Err()); err != nil {
			return fmt.Errorf("after the payments %v: %w", next, err)
		}
	}
	return nil
}

// replay reads all payments again with a new consumer.
func (a *application) replay() error {
	consumer, err := a.newConsumer("replay")
	if err != nil {
		return err
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(a.cluster.Context(), cluster.WaitTimeout)
	defer cancel()
	committed := a.committed.Load()
	return follow(ctx, consumer, func(count int64) bool { return count < committed })
}
