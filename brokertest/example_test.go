package brokertest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kgo"
)

// A test starts its own broker, which ends with the test.
func ExampleStart() {
	_ = func(t *testing.T) {
		broker := brokertest.Start(t, "num.partitions=3")
		client, err := kgo.NewClient(kgo.SeedBrokers(broker.Address()), kgo.AllowAutoTopicCreation())
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		if err := client.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("first")}).FirstErr(); err != nil {
			t.Error(err)
		}
	}
}

// Open needs no test, so TestMain can start one broker for all tests of a package.
func ExampleOpen() {
	broker, err := brokertest.Open()
	if err != nil {
		panic(err)
	}
	defer broker.Close()
	broker.CreateTopics(brokertest.Topic{Name: "orders", Records: []brokertest.Record{{Key: []byte("7"), Value: []byte("paid")}}})

	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Address()), kgo.ConsumeTopics("orders"))
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for _, record := range client.PollFetches(context.Background()).Records() {
		fmt.Printf("order %s is %s\n", record.Key, record.Value)
	}
	// Output: order 7 is paid
}

// A rule shows what an application does when the broker rejects its records.
func ExampleBroker_AddRule() {
	broker, err := brokertest.Open()
	if err != nil {
		panic(err)
	}
	defer broker.Close()
	broker.CreateTopics(brokertest.Topic{Name: "orders"})
	broker.AddRule(brokertest.Rule{API: "Produce", Topic: "orders", Error: "TOPIC_AUTHORIZATION_FAILED", Count: 1})

	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Address()), kgo.DefaultProduceTopic("orders"))
	if err != nil {
		panic(err)
	}
	defer client.Close()
	for range 2 {
		err := client.ProduceSync(context.Background(), kgo.StringRecord("paid")).FirstErr()
		fmt.Println("written:", err == nil)
	}
	// Output:
	// written: false
	// written: true
}

// Advance moves the broker's clock, so that a test of retention or of timeouts does not have to wait.
func ExampleBroker_Advance() {
	broker, err := brokertest.Open()
	if err != nil {
		panic(err)
	}
	defer broker.Close()
	before := broker.Now()
	broker.Advance(48 * time.Hour)
	fmt.Println(broker.Now().Sub(before).Round(time.Hour))
	// Output: 48h0m0s
}
