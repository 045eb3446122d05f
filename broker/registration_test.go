package broker_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The registration request of a killed process may reach the controller after that of the new process. The new process
// must recover from that and join the cluster.
func TestBrokerRegistersAgainAfterALateRegistration(t *testing.T) {
	brokers := startTwo(t)
	store := inspect.Broker(brokers[0]).Store()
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
	brokers := startTwo(t, "broker.heartbeat.interval.ms=0", "broker.session.timeout.ms=1000")
	time.Sleep(1500 * time.Millisecond)
	testkit.Eventually(t, "both brokers to be alive", func() bool { // a broker that sends no heartbeats stays fenced; on a busy machine one may be late
		image := inspect.Broker(brokers[0]).Store().Image()
		return image.IsAlive(1) && image.IsAlive(2)
	})
}

// startTwo starts a cluster of two brokers, which wait for each other.
func startTwo(t *testing.T, settings ...string) (brokers [2]*brokertest.Broker) {
	t.Helper()
	addresses := [2]string{peers.HoldAddress(t), peers.HoldAddress(t)}
	var errs [2]error
	var starting sync.WaitGroup
	for i, address := range addresses {
		starting.Go(func() {
			brokers[i], errs[i] = brokertest.Open(append([]string{"process.roles=broker,controller", fmt.Sprintf("node.id=%d", i+1),
				"controller.quorum.voters=1@" + addresses[0] + ",2@" + addresses[1], "controller.listener.names=CONTROLLER",
				"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://" + address, "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT",
				"broker.heartbeat.interval.ms=50"}, settings...)...)
		})
	}
	starting.Wait()
	for i, b := range brokers {
		if errs[i] != nil {
			t.Fatal(errs[i])
		}
		t.Cleanup(func() { b.Close() })
	}
	brokertest.AwaitMetadata(t, brokers[:]...)
	return brokers
}
