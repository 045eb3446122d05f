//go:build peers

package interop

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// transactionRecords is how many records a peer copies in transactions.
const transactionRecords = 90

// transactions lets a peer copy a topic in transactions, as a stream processor does, and
// expects every committed record once, in order. A part of the input is aborted, and the peer
// aborts some of its own transactions.
func (s *suite) transactions(p *peers.Peer, c peers.Client) error {
	input, output := p.Name+"-input", p.Name+"-output"
	for _, topic := range []string{input, output} {
		if _, err := s.newTopic(topic); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	want, err := s.writeTransactions(ctx, input)
	if err != nil {
		return fmt.Errorf("write the input: %w", err)
	}
	if err := c.(peers.Transformer).Transform("transform-"+p.Name, input, output, transactionRecords, waitTimeout); err != nil {
		return fmt.Errorf("transform: %w", err)
	}
	got, err := s.readCommitted(ctx, output)
	if err != nil {
		return fmt.Errorf("read the output: %w", err)
	}
	for partition := range want {
		if !slices.Equal(got[partition], want[partition]) {
			return fmt.Errorf("partition %d has %v, not %v", partition, got[partition], want[partition])
		}
	}
	return nil
}

// writeTransactions writes transactions of three records, of which every other is aborted,
// and returns the committed values by partition.
func (s *suite) writeTransactions(ctx context.Context, topic string) (committed [3][]string, err error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.TransactionalID("input-"+topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return committed, err
	}
	defer client.Close()
	for n := range 2 * transactionRecords / len(committed) {
		commit := n%2 == 1
		if err := client.BeginTransaction(); err != nil {
			return committed, err
		}
		for partition := range committed {
			value := fmt.Sprint("record-", n)
			if err := client.ProduceSync(ctx, &kgo.Record{Topic: topic, Partition: int32(partition), Value: []byte(value)}).FirstErr(); err != nil {
				return committed, err
			}
			if commit {
				committed[partition] = append(committed[partition], value)
			}
		}
		if err := client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
			return committed, err
		}
	}
	return committed, nil
}

// readCommitted reads the committed values of a topic by partition, up to its last stable
// offsets.
func (s *suite) readCommitted(ctx context.Context, topic string) (values [3][]string, err error) {
	ends, err := s.admin.ListCommittedOffsets(ctx, topic)
	if err != nil {
		return values, err
	}
	left := map[int32]int64{}
	ends.Each(func(o kadm.ListedOffset) {
		if o.Offset > 0 {
			left[o.Partition] = o.Offset
		}
	})
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return values, err
	}
	defer client.Close()
	for len(left) > 0 {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return values, err
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if !r.Attrs.IsControl() {
				values[r.Partition] = append(values[r.Partition], string(r.Value))
			}
			if r.Offset+1 >= left[r.Partition] { // the last is a marker
				delete(left, r.Partition)
			}
		})
	}
	return values, nil
}

// openTransaction begins the transactional id and the topic of a transaction that is left open.
const openTransaction = "open-"

// openTransaction leaves a transaction open until the client is closed.
func (s *suite) openTransaction(name string) (*kgo.Client, error) {
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	name = openTransaction + name
	client, err := kgo.NewClient(kgo.SeedBrokers(s.addr), kgo.TransactionalID(name), kgo.DefaultProduceTopic(name),
		kgo.AllowAutoTopicCreation(), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.TransactionTimeout(15*time.Minute))
	if err != nil {
		return nil, err
	}
	if err = client.BeginTransaction(); err == nil {
		err = client.ProduceSync(ctx, kgo.StringRecord("x")).FirstErr()
	}
	if err != nil {
		client.Close()
		return nil, fmt.Errorf("open a transaction: %w", err)
	}
	return client, nil
}
