package integration

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	metricsTopic = "__CruiseControlMetrics"
	quickReports = "cruise.control.metrics.reporter.metrics.reporting.interval.ms=50"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func connect(t *testing.T, b *brokertest.Broker) *kgo.Client {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumeTopics(metricsTopic), kgo.MetadataMinAge(10*time.Millisecond),
		kgo.FetchMaxWait(100*time.Millisecond))
	must(t, err)
	t.Cleanup(client.Close)
	return client
}

// awaitValues reads reports until each wanted value has been above 0. It calls between before each poll. A value is named by its
// broker, its kind and its topic.
func awaitValues(t *testing.T, client *kgo.Client, between func(), wanted ...string) {
	t.Helper()
	missing := map[string]bool{}
	for _, name := range wanted {
		missing[name] = true
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	for len(missing) > 0 {
		between()
		client.PollFetches(ctx).EachRecord(func(r *kgo.Record) {
			b := r.Value
			if at := int64(binary.BigEndian.Uint64(b[3:])); at != r.Timestamp.UnixMilli() {
				t.Errorf("a value of the time %d is in a record of %v", at, r.Timestamp)
			}
			name := fmt.Sprintf("broker %d kind %d", binary.BigEndian.Uint32(b[11:]), b[2])
			if b[0] > 0 {
				name += " " + string(b[19:][:binary.BigEndian.Uint32(b[15:])])
			}
			if math.Float64frombits(binary.BigEndian.Uint64(b[len(b)-8:])) > 0 {
				delete(missing, name)
			}
		})
		if ctx.Err() != nil {
			t.Fatalf("no report has %q", slices.Sorted(maps.Keys(missing)))
		}
	}
}

func TestEveryBrokerReportsItsLoad(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, quickReports, "metric.reporters=org.apache.kafka.common.metrics.JmxReporter,"+config.CruiseControlReporter,
		"auto.create.topics.enable=false",
		"cruise.control.metrics.topic.auto.create=true", "cruise.control.metrics.topic.num.partitions=2")
	brokers[0].CreateTopics(brokertest.Topic{Name: "eu.orders", Partitions: 1, Replicas: 2})
	leader := inspect.Broker(brokers[0]).Image().Topic("eu.orders").Partitions[0].Leader
	client := connect(t, brokers[0])
	reader, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()), kgo.ConsumeTopics("eu.orders"))
	must(t, err)
	defer reader.Close()

	var wanted []string
	for broker, values := range map[int32][]string{
		leader:     {"2 eu_orders", "3 eu_orders", "4 eu_orders", "12 eu_orders", "13 eu_orders", "14 eu_orders", "15 eu_orders", "5", "16", "17", "18"},
		3 - leader: {"4 eu_orders", "11 eu_orders", "5"},
	} {
		for _, v := range values {
			wanted = append(wanted, fmt.Sprintf("broker %d kind %s", broker, v))
		}
	}
	awaitValues(t, client, func() {
		must(t, client.ProduceSync(t.Context(), &kgo.Record{Topic: "eu.orders"}).FirstErr())
		reader.PollFetches(t.Context())
	}, wanted...)

	image := inspect.Broker(brokers[0]).Image()
	settings := image.Config(metadata.TopicResource, metricsTopic)
	if n := len(image.Topic(metricsTopic).Partitions); n != 2 || settings["retention.ms"] != "18000000" || settings["cleanup.policy"] != "delete" {
		t.Errorf("the topic has %d partitions and the settings %v", n, settings)
	}
}

func TestReportsBeginWhenTheClassIsNamed(t *testing.T) {
	b := brokertest.Start(t, quickReports, "metric.reporters=com.example.Reporter", "auto.create.topics.enable=true")
	if inspect.Broker(b).Config().Broker().CruiseControl.Enabled {
		t.Fatal("another class has enabled the reports")
	}
	client := connect(t, b)
	_, err := kadm.NewClient(client).AlterBrokerConfigs(t.Context(), []kadm.AlterConfig{{Name: "metric.reporters", Value: new(config.CruiseControlReporter)}})
	must(t, err)
	awaitValues(t, client, func() {}, "broker 1 kind 4 "+metricsTopic)
}

// The client keeps records that it will send again until it is closed, also after its context has ended.
func TestStopDoesNotWaitForAReportThatIsRetried(t *testing.T) {
	b := brokertest.Start(t, quickReports, "metric.reporters="+config.CruiseControlReporter, "auto.create.topics.enable=true")
	b.AddRule(brokertest.Rule{API: "Produce", Error: "NOT_ENOUGH_REPLICAS"})
	testkit.Eventually(t, "a report from the broker", func() bool { return b.Rules()[0].Applied > 0 }, testkit.Within(2*time.Minute))
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		b.Stop()
	}()
	select {
	case <-stopped:
	case <-time.After(time.Minute):
		panic("the broker does not stop") // the cleanup of a failed test would wait for it too
	}
}
