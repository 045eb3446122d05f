package broker_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/sweep"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// unreadBudget is the memory for large responses in this file. Their records have as much.
	unreadBudget = 512 << 10
	// largeResponse is the size above which a response must count in that memory.
	largeResponse = 64 << 10
)

// withoutLargeResponse has the APIs for which this file knows no request with a large response. A new API belongs here, or in
// storeLargeState, unless its response repeats a list of its request.
var withoutLargeResponse = []int16{
	protocol.KeyHeartbeat, protocol.KeySASLHandshake, protocol.KeyAPIVersions, protocol.KeyInitProducerID,
	protocol.KeyAddOffsetsToTxn, protocol.KeyEndTxn, protocol.KeyDescribeLogDirs, protocol.KeySASLAuthenticate,
	protocol.KeyCreateDelegationToken, protocol.KeyRenewDelegationToken, protocol.KeyExpireDelegationToken,
	protocol.KeyDescribeDelegationToken, protocol.KeyDescribeQuorum, protocol.KeyUpdateFeatures, protocol.KeyEnvelope,
	protocol.KeyDescribeCluster, protocol.KeyUnregisterBroker, protocol.KeyConsumerGroupHeartbeat,
	protocol.KeyGetTelemetrySubscriptions, protocol.KeyPushTelemetry, protocol.KeyListConfigResources,
	protocol.KeyShareGroupHeartbeat, protocol.KeyShareFetch, protocol.KeyShareAcknowledge, protocol.KeyRemoveRaftVoter,
	protocol.KeyStreamsGroupHeartbeat, protocol.KeyAlterShareGroupOffsets, protocol.KeyDeleteShareGroupOffsets,
	protocol.KeyStreamsGroupTopologyDescriptionUpdate, protocol.KeyUnregisterController,
}

func TestUnreadResponsesOfEveryAPIStayWithinTheBudget(t *testing.T) {
	b := brokertest.Start(t, fixture.AuthorizerOption, "super.users=User:ANONYMOUS;User:admin;User:other admin", "group.initial.rebalance.delay.ms=0",
		"socket.request.max.bytes=1000000", fmt.Sprint("queued.max.request.bytes=", 2*unreadBudget))
	ofState := storeLargeState(t, b)
	for _, api := range inspect.Broker(b).ServedAPIs() {
		t.Run(api.Name, func(t *testing.T) {
			isLarge := checkUnread(t, b, "without ACLs", requestWithLongList(t, b, api))
			for _, req := range ofState {
				if req.Key() != api.Key {
					continue
				}
				isLarge = checkUnread(t, b, "admin", req)
				if !isLarge {
					t.Error("the stored state gives a small response")
				}
			}
			if isLarge == slices.Contains(withoutLargeResponse, api.Key) {
				t.Errorf("withoutLargeResponse is wrong for key %d; a response was large: %v", api.Key, isLarge)
			}
		})
	}
}

// checkUnread sends a request on many connections of one user that do not read. It reports whether the response is large.
func checkUnread(t *testing.T, b *brokertest.Broker, user string, req kmsg.Request) bool {
	const connections = 16
	sockets, size := inspect.Broker(b).Sockets, responseSize(t, b, user, req)
	testkit.Eventually(t, "earlier connections to drop their responses", func() bool { return sockets.Testing().UnsentBytes() == 0 })
	frame := new(fixture.Wire).Frame(req)
	var ended atomic.Int32 // connections that have a response or are closed
	var idle []*fixture.Wire
	for host := range connections {
		w := attachFrom(t, b, user, host)
		idle = append(idle, w)
		go func() {
			w.Conn.Write(frame)
			w.Conn.Read(make([]byte, 1))
			ended.Add(1)
		}()
	}
	testkit.Eventually(t, "each request to end or wait for memory", func() bool { return int(ended.Load())+sockets.ResponseUsage().Waiting == connections })

	most := unreadBudget + size // one response may be outside the limit
	if size <= largeResponse || sockets.Testing().Converted() > 0 {
		most += connections * largeResponse // in the buffers of the connections
	}
	if held := sockets.Testing().UnsentBytes(); held > most {
		t.Errorf("%s: unread responses of %d bytes hold %d bytes, want at most %d", user, size, held, most)
	}
	if got := responseSize(t, b, "other "+user, req); got == 0 || got < size*9/10 {
		t.Errorf("%s: another principal gets %d bytes, want %d", user, got, size)
	}
	if responseSize(t, b, user, kmsg.NewPtrMetadataRequest()) == 0 {
		t.Errorf("%s: the same principal gets no small response", user)
	}
	for _, w := range idle {
		w.Conn.Close()
	}
	testkit.Eventually(t, "all response memory to be released", func() bool {
		return sockets.ResponseUsage() == network.ResponseUsage{LimitBytes: unreadBudget} && sockets.Testing().Converted() == 0
	})
	return size > largeResponse
}

// responseSize returns the size of the response to a request, or 0 if the broker closes the connection.
func responseSize(t *testing.T, b *brokertest.Broker, user string, req kmsg.Request) int {
	w := attachFrom(t, b, user, 100)
	defer w.Conn.Close()
	w.Send(req)
	_, body, _ := w.Receive()
	return len(body)
}

// requestWithLongList returns a request with a long list for which a user without ACLs gets a large response. If the API has
// none, it returns a short request.
func requestWithLongList(t *testing.T, b *brokertest.Broker, api network.API) kmsg.Request {
	for _, shape := range []struct{ elements, nameBytes int }{{elements: 400, nameBytes: 200}, {elements: 3000, nameBytes: 4}} {
		for _, version := range []int16{api.Max, api.Min} {
			for i := range lists(reflect.ValueOf(sweep.Request(api.Key, version, "x")).Elem()) {
				req := sweep.Request(api.Key, version, "x")
				extendList(lists(reflect.ValueOf(req).Elem())[i], shape.elements, shape.nameBytes)
				if responseSize(t, b, "without ACLs", req) > largeResponse {
					return req
				}
			}
		}
	}
	return sweep.Request(api.Key, api.Max, "x")
}

// extendList appends copies of a list's first element, each with a name of its own.
func extendList(list reflect.Value, elements, nameBytes int) {
	for n := range elements {
		list.Set(reflect.Append(list, withName(list.Index(0), fmt.Sprintf("%0*d", nameBytes, n))))
	}
}

// withName returns a copy of a list element with another name in its strings. It does not change the element's own lists.
func withName(element reflect.Value, name string) reflect.Value {
	named := reflect.New(element.Type()).Elem()
	named.Set(element)
	switch {
	case named.Kind() == reflect.String:
		named.SetString(name)
	case named.Type() == reflect.TypeFor[*string]():
		named.Set(reflect.ValueOf(&name))
	case named.Kind() == reflect.Struct && named.Type() != reflect.TypeFor[kmsg.Tags]():
		for i := range named.NumField() {
			named.Field(i).Set(withName(named.Field(i), name))
		}
	}
	return named
}

// storeLargeState stores records, offsets, groups, transactional ids, ACLs and quotas. It returns requests for which a
// super user gets large responses.
func storeLargeState(t *testing.T, b *brokertest.Broker) []kmsg.Request {
	const partitions = 24
	b.CreateTopics(brokertest.Topic{Name: "shop.a", Partitions: partitions})
	w, fetch := fixture.Dial(t, b), fetchOfBytes("shop.a", 0, 1<<20)
	produce := &kmsg.ProduceRequest{Version: 7, Acks: -1, TimeoutMillis: 60_000, Topics: []kmsg.ProduceRequestTopic{{Topic: "shop.a"}}}
	fetch.Topics[0].Partitions = slices.Repeat(fetch.Topics[0].Partitions, partitions)
	batch := fixture.OneRecord(t, "k", strings.Repeat("v", 7000)) // so small that a fetch copies it
	var acls []metadata.ACL
	for p := range int32(partitions) {
		fetch.Topics[0].Partitions[p].Partition = p
		produce.Topics[0].Partitions = append(produce.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: p, Records: batch})
		name := fmt.Sprintf("%04000d", p)
		commitWithMetadata(t, b.Brokers(), name, 1, 0)
		acls = append(acls, metadata.ACL{ResourceType: 3, ResourceName: name, PatternType: 3, Principal: "User:x", Host: "*", Operation: 3, Permission: 3})
		testkit.Eventually(t, "the transaction coordinator", func() bool {
			w.Call(&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: name, CoordinatorType: 1})
			resp := w.Call(&kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: 60_000})
			return resp.(*kmsg.InitProducerIDResponse).ErrorCode == 0
		})
	}
	w.Call(produce)
	commitWithMetadata(t, b.Brokers(), "offsets", partitions, 4000)
	if errs, err := inspect.Store(b).CreateACLs(t.Context(), acls); err != nil || errs[0] != nil {
		t.Fatal(err, errs)
	}

	commitWithMetadata(t, b.Brokers(), "members", 1, 0) // waits for the coordinator
	joined := w.Call(&kmsg.JoinGroupRequest{Group: "members", SessionTimeoutMillis: 600_000, ProtocolType: "test",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test"}}}).(*kmsg.JoinGroupResponse)
	sync := &kmsg.SyncGroupRequest{Group: "members", Generation: joined.Generation, MemberID: joined.MemberID,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, 100_000)}}}
	w.Call(sync)
	sync.GroupAssignment = nil

	leave := &kmsg.LeaveGroupRequest{Version: 3, Group: "members", Members: make([]kmsg.LeaveGroupRequestMember, 1)}
	users := &kmsg.DescribeUserSCRAMCredentialsRequest{Users: make([]kmsg.DescribeUserSCRAMCredentialsRequestUser, 1)}
	deletion := sweep.Request(protocol.KeyOffsetDelete, 0, "offsets").(*kmsg.OffsetDeleteRequest)
	quotas := &kmsg.AlterClientQuotasRequest{}
	for n := range 400 {
		quotas.Entries = append(quotas.Entries, kmsg.AlterClientQuotasRequestEntry{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: "user", Name: new(fmt.Sprintf("%0200d", n))}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: "producer_byte_rate", Value: 1000}}})
	}
	w.Call(quotas)
	for _, list := range []any{&leave.Members, &users.Users, &deletion.Topics} {
		extendList(reflect.ValueOf(list).Elem(), 400, 200)
	}

	// A member that joins again with the same metadata before its SyncGroup gets the same response at once.
	commitWithMetadata(t, b.Brokers(), "joining", 1, 0)
	join := &kmsg.JoinGroupRequest{Group: "joining", SessionTimeoutMillis: 600_000, ProtocolType: "test",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "test", Metadata: make([]byte, 100_000)}}}
	join.MemberID = w.Call(join).(*kmsg.JoinGroupResponse).MemberID

	return []kmsg.Request{
		join, leave, users, deletion, kmsg.NewPtrDescribeClientQuotasRequest(),
		fetch, sync, kmsg.NewPtrListGroupsRequest(), kmsg.NewPtrListTransactionsRequest(),
		&kmsg.DescribeGroupsRequest{Groups: []string{"members"}},
		&kmsg.OffsetFetchRequest{Version: 5, Group: "offsets"},
		&kmsg.DescribeACLsRequest{Version: 1, ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1},
		sweep.MethodRequest(adminapi.UnusedACLs.Info(), ""),
	}
}

func TestFollowerIsServedWithoutResponseMemory(t *testing.T) {
	b := brokertest.Start(t, "socket.request.max.bytes=200000", "queued.max.request.bytes=200000")
	for _, user := range []string{"a", "b"} { // they take both slots for responses that exceed a share
		release, _ := inspect.Broker(b).Sockets.ReserveResponse(limit.ByPrincipal(auth.User(user)), 1<<20)
		defer release()
	}
	for _, key := range []int16{protocol.KeyFetch, protocol.KeyListOffsets, protocol.KeyOffsetForLeaderEpoch} {
		req := sweep.Request(key, 4, "x")
		fields := reflect.ValueOf(req).Elem()
		extendList(fields.FieldByName("Topics"), 400, 200)
		for replicaID, want := range map[int64]bool{-1: false, 2: true} {
			fields.FieldByName("ReplicaID").SetInt(replicaID)
			if size := responseSize(t, b, "c", req); (size > 0) != want {
				t.Errorf("%s of replica %d gets %d bytes", protocol.APIName(key), replicaID, size)
			}
		}
	}
}
