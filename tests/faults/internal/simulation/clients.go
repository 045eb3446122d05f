package simulation

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// producer sends one batch after the other, each until it is acknowledged.
type producer struct {
	host
	cluster    *Cluster
	number     int
	idempotent bool
	acks       int16
	sequences  [partitions]int32
	leaders    [partitions]int32 // as far as it knows; 0 if it does not
	topics     int               // Cluster.topics when it began to count sequences
	stopping   bool
	sending    *batch // nil between two
}

// batch is what a producer sends.
type batch struct {
	producer  *producer
	partition int32
	bytes     []byte
	count     int32
	sequence  int32
	crc       uint32
	attempts  int
	topics    int // Cluster.topics when it was made
}

const (
	produceTimeout = 2 * time.Second
	maxAttempts    = 20 // of a batch that is not idempotent
)

func newProducer(c *Cluster, index, number int) *producer {
	p := &producer{host: host{world: c.world, index: index, life: 1, up: true}, cluster: c, number: number, idempotent: number > 0, acks: -1}
	if number == 0 && c.world.chance(2) {
		p.acks = 1
	}
	return p
}

func (p *producer) start() { p.after(p.world.between(0, 50*time.Millisecond), p.produce) }

func (p *producer) produce() {
	w := p.world
	if p.topics != p.cluster.topics {
		p.topics, p.sequences = p.cluster.topics, [partitions]int32{}
	}
	if p.stopping {
		return
	}
	b := &batch{producer: p, partition: w.rand.Int32N(partitions), count: 1 + w.rand.Int32N(3), topics: p.topics}
	opts := protocol.BatchOptions{LeaderEpoch: -1}
	if p.idempotent {
		b.sequence = p.sequences[b.partition]
		p.sequences[b.partition] += b.count
		opts.Producer = &protocol.Producer{ID: p.id(), BaseSequence: b.sequence}
	}
	records := make([]protocol.Record, b.count)
	for i := range records {
		value := make([]byte, 8, 8+60)
		binary.BigEndian.PutUint64(value, w.count<<8+uint64(i))
		records[i] = protocol.Record{Offset: int64(i), Timestamp: epoch.UnixMilli(), Value: value[:8+w.rand.IntN(60)]}
	}
	for ; ; records[0].Value = append(records[0].Value, 0) {
		var err error
		if b.bytes, err = protocol.AppendBatch(nil, opts, records...); err != nil {
			w.fail("%v", err)
		}
		if p.cluster.checker.register(b) {
			break
		}
	}
	p.sending = b
	p.send(b)
}

func (p *producer) id() int64 { return int64(p.topics*producers + p.number) }

func (p *producer) send(b *batch) {
	b.attempts++
	leader := p.leaders[b.partition]
	if leader == 0 {
		leader = p.cluster.findLeader(&p.host, b.partition)
		p.leaders[b.partition] = leader
	}
	if leader <= 0 {
		p.retry(b)
		return
	}
	to := p.cluster.broker(leader)
	type response struct {
		offset int64
		err    error
	}
	call(p.cluster.network, &p.host, &to.host, produceTimeout+time.Second, func(reply func(response)) {
		to.produce(b, func(offset int64, err error) { reply(response{offset, err}) })
	}, func(a response, err error) {
		if err = errors.Join(err, a.err); err != nil {
			p.world.logf("producer %d: batch %x to %d, attempt %d: %v", p.number, b.crc, leader, b.attempts, err)
			p.retry(b)
			return
		}
		p.sending = nil
		p.after(p.world.between(0, 100*time.Millisecond), p.produce)
	})
}

func (p *producer) retry(b *batch) {
	if (!p.idempotent && b.attempts >= maxAttempts) || b.topics != p.cluster.topics {
		p.sending = nil
		p.after(0, p.produce)
		return
	}
	p.leaders[b.partition] = 0
	p.after(p.world.between(10*time.Millisecond, 100*time.Millisecond), func() { p.send(b) })
}

// findLeader asks a broker that the client reaches.
func (c *Cluster) findLeader(client *host, partition int32) int32 {
	b := c.brokers[c.world.rand.IntN(len(c.brokers))]
	if !b.up || !b.serving || b.paused || !c.network.connected(client, &b.host) {
		return -1
	}
	if p := b.image().Partition(protocol.TopicPartition{Topic: topicName, Partition: partition}); p != nil {
		return p.Leader
	}
	return -1
}

// produce is the handler of Produce requests.
func (b *broker) produce(batch *batch, done func(offset int64, err error)) {
	if !b.serving {
		done(-1, errNoResponse)
		return
	}
	if b.cluster.gray.has(b, metadata.CauseStalledDisk) {
		return // the producer's request times out
	}
	p := b.replicas.Get(topicName, batch.partition)
	if p == nil {
		done(-1, protocol.ErrUnknownTopicOrPartition)
		return
	}
	info, err := p.Append(slices.Clone(batch.bytes), batch.producer.acks, log.AppendOptions{LeaderEpoch: -1, RequestVersion: 9})
	if err != nil {
		b.cluster.checker.checkRejection(b, p, batch, err)
		done(-1, err)
		return
	}
	over := false
	finish := func(err error) {
		if over {
			return
		}
		over = true
		if err == nil && batch.producer.acks == -1 {
			b.cluster.checker.acknowledge(b, p, batch, &info)
		}
		done(info.FirstOffset, err)
	}
	ack := replication.Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1}
	ack.Replicated = batch.producer.acks == -1 || !p.AcknowledgeUnreplicated(ack)
	p.When(ack, finish)
	b.after(produceTimeout, func() { finish(protocol.ErrRequestTimedOut) })
}

// consumer reads a partition from its beginning, over and over.
type consumer struct {
	host
	cluster   *Cluster
	partition int32
	offset    int64
	topics    int               // Cluster.topics when it began to read
	done      [partitions]int64 // the furthest offset
}

func newConsumer(c *Cluster, index int) *consumer {
	return &consumer{host: host{world: c.world, index: index, life: 1, up: true}, cluster: c}
}

func (c *consumer) start() { c.after(c.world.between(0, time.Second), c.consume) }

// consume reads from the leader, or from any replica (KIP-392).
func (c *consumer) consume() {
	w := c.world
	if c.topics != c.cluster.topics {
		c.topics, c.offset, c.done = c.cluster.topics, 0, [partitions]int64{}
	}
	next := func(pause time.Duration) { c.after(w.between(pause/2, pause), c.consume) }
	from := c.cluster.findLeader(&c.host, c.partition)
	if w.chance(3) {
		from = 1 + w.rand.Int32N(int32(len(c.cluster.brokers)))
	}
	if from <= 0 {
		next(200 * time.Millisecond)
		return
	}
	to := c.cluster.broker(from)
	type response struct {
		records []byte
		next    int64
		err     error
	}
	offset := c.offset
	call(c.cluster.network, &c.host, &to.host, 2*time.Second, func(reply func(response)) {
		records, next, err := to.consume(c.partition, offset)
		reply(response{records: records, next: next, err: err})
	}, func(a response, err error) {
		var outside *log.OffsetOutOfRangeError
		if errors.As(a.err, &outside) && c.topics == c.cluster.topics {
			c.offset = max(c.offset, outside.LogStart) // records were deleted
		}
		if err = errors.Join(err, a.err); err != nil {
			next(200 * time.Millisecond)
			return
		}
		if c.topics != c.cluster.topics {
			next(0)
			return
		}
		c.offset = a.next
		c.done[c.partition] = max(c.done[c.partition], c.offset)
		if len(a.records) == 0 && w.chance(3) {
			c.partition, c.offset = w.rand.Int32N(partitions), 0
			if w.chance(2) {
				c.offset = c.done[c.partition]
			}
		}
		next(200 * time.Millisecond)
	})
}

// consume is the handler of consumers' Fetch requests.
func (b *broker) consume(partition int32, offset int64) (records []byte, next int64, err error) {
	if !b.serving {
		return nil, 0, errNoResponse
	}
	p := b.replicas.Get(topicName, partition)
	if p == nil {
		return nil, 0, protocol.ErrUnknownTopicOrPartition
	}
	l, _, err := p.Replica(-1)
	if err != nil {
		return nil, 0, err
	}
	data, err := b.cluster.readForClient(l, offset)
	if k := b.cluster.checker; errors.Is(err, protocol.ErrOffsetOutOfRange) && p.TopicID == k.topic &&
		offset >= k.histories[partition].deletable && offset <= l.LogEndOffset() {
		k.fail("broker %d says that offset %d of partition %d is deleted", b.id, offset, partition)
	}
	if err != nil {
		return nil, 0, err
	}
	defer data.Region.Release()
	if data.Region.Size() > 0 {
		records, err = data.Region.AppendOpened(nil)
		b.cluster.checker.read(b, p, offset, records)
	}
	return records, data.NextOffset, err
}
