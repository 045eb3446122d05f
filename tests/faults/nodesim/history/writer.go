//go:build nodesim

package history

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// writer is a producer with acks=all. It ends with a record for each partition that is sent after goesOn has become false.
type writer struct {
	goesOn          func() bool // nil means: while there are faults
	isTransactional bool        // it then aborts a part of its transactions
	prepare         func(*write)
	options         []kgo.Opt

	topic   *topic
	pending int
	isDone  bool
}

func (t *topic) startWriter(wr writer) *writer {
	wr.topic = t
	if wr.goesOn == nil {
		wr.goesOn = t.world.hasFaults
	}
	t.world.startClient("writer-of-"+t.name, func(p *process) {
		if wr.isTransactional {
			wr.transact(p)
		} else {
			wr.produce(p)
		}
		wr.isDone = true
	})
	return &wr
}

func (wr *writer) checkDone() error {
	if !wr.isDone {
		return fmt.Errorf("the writer of %s has not finished, and waits for %d records", wr.topic.name, wr.pending)
	}
	return nil
}

// forgetsBatches is the option for a topic whose disks lose recent batches to compaction or tiering. A replica that loads such a log
// knows only a producer's last batch, as in Apache Kafka. It rejects the retry of an earlier one, and franz-go then writes it anew.
func (t *topic) forgetsBatches() kgo.Opt {
	return kgo.ProducerOnDataLossDetected(func(string, int32) {
		t.world.count("rejected retries of forgotten batches")
		t.maxCopies++
		t.isOrdered = false
	})
}

// nextWrites returns a few writes, or the last ones.
func (wr *writer) nextWrites() (writes []*write, areLast bool) {
	t := wr.topic
	areLast = !wr.goesOn()
	count, first := oneOf[int32](1, 1, 2, 5), rand.N(t.world.Partitions)
	if areLast {
		count = t.world.Partitions
	}
	for i := range count {
		next := t.newWrite((first + i) % t.world.Partitions)
		if wr.prepare != nil {
			wr.prepare(next)
		}
		writes = append(writes, next)
	}
	return writes, areLast
}

func (wr *writer) produce(p *process) {
	t := wr.topic
	c := t.site.newClient(p, wr.options...)
	defer c.Close()
	for {
		think()
		writes, areLast := wr.nextWrites()
		failures := 0
		for _, each := range writes {
			wr.pending++
			c.Produce(context.Background(), t.recordOf(each), func(r *kgo.Record, err error) {
				wr.pending--
				switch {
				case err == nil:
					t.acknowledge(positionOf(r), each)
				// franz-go gives up only on a topic that a broker with old metadata does not know, but it reports its last error.
				case isUnknownTopic(err), errors.Is(err, kerr.LeaderNotAvailable):
					failures++
				default:
					t.world.fail("write %d to %s fails: %v", each.id, t.name, err)
				}
			})
		}
		if areLast {
			t.world.must(c.Flush(context.Background()))
			if failures == 0 {
				return
			}
		}
	}
}

func isUnknownTopic(err error) bool {
	return errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)
}

// transact takes a new client after each error.
func (wr *writer) transact(p *process) {
	t := wr.topic
	for isDone := false; !isDone; {
		c := t.site.newClient(p, kgo.TransactionalID(p.name))
		end := func(ctx context.Context, commit kgo.TransactionEndTry) (bool, error) {
			return bool(commit), c.EndTransaction(ctx, commit)
		}
		for err := error(nil); err == nil && !isDone; {
			think()
			writes, areLast := wr.nextWrites()
			var isCommitted bool
			isCommitted, err = t.writeTransaction(p, c, writes, c.BeginTransaction, end)
			isDone = areLast && isCommitted
		}
		c.Close()
	}
}

// writeTransaction writes records in a transaction. It aborts after an error, and by chance while there are faults.
func (t *topic) writeTransaction(p *process, c *kgo.Client, writes []*write, begin func() error,
	end func(context.Context, kgo.TransactionEndTry) (bool, error)) (isCommitted bool, err error) {
	w, txn := t.world, &transaction{writes: writes}
	var records []*kgo.Record
	for _, each := range writes {
		each.transaction = txn
		records = append(records, t.recordOf(each))
	}
	if err := begin(); err != nil {
		w.note("%s cannot begin: %v", p.name, err)
		return false, err
	}
	failure := c.ProduceSync(context.Background(), records...).FirstErr()
	if oneIn(4) {
		think()
	}
	txn.mayCommit = failure == nil && !(w.hasFaults() && oneIn(4))
	isCommitted, err = end(context.Background(), kgo.TransactionEndTry(txn.mayCommit))
	err = errors.Join(failure, err)
	w.note("%s: %d writes from %d at %v, to commit: %v, committed: %v, %v",
		p.name, len(writes), writes[0].id, positionOf(records[0]), txn.mayCommit, isCommitted, err)
	if err != nil || !isCommitted {
		return false, err
	}
	w.count("committed transactions")
	for i, r := range records {
		t.acknowledge(positionOf(r), writes[i])
	}
	return true, nil
}
