package broker_test

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Looking up a partition while it is created must not be a data race. Run this test with the race detector.
func TestPartitionsAreLookedUpWhileTheirTopicGrows(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "growing")
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !inspect.Broker(b).Hosts("growing", 20) {
		}
	}()
	for n := int32(2); n <= 21; n++ {
		made, err := inspect.Store(b).CreatePartitions(t.Context(),
			metadata.CreatePartitions{Topics: []metadata.NewPartitions{{Topic: "growing", Count: n}}})
		if err != nil || made[0].Err != nil {
			t.Fatal(err, made)
		}
	}
	<-done
}

// The sweep for stalled connections may check a connection after it has decided to write and before it writes.
func TestAWriterThatHasNotBegunIsNotStalled(t *testing.T) {
	b := brokertest.Start(t, "connections.max.idle.ms=-1")
	fixture.Dial(t, b)
	testkit.Eventually(t, "only one connection to remain", func() bool { return inspect.Broker(b).Sockets.Testing().Connections() == 1 })
	inspect.Broker(b).Sockets.Testing().BeginWriting(11 * time.Minute)
	inspect.Broker(b).Sockets.Testing().Sweep(0)
	if _, responses := inspect.Broker(b).SlowClosed(); responses != 0 {
		t.Error("it is closed")
	}
}
