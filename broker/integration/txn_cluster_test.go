package integration

import (
	"context"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
)

// After a change of leaders, a producer may still send to the old leader. It must get NOT_LEADER_OR_FOLLOWER and continue
// at the new one. INVALID_TXN_STATE would end the producer.
func TestFollowerRespondsToTransactionalProducerWithNotLeader(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if _, err := kadm.NewClient(fixture.NewClient(t, brokers[0])).CreateTopic(ctx, 1, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	leaders := 0
	for _, b := range brokers {
		p := newTransactor(t, b, "tx")
		p.producer, p.epoch = 1, 0
		if code := protocol.ErrorCode(p.produce(12, "orders")); code != protocol.ErrNotLeaderOrFollower {
			leaders++ // which does not know the transaction
			t.Log("the leader says", code)
		}
	}
	if leaders != 1 {
		t.Errorf("%d brokers of 3 do not say that another one leads", leaders)
	}
}
