package integration

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The registration request of a killed process may reach the controller after that of the new process. The new process
// must recover from that and join the cluster.
func TestBrokerRegistersAgainAfterALateRegistration(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, "broker.heartbeat.interval.ms=50")
	store := inspect.Store(brokers[0])
	before := store.Image().Broker(2)
	late := metadata.BrokerRegistration{ID: 2, Incarnation: protocol.UUID{9}, PreviousEpoch: -1, Fenced: true, LogDirs: before.LogDirs}
	epoch, err := store.RegisterBroker(context.Background(), late)
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the broker to register again", func() error {
		now := store.Image().Broker(2)
		if now.Incarnation == before.Incarnation && now.Epoch > epoch && !now.Fenced {
			return nil
		}
		return fmt.Errorf("its registration is %+v", now)
	})
}

// As in Apache Kafka, an interval of 0 is valid and means no pause.
func TestBrokersHeartbeatWithoutAnInterval(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, "broker.heartbeat.interval.ms=0", "broker.session.timeout.ms=1000")
	time.Sleep(1500 * time.Millisecond)
	testkit.Eventually(t, "both brokers to be alive", func() bool { // a broker that sends no heartbeats stays fenced; on a busy machine one may be late
		image := inspect.Store(brokers[0]).Image()
		return image.IsAlive(1) && image.IsAlive(2)
	})
}
