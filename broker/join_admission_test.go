package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// JoinGroup waits for the other members. Their requests must get memory, or it never ends.
func TestWaitingJoinDoesNotBlockOtherRequests(t *testing.T) {
	b := startLogged(t, "listeners=PLAINTEXT://127.0.0.1:0", "socket.request.max.bytes=100000", "queued.max.request.bytes=100000",
		"group.initial.rebalance.delay.ms=600000")
	other := fixture.DialAddress(t, b.address)
	find := kmsg.NewPtrFindCoordinatorRequest() // makes the offsets topic
	find.CoordinatorKey = "g"
	other.Call(find)
	for n := range 3 {
		join := kmsg.NewPtrJoinGroupRequest()
		join.Group, join.SessionTimeoutMillis, join.ProtocolType = "g", 6000, "consumer"
		protocols := kmsg.NewJoinGroupRequestProtocol()
		protocols.Name, protocols.Metadata = "range", make([]byte, 60_000)
		join.Protocols = append(join.Protocols, protocols)
		w := fixture.DialAddress(t, b.address)
		w.Send(join)
		// It gets no response yet, and holds no memory.
		describe := kmsg.NewPtrDescribeGroupsRequest()
		describe.Groups = []string{"g"}
		testkit.Eventually(t, "the join to release its memory", func() bool {
			_, held := b.Broker().Panics()
			groups := other.Call(describe).(*kmsg.DescribeGroupsResponse).Groups
			return held == 0 && groups[0].State == "PreparingRebalance" && len(groups[0].Members) == n+1
		})
	}
}
