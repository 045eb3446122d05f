package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A real client reads committed transactions as a whole, and nothing else.
func TestTransactionsOfARealClient(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	producer := fixture.NewClient(t, b, kgo.TransactionalID("tx"), kgo.DefaultProduceTopic("orders"))
	var want []string
	for n := range 10 {
		if err := producer.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			value := fmt.Sprintf("%d-%d", n, i)
			if err := producer.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr(); err != nil {
				t.Fatal(n, err)
			}
			if n%3 != 1 {
				want = append(want, value)
			}
		}
		if err := producer.EndTransaction(ctx, kgo.TransactionEndTry(n%3 != 1)); err != nil {
			t.Fatal(n, err)
		}
	}
	consumer := fixture.NewClient(t, b, kgo.ConsumeTopics("orders"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	var got []string
	for len(got) < len(want) {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("%v after %v", err, got)
		}
		fetches.EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("read %v, want %v", got, want)
	}
}

// transactor sends the requests of a transactional producer one by one, as in the recordings of Apache Kafka 4.3.1.
type transactor struct {
	*fixture.Wire
	id       string
	producer int64
	epoch    int16
	sequence map[string]int32
}

func newTransactor(t *testing.T, b *brokertest.Broker, id string) *transactor {
	return &transactor{Wire: fixture.Dial(t, b), id: id, producer: -1, epoch: -1, sequence: map[string]int32{}}
}

func (p *transactor) init(version int16) string {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.SetVersion(version)
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &p.id, 60_000, p.producer, p.epoch
	resp := p.Call(req).(*kmsg.InitProducerIDResponse)
	if resp.ErrorCode == 0 {
		p.producer, p.epoch = resp.ProducerID, resp.ProducerEpoch
		clear(p.sequence)
	}
	return fmt.Sprintf("%d e%d", resp.ErrorCode, resp.ProducerEpoch)
}

func (p *transactor) produce(version int16, topic string) int16 {
	return p.produceWith(protocol.CodecNone, version, topic)
}

func (p *transactor) produceWith(codec protocol.Codec, version int16, topic string) int16 {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Transactional: true, Codec: codec,
		Producer: &protocol.Producer{ID: p.producer, Epoch: p.epoch, BaseSequence: p.sequence[topic]}}, protocol.Record{Value: []byte("x"), Timestamp: 1})
	if err != nil {
		p.T.Fatal(err)
	}
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(version)
	req.TransactionID, req.Acks, req.TimeoutMillis = &p.id, -1, 5000
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}}}
	code := p.Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode
	if code == 0 {
		p.sequence[topic]++
	}
	return code
}

func (p *transactor) commitOffset(version int16, offset int64) int16 {
	req := kmsg.NewPtrTxnOffsetCommitRequest()
	req.SetVersion(version)
	req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch, req.Generation = p.id, "grp", p.producer, p.epoch, -1
	req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: "orders", Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Offset: offset}}}}
	return p.Call(req).(*kmsg.TxnOffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
}

// end sends EndTxn. From version 5 on, the response has the next epoch of the producer.
func (p *transactor) end(version int16, commit bool) string {
	req := kmsg.NewPtrEndTxnRequest()
	req.SetVersion(version)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = p.id, p.producer, p.epoch, commit
	resp := p.Call(req).(*kmsg.EndTxnResponse)
	if version < 5 {
		return fmt.Sprint(resp.ErrorCode)
	}
	return fmt.Sprintf("%d e%d", resp.ErrorCode, resp.ProducerEpoch)
}

func (p *transactor) add(version int16, topics ...string) string {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(version)
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = p.id, p.producer, p.epoch
	for _, name := range topics {
		req.Topics = append(req.Topics, kmsg.AddPartitionsToTxnRequestTopic{Topic: name, Partitions: []int32{0}})
	}
	var codes []int16
	for _, t := range p.Call(req).(*kmsg.AddPartitionsToTxnResponse).Topics {
		codes = append(codes, t.Partitions[0].ErrorCode)
	}
	return fmt.Sprint(codes)
}

func (p *transactor) describe() string {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{p.id}
	s := p.Call(req).(*kmsg.DescribeTransactionsResponse).TransactionStates[0]
	var topics []string
	for _, t := range s.Topics {
		topics = append(topics, fmt.Sprint(t.Topic, t.Partitions))
	}
	return fmt.Sprintf("%d %s e%d %v", s.ErrorCode, s.State, s.ProducerEpoch, topics)
}

func (p *transactor) stableOffset() string {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.SetVersion(9)
	req.RequireStable = true
	req.Groups = []kmsg.OffsetFetchRequestGroup{{Group: "grp", MemberEpoch: -1,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: "orders", Partitions: []int32{0}}}}}
	got := p.Call(req).(*kmsg.OffsetFetchResponse).Groups[0].Topics[0].Partitions[0]
	return fmt.Sprintf("%d %d", got.ErrorCode, got.Offset)
}

func (p *transactor) lastStable() int64 {
	req := kmsg.NewPtrListOffsetsRequest()
	req.SetVersion(7)
	req.ReplicaID, req.IsolationLevel = -1, 1
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Timestamp = -1
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "orders", Partitions: []kmsg.ListOffsetsRequestTopicPartition{asked}}}
	return p.Call(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
}

type expectation struct{ what, got, want string }

func expectAll(t *testing.T, list ...expectation) {
	t.Helper()
	for _, e := range list {
		if e.got != e.want {
			t.Errorf("%s: %s, want %s", e.what, e.got, e.want)
		}
	}
}

// The responses are those that Apache Kafka 4.3.1 gave.
func TestTransactionResponsesMatchApache(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "orders")
	a := newTransactor(t, b, "tx")
	code := func(c int16) string { return fmt.Sprint(c) }
	find := kmsg.NewPtrFindCoordinatorRequest()
	find.SetVersion(4)
	find.CoordinatorType, find.CoordinatorKeys = 1, []string{"tx"}
	if c := a.Call(find).(*kmsg.FindCoordinatorResponse).Coordinators[0]; c.ErrorCode != 0 || c.NodeID != 1 {
		t.Errorf("coordinator %+v", c)
	}
	expectAll(t,
		expectation{what: "unknown id", got: a.describe(), want: "105  e0 []"},
		expectation{what: "init", got: a.init(5), want: "0 e0"},
		expectation{what: "produce", got: code(a.produce(12, "orders")), want: "0"},
		expectation{what: "offsets", got: code(a.commitOffset(5, 3)), want: "0"},
		expectation{what: "describe", got: a.describe(), want: "0 Ongoing e0 [__consumer_offsets[29] orders[0]]"},
		expectation{what: "offset during the transaction", got: a.stableOffset(), want: "88 -1"},
		expectation{what: "last stable offset", got: fmt.Sprint(a.lastStable()), want: "0"},
		expectation{what: "commit", got: a.end(5, true), want: "0 e1"},
		expectation{what: "commit again", got: a.end(5, true), want: "0 e1"},
		expectation{what: "abort after it", got: a.end(5, false), want: "48 e-1"},
		expectation{what: "offset", got: a.stableOffset(), want: "0 3"},
		expectation{what: "last stable offset", got: fmt.Sprint(a.lastStable()), want: "2"},
	)
	a.epoch = 1
	clear(a.sequence)
	expectAll(t,
		expectation{what: "produce", got: code(a.produce(12, "orders")), want: "0"},
		expectation{what: "abort", got: a.end(5, false), want: "0 e2"},
	)
	a.epoch = 2
	clear(a.sequence)
	expectAll(t,
		expectation{what: "commit of nothing", got: a.end(5, true), want: "48 e-1"},
		expectation{what: "abort of nothing", got: a.end(5, false), want: "0 e3"},
	)
	a.epoch = 3
	second := newTransactor(t, b, "tx")
	expectAll(t,
		expectation{what: "produce", got: code(a.produce(12, "orders")), want: "0"},
		// Apache Kafka first responds with CONCURRENT_TRANSACTIONS, and the client repeats the request.
		expectation{what: "another producer begins", got: second.init(5), want: "0 e5"},
		expectation{what: "produce", got: code(a.produce(12, "orders")), want: "47"},
		expectation{what: "offsets", got: code(a.commitOffset(5, 9)), want: "47"},
		expectation{what: "add", got: a.add(3, "orders"), want: "[90]"},
		expectation{what: "add of an old client", got: a.add(1, "orders"), want: "[47]"},
		expectation{what: "abort", got: a.end(5, false), want: "90 e-1"},
		expectation{what: "abort of an old client", got: a.end(1, false), want: "47"},
		expectation{what: "init", got: a.init(5), want: "90 e-1"},
		expectation{what: "the other one produces", got: code(second.produce(12, "orders")), want: "0"},
		expectation{what: "and commits", got: second.end(5, true), want: "0 e6"},
		expectation{what: "offset", got: second.stableOffset(), want: "0 3"},
	)
}

func TestOldClientsAddTheirPartitions(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "orders")
	fixture.CreateTopic(t, b, "bills")
	a := newTransactor(t, b, "tx")
	code := func(c int16) string { return fmt.Sprint(c) }
	expectAll(t,
		expectation{what: "init", got: a.init(4), want: "0 e0"},
		expectation{what: "produce without adding, v11", got: code(a.produce(11, "orders")), want: "120"},
		expectation{what: "produce without adding, v10", got: code(a.produce(10, "orders")), want: "48"},
		expectation{what: "offsets without adding, v4", got: code(a.commitOffset(4, 1)), want: "120"},
		expectation{what: "offsets without adding, v3", got: code(a.commitOffset(3, 1)), want: "48"},
		expectation{what: "add with one that is not there", got: a.add(3, "orders", "nowhere"), want: "[55 3]"},
		expectation{what: "add", got: a.add(3, "orders", "bills"), want: "[0 0]"},
		expectation{what: "produce", got: code(a.produce(10, "orders")), want: "0"},
		expectation{what: "produce with a codec that is too new", got: code(a.produceWith(protocol.CodecZstd, 6, "orders")), want: "76"},
		expectation{what: "commit", got: a.end(4, true), want: "0"},
		expectation{what: "commit again", got: a.end(4, true), want: "0"},
		expectation{what: "produce after it", got: code(a.produce(10, "orders")), want: "48"},
		expectation{what: "add", got: a.add(3, "orders"), want: "[0]"},
		expectation{what: "the sequence goes on", got: code(a.produce(10, "orders")), want: "0"},
		expectation{what: "abort", got: a.end(4, false), want: "0"},
		expectation{what: "last stable offset", got: fmt.Sprint(a.lastStable()), want: "4"},
	)
}

// A transaction that is open when the broker stops is still open after the restart.
func TestTransactionOutlivesTheBroker(t *testing.T) {
	b := brokertest.Start(t)
	fixture.CreateTopic(t, b, "orders")
	a := newTransactor(t, b, "tx")
	a.init(5)
	a.produce(12, "orders")
	a.commitOffset(5, 7)
	b.Restart()
	a.Wire = fixture.Dial(t, b)
	expectAll(t,
		expectation{what: "describe", got: a.describe(), want: "0 Ongoing e0 [__consumer_offsets[29] orders[0]]"},
		expectation{what: "offset", got: a.stableOffset(), want: "88 -1"},
		expectation{what: "last stable offset", got: fmt.Sprint(a.lastStable()), want: "0"},
		expectation{what: "produce", got: fmt.Sprint(a.produce(12, "orders")), want: "0"},
		expectation{what: "commit", got: a.end(5, true), want: "0 e1"},
		expectation{what: "offset", got: a.stableOffset(), want: "0 7"},
		expectation{what: "last stable offset", got: fmt.Sprint(a.lastStable()), want: "3"},
	)
}

// Without transaction.partition.verification.enable only the versions of transactions version 2 ask the coordinator, as with
// Apache Kafka 4.3.1.
func TestVerificationCanBeTurnedOff(t *testing.T) {
	b := brokertest.Start(t, "transaction.partition.verification.enable=false")
	fixture.CreateTopic(t, b, "orders")
	p := newTransactor(t, b, "tx")
	p.init(4)
	if code := p.produce(9, "orders"); code != 0 {
		t.Errorf("Produce v9 returned %d", code)
	}
	if code := p.commitOffset(3, 1); code != 0 {
		t.Errorf("TxnOffsetCommit v3 returned %d", code)
	}
}

// In a dry run of the ACLs, transactions work as if there were no ACLs.
func TestTransactionsInADryRunOfACLs(t *testing.T) {
	b := brokertest.Start(t, "authorizer.class.name=kafka.security.authorizer.AclAuthorizer", "barnabas.acl.dry.run=true")
	fixture.CreateTopic(t, b, "orders")
	p := newTransactor(t, b, "tx")
	expectAll(t,
		expectation{what: "init", got: p.init(5), want: "0 e0"},
		expectation{what: "produce", got: fmt.Sprint(p.produce(12, "orders")), want: "0"},
		expectation{what: "offsets", got: fmt.Sprint(p.commitOffset(5, 1)), want: "0"},
		expectation{what: "offsets by way of another broker", got: fmt.Sprint(p.addAsBroker("__consumer_offsets")), want: "0"},
		expectation{what: "commit", got: p.end(5, true), want: "0 e1"},
	)
}

// addAsBroker adds a partition in the version that brokers send to a coordinator.
func (p *transactor) addAsBroker(topic string) int16 {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(5)
	tx := kmsg.NewAddPartitionsToTxnRequestTransaction()
	tx.TransactionalID, tx.ProducerID, tx.ProducerEpoch = p.id, p.producer, p.epoch
	tx.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}}
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{tx}
	resp := p.Call(req).(*kmsg.AddPartitionsToTxnResponse)
	if resp.ErrorCode != 0 {
		return resp.ErrorCode
	}
	return resp.Transactions[0].Topics[0].Partitions[0].ErrorCode
}

// Some clients (@platformatic/kafka) send the version of AddPartitionsToTxn that brokers send to each other.
func TestClientsAddPartitionsAsBrokersDo(t *testing.T) {
	const secret = "barnabas.cluster.secret=the secret of the cluster of a test"
	for name, tt := range map[string]struct {
		options       []string
		orders, other protocol.ErrorCode
	}{
		"a secret":               {[]string{secret}, protocol.None, protocol.None},
		"ACLs":                   {[]string{fixture.AuthorizerOption}, protocol.None, protocol.ErrClusterAuthorizationFailed},
		"a secret and ACLs":      {[]string{secret, fixture.AuthorizerOption}, protocol.None, protocol.ErrClusterAuthorizationFailed},
		"a secret and a dry run": {[]string{secret, fixture.AuthorizerOption, "barnabas.acl.dry.run=true"}, protocol.None, protocol.None},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t, tt.options...)
			store := inspect.Store(b)
			topics := []metadata.NewTopic{{Name: "orders", Partitions: 1, ReplicationFactor: 1}, {Name: "other", Partitions: 1, ReplicationFactor: 1}}
			if out, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: topics}); err != nil || out[0].Err != nil || out[1].Err != nil {
				t.Fatal(err, out)
			}
			fixture.AllowAnonymous(t, store, acl.TransactionalIDResource, "tx", acl.Write)
			fixture.AllowAnonymous(t, store, acl.TopicResource, "orders", acl.Write)
			p := newTransactor(t, b, "tx")
			if got := p.init(4); got != "0 e0" {
				t.Fatal(got)
			}
			add := func(topic string, verify bool) protocol.ErrorCode {
				req := kmsg.NewPtrAddPartitionsToTxnRequest()
				req.SetVersion(5)
				tx := kmsg.NewAddPartitionsToTxnRequestTransaction()
				tx.TransactionalID, tx.ProducerID, tx.ProducerEpoch, tx.VerifyOnly = "tx", p.producer, p.epoch, verify
				tx.Topics = []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: []int32{0}}}
				req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{tx}
				resp := p.Call(req).(*kmsg.AddPartitionsToTxnResponse)
				if resp.ErrorCode != 0 {
					return protocol.ErrorCode(resp.ErrorCode)
				}
				return protocol.ErrorCode(resp.Transactions[0].Topics[0].Partitions[0].ErrorCode)
			}
			if code := add("orders", true); code != protocol.ErrClusterAuthorizationFailed {
				t.Errorf("a client that only verifies got %v", code)
			}
			if code := add("orders", false); code != tt.orders {
				t.Errorf("got %v, want %v", code, tt.orders)
			}
			if code := add("other", false); code != tt.other {
				t.Errorf("a topic without an ACL: got %v, want %v", code, tt.other)
			}
		})
	}
}
