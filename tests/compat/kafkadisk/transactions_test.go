//go:build long

package kafkadisk

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

const openTopic = "open"

// openTransactions kills a broker of Apache Kafka that has transactions open, and has a Barnabas on the same port
// go on with its directory: their producers end them as if nothing had happened.
func (r *runner) openTransactions(ctx context.Context, kind peers.Kind) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	from, to := filepath.Join(r.dir, "open-"+string(kind)), filepath.Join(r.dir, "open-into-barnabas-"+string(kind))
	apache, err := r.cache.StartBroker(kind, peers.BrokerOptions{Dir: from})
	if err != nil {
		return err
	}
	defer apache.Close()
	producers := map[string]*kgo.Client{}
	for _, id := range []string{"finished", "aborted", "replaced", "before"} {
		client, err := kgo.NewClient(kgo.SeedBrokers(apache.Addr), kgo.TransactionalID(id), kgo.DefaultProduceTopic(openTopic), kgo.AllowAutoTopicCreation(),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			return err
		}
		defer client.Close()
		producers[id] = client
	}
	for _, step := range []struct {
		id, value string
		end       bool
		commit    bool
	}{{"before", "committed before", true, true}, {"before", "aborted before", true, false},
		{"finished", "finished", false, false}, {"aborted", "aborted", false, false},
		{"replaced", "replaced", false, false}, {"before", "committed behind", true, true}} {
		client := producers[step.id]
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := client.ProduceSync(ctx, kgo.StringRecord(step.value)).FirstErr(); err != nil {
			return fmt.Errorf("produce %q: %w", step.value, err)
		}
		if step.end {
			if err := client.EndTransaction(ctx, kgo.TransactionEndTry(step.commit)); err != nil {
				return fmt.Errorf("end %q: %w", step.value, err)
			}
		}
	}
	if err := commitInTransaction(ctx, producers["finished"], "finished", kind.IsApache4()); err != nil {
		return fmt.Errorf("commit an offset in a transaction: %w", err)
	}
	apache.Kill()
	if err := copyData(from, to); err != nil {
		return err
	}
	port := apache.Options.Port
	apache.Close()
	ours, err := r.cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: to, Port: port, Import: true})
	if err != nil {
		return err
	}
	defer ours.Close()

	admin, done, err := dial(ours.Addr)
	if err != nil {
		return err
	}
	defer done()
	if err := expectCommitted(ctx, admin, ours.Addr, -1, "committed before"); err != nil {
		return fmt.Errorf("with the transactions open: %w", err)
	}
	if err := producers["finished"].EndTransaction(ctx, kgo.TryCommit); err != nil {
		return fmt.Errorf("commit the transaction: %w", err)
	}
	if err := producers["aborted"].EndTransaction(ctx, kgo.TryAbort); err != nil {
		return fmt.Errorf("abort the transaction: %w", err)
	}
	successor, err := kgo.NewClient(kgo.SeedBrokers(ours.Addr), kgo.TransactionalID("replaced"),
		kgo.DefaultProduceTopic(openTopic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	defer successor.Close()
	for _, client := range []*kgo.Client{successor, producers["finished"]} { // both go on
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := client.ProduceSync(ctx, kgo.StringRecord("after")).FirstErr(); err != nil {
			return fmt.Errorf("produce after that: %w", err)
		}
		if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
			return fmt.Errorf("commit after that: %w", err)
		}
	}
	return expectCommitted(ctx, admin, ours.Addr, 7, "committed before", "finished", "committed behind", "after", "after")
}

// commitInTransaction commits offset 7 of a group in the transaction that the client has open.
func commitInTransaction(ctx context.Context, client *kgo.Client, id string, addsItself bool) error {
	producerID, epoch, err := client.ProducerID(ctx)
	if err != nil {
		return err
	}
	if !addsItself { // since KIP-890 the next request does
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = id, producerID, epoch, "open"
		added, err := add.RequestWith(ctx, client)
		if err != nil || added.ErrorCode != 0 {
			return fmt.Errorf("AddOffsetsToTxn: %w, %v", err, added)
		}
	}
	commit := kmsg.NewPtrTxnOffsetCommitRequest()
	commit.TransactionalID, commit.ProducerID, commit.ProducerEpoch, commit.Group, commit.Generation = id, producerID, epoch, "open", -1
	partition := kmsg.NewTxnOffsetCommitRequestTopicPartition()
	partition.Offset = 7
	topics, err := kadm.NewClient(client).ListTopics(ctx, openTopic) // since 4.4 the request names topics by id
	if err != nil {
		return err
	}
	commit.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: openTopic, TopicID: topics[openTopic].ID,
		Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{partition}}}
	committed, err := commit.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	if code := protocol.ErrorCode(committed.Topics[0].Partitions[0].ErrorCode); code != protocol.None {
		return code
	}
	return nil
}

// expectCommitted compares the offset of the group, and what a reader of committed records sees.
func expectCommitted(ctx context.Context, admin *kadm.Client, addr string, offset int64, want ...string) error {
	ends, err := admin.ListCommittedOffsets(ctx, openTopic)
	if err != nil {
		return err
	}
	end, _ := ends.Lookup(openTopic, 0)
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ConsumeTopics(openTopic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer client.Close()
	var got []string
	for next := int64(0); next < end.Offset; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("read up to offset %d, with %q so far: %w", end.Offset, got, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			next = r.Offset + 1
			if !r.Attrs.IsControl() {
				got = append(got, string(r.Value))
			}
		})
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%q can be read, not %q", got, want)
	}
	offsets, err := admin.FetchOffsets(ctx, "open")
	if err != nil && offset >= 0 {
		return err
	}
	at := int64(-1)
	if o, ok := offsets.Lookup(openTopic, 0); ok {
		at = o.At
	}
	if at != offset {
		return fmt.Errorf("the group is at offset %d, not %d", at, offset)
	}
	return nil
}
