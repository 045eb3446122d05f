package broker_test

import (
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// commitWithMetadata commits offsets in the first partitions of the topic shop.a, and returns the code of the last.
func commitWithMetadata(t *testing.T, brokers []*brokertest.Broker, group string, partitions int32, metadataBytes int) protocol.ErrorCode {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Version, req.Group, req.Topics = 7, group, []kmsg.OffsetCommitRequestTopic{{Topic: "shop.a"}}
	metadata := strings.Repeat("m", metadataBytes)
	for p := range partitions {
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Metadata: &metadata})
	}
	for i := 0; t.Context().Err() == nil; i++ {
		w := fixture.Dial(t, brokers[i%len(brokers)])
		code := protocol.ErrorCode(w.Call(req).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[partitions-1].ErrorCode)
		w.Conn.Close()
		if !slices.Contains([]protocol.ErrorCode{protocol.ErrNotCoordinator, protocol.ErrCoordinatorLoadInProgress, protocol.ErrCoordinatorNotAvailable}, code) {
			return code
		}
	}
	return protocol.ErrRequestTimedOut
}

func TestBudgetFollowsTheMemoryLimitAndNamesThePrincipal(t *testing.T) {
	before := debug.SetMemoryLimit(120 << 20)
	b := brokertest.Start(t)
	debug.SetMemoryLimit(before)
	b.CreateTopics(brokertest.Topic{Name: "shop.a", Partitions: 20})
	groups := 0
	for groups < 400 && commitWithMetadata(t, b.Brokers(), fmt.Sprint(groups), 20, 4096) == protocol.None {
		groups++
	}
	if groups < 100 || groups == 400 {
		t.Errorf("%d groups of 80 KiB fit", groups)
	}
	expectMetrics(t, b, fmt.Sprint("barnabas_coordinator_memory_limit_bytes ", float64(mempool.New(120<<20).Account(mempool.Groups).Max())),
		"barnabas_coordinator_memory_refusals_total 1")
	open := inspect.Node(b).Watch().Open()
	if !slices.ContainsFunc(open, func(i incident.Incident) bool { return strings.Contains(i.Text(), `"User:ANONYMOUS" holds`) }) {
		t.Errorf("incidents: %+v", open)
	}
}

func TestTenantsGroupsAndOffsetsAreLimitedOverAllBrokers(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 2)
	brokers[0].CreateTopics(brokertest.Topic{Name: "shop.a", Partitions: 4})
	setTenantRules(t, brokers[0], "shop. max.groups=3 max.stored.bytes=10KB")
	commit := func(group string, partitions int32, metadataBytes int, want protocol.ErrorCode) {
		t.Helper()
		if got := commitWithMetadata(t, brokers, group, partitions, metadataBytes); got != want {
			t.Errorf("group %s: %v, want %v", group, got, want)
		}
	}
	measure := func() {
		for _, b := range brokers {
			inspect.Broker(b).MeasureTenants(t.Context())
		}
	}
	// The second commit is rejected although no measurement has seen the first.
	commit("shop.1", 2, 4000, protocol.None)
	commit("shop.1", 3, 4000, protocol.ErrInvalidCommitOffsetSize)
	commit("shop.2", 1, 0, protocol.None)
	commit("shop.3", 1, 0, protocol.None)
	measure()
	expectMetrics(t, brokers[1], `barnabas_tenant_groups{prefix="shop."} 3`, `barnabas_tenant_offset_bytes{prefix="shop."} 8248`,
		`barnabas_tenant_stored_bytes{prefix="shop."} 8248`)
	commit("shop.4", 1, 0, protocol.ErrInvalidCommitOffsetSize)
	commit("shop.2", 1, 4000, protocol.ErrInvalidCommitOffsetSize)
	commit("shop_4", 4, 4000, protocol.None)

	// Groups go on committing when the limits are lowered, and the offsets alone stop the producers.
	setTenantRules(t, brokers[0], "shop. max.groups=1 max.stored.bytes=1KB")
	measure()
	commit("shop.1", 2, 4000, protocol.None)
	if inspect.Broker(brokers[0]).FullTenants.Load().Rejection("shop.a") == nil {
		t.Error("the tenant is not full")
	}
}
