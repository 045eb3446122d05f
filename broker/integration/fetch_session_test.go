package integration

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sessionClient is a consumer of one topic that sends its fetches by hand.
type sessionClient struct {
	*fixture.Wire
	broker    *brokertest.Broker
	topic     string
	id, epoch int32
	isolation int8
}

func newSessionClient(t *testing.T, b *brokertest.Broker, topic string) *sessionClient {
	return &sessionClient{Wire: fixture.Dial(t, b), broker: b, topic: topic}
}

// request returns the next request of the session. It does not wait.
func (c *sessionClient) request(named ...kmsg.FetchRequestTopicPartition) *kmsg.FetchRequest {
	r := kmsg.NewPtrFetchRequest()
	r.SetVersion(11)
	r.ReplicaID, r.MinBytes, r.MaxBytes, r.IsolationLevel = -1, 1, 1<<20, c.isolation
	r.SessionID, r.SessionEpoch = c.id, c.epoch
	c.epoch++
	if len(named) > 0 {
		r.Topics = []kmsg.FetchRequestTopic{{Topic: c.topic, Partitions: named}}
	}
	return r
}

func (c *sessionClient) fetch(r *kmsg.FetchRequest) []kmsg.FetchResponseTopicPartition {
	c.T.Helper()
	c.Send(r)
	return c.readResponse()
}

func (c *sessionClient) readResponse() []kmsg.FetchResponseTopicPartition {
	c.T.Helper()
	resp := &kmsg.FetchResponse{Version: 11}
	_, body, err := c.Receive()
	if err == nil {
		err = resp.ReadFrom(body)
	}
	if err != nil || resp.ErrorCode != 0 {
		c.T.Fatalf("fetch: %v, error %d", err, resp.ErrorCode)
	}
	c.id = resp.SessionID
	if len(resp.Topics) == 0 {
		return nil
	}
	return resp.Topics[0].Partitions
}

// begin begins the session, and fetches until its partitions are quiet.
func (c *sessionClient) begin(named ...kmsg.FetchRequestTopicPartition) {
	c.T.Helper()
	c.fetch(c.request(named...))
	c.fetch(c.request())
}

// wait sends a fetch that waits for an hour, and returns when the broker has it.
func (c *sessionClient) wait(minBytes int) {
	c.T.Helper()
	r := c.request()
	r.MaxWaitMillis, r.MinBytes = 3_600_000, int32(minBytes)
	before := inspect.Broker(c.broker).Sockets.Metrics.APIs[protocol.KeyFetch].Requests()
	c.Send(r)
	testkit.Eventually(c.T, "the fetch to arrive", func() bool {
		return inspect.Broker(c.broker).Sockets.Metrics.APIs[protocol.KeyFetch].Requests() > before
	})
}

func produceToPartition(w *fixture.Wire, topic string, partition int32) {
	w.T.Helper()
	r := fixture.ProduceRequestOf(topic, fixture.OneRecord(w.T, "k", "v"))
	r.Topics[0].Partitions[0].Partition = partition
	if code := w.Call(r).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; code != 0 {
		w.T.Fatalf("produce: error %d", code)
	}
}

func TestFetchOfASessionReadsOnlyThePartitionThatHasChanged(t *testing.T) {
	b := brokertest.Start(t)
	all := fixture.NewWideTopic(t, b, "wide", 10_000)
	c := newSessionClient(t, b, "wide")
	c.begin(all...)
	before := inspect.Broker(b).Metrics.Fetches.Load()
	c.wait(1)
	produceToPartition(fixture.Dial(t, b), "wide", 7_777)
	got := c.readResponse()
	if len(got) != 1 || got[0].Partition != 7_777 || len(got[0].RecordBatches) == 0 {
		t.Fatalf("the response has %+v", got)
	}
	if reads := inspect.Broker(b).Metrics.Fetches.Load() - before; reads != 1 {
		t.Errorf("the fetch has read %d partitions", reads)
	}
}

func TestWaitingSessionCountsTheBytesOfAllItsPartitions(t *testing.T) {
	b := brokertest.Start(t)
	all := fixture.NewWideTopic(t, b, "wide", 4)
	c, w := newSessionClient(t, b, "wide"), fixture.Dial(t, b)
	c.begin(all...)
	produceToPartition(w, "wide", 0)
	c.wait(6 * len(fixture.OneRecord(t, "k", "v")))
	for _, partition := range []int32{0, 1, 1, 1, 3} {
		produceToPartition(w, "wide", partition)
	}
	size := 0
	for _, p := range c.readResponse() {
		size += len(p.RecordBatches)
	}
	if want := 6 * len(fixture.OneRecord(t, "k", "v")); size != want {
		t.Errorf("the response has %d bytes, want %d", size, want)
	}
}

func TestWaitingSessionLearnsOfChangesAtOnce(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(t *testing.T, b *brokertest.Broker, admin *kadm.Client) error
		want   protocol.ErrorCode
	}{
		"a revoked ACL": {func(t *testing.T, _ *brokertest.Broker, admin *kadm.Client) error {
			acls := kadm.NewACLs().Allow("User:bob").AllowHosts("*").Topics("t").ResourcePatternType(kadm.ACLPatternLiteral).Operations(kadm.OpRead)
			_, err := admin.DeleteACLs(t.Context(), acls)
			return err
		}, protocol.ErrTopicAuthorizationFailed},
		"a deleted topic": {func(t *testing.T, _ *brokertest.Broker, admin *kadm.Client) error {
			_, err := admin.DeleteTopic(t.Context(), "t")
			return err
		}, protocol.ErrUnknownTopicOrPartition},
		"deleted records": {func(t *testing.T, _ *brokertest.Broker, admin *kadm.Client) error {
			_, err := admin.DeleteRecords(t.Context(), kadm.Offsets{"t": {0: {Topic: "t", At: 1}}})
			return err
		}, protocol.ErrOffsetOutOfRange},
		"retention": {func(_ *testing.T, b *brokertest.Broker, _ *kadm.Client) error {
			b.Advance(8 * 24 * time.Hour)
			return nil
		}, protocol.ErrOffsetOutOfRange},
	} {
		t.Run(name, func(t *testing.T) {
			b, alice := fixture.StartWithACLs(t)
			c := newSessionClient(t, b, "t")
			c.Authenticate("bob", "other")
			if tt.want == protocol.ErrOffsetOutOfRange {
				c.begin(fixture.PartitionAt(0, 0)) // its one record is too little for the fetch
			} else {
				c.begin(fixture.PartitionAt(0, 1))
			}
			c.wait(10_000)
			if err := tt.change(t, b, kadm.NewClient(alice)); err != nil {
				t.Fatal(err)
			}
			if got := c.readResponse(); len(got) != 1 || protocol.ErrorCode(got[0].ErrorCode) != tt.want {
				t.Errorf("the response has %+v, want %v", got, tt.want)
			}
		})
	}
}

func TestLaterFetchOfASessionEndsTheWaitOfTheEarlierOne(t *testing.T) {
	b := brokertest.Start(t)
	all := fixture.NewWideTopic(t, b, "t", 1)
	c := newSessionClient(t, b, "t")
	c.begin(all...)
	waiting, before := c.request(all...), inspect.Broker(b).Metrics.Fetches.Load()
	waiting.MaxWaitMillis = 3_600_000
	c.Send(waiting)
	testkit.Eventually(t, "the fetch to read a partition", func() bool { return inspect.Broker(b).Metrics.Fetches.Load() > before })
	earlier := *c
	c.Wire = fixture.Dial(t, b) // on the same connection, the later fetch would not start
	c.wait(1)
	if got := earlier.readResponse(); len(got) != 0 {
		t.Errorf("the first response has %+v", got)
	}
	produceToPartition(fixture.Dial(t, b), "t", 0)
	if got := c.readResponse(); len(got) != 1 {
		t.Errorf("the second response has %+v", got)
	}
}

// sessionModel is what a client knows of its session, and the order in which KIP-227 has the broker read its partitions.
type sessionModel struct {
	asked    []kmsg.FetchRequestTopicPartition
	reported map[int32][2]int64 // high watermark and log start offset
}

func (m *sessionModel) index(partition int32) int {
	return slices.IndexFunc(m.asked, func(p kmsg.FetchRequestTopicPartition) bool { return p.Partition == partition })
}

// expect turns the response to a fetch of all partitions without a session into the response that the session must get.
func (m *sessionModel) expect(all []kmsg.FetchResponseTopicPartition) (want []kmsg.FetchResponseTopicPartition) {
	for _, p := range all {
		offsets := [2]int64{p.HighWatermark, p.LogStartOffset}
		if reported, ok := m.reported[p.Partition]; !ok || reported != offsets || p.ErrorCode != 0 || len(p.RecordBatches) > 0 {
			want = append(want, p)
		}
		m.reported[p.Partition] = offsets
		if p.ErrorCode != 0 {
			delete(m.reported, p.Partition)
		}
		i := m.index(p.Partition)
		if len(p.RecordBatches) > 0 {
			moved := m.asked[i]
			m.asked = append(slices.Delete(m.asked, i, i+1), moved)
		}
	}
	return want
}

// A session that skips its quiet partitions responds as if it had read them all.
func TestSessionRespondsLikeAFetchOfAllItsPartitions(t *testing.T) {
	const partitions = 6 // the session also asks for one more
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	b := brokertest.Start(t, "transactional.id.expiration.ms=2000000000", "log.retention.ms=3600000")
	m := sessionModel{asked: fixture.NewWideTopic(t, b, "t", partitions), reported: map[int32][2]int64{}}
	txn, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.TransactionalID("id"), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		t.Fatal(err)
	}
	defer txn.Close()
	c, plain, w, admin := newSessionClient(t, b, "t"), newSessionClient(t, b, "t"), fixture.Dial(t, b), kadm.NewClient(txn)
	m.expect(c.fetch(c.request(m.asked...)))
	inTxn := false
	for step := range 400 {
		partition := r.Int32N(partitions)
		switch n := r.IntN(40); {
		case n < 12:
			produceToPartition(w, "t", partition)
		case n == 12:
			_, err = admin.DeleteRecords(t.Context(), kadm.Offsets{"t": {partition: {Topic: "t", Partition: partition, At: -1}}})
		case n == 13:
			c.isolation ^= 1
		case n == 14 && inTxn:
			err, inTxn = txn.EndTransaction(t.Context(), r.IntN(2) == 0), false
			b.Advance(0) // the markers are written
		case n == 14, n == 15:
			if !inTxn {
				err, inTxn = txn.BeginTransaction(), true
			}
			if err == nil {
				err = txn.ProduceSync(t.Context(), &kgo.Record{Topic: "t", Partition: partition}).FirstErr()
			}
		case n == 16 && !inTxn && r.IntN(4) == 0:
			b.Advance(2 * time.Hour)
		}
		if err != nil {
			t.Fatal(err)
		}
		next := c.request()
		named := fixture.PartitionAt(r.Int32N(partitions+1), 0)
		named.FetchOffset = max(0, m.reported[named.Partition][0]-int64(r.IntN(8)/7))
		switch i := m.index(named.Partition); {
		case i >= 0 && len(m.asked) > 1 && r.IntN(12) == 0:
			next.ForgottenTopics = []kmsg.FetchRequestForgottenTopic{{Topic: "t", Partitions: []int32{named.Partition}}}
			m.asked = slices.Delete(m.asked, i, i+1)
			delete(m.reported, named.Partition)
		case i >= 0:
			if _, ok := m.reported[named.Partition]; !ok {
				ends, _ := admin.ListEndOffsets(t.Context(), "t")
				named.FetchOffset = ends["t"][named.Partition].Offset
			}
			next.Topics, m.asked[i] = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{named}}}, named
		case r.IntN(3) == 0:
			next.Topics, m.asked = []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{named}}}, append(m.asked, named)
		}
		next.MaxBytes = []int32{1, 200, 1 << 20}[r.IntN(3)]
		whole := plain.request(m.asked...)
		whole.SessionID, whole.SessionEpoch, whole.IsolationLevel, whole.MaxBytes = 0, -1, next.IsolationLevel, next.MaxBytes
		want, got := m.expect(plain.fetch(whole)), c.fetch(next)
		if !slices.EqualFunc(got, want, func(a, b kmsg.FetchResponseTopicPartition) bool {
			return bytes.Equal(fmt.Append(nil, a), fmt.Append(nil, b))
		}) {
			t.Fatalf("step %d: the session gets\n%+v, want\n%+v", step, got, want)
		}
	}
}

func TestAFetchThatEmptiesItsSessionIsServedWhatItNamesItself(t *testing.T) {
	b := brokertest.Start(t)
	id := fixture.NewTopic(t, b, "forgotten")
	w := fixture.Dial(t, b)
	w.ProduceTo("forgotten", 1)
	session := w.Call(fixture.FetchVersion(12, "forgotten", id)).(*kmsg.FetchResponse).SessionID
	req := fixture.FetchVersion(12, "forgotten", id)
	req.SessionID, req.SessionEpoch = session, 1
	f := kmsg.NewFetchRequestForgottenTopic()
	f.Topic, f.Partitions = "forgotten", []int32{0}
	req.ForgottenTopics = append(req.ForgottenTopics, f)
	resp := w.Call(req).(*kmsg.FetchResponse)
	if resp.ErrorCode != 0 || resp.SessionID != 0 || len(resp.Topics) != 1 || len(resp.Topics[0].Partitions[0].RecordBatches) == 0 {
		t.Fatalf("%+v", resp)
	}
}

func TestAnIDInAFetchSessionStaysBoundToItsName(t *testing.T) {
	b := brokertest.Start(t)
	id := fixture.NewTopic(t, b, "bound")
	w := fixture.Dial(t, b)
	session := w.Call(fixture.FetchVersion(13, "", id)).(*kmsg.FetchResponse).SessionID
	next := func(epoch int32) int16 {
		req := fixture.FetchVersion(13, "", id)
		req.SessionID, req.SessionEpoch, req.Topics = session, epoch, nil
		resp := w.Call(req).(*kmsg.FetchResponse)
		if len(resp.Topics) != 1 {
			t.Fatalf("%+v", resp)
		}
		return resp.Topics[0].Partitions[0].ErrorCode
	}
	if _, err := inspect.Store(b).DeleteTopics(t.Context(), []metadata.TopicRef{{Name: "bound"}}); err != nil {
		t.Fatal(err)
	}
	if code := protocol.ErrorCode(next(1)); code != protocol.ErrUnknownTopicOrPartition {
		t.Errorf("of a topic that is gone: %v", code)
	}
	fixture.NewTopic(t, b, "bound")
	if code := protocol.ErrorCode(next(2)); code != protocol.ErrInconsistentTopicID {
		t.Errorf("of a name that has another id: %v", code)
	}
}

func TestTheOrderOfAFetchSessionChangesByIncrementalResponsesOnly(t *testing.T) {
	b := brokertest.Start(t)
	made, err := inspect.Store(b).CreateTopics(t.Context(),
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "turns", Partitions: 2, ReplicationFactor: 1}}})
	if err != nil || made[0].Err != nil {
		t.Fatal(err, made)
	}
	w := fixture.Dial(t, b)
	for n := range int32(2) {
		req := kmsg.NewPtrProduceRequest()
		req.SetVersion(8)
		req.Acks, req.TimeoutMillis = -1, 10_000
		rt := kmsg.NewProduceRequestTopic()
		rt.Topic = "turns"
		rp := kmsg.NewProduceRequestTopicPartition()
		rp.Partition, rp.Records = n, fixture.OneRecord(t, "k", "v")
		rt.Partitions = append(rt.Partitions, rp)
		req.Topics = append(req.Topics, rt)
		w.Call(req)
	}
	req := fixture.FetchVersion(12, "turns", [16]byte{})
	second := req.Topics[0].Partitions[0]
	second.Partition = 1
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
	req.MaxBytes = 1 // room for the first batch only
	session := w.Call(req).(*kmsg.FetchResponse).SessionID
	var first []int32
	for epoch := int32(1); epoch <= 3; epoch++ {
		next := fixture.FetchVersion(12, "turns", [16]byte{})
		next.SessionID, next.SessionEpoch, next.Topics, next.MaxBytes = session, epoch, nil, 1
		first = append(first, w.Call(next).(*kmsg.FetchResponse).Topics[0].Partitions[0].Partition)
	}
	if !reflect.DeepEqual(first, []int32{0, 1, 0}) {
		t.Errorf("partitions come in the order %v", first)
	}
}
