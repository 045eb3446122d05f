package integration

import (
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// With barnabas.shutdown.wait.ms a broker stops only when the others can do without it. If all are to stop, none waits.
func TestStopWaitsUntilOthersAreBack(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "barnabas.shutdown.wait.ms=600000", "num.partitions=1")
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address(), brokers[1].Address(), brokers[2].Address()), kgo.DefaultProduceTopic("orders"),
		kgo.DisableIdempotentWrite(), kgo.RecordDeliveryTimeout(time.Minute)) // an idempotent producer would retry without end
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopic(t.Context(), 1, 3, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	produce := func() {
		t.Helper()
		if err := client.ProduceSync(t.Context(), kgo.StringRecord("one")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	produce()
	brokers[2].Stop()
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		brokers[1].Stop()
	}()
	for range 200 { // with two brokers away, these would fail
		produce()
	}
	select {
	case <-stopped:
		t.Error("a second broker has stopped")
	default:
	}
	brokers[2].Restart()
	<-stopped
	brokers[1].Restart()
	var all sync.WaitGroup
	for _, b := range brokers {
		all.Go(b.Stop)
	}
	all.Wait()
}

// Both brokers have the other one in sync when they begin to stop.
func TestOnlyOneOfTwoBrokersStopsAtTheSameMoment(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "barnabas.shutdown.wait.ms=600000", "min.insync.replicas=2")
	fixture.CreateMoving(t, brokers[0], 1, 2, 3)
	brokertest.AwaitMetadata(t, brokers...)
	stopped := make(chan *brokertest.Broker, 2)
	for _, b := range brokers[1:] {
		go func() {
			b.Stop()
			stopped <- b
		}()
	}
	first := <-stopped
	fixture.ProduceKB(t, brokers[0], "two replicas are in sync", 20, 1)
	if len(stopped) > 0 {
		t.Fatal("both have stopped")
	}
	first.Restart()
	(<-stopped).Restart()
	var all sync.WaitGroup
	for _, b := range brokers {
		all.Go(b.Stop)
	}
	all.Wait()
}
