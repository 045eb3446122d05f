package broker_test

import (
	"errors"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Looking up a partition while it is created must not be a data race. Run this test with the race detector.
func TestPartitionsAreLookedUpWhileTheirTopicGrows(t *testing.T) {
	b := brokertest.Start(t)
	newTopic(t, b, "growing")
	done := make(chan struct{})
	go func() {
		defer close(done)
		for !inspect.Broker(b).Hosts("growing", 20) {
		}
	}()
	for n := int32(2); n <= 21; n++ {
		made, err := inspect.Broker(b).Store().CreatePartitions(t.Context(),
			metadata.CreatePartitions{Topics: []metadata.NewPartitions{{Topic: "growing", Count: n}}})
		if err != nil || made[0].Err != nil {
			t.Fatal(err, made)
		}
	}
	<-done
}

// A coordinator finds a group or a transactional id by the number of partitions, so more partitions would hide stored state.
func TestInternalTopicsGetNoMorePartitions(t *testing.T) {
	b := brokertest.Start(t)
	admin := kadm.NewClient(newClient(t, b))
	for _, name := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		store := inspect.Broker(b).Store()
		if _, err := store.CreateTopics(t.Context(),
			metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}}); err != nil {
			t.Fatal(err)
		}
		count := len(store.Image().Topic(name).Partitions)
		grown, err := admin.UpdatePartitions(t.Context(), count+1, name)
		if err != nil || !errors.Is(grown[name].Err, kerr.InvalidPartitions) || len(store.Image().Topic(name).Partitions) != count {
			t.Errorf("%s: %+v, %v", name, grown[name], err)
		}
	}
}

// The sweep for stalled connections may check a connection after it has decided to write and before it writes.
func TestAWriterThatHasNotBegunIsNotStalled(t *testing.T) {
	b := brokertest.Start(t, "connections.max.idle.ms=-1")
	dial(t, b)
	testkit.Eventually(t, "only one connection to remain", func() bool { return inspect.Broker(b).Server().Connections() == 1 })
	inspect.Broker(b).Server().BeginWriting(11 * time.Minute)
	inspect.Broker(b).Server().Sweep(0)
	if _, responses := inspect.Broker(b).SlowClosed(); responses != 0 {
		t.Error("it is closed")
	}
}
