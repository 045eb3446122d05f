package ledger

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	acksTopic   = "acks"
	largestSize = 1_000_000
)

// acksOfPartitions has the way in which each partition of the topic is written.
var acksOfPartitions = [partitionCount]kgo.Acks{kgo.NoAck(), kgo.LeaderAck(), kgo.AllISRAcks()}

// Acks are records of 16 bytes to 1 MB, with acks=0, acks=1 and acks=all, which a group reads and commits at once. What must hold,
// also if all nodes lose their power:
//
//   - a record that the group has read stays at its offset, unchanged
//   - so does one that was acknowledged with acks=all, or with acks=1 by the only broker
//   - the group skips no offset
type Acks struct {
	c      *cluster.Cluster
	rate   int // requests per second and partition, at most
	random *rand.Rand

	stopProducing, stopReading context.CancelFunc
	producers, member          sync.WaitGroup
	lastID                     atomic.Uint64

	mu         sync.Mutex
	partitions [partitionCount]acksPartition
	bytesRead  int64
}

type acksPartition struct {
	promised map[int64]uint64 // the id of the record at each offset that was read or acknowledged
	end      int64            // behind the last of these offsets
	checked  int64            // Check has compared the offsets below
	group    int64            // the group has read the offsets below
	newest   time.Time        // when the group last got a new record
}

// NewAcks returns a ledger for records with each value of acks.
func NewAcks(c *cluster.Cluster, rate int, random *rand.Rand) *Acks {
	l := &Acks{c: c, rate: rate, random: random}
	for i := range l.partitions {
		l.partitions[i].promised = map[int64]uint64{}
	}
	return l
}

// valueOf returns the value of a record. Each eight bytes depend on the id and on their position, so a misplaced sector shows.
func valueOf(id uint64) []byte {
	sizes := uint64(500)
	switch {
	case id%100 == 0:
		sizes = largestSize
	case id%10 == 0:
		sizes = 100_000
	}
	size := max(16, id*2654435761%sizes)
	value := make([]byte, 0, size+8)
	for word := id; uint64(len(value)) < size; word += 1 << 40 {
		value = binary.BigEndian.AppendUint64(value, word)
	}
	return value
}

// Start implements [Ledger].
func (l *Acks) Start() error {
	if err := l.c.CreateTopic(acksTopic, partitionCount, map[string]*string{"segment.bytes": new("4194304")}); err != nil {
		return err
	}
	var producing, reading context.Context
	producing, l.stopProducing = context.WithCancel(l.c.Context())
	reading, l.stopReading = context.WithCancel(l.c.Context())
	for partition, acks := range acksOfPartitions {
		client, err := kgo.NewClient(l.c.ClientOptions(fmt.Sprint("producer-", acksTopic, "-", partition), kgo.RequiredAcks(acks),
			kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5), kgo.ProducerLinger(0), kgo.MaxBufferedRecords(20),
			kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(largestSize+1000))...)
		if err != nil {
			return err
		}
		own := rand.New(rand.NewSource(l.random.Int63()))
		l.producers.Go(func() { l.produce(producing, client, int32(partition), own) })
	}
	client, err := kgo.NewClient(l.c.ClientOptions("member-"+acksTopic, kgo.ConsumerGroup(acksTopic), kgo.ConsumeTopics(acksTopic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit())...)
	if err != nil {
		return err
	}
	l.member.Go(func() { l.consume(reading, client) })
	return nil
}

func (l *Acks) produce(ctx context.Context, client *kgo.Client, partition int32, random *rand.Rand) {
	defer client.Close()
	acks := acksOfPartitions[partition]
	// With acks=1, another replica can become the leader without the record, however well the first has synced it.
	isPromise := acks == kgo.AllISRAcks() || (acks == kgo.LeaderAck() && len(l.c.Nodes()) == 1)
	for ctx.Err() == nil {
		client.Produce(ctx, &kgo.Record{Topic: acksTopic, Partition: partition, Value: valueOf(l.lastID.Add(1))}, func(r *kgo.Record, err error) {
			if err == nil && isPromise {
				l.mu.Lock()
				defer l.mu.Unlock()
				l.promise(r)
			}
		})
		time.Sleep(time.Duration(random.Int63n(int64(2 * time.Second / time.Duration(l.rate)))))
	}
}

// consume commits without leader epochs, as many clients do.
func (l *Acks) consume(ctx context.Context, client *kgo.Client) {
	defer client.Close()
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		for _, r := range records {
			l.groupRead(r)
			r.LeaderEpoch = -1
		}
		client.CommitRecords(ctx, records...) // after a failure, the group reads the records again
	}
}

func (l *Acks) groupRead(r *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.promise(r)
	p := &l.partitions[r.Partition]
	if r.Offset > p.group {
		l.c.Fail(fmt.Errorf("%s-%d: the group went from offset %d to %d", acksTopic, r.Partition, p.group, r.Offset))
	}
	if r.Offset >= p.group {
		p.group, p.newest = r.Offset+1, time.Now()
		l.bytesRead += int64(len(r.Value))
	}
}

// promise notes that the cluster has shown a record at an offset, and compares that with what it has shown before. The caller holds mu.
func (l *Acks) promise(r *kgo.Record) {
	if len(r.Value) < 8 || !bytes.Equal(r.Value, valueOf(binary.BigEndian.Uint64(r.Value))) {
		l.c.Fail(fmt.Errorf("%s-%d: offset %d has a record that was never sent: %.40q", acksTopic, r.Partition, r.Offset, r.Value))
		return
	}
	p, id := &l.partitions[r.Partition], binary.BigEndian.Uint64(r.Value)
	if earlier, ok := p.promised[r.Offset]; ok && earlier != id {
		l.c.Fail(fmt.Errorf("%s-%d: offset %d had record %d, which was read or acknowledged, and now has record %d",
			acksTopic, r.Partition, r.Offset, earlier, id))
	}
	p.promised[r.Offset], p.end = id, max(p.end, r.Offset+1)
}

// Silent implements [Ledger].
func (l *Acks) Silent(since time.Time) (silent string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, p := range l.partitions {
		if !p.newest.After(since) {
			silent += fmt.Sprint(acksTopic, "-", i, " ")
		}
	}
	return silent
}

// Check implements [Ledger]: a new consumer finds what was promised since the last check.
func (l *Acks) Check() error {
	l.mu.Lock()
	wanted := l.partitions
	l.mu.Unlock()
	starts := map[int32]kgo.Offset{}
	for i, p := range wanted {
		starts[int32(i)] = kgo.NewOffset().At(p.checked)
	}
	return readTopics(l.c, nil, func(r *kgo.Record) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		p := &l.partitions[r.Partition]
		if r.Offset != p.checked {
			return fmt.Errorf("%s-%d: a consumer gets offset %d instead of %d", acksTopic, r.Partition, r.Offset, p.checked)
		}
		l.promise(r)
		p.checked++
		return l.c.Err()
	}, func() (left string) {
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, p := range l.partitions {
			if p.checked < wanted[i].end {
				left += fmt.Sprintf("%s-%d from offset %d to %d; ", acksTopic, i, p.checked, wanted[i].end)
			}
		}
		return left
	}, kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{acksTopic: starts}))
}

// Finish implements [Ledger].
func (l *Acks) Finish() error {
	l.stopProducing()
	l.producers.Wait()
	err := l.c.WaitFor("the group "+acksTopic, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for i, p := range l.partitions {
			if p.group < p.end {
				return fmt.Errorf("it is at offset %d of %d in partition %d", p.group, p.end, i)
			}
		}
		return nil
	})
	l.stopReading()
	l.member.Wait()
	return errors.Join(err, l.Check())
}

// ReadAgain implements [Ledger].
func (l *Acks) ReadAgain() error {
	for i := range l.partitions {
		l.partitions[i].checked = 0
	}
	return l.Check()
}

// Topics implements [Ledger].
func (l *Acks) Topics() map[string]int { return map[string]int{acksTopic: partitionCount} }

func (l *Acks) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := &l.partitions
	return fmt.Sprintf("a group has read %d records of acks=0, %d of acks=1 and %d of acks=all, with %d MB", p[0].group, p[1].group, p[2].group, l.bytesRead/1e6)
}
