package roundtrips

import (
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The coordinators of a producer are on different brokers, which is the slower case.
const (
	transactionCoordinator = 1
	groupCoordinator       = 2
)

// producer makes transactions with one record for each partition of its topic.
type producer struct {
	*cluster
	isOlder     bool // it uses the protocol before KIP-890, like librdkafka
	isPipelined bool // each partition has a Produce request of its own

	brokers     map[int32]*client
	topic       *metadata.Topic
	name, group string
	id          int64
	epoch       int16
	sequence    int32
	lastOffset  int64 // of its last record, which is the same in all partitions
}

func (c *cluster) newProducer(topic *metadata.Topic) *producer {
	p := &producer{cluster: c, brokers: c.dialAll(), topic: topic, name: c.nameAt(transactionCoordinator), group: c.nameAt(groupCoordinator)}
	p.initialize()
	return p
}

func initializationOf(transactionalID *string) *kmsg.InitProducerIDRequest {
	return &kmsg.InitProducerIDRequest{Version: 5, TransactionalID: transactionalID, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}
}

func (p *producer) initialize() {
	resp := p.brokers[transactionCoordinator].call(initializationOf(&p.name)).(*kmsg.InitProducerIDResponse)
	p.id, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, 0
}

func (p *producer) version(older, newer int16) int16 {
	if p.isOlder {
		return older
	}
	return newer
}

// write sends the records to all leaders at once, and waits for the responses.
func (p *producer) write() {
	if p.isOlder {
		p.addPartitions()
	}
	p.sendRecords()
	p.awaitRecords()
}

func (p *producer) sendRecords() {
	options := protocol.BatchOptions{Transactional: true, Producer: &protocol.Producer{ID: p.id, Epoch: p.epoch, BaseSequence: p.sequence}}
	batch, err := protocol.AppendBatch(nil, options, protocol.Record{Value: []byte("v"), Timestamp: time.Now().UnixMilli()})
	if err != nil {
		p.t.Fatal(err)
	}
	p.sequence++
	byLeader := map[int32][]kmsg.ProduceRequestTopicPartition{}
	for i := range int32(len(p.topic.Partitions)) {
		leader := p.topic.Partition(i).Leader
		byLeader[leader] = append(byLeader[leader], kmsg.ProduceRequestTopicPartition{Partition: i, Records: batch})
	}
	for leader, all := range byLeader {
		size := len(all)
		if p.isPipelined {
			size = 1
		}
		for partitions := range slices.Chunk(all, size) {
			p.brokers[leader].send(&kmsg.ProduceRequest{Version: p.version(10, 12), TransactionID: &p.name, Acks: -1, TimeoutMillis: 30_000,
				Topics: []kmsg.ProduceRequestTopic{{Topic: p.topic.Name, Partitions: partitions}}})
		}
	}
}

func (p *producer) awaitRecords() {
	for _, broker := range p.brokers {
		if resp, ok := broker.await().(*kmsg.ProduceResponse); ok {
			p.lastOffset = resp.Topics[0].Partitions[0].BaseOffset
		}
	}
}

func (p *producer) addPartitions() {
	topic := kmsg.AddPartitionsToTxnRequestTopic{Topic: p.topic.Name}
	for i := range p.topic.Partitions {
		topic.Partitions = append(topic.Partitions, int32(i))
	}
	p.brokers[transactionCoordinator].call(&kmsg.AddPartitionsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{topic}})
}

func (p *producer) sendOffset() {
	if p.isOlder {
		p.brokers[transactionCoordinator].call(&kmsg.AddOffsetsToTxnRequest{TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Group: p.group})
	}
	p.brokers[groupCoordinator].call(&kmsg.TxnOffsetCommitRequest{Version: p.version(3, 5), TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch,
		Group: p.group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: p.topic.Name, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: p.lastOffset}}}}})
}

func (p *producer) commit() {
	req := &kmsg.EndTxnRequest{Version: p.version(1, 5), TransactionalID: p.name, ProducerID: p.id, ProducerEpoch: p.epoch, Commit: true}
	resp := p.brokers[transactionCoordinator].call(req).(*kmsg.EndTxnResponse)
	if !p.isOlder {
		p.id, p.epoch, p.sequence = resp.ProducerID, resp.ProducerEpoch, 0
	}
}

// awaitVisible returns when a consumer with read_committed has read the last record of each partition.
func (p *producer) awaitVisible() {
	for i := range int32(len(p.topic.Partitions)) {
		req := fixture.FetchOf(p.topic.Name, p.lastOffset, 1<<20)
		req.IsolationLevel, req.MaxWaitMillis, req.Topics[0].Partitions[0].Partition = 1, 10_000, i
		resp := p.brokers[p.topic.Partition(i).Leader].call(req).(*kmsg.FetchResponse)
		if got := resp.Topics[0].Partitions[0]; len(got.RecordBatches) == 0 || len(got.AbortedTransactions) > 0 {
			p.t.Fatalf("partition %d has no committed record at offset %d", i, p.lastOffset)
		}
	}
}
