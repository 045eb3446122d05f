package broker_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/requestlog"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// awaitPositive waits until each of the series is above zero.
func awaitPositive(t *testing.T, b *brokertest.Broker, series ...string) {
	t.Helper()
	for _, name := range series {
		testkit.Eventually(t, name, func() bool {
			var w prom.Samples
			inspect.Node(b).WriteMetrics(w.Writer(), false)
			_, value, found := strings.Cut(string(w.Bytes()), name+" ")
			return found && !strings.HasPrefix(value, "0\n")
		})
	}
}

func TestErrorsAreCountedByCode(t *testing.T) {
	b := brokertest.Start(t)
	fixture.NewTopic(t, b, "jobs", metadata.ConfigEntry{Name: "cleanup.policy", Value: new("compact")})
	w := fixture.Dial(t, b)
	w.Call(fixture.ProduceOf("jobs", -1, fixture.OneRecord(t, "key", "value")))
	keyless, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Value: []byte("value")})
	if err != nil {
		t.Fatal(err)
	}
	w.Call(fixture.ProduceOf("jobs", -1, keyless))
	w.Call(fixture.FetchOf("jobs", 99, 1000))
	w.Call(&kmsg.DescribeConfigsRequest{Version: 1,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "none"}}})
	awaitPositive(t, b,
		`kafka_network_requestmetrics_errors_total{error="NONE",request="Produce"}`,
		`kafka_network_requestmetrics_errors_total{error="INVALID_RECORD",request="Produce"}`,
		`kafka_network_requestmetrics_errors_total{error="OFFSET_OUT_OF_RANGE",request="Fetch"}`,
		`kafka_network_requestmetrics_errors_total{error="UNKNOWN_TOPIC_OR_PARTITION",request="DescribeConfigs"}`,
		`kafka_network_requestmetrics_requestbytes_sum{request="FetchConsumer"}`)
}

func TestFailedLoginIsCountedByCode(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	fixture.Dial(t, b).Authenticate("alice", "wrong")
	awaitPositive(t, b, `kafka_network_requestmetrics_errors_total{error="SASL_AUTHENTICATION_FAILED",request="SaslAuthenticate"}`)
}

func TestWaitForFollowerIsMeasured(t *testing.T) {
	b, _ := fixture.StartReplicated(t)
	req := fixture.ProduceOf("replicated", -1, fixture.RecordsOf(t, 1))
	req.TimeoutMillis = 10
	fixture.Dial(t, b).Call(req)
	awaitPositive(t, b,
		`kafka_network_requestmetrics_remotetimems_sum{request="Produce"}`,
		`kafka_network_requestmetrics_errors_total{error="REQUEST_TIMED_OUT",request="Produce"}`,
		`barnabas_replication_follower_delay_seconds_sum{follower="2"}`)
}

func TestRequestLoggerIsSwitchedAtRunTime(t *testing.T) {
	b := startLogged(t, "listeners=PLAINTEXT://127.0.0.1:0")
	w := fixture.DialAddress(t, b.address)
	fixture.AutoCreateTopic(w, "orders")
	for _, level := range []string{"WARN", "DEBUG"} {
		w.Call(fixture.AlterationOf(kmsg.ConfigResourceTypeBrokerLogger, "1", kmsg.IncrementalAlterConfigOpSet, requestlog.AllName, level))
		w.ProduceBatch("orders", fixture.OneRecord(t, "hush", strings.Repeat("hush", 50_000)))
	}
	testkit.Eventually(t, "the line of the request", func() bool { return strings.Contains(b.log.String(), "Topic:orders Partitions:[{Partition:0}]") })
	log := b.log.String()
	if strings.Count(log, `"kafka.request.logger","api":"Produce"`) != 1 || strings.Contains(log, "hush") {
		t.Error(log)
	}
}
