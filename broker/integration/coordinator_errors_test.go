package integration

import (
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
)

// coordinatorCodes sends requests to each of the three coordinators, and returns their error codes by the name of the API.
func coordinatorCodes(w *fixture.Wire, topicID [16]byte) map[string]protocol.ErrorCode {
	join := &kmsg.JoinGroupRequest{Version: 5, Group: "g", SessionTimeoutMillis: 10_000, ProtocolType: "consumer",
		Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	heartbeat := &kmsg.HeartbeatRequest{Version: 3, Group: "g", MemberID: "m"}
	shareOffsets := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: "s"}}}
	describe := &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{"x"}}
	end := &kmsg.EndTxnRequest{Version: 3, TransactionalID: "x", ProducerID: 1}
	read := &kmsg.ReadShareGroupStateRequest{GroupID: "s",
		Topics: []kmsg.ReadShareGroupStateRequestTopic{{TopicID: topicID, Partitions: []kmsg.ReadShareGroupStateRequestTopicPartition{{}}}}}
	codes := map[string]protocol.ErrorCode{}
	note := func(req kmsg.Request, code int16) { codes[kmsg.NameForKey(req.Key())] = protocol.ErrorCode(code) }
	note(join, w.Call(join).(*kmsg.JoinGroupResponse).ErrorCode)
	note(heartbeat, w.Call(heartbeat).(*kmsg.HeartbeatResponse).ErrorCode)
	note(shareOffsets, w.Call(shareOffsets).(*kmsg.DescribeShareGroupOffsetsResponse).Groups[0].ErrorCode)
	note(describe, w.Call(describe).(*kmsg.DescribeTransactionsResponse).TransactionStates[0].ErrorCode)
	note(end, w.Call(end).(*kmsg.EndTxnResponse).ErrorCode)
	note(read, w.Call(read).(*kmsg.ReadShareGroupStateResponse).Topics[0].Partitions[0].ErrorCode)
	return codes
}

// Apache Kafka 4.4.0 returns the same code. sarama 1.46 retries a JoinGroup request after it, but not after COORDINATOR_NOT_AVAILABLE.
func TestBrokerWithoutInternalTopicsIsNotCoordinator(t *testing.T) {
	b := brokertest.Start(t)
	for api, code := range coordinatorCodes(fixture.Dial(t, b), fixture.NewTopic(t, b, "orders")) {
		if code != protocol.ErrNotCoordinator {
			t.Errorf("%s: %v", api, code)
		}
	}
}

// A broker that has withdrawn, or that is fenced for its old metadata, does not get the change that makes its coordinators resign.
func TestWithdrawnBrokerIsNotCoordinator(t *testing.T) {
	b := brokertest.Start(t)
	w, topicID := fixture.Dial(t, b), fixture.NewTopic(t, b, "orders")
	shareKey := sharestate.Key{Group: "s", Topic: topicID}.String()
	testkit.Eventually(t, "three coordinators", func() bool {
		for kind, key := range []string{"g", "x", shareKey} {
			w.Call(&kmsg.FindCoordinatorRequest{Version: 6, CoordinatorType: int8(kind), CoordinatorKeys: []string{key}})
		}
		codes := slices.Collect(maps.Values(coordinatorCodes(w, topicID)))
		return !slices.Contains(codes, protocol.ErrNotCoordinator) && !slices.Contains(codes, protocol.ErrCoordinatorLoadInProgress)
	})
	inspect.Broker(b).IsWithdrawn.Store(true)
	for api, code := range coordinatorCodes(w, topicID) {
		if code != protocol.ErrNotCoordinator {
			t.Errorf("%s: %v", api, code)
		}
	}
}
