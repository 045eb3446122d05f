package ledger

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// SteadyName is the topic, the group and the transactional id of [Steady].
const SteadyName = "steady"

// Steady is an application that is never restarted, for planned steps. One producer writes a number to all partitions in each
// transaction, and one member of a group must read each number once. A failed transaction ends the run, and so does an error of
// Kafka that the consumer cannot retry.
type Steady struct {
	base
	c                  *cluster.Cluster
	producer, consumer *kgo.Client
	stops              atomic.Bool
	producing          sync.WaitGroup

	written, read, newest atomic.Int64
}

// NewSteady returns the ledger.
func NewSteady(c *cluster.Cluster) *Steady { return &Steady{c: c} }

// Start implements Ledger.
func (l *Steady) Start() (err error) {
	if err := l.c.CreateTopic(SteadyName, partitionCount, nil); err != nil {
		return err
	}
	common := l.c.ClientOptions(SteadyName, kgo.RequestRetries(10_000), kgo.RetryTimeout(cluster.WaitTimeout))
	l.producer, err = kgo.NewClient(append(common, kgo.TransactionalID(SteadyName), kgo.TransactionTimeout(cluster.WaitTimeout))...)
	if err != nil {
		return err
	}
	l.consumer, err = kgo.NewClient(append(common, kgo.ConsumerGroup(SteadyName), kgo.ConsumeTopics(SteadyName),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.FetchMaxWait(500*time.Millisecond), kgo.AutoCommitInterval(time.Second))...)
	if err != nil {
		return err
	}
	l.producing.Go(func() {
		for n := 0; !l.stops.Load() && l.c.Err() == nil; n++ {
			if err := l.write(n); err != nil {
				l.c.Fail(fmt.Errorf("steady transaction %d: %w", n, err))
			}
			l.written.Add(partitionCount)
			time.Sleep(100 * time.Millisecond)
		}
	})
	go l.consume()
	return nil
}

func (l *Steady) write(n int) error {
	if err := l.producer.BeginTransaction(); err != nil {
		return err
	}
	var records []*kgo.Record
	for partition := range int32(partitionCount) {
		records = append(records, &kgo.Record{Topic: SteadyName, Partition: partition, Value: []byte(strconv.Itoa(n))})
	}
	if err := l.producer.ProduceSync(l.c.Context(), records...).FirstErr(); err != nil {
		return err
	}
	return l.producer.EndTransaction(l.c.Context(), kgo.TryCommit)
}

func (l *Steady) consume() {
	var next [partitionCount]int
	for l.c.Err() == nil {
		fetches := l.consumer.PollFetches(l.c.Context())
		if fetches.IsClientClosed() {
			return
		}
		fetches.EachError(func(_ string, _ int32, err error) {
			if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable {
				l.c.Fail(fmt.Errorf("the steady consumer: %w", err))
			}
		})
		fetches.EachRecord(func(r *kgo.Record) {
			if string(r.Value) != strconv.Itoa(next[r.Partition]) {
				l.c.Fail(fmt.Errorf("the steady consumer reads %s in partition %d, and expects %d", r.Value, r.Partition, next[r.Partition]))
			}
			next[r.Partition]++
			l.read.Add(1)
			l.newest.Store(r.Timestamp.UnixNano())
		})
	}
}

// Silent implements Ledger.
func (l *Steady) Silent(since time.Time) string {
	if l.newest.Load() > since.UnixNano() {
		return ""
	}
	return "the steady application; "
}

// Finish implements Ledger.
func (l *Steady) Finish() error {
	defer l.producer.Close()
	defer l.consumer.Close()
	l.stops.Store(true)
	l.producing.Wait()
	return l.c.WaitFor("the steady consumer", func(context.Context) error {
		if l.read.Load() != l.written.Load() {
			return errors.New(l.String())
		}
		return nil
	})
}

// Topics implements Ledger.
func (l *Steady) Topics() map[string]int { return map[string]int{SteadyName: partitionCount} }

// String implements Ledger.
func (l *Steady) String() string {
	return fmt.Sprintf("steady: %d records were committed, and %d read", l.written.Load(), l.read.Load())
}
