package nodecmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestGroupWithOversizedAssignmentIsNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0", "message.max.bytes=10000")
	startWatched(t, n)
	client := n.client()
	join := &kmsg.JoinGroupRequest{Group: "wide", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	assign := func(want error) {
		testkit.Eventually(t, "the response to an assignment", func() error {
			joined, err := join.RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			join.MemberID = joined.MemberID
			sync := &kmsg.SyncGroupRequest{Group: "wide", Generation: joined.Generation, MemberID: joined.MemberID,
				ProtocolType: joined.ProtocolType, Protocol: joined.Protocol,
				GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: joined.MemberID, MemberAssignment: make([]byte, 20_000)}}}
			synced, err := sync.RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			if got := kerr.ErrorForCode(synced.ErrorCode); got != want {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	}
	assign(kerr.UnknownServerError)
	n.says(`WARN The assignment of a group is too large: .* group "wide" take up to 20\d\d\d bytes, and message.max.bytes is 10000`)
	n.command(0, "cluster status --wait 1m", "wide", "message.max.bytes")

	n.command(0, "topic alter __consumer_offsets --config max.message.bytes=15000")
	testkit.Eventually(t, "the setting of the topic in the status", func() bool {
		n.check()
		return strings.Contains(n.command(0, "cluster status --wait 1m -o json"), "max.message.bytes of the topic __consumer_offsets is 15000")
	})
	n.command(0, "topic alter __consumer_offsets --config max.message.bytes=21000")
	n.says(`Resolved: The assignment of a group is too large`)
	assign(nil)
}

func TestStateOfAStoppedBrokerCountsAsTakenOver(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	for _, n := range nodes {
		n.options = append(n.options, "controlled.shutdown.enable=true", "offsets.topic.num.partitions=3", "offsets.topic.replication.factor=3",
			"transaction.state.log.num.partitions=3", "transaction.state.log.replication.factor=3", "transaction.state.log.min.isr=2")
	}
	startWatched(t, nodes...)
	nodes[0].command(0, "topic create clicks")
	client := nodes[0].client()
	for _, name := range []string{"a", "b", "c"} { // one for each partition
		testkit.Eventually(t, "a group and a transactional id", func() error {
			var offsets kadm.Offsets
			offsets.AddOffset("clicks", 0, 0, -1)
			if err := kadm.NewClient(client).CommitAllOffsets(t.Context(), name, offsets); err != nil {
				return err
			}
			resp, err := (&kmsg.InitProducerIDRequest{TransactionalID: &name, TransactionTimeoutMillis: 60_000, ProducerID: -1, ProducerEpoch: -1}).
				RequestWith(t.Context(), client)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
	}
	sum := func(nodes ...*watched) (all limit.Holding) {
		for _, n := range nodes {
			for _, o := range n.server.Broker().Parts().Budget().Owners {
				all.Bytes += o.Bytes
				all.TakenOverBytes += o.TakenOverBytes
			}
		}
		return all
	}
	own := sum(nodes[:2]...)
	if own.TakenOverBytes != 0 || sum(nodes[2]).Bytes == 0 {
		t.Fatalf("before the stop, two brokers hold %+v, and the third %+v", own, sum(nodes[2]))
	}
	nodes[2].stop()
	testkit.Eventually(t, "the takeover of a group and an id", func() error {
		transactionBytes := func(n *watched) int64 { return n.server.Broker().Parts().Budget().Owners[0].TransactionBytes }
		now := sum(nodes[:2]...)
		if hasID := transactionBytes(nodes[0]) != transactionBytes(nodes[1]); !hasID || now.TakenOverBytes == 0 || now.Bytes-now.TakenOverBytes != own.Bytes {
			return fmt.Errorf("the brokers hold %+v, and held %+v", now, own)
		}
		return nil
	})
}
