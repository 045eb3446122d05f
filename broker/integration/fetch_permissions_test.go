package integration

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// bobsBroker is a broker with ACLs, and with a connection for each of two users. alice may do everything, and bob nothing until the
// test allows it.
type bobsBroker struct {
	*brokertest.Broker
	t          *testing.T
	alice, bob *fixture.Wire
	ids        map[string]protocol.UUID // of the empty topics "open" and "hidden"
}

func startBobsBroker(t *testing.T, options ...string) *bobsBroker {
	t.Helper()
	options = append(options, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1")
	b := &bobsBroker{Broker: brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", options...)...), t: t}
	b.alice, b.bob = b.logIn("alice", "secret"), b.logIn("bob", "other")
	b.ids = map[string]protocol.UUID{"open": fixture.NewTopic(t, b.Broker, "open"), "hidden": fixture.NewTopic(t, b.Broker, "hidden")}
	return b
}

func (b *bobsBroker) logIn(user, password string) *fixture.Wire {
	b.t.Helper()
	w := fixture.Dial(b.t, b.Broker)
	b.wantCode("the login", w.Authenticate(user, password).ErrorCode, protocol.None)
	return w
}

// allow gives bob a permission.
func (b *bobsBroker) allow(op acl.Operation, resources ...acl.Resource) {
	b.t.Helper()
	for _, resource := range resources {
		fixture.StoreACL(b.t, b.Broker, acl.Allow, "User:bob", op, resource)
	}
}

// revoke takes a permission from bob for the rest of the test.
func (b *bobsBroker) revoke(op acl.Operation, resource acl.Resource) {
	b.t.Helper()
	fixture.StoreACL(b.t, b.Broker, acl.Deny, "User:bob", op, resource)
}

func (b *bobsBroker) wantCode(what string, got int16, want protocol.ErrorCode) {
	b.t.Helper()
	if protocol.ErrorCode(got) != want {
		b.t.Fatalf("%s: %v, want %v", what, protocol.ErrorCode(got), want)
	}
}

func fetchAsReplica(topic string, replicaID, sessionEpoch int32) *kmsg.FetchRequest {
	req := fixture.FetchOf(topic, 0, 1<<20)
	req.ReplicaID, req.SessionEpoch, req.MaxWaitMillis = replicaID, sessionEpoch, 0
	return req
}

func listEndAsReplica(topic string) *kmsg.ListOffsetsRequest {
	return &kmsg.ListOffsetsRequest{Version: 7, ReplicaID: 2, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: log.TimestampLatest}}}}}
}

// The session of a follower evicts that of a consumer. Any client can put a replica id into its request.
func TestFollowersSessionNeedsClusterAction(t *testing.T) {
	b := startBobsBroker(t, "max.incremental.fetch.session.cache.slots=1")
	next := fetchAsReplica("open", -1, 0)
	next.SessionID = b.alice.Call(next).(*kmsg.FetchResponse).SessionID
	continueSession := func() int16 {
		next.SessionEpoch++
		return b.alice.Call(next).(*kmsg.FetchResponse).ErrorCode
	}

	if id := b.bob.Call(fetchAsReplica("open", 2, 0)).(*kmsg.FetchResponse).SessionID; id != 0 {
		t.Error("a client without the permission gets a session in a full cache")
	}
	b.wantCode("the consumer's session", continueSession(), protocol.None)

	b.allow(acl.ClusterAction, acl.Cluster())
	if id := b.bob.Call(fetchAsReplica("open", 2, 0)).(*kmsg.FetchResponse).SessionID; id == 0 {
		t.Error("a follower gets no session")
	}
	b.wantCode("the evicted session", continueSession(), protocol.ErrFetchSessionIDNotFound)
}

// Followers are never throttled for their request time. A client must not escape its quota by a replica id.
func TestFollowersExemptionFromQuotaNeedsClusterAction(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption)
	fixture.CreateTopic(t, b, "orders")
	fixture.SetQuota(t, b, "request_percentage", 1e-6)
	isThrottled := func(replicaID int32) bool { // on a new connection, because a throttled one is muted
		return fixture.Dial(t, b).Call(fetchAsReplica("orders", replicaID, -1)).(*kmsg.FetchResponse).ThrottleMillis > 0
	}
	testkit.Eventually(t, "the quota to be used up", func() bool { return isThrottled(-1) })
	if !isThrottled(2) {
		t.Error("a client without the permission is not throttled")
	}
	fixture.StoreACL(t, b, acl.Allow, "User:ANONYMOUS", acl.ClusterAction, acl.Cluster())
	if isThrottled(2) {
		t.Error("a follower is throttled")
	}
}

// Two tagged fields are for other brokers. One returns the producers of a partition, and the other its leader without any check
// of the topic.
func TestTaggedFieldsOfBrokersNeedClusterAction(t *testing.T) {
	b := startBobsBroker(t)
	b.allow(acl.Describe, acl.Topic("open"))
	getsProducers := func() bool {
		req := listEndAsReplica("open")
		req.Topics[0].Partitions[0].UnknownTags.Set(protocol.TagProducers, nil)
		p := b.bob.Call(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
		b.wantCode("ListOffsets", p.ErrorCode, protocol.None)
		return protocol.HasTag(&p.UnknownTags, protocol.TagProducers)
	}
	askWitness := func() kmsg.OffsetForLeaderEpochResponseTopicPartition {
		id := b.ids["hidden"]
		req := &kmsg.OffsetForLeaderEpochRequest{Version: 4, ReplicaID: 2, Topics: []kmsg.OffsetForLeaderEpochRequestTopic{{Topic: "hidden",
			Partitions: []kmsg.OffsetForLeaderEpochRequestTopicPartition{{CurrentLeaderEpoch: 1}}}}}
		req.Topics[0].UnknownTags.Set(protocol.TagWitness, id[:])
		return b.bob.Call(req).(*kmsg.OffsetForLeaderEpochResponse).Topics[0].Partitions[0]
	}

	if getsProducers() {
		t.Error("a client without the permission gets the producers")
	}
	if p := askWitness(); p.ErrorCode != int16(protocol.ErrTopicAuthorizationFailed) || p.LeaderEpoch != -1 || p.EndOffset != -1 {
		t.Errorf("a client without the permission gets %+v", p)
	}

	b.allow(acl.ClusterAction, acl.Cluster())
	if !getsProducers() {
		t.Error("a broker does not get the producers")
	}
	if p := askWitness(); p.ErrorCode != 0 || p.LeaderEpoch != 0 || p.EndOffset != 1 { // EndOffset has the leader's id
		t.Errorf("a broker gets %+v", p)
	}
}

// An acknowledgement commits records. If it still counted after the revocation, a former follower could commit records that
// only the leader has.
func TestStreamCommitsNothingWithoutItsPermission(t *testing.T) {
	b, f := fixture.StartReplicated(t, fixture.AuthorizerOption, "min.insync.replicas=2") // the leader commits nothing alone
	fixture.StoreACL(t, b, acl.Allow, "User:ANONYMOUS", acl.ClusterAction, acl.Cluster())
	fixture.StoreACL(t, b, acl.Allow, "User:ANONYMOUS", acl.Write, acl.Topic("replicated"))
	subscribe(f)
	replicateOne := func() {
		fixture.Dial(t, b).Call(fixture.ProduceOf("replicated", 1, fixture.OneRecord(t, "k", "v")))
		if m, err := nextMessage(f); err != nil || len(m.Batches) == 0 {
			t.Fatalf("%+v, %v", m, err)
		}
	}

	replicateOne()
	sendMessage(f, protocol.FollowerMessage{Kind: protocol.StreamAcknowledge, Subscription: 1, Offset: 1})
	if m, err := nextMessage(f); err != nil || m.HighWatermark != 1 {
		t.Fatalf("with the permission: %+v, %v", m, err)
	}

	replicateOne()
	fixture.StoreACL(t, b, acl.Deny, "User:ANONYMOUS", acl.ClusterAction, acl.Cluster())
	sendMessage(f, protocol.FollowerMessage{Kind: protocol.StreamAcknowledge, Subscription: 1, Offset: 2})
	wantStreamClosed(f)
	plog, err := inspect.Broker(b).Replicas.Get("replicated", 0).Log()
	if err != nil {
		t.Fatal(err)
	}
	if got := plog.HighWatermark(); got != 1 {
		t.Errorf("the high watermark is %d, want 1", got)
	}
}

// confirmingStore notes the topics whose leadership the broker confirms at the store.
type confirmingStore struct {
	metadata.Store
	mu     sync.Mutex
	topics []string
}

func (s *confirmingStore) ReadLeaderEpochs(ctx context.Context, partitions []metadata.Leadership) ([]int32, error) {
	s.mu.Lock()
	for _, p := range partitions {
		s.topics = append(s.topics, p.Topic)
	}
	s.mu.Unlock()
	return metadata.ReadLeaderEpochs(ctx, s.Store, partitions)
}

// wantConfirmed checks the topics since its last call.
func (s *confirmingStore) wantConfirmed(t *testing.T, what string, want ...string) {
	t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.Sort(s.topics)
	if got := slices.Compact(s.topics); !slices.Equal(got, want) {
		t.Errorf("%s: the broker has confirmed %q, want %q", what, got, want)
	}
	s.topics = nil
}

// Before a leader says where a partition ends, it confirms that it still leads. That costs requests to other nodes, and can take
// seconds. A client must not cause this work for what it may not see, and only a broker may get a result without it.
//
// The other replica of each partition is unreachable here, so each confirmation goes to the store.
func TestPermissionsDecideWhichLeadershipsAreConfirmed(t *testing.T) {
	store := new(confirmingStore)
	b, err := fixture.StartWith(t, log.OS{}, func(s metadata.Store) metadata.Store {
		store.Store = s
		return store
	}, fixture.AuthorizerOption)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := store.RegisterBroker(t.Context(), metadata.BrokerRegistration{ID: 2, Incarnation: protocol.UUID{2}, PreviousEpoch: -1,
		Endpoints: []metadata.Endpoint{{Name: "PLAINTEXT", Host: "localhost", Port: 1}}}); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"open", "hidden", metadata.OffsetsTopic} {
		made, err := store.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: -1,
			ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Brokers: []int32{1, 2}}}}}})
		if err != nil || made[0].Err != nil {
			t.Fatal(err, made)
		}
	}
	testkit.Eventually(t, "the coordinator", func() bool {
		_, code := b.Parts().Groups.Partition("readers")
		return code == protocol.None
	})
	w := fixture.DialAddress(t, b.Listeners()[0].Address)
	wantCode := func(what string, got int16, want protocol.ErrorCode) {
		t.Helper()
		if protocol.ErrorCode(got) != want {
			t.Errorf("%s: %v, want %v", what, protocol.ErrorCode(got), want)
		}
	}

	committed := &kmsg.OffsetFetchRequest{Version: 7, Group: "readers"}
	wantCode("OffsetFetch", w.Call(committed).(*kmsg.OffsetFetchResponse).ErrorCode, protocol.ErrGroupAuthorizationFailed)
	store.wantConfirmed(t, "OffsetFetch without Describe")
	fixture.AllowAnonymous(t, store, acl.GroupResource, "readers", acl.Describe)
	wantCode("OffsetFetch", w.Call(committed).(*kmsg.OffsetFetchResponse).ErrorCode, protocol.None)
	store.wantConfirmed(t, "OffsetFetch with Describe", metadata.OffsetsTopic)

	// The error for the hidden topic ends each fetch at once, so the client asks until the confirmation for the other has arrived.
	fixture.AllowAnonymous(t, store, acl.TopicResource, "open", acl.Read)
	beyondEnd := fixture.FetchOf("open", 7, 1<<20)
	beyondEnd.Topics = append(beyondEnd.Topics, fixture.FetchOf("hidden", 7, 1<<20).Topics...)
	testkit.Eventually(t, "the offset to be rejected", func() bool {
		topics := w.Call(beyondEnd).(*kmsg.FetchResponse).Topics
		wantCode("Fetch", topics[1].Partitions[0].ErrorCode, protocol.ErrTopicAuthorizationFailed)
		return topics[0].Partitions[0].ErrorCode == int16(protocol.ErrOffsetOutOfRange)
	})
	store.wantConfirmed(t, "Fetch with Read on one topic", "open")

	wantCode("ListOffsets", w.Call(listEndAsReplica("open")).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode, protocol.None)
	store.wantConfirmed(t, "ListOffsets with only a replica id", "open")
	fixture.AllowAnonymous(t, store, acl.ClusterResource, acl.Cluster().Name, acl.ClusterAction)
	wantCode("ListOffsets", w.Call(listEndAsReplica("open")).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].ErrorCode, protocol.None)
	store.wantConfirmed(t, "ListOffsets with ClusterAction")
}
