//go:build peers

package conformance

import (
	"context"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// transactionScripts are about transactional producers. Where a response depends on whether the
// markers of the transaction before are written, the scripts wait for that.
var transactionScripts = []script{
	{"transactions: a producer that keeps its epoch", 26, 0, 4, func(t *T) {
		topic, _ := t.topic("t", 2)
		p := t.transactional("tx")
		t.do(p.end(true))
		t.do(p.end(false))
		for round, commit := range []bool{true, false} {
			t.do(at(10, p.produce(topic, 0, "not added")))
			t.do(at(3, p.add(topic, 0, 1)))
			t.do(at(3, p.add(topic, 0, 1)))
			t.do(at(10, p.produce(topic, 0, "x", "y")))
			t.do(at(7, committedOffset(topic)))
			t.do(at(0, p.describe()))
			t.do(p.end(commit))
			t.completed(p)
			t.do(p.end(commit))
			t.do(p.end(!commit))
			t.do(at(7, committedOffset(topic)))
			t.do(at(11, p.committed(topic, int64(round))))
		}
		id := p.id
		p.id.Epoch++
		t.do(p.end(true))
		t.do(at(3, p.add(topic, 0)))
		p.id.Epoch -= 2
		t.do(p.end(true))
		p.id = id
		p.id.ID++
		t.do(p.end(true))
		t.do(at(3, p.add(topic, 0)))
		p.id, p.name = id, t.name("unknown")
		t.do(p.end(true))
		t.do(at(3, p.add(topic, 0)))
	}},
	{"transactions: a producer that gets a new epoch with every end", 26, 5, 5, func(t *T) {
		topic, _ := t.topic("t", 2)
		p := t.transactional("tx")
		for _, commit := range []bool{true, false, true} {
			t.do(at(12, p.produce(topic, 0, "x", "y")))
			t.do(at(12, p.produce(topic, 1, "z")))
			t.do(at(0, p.describe()))
			t.do(p.end(commit))
			t.completed(p)
			t.do(p.end(commit))
			t.do(p.end(!commit))
			p.id.Epoch++
			clear(p.sequences)
		}
		t.do(p.end(true))
		t.do(p.end(false))
		t.completed(p)
		t.do(at(11, p.committed(topic, 0)))
	}},
	{"transactions: one producer after another", 22, 3, 0, func(t *T) {
		topic, _ := t.topic("t", 1)
		first := t.transactional("tx")
		t.quiet(func() { t.do(at(3, first.add(topic, 0))) })
		t.do(at(10, first.produce(topic, 0, "x")))
		fresh := func(id int64, epoch int16) *kmsg.InitProducerIDRequest {
			req := first.init()
			req.ProducerID, req.ProducerEpoch = id, epoch
			return req
		}
		t.quiet(func() { // Barnabas holds this request until the markers are written; at Apache Kafka the client repeats it
			if t.do(fresh(-1, -1)).int("ErrorCode") == int64(protocol.ErrConcurrentTransactions) {
				t.completed(first)
				t.do(fresh(-1, -1))
			}
		})
		t.do(at(7, committedOffset(topic)))
		t.do(fresh(-1, -1))
		t.do(fresh(first.id.ID, first.id.Epoch))
		t.do(fresh(first.id.ID+1000, 0))
		t.do(fresh(-1, 0))
		t.do(at(10, first.produce(topic, 0, "y")))
		t.do(at(3, first.add(topic, 0)))
		t.do(at(1, first.add(topic, 0)))
		t.do(at(3, first.end(false)))
		t.do(at(1, first.end(false)))
		t.do(at(3, first.addOffsets("g")))
		for _, timeout := range []int32{0, -1, 900_000, 900_001} {
			req := fresh(-1, -1)
			req.TransactionTimeoutMillis = timeout
			t.do(req)
		}
	}},
	{"transactions: partitions that cannot be added", 24, 0, 3, func(t *T) {
		topic, _ := t.topic("t", 1)
		p := t.transactional("tx")
		t.do(p.add(topic, 0, 1))
		t.do(p.add(t.name("none"), 0))
		t.do(p.add("__consumer_offsets", 0))
		t.do(p.add(topic))
		t.do(p.add(topic, 0))
		p.name = ""
		t.do(p.add(topic, 0))
	}},
	{"transactions: offsets", 28, 0, 5, func(t *T) {
		t.offsetsTopic()
		topic, _ := t.topic("t", 1)
		p := t.transactional("tx")
		commit := func(topic string, offset int64, change func(*kmsg.TxnOffsetCommitRequest)) {
			req := p.commitOffset(t.name("g"), topic, offset)
			change(req)
			t.do(req)
		}
		same := func(*kmsg.TxnOffsetCommitRequest) {}
		if t.version < 5 {
			commit(topic, 1, same)
			t.do(at(3, p.addOffsets(t.name("g"))))
		}
		commit(topic, 2, same)
		commit(t.name("none"), 2, same)
		if t.version >= 5 { // by an older one Apache 3.9 takes it, and never completes the transaction
			commit(topic, 2, func(r *kmsg.TxnOffsetCommitRequest) { r.ProducerEpoch++ })
		}
		commit(topic, 2, func(r *kmsg.TxnOffsetCommitRequest) { r.Generation, r.MemberID = 4, "m" })
		commit(topic, 2, func(r *kmsg.TxnOffsetCommitRequest) { r.MemberID = "m" })
		fetch := kmsg.NewPtrOffsetFetchRequest()
		fetch.Group, fetch.RequireStable = t.name("g"), true
		fetch.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		t.do(at(7, fetch))
		t.quiet(func() {
			version := int16(4)
			if t.version >= 5 {
				version = 5
			}
			t.do(at(version, p.end(true)))
		})
		t.completed(p)
		t.do(at(7, fetch))
	}},
	{"transactions: administration", 66, 0, 0, func(t *T) {
		topic, _ := t.topic("t", 1)
		p := t.transactional("tx")
		t.do(at(0, p.describe()))
		list := func(change func(*kmsg.ListTransactionsRequest)) {
			req := kmsg.NewPtrListTransactionsRequest()
			req.DurationFilterMillis = -1
			req.ProducerIDFilters = []int64{p.id.ID}
			change(req)
			t.do(req)
		}
		list(func(*kmsg.ListTransactionsRequest) {})
		t.quiet(func() { t.do(at(3, p.add(topic, 0))) })
		list(func(*kmsg.ListTransactionsRequest) {})
		list(func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Ongoing", "ongoing", "bogus"} })
		list(func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Empty"} })
		list(func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"bogus"} })
		list(func(r *kmsg.ListTransactionsRequest) { r.DurationFilterMillis = 1 << 40 })
		for _, pattern := range []string{"", ".*tx", "tx", "("} {
			list(func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = &pattern })
		}
		p.name = t.name("unknown")
		t.do(at(0, p.describe()))
		p.name = ""
		t.do(at(0, p.describe()))
	}},
	{"transactions: markers of an administrator", 27, 1, 0, func(t *T) {
		topic, _ := t.topic("t", 1)
		p := t.transactional("tx")
		t.quiet(func() { t.do(at(3, p.add(topic, 0))) })
		t.do(at(10, p.produce(topic, 0, "x")))
		mark := func(topic string, change func(*kmsg.WriteTxnMarkersRequestMarker)) {
			req := kmsg.NewPtrWriteTxnMarkersRequest()
			m := kmsg.NewWriteTxnMarkersRequestMarker()
			m.ProducerID, m.ProducerEpoch = p.id.ID, p.id.Epoch
			m.Topics = []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}}
			change(&m)
			req.Markers = append(req.Markers, m)
			t.do(req)
		}
		mark(t.name("none"), func(*kmsg.WriteTxnMarkersRequestMarker) {})
		mark(topic, func(m *kmsg.WriteTxnMarkersRequestMarker) { m.ProducerEpoch-- })
		mark(topic, func(*kmsg.WriteTxnMarkersRequestMarker) {})
		t.do(at(7, committedOffset(topic)))
		mark(topic, func(*kmsg.WriteTxnMarkersRequestMarker) {})
		t.do(at(4, p.end(true)))
	}},
}

// transactionalProducer makes the requests of one.
type transactionalProducer struct {
	name string
	id   struct {
		ID    int64
		Epoch int16
	}
	sequences map[int32]int32
}

// transactional starts a transactional producer as a preparation.
func (t *T) transactional(name string) *transactionalProducer {
	p := &transactionalProducer{name: t.name(name), sequences: map[int32]int32{}}
	t.quiet(func() {
		t.must(testkit.Poll(context.Background(), "a transactional producer", func() bool {
			find := kmsg.NewPtrFindCoordinatorRequest()
			find.CoordinatorKey, find.CoordinatorType = p.name, 1
			if t.on("setup").do(at(1, find)).int("ErrorCode") == 0 {
				if a := t.on("setup").do(at(4, p.init())); a.int("ErrorCode") == 0 {
					p.id.ID, p.id.Epoch = a.int("ProducerId"), int16(a.int("ProducerEpoch"))
					return true
				}
			}
			return false
		}, testkit.Every(20*time.Millisecond)))
	})
	return p
}

// completed waits until the markers of a producer's transaction are written.
func (t *T) completed(p *transactionalProducer) {
	t.quiet(func() {
		t.must(testkit.Poll(context.Background(), "the completion of the transaction", func() bool {
			a := t.on("setup").do(at(0, p.describe()))
			return strings.HasPrefix(a.str("TransactionStates[0].TransactionState"), "Complete")
		}))
	})
}

func (p *transactionalProducer) init() *kmsg.InitProducerIDRequest {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis = ptr(p.name), 60_000
	return req
}

func (p *transactionalProducer) produce(topic string, partition int32, values ...string) *kmsg.ProduceRequest {
	req := produce(topic, partition, batch(protocol.BatchOptions{Transactional: true,
		Producer: &protocol.Producer{ID: p.id.ID, Epoch: p.id.Epoch, BaseSequence: p.sequences[partition]}}, values...))
	req.TransactionID = ptr(p.name)
	if values[0] != "not added" {
		p.sequences[partition] += int32(len(values))
	}
	return req
}

func (p *transactionalProducer) add(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.name, p.id.ID, p.id.Epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}}
	return req
}

func (p *transactionalProducer) addOffsets(group string) *kmsg.AddOffsetsToTxnRequest {
	req := kmsg.NewPtrAddOffsetsToTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = p.name, p.id.ID, p.id.Epoch, group
	return req
}

func (p *transactionalProducer) commitOffset(group, topic string, offset int64) *kmsg.TxnOffsetCommitRequest {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group, req.Generation = p.name, p.id.ID, p.id.Epoch, group, -1
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
	return req
}

func (p *transactionalProducer) end(commit bool) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.name, p.id.ID, p.id.Epoch, commit
	return req
}

func (p *transactionalProducer) describe() *kmsg.DescribeTransactionsRequest {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{p.name}
	return req
}

// committed reads the committed records of partition 0.
func (p *transactionalProducer) committed(topic string, offset int64) *kmsg.FetchRequest {
	req := fetch(topic, [16]byte{}, 0, offset)
	req.IsolationLevel = 1
	return req
}

// committedOffset asks for the last stable offset.
func committedOffset(topic string) *kmsg.ListOffsetsRequest {
	req := listOffsets(topic, 0, -1)
	req.IsolationLevel = 1
	return req
}
