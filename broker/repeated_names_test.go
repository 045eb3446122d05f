package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAResourceNamedAgainAndAgainDoesNotMakeAResponseLarge(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "t")
	w := fixture.Dial(t, b)
	for kind, name := range map[kmsg.ConfigResourceType]func(int) string{
		kmsg.ConfigResourceTypeTopic:  func(int) string { return "t" },
		kmsg.ConfigResourceTypeBroker: func(i int) string { return fmt.Sprintf("%0*d", 1+i%9, 1) },
	} {
		const times = 300
		req := kmsg.NewPtrDescribeConfigsRequest()
		req.SetVersion(4)
		req.IncludeSynonyms, req.IncludeDocumentation = true, true
		for i := range times {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = kind, name(i)
			req.Resources = append(req.Resources, r)
		}
		resp := w.Call(req).(*kmsg.DescribeConfigsResponse)
		if len(resp.Resources) != times || resp.Resources[0].ErrorCode != 0 || resp.Resources[1].ErrorCode != 0 {
			t.Fatalf("%v: %d resources, the first %+v", kind, len(resp.Resources), resp.Resources[0].ErrorCode)
		}
		if last := resp.Resources[times-1]; protocol.ErrorCode(last.ErrorCode) != protocol.ErrInvalidRequest {
			t.Errorf("%v: the last has %v", kind, protocol.ErrorCode(last.ErrorCode))
		}
		if size := len(resp.AppendTo(nil)); size > 2*network.MaxRepeated {
			t.Errorf("%v: a response of %d bytes", kind, size)
		}
	}
	// Another number is not this broker's, however it is cut.
	req := kmsg.NewPtrDescribeConfigsRequest()
	r := kmsg.NewDescribeConfigsRequestResource()
	r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, fmt.Sprint(int64(1)+1<<32)
	req.Resources = append(req.Resources, r)
	if code := w.Call(req).(*kmsg.DescribeConfigsResponse).Resources[0].ErrorCode; protocol.ErrorCode(code) != protocol.ErrInvalidRequest {
		t.Error(protocol.ErrorCode(code))
	}
}

func TestAPartitionNamedAgainAndAgainDoesNotListItsProducersEachTime(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "t")
	w := fixture.Dial(t, b)
	for id := range int64(40) {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: &protocol.Producer{ID: id + 1}}, protocol.Record{Value: []byte("v")})
		if err != nil {
			t.Fatal(err)
		}
		w.ProduceBatch("t", batch)
	}
	const times = 2000
	req := kmsg.NewPtrDescribeProducersRequest()
	topic := kmsg.NewDescribeProducersRequestTopic()
	topic.Topic, topic.Partitions = "t", make([]int32, times)
	req.Topics = append(req.Topics, topic)
	resp := w.Call(req).(*kmsg.DescribeProducersResponse)
	partitions := resp.Topics[0].Partitions
	if len(partitions) != times || len(partitions[1].ActiveProducers) != 40 {
		t.Fatalf("%d partitions", len(partitions))
	}
	if last := partitions[times-1]; protocol.ErrorCode(last.ErrorCode) != protocol.ErrInvalidRequest || len(last.ActiveProducers) != 0 {
		t.Errorf("the last has %v", protocol.ErrorCode(last.ErrorCode))
	}
	if size := len(resp.AppendTo(nil)); size > 2*network.MaxRepeated+times*128 {
		t.Errorf("a response of %d bytes", size)
	}
}

// Each partition number takes four bytes in the request and some hundred bytes in the response.
func TestElementsOfARequestAreLimited(t *testing.T) {
	b := startLogged(t, "listeners=PLAINTEXT://127.0.0.1:0", "socket.request.max.bytes=20000000", "queued.max.request.bytes=20000000")
	naming := func(partitions int) *kmsg.OffsetFetchRequest {
		req := kmsg.NewPtrOffsetFetchRequest()
		req.SetVersion(7)
		req.Group = "g"
		topic := kmsg.NewOffsetFetchRequestTopic()
		topic.Topic, topic.Partitions = "t", make([]int32, partitions)
		req.Topics = append(req.Topics, topic)
		return req
	}
	w := fixture.DialAddress(t, b.address)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "g"
	w.Call(find)
	if resp := w.Call(naming(10_000)).(*kmsg.OffsetFetchResponse); len(resp.Topics[0].Partitions) != 10_000 {
		t.Fatalf("%d partitions", len(resp.Topics[0].Partitions))
	}
	go w.Conn.Write(w.Frame(naming(2_100_000)))
	if _, _, err := w.Receive(); err == nil {
		t.Fatal("2,100,000 were served")
	}
	testkit.Eventually(t, "the rejection to be logged", func() bool { return strings.Contains(b.log.String(), "2100001 elements would take") })
	if resp := fixture.DialAddress(t, b.address).Call(naming(1)).(*kmsg.OffsetFetchResponse); resp.ErrorCode != 0 {
		t.Error(protocol.ErrorCode(resp.ErrorCode))
	}
}

func TestATransactionNamedAgainAndAgainDoesNotListItsPartitionsEachTime(t *testing.T) {
	b := brokertest.Start(t)
	const partitions, times = 500, 3000
	made, err := inspect.Store(b).CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "t", Partitions: partitions, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	begin := kmsg.NewPtrInitProducerIDRequest()
	begin.SetVersion(4)
	begin.TransactionalID, begin.TransactionTimeoutMillis = kmsg.StringPtr("x"), 60_000
	add := kmsg.NewPtrAddPartitionsToTxnRequest()
	add.SetVersion(3)
	testkit.Eventually(t, "a producer id", func() bool {
		producer := w.Call(begin).(*kmsg.InitProducerIDResponse)
		add.TransactionalID, add.ProducerID, add.ProducerEpoch = "x", producer.ProducerID, producer.ProducerEpoch
		return producer.ErrorCode == 0
	})
	add.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: "t"}}
	for i := range int32(partitions) {
		add.Topics[0].Partitions = append(add.Topics[0].Partitions, i)
	}
	if code := w.Call(add).(*kmsg.AddPartitionsToTxnResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		t.Fatal(protocol.ErrorCode(code))
	}
	req := kmsg.NewPtrDescribeTransactionsRequest()
	for range times {
		req.TransactionalIDs = append(req.TransactionalIDs, "x")
	}
	resp := w.Call(req).(*kmsg.DescribeTransactionsResponse)
	states := resp.TransactionStates
	if len(states) != times || len(states[1].Topics) != 1 || len(states[1].Topics[0].Partitions) != partitions {
		t.Fatalf("%d states, the second %+v", len(states), states[1])
	}
	if code := protocol.ErrorCode(states[times-1].ErrorCode); code != protocol.ErrInvalidRequest {
		t.Errorf("the last has %v", code)
	}
	if size := len(resp.AppendTo(nil)); size > 2*network.MaxRepeated {
		t.Errorf("a response of %d bytes", size)
	}
}
