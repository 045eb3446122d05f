package strimzi

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// ask sends a request to the node itself. The operator reaches a node without a broker at its controller listener.
func (o *operator) ask(p *testPod, r kmsg.Request) (kmsg.Response, error) {
	return o.askAt(cmp.Or(p.address["REPLICATION-9091"], p.address["CONTROLPLANE-9090"]), r)
}

func (o *operator) askAt(address string, r kmsg.Request) (kmsg.Response, error) {
	client := must(kgo.NewClient(kgo.SeedBrokers(address), kgo.DialTLSConfig(o.ownIdentity())))
	defer client.Close()
	return client.SeedBrokers()[0].Request(o.t.Context(), r)
}

// differences compares a node with its file as the operator does. It is stricter for controllers, of which the operator compares
// only some keys. Keys that Apache Kafka does not define are left out: a change of them replaces the pod.
func (o *operator) differences(p *testPod) (keys []string, err error) {
	r := kmsg.NewPtrDescribeConfigsRequest()
	r.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: fmt.Sprint(p.id)}}
	resp, err := o.ask(p, r)
	if err != nil {
		return nil, err
	}
	described := resp.(*kmsg.DescribeConfigsResponse).Resources[0]
	isCompared := func(key string) bool {
		k := config.Lookup(config.ScopeBroker, key)
		isKafkas := k != nil && k.Section != "Read outside the definition" && !strings.HasPrefix(key, "barnabas.")
		return isKafkas && !slices.Contains([]string{"broker.id", "broker.rack", "advertised.listeners"}, key)
	}
	shown := map[string]*string{}
	for _, e := range described.Configs {
		shown[e.Name] = e.Value
		if _, isWanted := p.settings[e.Name]; !isWanted && e.Source != kmsg.ConfigSourceDefaultConfig && isCompared(e.Name) {
			keys = append(keys, e.Name)
		}
	}
	for key, want := range p.settings {
		if isCompared(key) && (shown[key] == nil || *shown[key] != want) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys, kerr.ErrorForCode(described.ErrorCode)
}

func (o *operator) awaitDifferences(p *testPod, want ...string) {
	o.t.Helper()
	testkit.Eventually(o.t, fmt.Sprintf("%s differs from its file in %v", p.name(), want), func() error {
		keys, err := o.differences(p)
		if err == nil && !slices.Equal(keys, want) {
			err = fmt.Errorf("it differs in %v", keys)
		}
		return err
	})
}

// reconfigure sets a key as its pod's file has it, or deletes it. resource is the node's id, or "" for the whole cluster.
func (o *operator) reconfigure(p *testPod, resource, key string) {
	o.t.Helper()
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: key, Op: kmsg.IncrementalAlterConfigOpDelete}
	if value, isSet := p.settings[key]; isSet {
		change.Op, change.Value = kmsg.IncrementalAlterConfigOpSet, &value
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: resource,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}}}
	if result := must(o.ask(p, r)).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]; result.ErrorCode != 0 {
		o.t.Fatalf("change %s: %v", key, kerr.ErrorForCode(result.ErrorCode))
	}
}

// checkQuorumWithout returns nil if the operator would restart a controller: all other voters have caught up within two seconds
// of the leader.
func (o *operator) checkQuorumWithout(p *testPod) error {
	r := kmsg.NewPtrDescribeQuorumRequest()
	r.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: []kmsg.DescribeQuorumRequestTopicPartition{{}}}}
	resp, err := o.askAt(p.address["CONTROLPLANE-9090"], r)
	if err != nil {
		return err
	}
	described := resp.(*kmsg.DescribeQuorumResponse)
	if described.ErrorCode != 0 {
		return kerr.ErrorForCode(described.ErrorCode)
	}
	quorum, caughtUp := described.Topics[0].Partitions[0], map[int32]int64{}
	for _, v := range quorum.CurrentVoters {
		caughtUp[v.ReplicaID] = v.LastCaughtUpTimestamp
	}
	for id, at := range caughtUp {
		if int(id) != p.id && (at < 0 || caughtUp[quorum.LeaderID]-at >= 2000) {
			return fmt.Errorf("controller %d has not caught up: %v", id, caughtUp)
		}
	}
	if len(caughtUp) != 3 {
		return errors.Join(fmt.Errorf("the voters are %v", caughtUp), kerr.ErrorForCode(quorum.ErrorCode))
	}
	return nil
}

func (o *operator) metadataVersion(p *testPod) int16 {
	for _, f := range must(o.ask(p, ops.APIVersionsRequest())).(*kmsg.ApiVersionsResponse).FinalizedFeatures {
		if f.Name == "metadata.version" {
			return f.MaxVersionLevel
		}
	}
	return 0
}

func get(url string, identity *tls.Config) (string, error) {
	client := http.Client{Transport: &http.Transport{TLSClientConfig: identity, DisableKeepAlives: true}}
	resp, err := client.Get(url)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		err = errors.New(resp.Status)
	}
	return string(body), err
}

// The cluster has each kind of node: two that are only controllers, a combined one, and a broker.
func TestOperatorRunsACluster(t *testing.T) {
	t.Parallel()
	o := newOperator(t, "controller", "controller", "broker,controller", "broker")
	controller, combined, broker := o.pods[0], o.pods[2], o.pods[3]
	controller.Environ = append(controller.Environ, "KAFKA_JMX_EXPORTER_ENABLED=true")
	broker.settings["prometheus.metrics.reporter.listener.enable"] = "true"
	broker.settings["metric.reporters"] = "io.strimzi.kafka.metrics.prometheus.ServerKafkaMetricsReporter"
	broker.settings["kafka.metrics.reporters"] = "io.strimzi.kafka.metrics.prometheus.ServerYammerMetricsReporter"
	for _, p := range o.pods {
		p.settings["barnabas.console.listener"] = "HTTPS://" + peers.HoldAddress(t)
		p.settings["barnabas.http.listeners"] = "HTTPS://" + peers.HoldAddress(t)
	}

	// A controller is ready without a quorum, or the operator could not repair the others. A broker is alive, and not ready.
	controller.start()
	broker.start()
	controller.awaitReady()
	testkit.Eventually(t, "the broker reports that it starts", func() bool {
		state, _ := get("https://"+broker.StateAddress+statePath, o.ownIdentity())
		return state == `{"brokerState":1}`
	})
	if live, ready := broker.call(livenessScript), broker.call(readinessScript); live != nil || ready == nil {
		t.Errorf("a broker without a cluster: liveness %v, readiness %v", live, ready)
	}
	o.pods[1].start()
	combined.start()
	for _, p := range o.pods {
		p.awaitReady()
		o.awaitDifferences(p)
	}
	admin := kadm.NewClient(o.connect(combined.address["REPLICATION-9091"], o.ownIdentity()))
	o.checkPorts(controller, combined, broker)
	o.checkVersion(admin, combined)
	o.checkClients(admin, broker)

	// Dynamic settings need no restart.
	for _, p := range o.pods {
		p.settings["log.retention.bytes"] = "1000000000"
		p.settings["min.insync.replicas"] = "2"
	}
	o.reconfigure(controller, "", "min.insync.replicas")
	o.reconfigure(broker, "", "log.retention.bytes")
	// The operator's table has this key of a plugin, whose value no broker shows. So it sets it in each reconciliation, and a
	// rejection would restart the broker each time.
	broker.settings["prometheus.metrics.reporter.allowlist"] = "kafka_server_.*,kafka_log_log_size"
	o.reconfigure(broker, "", "prometheus.metrics.reporter.allowlist")
	broker.settings["cordoned.log.dirs"] = "*"
	o.reconfigure(broker, "3", "cordoned.log.dirs")
	o.awaitDifferences(broker)
	delete(broker.settings, "cordoned.log.dirs")
	o.awaitDifferences(broker, "cordoned.log.dirs")
	o.reconfigure(broker, "3", "cordoned.log.dirs")

	// A read-only setting does, and so does a new certificate.
	o.issueCertificate(broker, serviceHost)
	for _, p := range []*testPod{controller, broker} {
		p.settings["auto.create.topics.enable"] = "false"
		o.awaitDifferences(p, "auto.create.topics.enable")
		if p.is("controller") {
			testkit.Eventually(t, "the quorum can do without "+p.name(), func() error { return o.checkQuorumWithout(p) })
		}
		p.stop()
		p.start()
		p.awaitReady()
		o.awaitDifferences(p)
	}
	testkit.Eventually(t, "the replicas are in sync", func() bool {
		topics, err := admin.ListTopics(t.Context(), "orders")
		return err == nil && len(topics["orders"].Partitions[0].ISR) == 2
	})
	testkit.Eventually(t, "the broker has the records", func() bool {
		ends, err := admin.ListEndOffsets(t.Context(), "orders")
		return err == nil && ends["orders"][0].Offset == 2
	})

	// The cluster shrinks.
	must(admin.DeleteTopic(t.Context(), "orders"))
	broker.stop()
	unregister := kmsg.NewPtrUnregisterBrokerRequest()
	unregister.BrokerID = 3
	testkit.Eventually(t, "the broker is unregistered", func() error {
		return kerr.ErrorForCode(must(o.ask(combined, unregister)).(*kmsg.UnregisterBrokerResponse).ErrorCode)
	})
	describe := kmsg.NewPtrDescribeClusterRequest()
	describe.IncludeFencedBrokers = true
	testkit.Eventually(t, "the cluster has its id and one broker", func() bool {
		cluster := must(o.ask(combined, describe)).(*kmsg.DescribeClusterResponse)
		return cluster.ClusterID == clusterID && len(cluster.Brokers) == 1
	})

	// It grows again, and the broker returns on its old volumes.
	broker.start()
	broker.awaitReady()
	testkit.Eventually(t, "the broker gets a replica", func() error {
		_, err := admin.CreateTopic(t.Context(), 1, 2, nil, "payments")
		return err
	})
	o.checkHTTPS(broker)
	broker.stop()
	combined.stop() // while it has a quorum to hand over to
}

// serviceHost is the Service of docs/guides/strimzi.md.
const serviceHost = "shop-http.kafka.svc"

// checkHTTPS calls the console and the schema registry under the name of their Service.
func (o *operator) checkHTTPS(p *testPod) {
	for _, tt := range []struct {
		key, login, path string
		want             int
	}{
		{"barnabas.console.listener", "", "/login", http.StatusOK},
		{"barnabas.http.listeners", "anna:a%20long%20password@", "/subjects", http.StatusOK},
		{"barnabas.http.listeners", "", "/subjects", http.StatusUnauthorized}, // the operator's certificate is no login here
	} {
		dial := func(ctx context.Context, network, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, strings.TrimPrefix(p.settings[tt.key], "HTTPS://"))
		}
		client := http.Client{Transport: &http.Transport{DialContext: dial, TLSClientConfig: o.ownIdentity(), DisableKeepAlives: true}}
		resp := must(client.Get("https://" + tt.login + serviceHost + tt.path))
		resp.Body.Close()
		if resp.StatusCode != tt.want {
			o.t.Errorf("%+v: %s", tt, resp.Status)
		}
	}
}

func (o *operator) checkPorts(withExporter, without, withReporter *testPod) {
	t, url := o.t, "https://"+without.StateAddress+statePath
	if state, err := get(url, o.ownIdentity()); state != `{"brokerState":3}` {
		t.Errorf("the state is %q, %v", state, err)
	}
	for _, stranger := range []*tls.Config{o.identity(nil, "", ""), o.identity(o.clientsCA, "cluster-operator", "io.strimzi")} {
		if _, err := get(url, stranger); err == nil {
			t.Error("a client without a certificate of the cluster's authority has got the state")
		}
	}
	for p, name := range map[*testPod]string{withExporter: "kafka_controller_kafkacontroller_activecontrollercount",
		withReporter: "kafka_server_replicamanager_leadercount"} {
		testkit.Eventually(t, p.name()+" serves "+name, func() bool {
			metrics, _ := get("http://"+p.MetricsAddress+"/metrics", nil)
			return strings.Contains(metrics, name)
		})
		if _, err := get("http://"+p.MetricsAddress+"/debug/pprof/", nil); err == nil {
			t.Error("the port of the metrics serves ACLs")
		}
	}
	if _, err := get("http://"+without.MetricsAddress+"/metrics", nil); err == nil {
		t.Error("a pod serves metrics that the resource has not asked for")
	}
}

// checkVersion checks that the cluster has the metadata.version of its file, and that the operator can raise it.
func (o *operator) checkVersion(admin *kadm.Client, p *testPod) {
	if level := o.metadataVersion(p); level != 29 {
		o.t.Errorf("metadata.version is %d, and 4.2-IV1 is 29", level)
	}
	r := kmsg.NewPtrUpdateFeaturesRequest()
	r.FeatureUpdates = []kmsg.UpdateFeaturesRequestFeatureUpdate{{Feature: "metadata.version", MaxVersionLevel: 30, UpgradeType: 1}}
	if code := must(o.ask(p, r)).(*kmsg.UpdateFeaturesResponse).ErrorCode; code != 0 {
		o.t.Fatal(kerr.ErrorForCode(code))
	}
	testkit.Eventually(o.t, "metadata.version is raised", func() bool { return o.metadataVersion(p) == 30 })
	testkit.Eventually(o.t, "the brokers have their racks", func() bool {
		brokers, _ := admin.ListBrokers(o.t.Context())
		return len(brokers) == 2 && !slices.ContainsFunc(brokers, func(b kadm.BrokerDetail) bool { return b.Rack == nil || *b.Rack != fmt.Sprint("zone-", b.NodeID) })
	})
}

// checkClients makes the calls of the topic and user operators, and writes a record as each kind of user.
func (o *operator) checkClients(admin *kadm.Client, p *testPod) {
	t, ctx := o.t, o.t.Context()
	must(admin.CreateTopic(ctx, 1, 2, nil, "orders"))
	must(admin.AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{{User: "anna", Mechanism: kadm.ScramSha512, Iterations: 4096, Password: "a long password"}}))
	must(admin.CreateACLs(ctx, kadm.NewACLs().Allow("User:anna", "User:CN=ben").AllowHosts().Topics("orders").Operations(kadm.OpWrite).
		ResourcePatternType(kadm.ACLPatternLiteral)))
	produce := func(listener string, identity *tls.Config, more ...kgo.Opt) error {
		client := o.connect(p.address[listener], identity, append(more, kgo.MetadataMinAge(50*time.Millisecond))...)
		return client.ProduceSync(ctx, &kgo.Record{Topic: "orders", Value: []byte("order")}).FirstErr()
	}
	testkit.Eventually(t, "a user with a password writes", func() error {
		return produce("SCRAM-9093", o.identity(nil, "", ""), kgo.SASL(scram.Auth{User: "anna", Pass: "a long password"}.AsSha512Mechanism()))
	})
	testkit.Eventually(t, "a user with a certificate writes", func() error { return produce("MUTUAL-9094", o.identity(o.clientsCA, "ben", "")) })
	if err := produce("MUTUAL-9094", o.identity(o.clientsCA, "eve", "")); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("a user without ACLs: %v", err)
	}
}
