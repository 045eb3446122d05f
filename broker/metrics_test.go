package broker_test

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/lifecycle"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// metricsOf starts a broker, has a client write and read three records, and returns the
// broker's metrics.
func metricsOf(t *testing.T) *prom.Samples {
	t.Helper()
	b := brokertest.Start(t, "message.max.bytes=5000")
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("seen"), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ConsumerGroup("watchers"), kgo.ConsumeTopics("seen"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for range 3 {
		if err := cl.ProduceSync(ctx, kgo.StringRecord("hello")).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	if err := cl.ProduceSync(ctx, kgo.StringRecord(strings.Repeat("too large", 1000))).FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
		t.Fatal(err)
	}
	for n := 0; n < 3; {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatal(err)
		}
		n += fetches.NumRecords()
	}
	if err := cl.CommitUncommittedOffsets(ctx); err != nil {
		t.Fatal(err)
	}
	var w prom.Samples
	inspect.Node(b).WriteMetrics(w.Writer(), true)
	cl.Close()
	return &w
}

func TestMetricsCountWhatClientsDid(t *testing.T) {
	metrics := string(metricsOf(t).Bytes())
	for _, want := range []string{
		`kafka_server_brokertopicmetrics_messagesin_total{topic="seen"} 3` + "\n",
		"kafka_server_kafkaserver_brokerstate 3\n",
		"kafka_server_brokertopicmetrics_totalproducerequests_total 4\n",
		`kafka_server_brokertopicmetrics_totalproducerequests_total{topic="seen"} 4` + "\n",
		`kafka_server_brokertopicmetrics_failedproducerequests_total{topic="seen"} 0` + "\n", // the batch was too large, which Kafka does not count
		`kafka_server_brokertopicmetrics_failedfetchrequests_total{topic="seen"} 0` + "\n",
		`kafka_cluster_partition_underminisr{partition="0",topic="seen"} 0` + "\n",
		`kafka_cluster_partition_atminisr{partition="0",topic="seen"} 1` + "\n",
		"kafka_server_brokertopicmetrics_bytesrejected_total 90",
		`kafka_network_requestmetrics_totaltimems_count{request="Produce"} 4` + "\n",
		`kafka_network_requestmetrics_totaltimems_count{request="FetchConsumer"} `,
		"kafka_server_replicamanager_isrshrinks_total 0\n",
		"kafka_server_replicamanager_underreplicatedpartitions 0\n",
		"kafka_controller_kafkacontroller_activecontrollercount 1\n",
		"kafka_coordinator_group_groupmetadatamanager_numgroups 1\n",
		"kafka_coordinator_group_groupmetadatamanager_numgroupsstable 1\n",
		`kafka_server_group_coordinator_metrics_group_count{protocol="classic"} 1` + "\n",
		`kafka_server_group_coordinator_metrics_group_count{protocol="consumer"} 0` + "\n",
		`kafka_server_group_coordinator_metrics_classic_group_count{state="Stable"} 1` + "\n",
		"kafka_server_group_coordinator_metrics_offset_count 1\n",
		"barnabas_group_members 1\n",
		`barnabas_group_changes_total{consumergroup="watchers",reason="joined"} 1` + "\n",
		`kafka_server_raftmetrics_current_state{current_state="leader"} 1` + "\n",
		"kafka_server_raftmetrics_current_vote 1\n",
		`kafka_consumergroup_members{consumergroup="watchers"} 1` + "\n",
		`kafka_consumergroup_current_offset{consumergroup="watchers",partition="0",topic="seen"} 3` + "\n",
		`kafka_consumergroup_lag{consumergroup="watchers",partition="0",topic="seen"} 0` + "\n",
		`kafka_log_log_logendoffset{partition="0",topic="seen"} 3` + "\n",
		`barnabas_broker_request_duration_seconds_count{api="Produce"} 4` + "\n",
	} {
		if !strings.Contains(metrics, want) {
			t.Errorf("%q is missing", want)
		}
	}
	for _, absent := range []string{"barnabas_broker_bad_frames_total 1", "} \n"} {
		if strings.Contains(metrics, absent) {
			t.Errorf("%q is there", absent)
		}
	}
}

// A follower waits for new records nearly all the time. That must not look like slow responses to consumers.
func TestFetchesOfFollowersAreCountedApart(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "orders")
	w.ProduceTo("orders", 1)
	for _, replica := range []int32{-1, 2, -1} {
		fetch := fixture.FetchOf("orders", 0, 1000)
		fetch.ReplicaID, fetch.MaxWaitMillis = replica, 0
		w.Call(fetch)
	}
	var out prom.Samples
	inspect.Node(b).WriteMetrics(out.Writer(), false)
	for _, want := range []string{
		`kafka_network_requestmetrics_requests_total{request="Fetch",version="12"} 3`,
		`kafka_network_requestmetrics_requests_total{request="FetchConsumer",version="12"} 2`,
		`kafka_network_requestmetrics_requests_total{request="FetchFollower",version="12"} 1`,
		`kafka_network_requestmetrics_totaltimems_count{request="FetchConsumer"} 2`,
		`kafka_network_requestmetrics_totaltimems_count{request="FetchFollower"} 1`,
		`barnabas_broker_request_duration_seconds_count{api="FetchConsumer"} 2`,
	} {
		if !strings.Contains(string(out.Bytes()), want+"\n") {
			t.Errorf("%q is missing", want)
		}
	}
}

// Apache Kafka has BytesOutPerSec for consumers and ReplicationBytesOutPerSec for followers.
func TestBytesForFollowersAreCountedApart(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3)
	brokers[0].CreateTopics(brokertest.Topic{Name: "orders", Replicas: 3, Records: []brokertest.Record{{Value: []byte("one")}}})
	testkit.Eventually(t, "replicated bytes to be counted", func() bool {
		return slices.ContainsFunc(brokers, func(b *brokertest.Broker) bool { return inspect.Broker(b).Metrics.ReplicationBytesOut.Load() > 0 })
	})
	for _, b := range brokers {
		var out prom.Samples
		inspect.Node(b).WriteMetrics(out.Writer(), false)
		for line := range strings.Lines(string(out.Bytes())) {
			if strings.HasPrefix(line, "kafka_server_brokertopicmetrics_bytesout_total") && !strings.HasSuffix(line, " 0\n") {
				t.Errorf("without a consumer: %s", line)
			}
		}
	}
}

func TestFollowersCountTheBytesThatTheyReceive(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3)
	brokers[0].CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1, Replicas: 3, Records: []brokertest.Record{{Value: []byte("one")}}})
	leader := inspect.Broker(brokers[0]).Image().Topic("orders").Partitions[0].Leader
	size := inspect.Broker(brokers[leader-1]).Metrics.BytesIn.Load()
	for _, b := range brokers {
		sent, received := int64(0), size
		if inspect.Broker(b).NodeID == leader {
			sent, received = 2*size, 0
		}
		for _, want := range []string{
			fmt.Sprintln("kafka_server_brokertopicmetrics_replicationbytesin_total", received),
			fmt.Sprintln(`barnabas_replication_received_bytes_total{topic="orders"}`, received),
			fmt.Sprintln(`barnabas_replication_sent_bytes_total{topic="orders"}`, sent),
		} {
			testkit.Eventually(t, "the size in the metrics", func() bool {
				var out prom.Samples
				inspect.Node(b).WriteMetrics(out.Writer(), true)
				return size > 0 && strings.Contains(string(out.Bytes()), want)
			})
		}
	}
}

const metricsDocument = "../docs/reference/metrics.md"

func TestDocumentMetricsListsThemAll(t *testing.T) {
	var process prom.Samples
	prom.WriteRuntime(process.Writer())
	node := metricsOf(t)
	lifecycle.WriteZooKeeperMetrics(node.Writer(), metadata.ZooKeeperStatus{})
	isBegun := map[string]bool{}
	for _, f := range slices.Concat(node.Families(), process.Families()) {
		if isBegun[f.Name] {
			t.Errorf("a scrape would leave out the second family %s", f.Name)
		}
		isBegun[f.Name] = true
	}
	if _, err := promlint.New(bytes.NewReader(node.Bytes())).Lint(); err != nil { // its advice on names does not apply to Kafka's
		t.Errorf("Prometheus cannot parse a scrape: %v", err)
	}
	want := append(metricsMarkdown(node, &process), checkApacheMetrics(t, node)...)
	if flag.Lookup("update").Value.String() == "true" {
		if err := os.WriteFile(metricsDocument, want, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	have, err := os.ReadFile(metricsDocument)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(have, want) {
		t.Error("docs/reference/metrics.md is stale: go test ./broker -run Document -update")
	}
}

// beans lists the JMX beans of Kafka whose metrics this broker has, by the prefix of their names.
var beans = []struct{ prefix, bean string }{
	{"kafka_server_brokertopicmetrics_", "kafka.server:type=BrokerTopicMetrics,name=*"},
	{"kafka_server_produce_byte_rate", "kafka.server:type=Produce,user=*,client-id=*"},
	{"kafka_server_fetch_byte_rate", "kafka.server:type=Fetch,user=*,client-id=*"},
	{"kafka_server_fetchsessioncache_", "kafka.server:type=FetchSessionCache,name=*"},
	{"kafka_network_requestmetrics_errors_total", "kafka.network:type=RequestMetrics,name=ErrorsPerSec,request=*,error=*"},
	{"kafka_network_requestmetrics_requests_total", "kafka.network:type=RequestMetrics,name=RequestsPerSec,request=*,version=*"},
	{"kafka_network_requestmetrics_", "kafka.network:type=RequestMetrics,name=*,request=*"},
	{"kafka_network_socketserver_", "kafka.network:type=SocketServer,name=*"},
	{"kafka_server_socket_server_metrics_", "kafka.server:type=socket-server-metrics,listener=*"},
	{"kafka_server_kafkaserver_", "kafka.server:type=KafkaServer,name=*"},
	{"kafka_server_kafkarequesthandlerpool_", "kafka.server:type=KafkaRequestHandlerPool,name=*"},
	{"kafka_server_replicamanager_", "kafka.server:type=ReplicaManager,name=*"},
	{"kafka_server_replicafetchermanager_", "kafka.server:type=ReplicaFetcherManager,name=*,clientId=Replica"},
	{"kafka_server_sessionexpirelistener_", "kafka.server:type=SessionExpireListener,name=*"},
	{"kafka_server_raftmetrics_", "kafka.server:type=raft-metrics"},
	{"kafka_server_raftchannelmetrics_", "kafka.server:type=raft-channel-metrics"},
	{"kafka_server_brokermetadatametrics_", "kafka.server:type=broker-metadata-metrics"},
	{"kafka_server_metadataloader_", "kafka.server:type=MetadataLoader,name=*"},
	{"kafka_server_fetcherlagmetrics_", "kafka.server:type=FetcherLagMetrics,name=*,clientId=*,topic=*,partition=*"},
	{"kafka_server_sharesessioncache_", "kafka.server:type=ShareSessionCache,name=*"},
	{"kafka_server_share_coordinator_metrics_", "kafka.server:type=share-coordinator-metrics"},
	{"kafka_controller_controllereventmanager_", "kafka.controller:type=ControllerEventManager,name=*"},
	{"kafka_controller_controllerstats_", "kafka.controller:type=ControllerStats,name=*"},
	{"kafka_controller_kafkacontroller_", "kafka.controller:type=KafkaController,name=*"},
	{"kafka_log_logmanager_", "kafka.log:type=LogManager,name=*"},
	{"kafka_log_logcleanermanager_", "kafka.log:type=LogCleanerManager,name=*"},
	{"kafka_log_logcleaner_", "kafka.log:type=LogCleaner,name=*"},
	{"kafka_coordinator_group_groupmetadatamanager_", "kafka.coordinator.group:type=GroupMetadataManager,name=*"},
	{"kafka_server_group_coordinator_metrics_", "kafka.server:type=group-coordinator-metrics"},
	{"kafka_server_sharegroupmetrics_", "kafka.server:type=ShareGroupMetrics,name=*"},
	{"kafka_server_sharepartitionmetrics_", "kafka.server:type=SharePartitionMetrics,name=*,group=*,topic=*,partition=*"},
	{"kafka_log_log_", "kafka.log:type=Log,name=*,topic=*,partition=*"},
	{"kafka_cluster_partition_", "kafka.cluster:type=Partition,name=*,topic=*,partition=*"},
}

func metricsMarkdown(node, process *prom.Samples) []byte {
	var b bytes.Buffer
	b.WriteString(`# Metrics

<!-- Written by go test ./broker -run Document -update. Do not edit. -->

The administration port, ` + "`barnabas.admin.listener`" + ` (127.0.0.1:9644), serves:

| path | response |
|---|---|
| ` + "`/metrics`" + ` | metrics in Prometheus' text format, with gzip if the request accepts it; 503 above 4 scrapes at once, or 2 per address |
| ` + "`/metrics?partitions=false`" + ` | the same without those of each topic and partition, of which there may be many thousands |
| ` + "`/livez`" + ` | 200 as soon as the process is up, also while logs are being recovered |
| ` + "`/readyz`" + ` | 200 while the broker serves clients, is not fenced and has caught up; else 503. See [the rules](../guides/monitoring.md#health-checks) |
| ` + "`/debug/pprof/`" + ` | profiles for ` + "`go tool pprof`" + ` |

It serves GET and HEAD only and changes nothing. It asks for no password: leave it on the loopback interface, or
put something before it that does. Requests whose Host header is neither an address of this port nor the
name of this machine are rejected with 421, unless barnabas.console.hosts lists it.
Where the port is bound to an address that other machines reach, they get metrics and probes. Profiles and ACLs are
for this machine, at localhost: use ssh or ` + "`kubectl port-forward`" + `. Both ends of the connection must be loopback addresses,
and the request must have no header of a proxy, such as X-Forwarded-For. That keeps out a sidecar that connects to the address
of its pod. A TCP forwarder that connects to localhost looks like a local program: with one, set ` + "`barnabas.admin.debug.enable=false`" + `.

Where Kafka has a metric, it has the name here that Prometheus' JMX exporter gives it with the rules of
Strimzi's examples: the bean's domain, type and name in lower case, counters with ` + "`_total`" + ` for the
attribute Count of a ...PerSec meter. Rates and percentiles, which Kafka computes itself, Prometheus
computes here: ` + "`rate(kafka_server_brokertopicmetrics_bytesin_total[1m])`" + ` for OneMinuteRate of BytesInPerSec,
` + "`histogram_quantile(0.99, rate(barnabas_broker_request_duration_seconds_bucket{api=\"Produce\"}[5m]))`" + ` for
99thPercentile of TotalTimeMs. Counters begin at 0 when the broker starts. Like Kafka's, the counters of BrokerTopicMetrics
stand by topic beside that of all topics: sum what has a topic, or take the one that has none.
Those by topic count from when this broker got to know the partition.

## Broker

`)
	table := func(writers ...*prom.Samples) {
		b.WriteString("| metric | type | meaning | Kafka's bean |\n|---|---|---|---|\n")
		for _, w := range writers {
			for _, f := range w.Families() {
				fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", f.Name, f.Type, strings.ReplaceAll(f.Help, "|", `\|`), beanOf(f.Name))
			}
		}
	}
	var port prom.Samples
	port.Writer().Gauge("barnabas_info", "The program's version.")
	port.Writer().Gauge("barnabas_broker_ready", "1 while clients are served.")
	table(&port, node)
	b.WriteString("\nAPIs that have not been called since the start are left out of the metrics by API. " +
		"What is from `kafka_log_log_size` on, and what has the label `topic` in BrokerTopicMetrics, is left out with `partitions=false`.\n\n## Process\n\n")
	b.WriteString("A node has the standard metrics of Prometheus' Go client, such as `go_goroutines`, `go_memstats_heap_alloc_bytes`,\n" +
		"`process_cpu_seconds_total`, `process_resident_memory_bytes` and `process_open_fds`. It adds these:\n\n")
	table(process)
	return b.Bytes()
}

func beanOf(name string) string {
	for _, b := range beans {
		if strings.HasPrefix(name, b.prefix) {
			return "`" + b.bean + "`"
		}
	}
	return ""
}
