//go:build peers

// Package kraft_test runs brokers of Barnabas under the controllers of Apache Kafka.
package kraft_test

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/compat/internal/mixed"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// mixedCluster has broker 1 of Apache Kafka, which is the only controller too, and the others of ours.
type mixedCluster struct {
	*mixed.Checker
	committed map[string]int64 // newest offset of each group
}

// startBoth starts a cluster with a number of brokers of ours. All nodes have the common settings. Format has more arguments of
// kafka-storage format.
func startBoth(t *testing.T, apache peers.Kind, ours int, common map[string]string, format ...string) *mixedCluster {
	t.Helper()
	tools.Need(t, "java", "mvn")
	settings := map[string]string{"offsets.topic.replication.factor": "2",
		"transaction.state.log.replication.factor": "2", "transaction.state.log.min.isr": "2",
		"auto.leader.rebalance.enable": "false", "replica.lag.time.max.ms": "10000",
		// The controller rejects a broker that starts again until the session before has expired.
		"broker.session.timeout.ms": "3000", "broker.heartbeat.interval.ms": "500"}
	maps.Copy(settings, shareSettings)
	maps.Copy(settings, common)
	kinds := append([]peers.Kind{apache}, slices.Repeat([]peers.Kind{peers.Barnabas}, ours)...)
	nodes := cluster.NewForTest(t, cluster.Options{Kinds: kinds, Brokers: len(kinds), Voters: 1, Config: settings, JVM: mixed.JVM,
		Configure: func(_ *cluster.Node, o *peers.BrokerOptions) error {
			o.Format = format
			return nil
		}})
	if err := nodes.StartAll(); err != nil {
		t.Fatal(err)
	}
	return &mixedCluster{Checker: mixed.NewChecker(t, nodes), committed: map[string]int64{}}
}

// protect returns settings with which the controller listener has TLS, and takes only nodes that log in by a password. An
// authorizer checks what they may do.
func protect(t *testing.T) map[string]string {
	t.Helper()
	ca, err := tlsconf.NewDevCA("tests", time.Now)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "node", Hosts: []string{"127.0.0.1"}, Server: true, Client: true})
	if err != nil {
		t.Fatal(err)
	}
	settings := map[string]string{
		"listener.security.protocol.map":                   "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL",
		"sasl.mechanism.controller.protocol":               "PLAIN",
		"listener.name.controller.sasl.enabled.mechanisms": "PLAIN",
		"listener.name.controller.plain.sasl.jaas.config": `org.apache.kafka.common.security.plain.PlainLoginModule ` +
			`required username="node" password="node-secret" user_node="node-secret";`,
		"authorizer.class.name":       "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users":                 "User:node;User:ANONYMOUS",
		"delegation.token.secret.key": "secret of the tests",
	}
	dir := t.TempDir()
	for key, content := range map[string][]byte{"keystore": pair.Joined(), "truststore": ca.Certificate()} {
		path := filepath.Join(dir, key+".pem")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
		settings["listener.name.controller.ssl."+key+".type"], settings["listener.name.controller.ssl."+key+".location"] = "PEM", path
	}
	return settings
}

var apache = flag.String("apache", string(peers.Apache44), "the version of Apache Kafka")

// A Barnabas serves beside a broker of Apache Kafka under its controller: each leads and follows, coordinates groups and
// transactions, and hands all of it over to the other when it stops. The cluster's features are upgraded while both run.
func TestBrokerUnderApacheControllers(t *testing.T) {
	c := startBoth(t, peers.Kind(*apache), 1, protect(t), oldestRelease...)
	c.CreateTopic("orders", []int32{2, 1}, []int32{1, 2})
	for n, leader := range []int32{2, 1} {
		c.WaitForLeader("orders", int32(n), func(id int32) bool { return id == leader })
	}
	c.WaitForISR("orders", 2, 1, 2)
	c.Produce("orders", 2, "at first")
	c.commitAndTransact("at first")
	c.checkCordonIsRejected()
	c.CheckDescriptionIsAccepted(2, "orders")
	if peers.Kind(*apache).IsApache4() {
		c.upgradeFeatures()
		c.CheckDescriptionIsAccepted(2, "orders")
		c.shareStates()
	}
	c.administrate()

	if err := c.Brokers[2].Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1)
	c.checkGroups(c.Brokers[1].Addr)
	logins := c.addLogins()
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2)
	c.elect("orders", 0, 2)
	c.Produce("orders", 2, "together again")
	c.commitAndTransact("together again")
	c.checkForwarding(logins)
	c.checkMigrateCommands()
	if peers.Kind(*apache).IsApache4() {
		c.checkCordon()
	}

	c.Brokers[2].Kill()
	c.WaitForLeader("orders", 0, func(id int32) bool { return id == 1 })
	if err := c.Brokers[2].Start(); err != nil {
		t.Fatal(err)
	}
	c.WaitForISR("orders", 2, 1, 2)
	c.Produce("orders", 2, "after a crash")
	c.CheckRecords("orders")
	c.checkGroups(c.Brokers[2].Addr)
	log, err := os.ReadFile(c.Brokers[2].LogPath)
	if err != nil || strings.Contains(string(log), " ERROR ") || strings.Contains(string(log), "without having handed over") {
		t.Errorf("the log of ours has errors, %v:\n%s", err, log)
	}
}

// elect waits until the preferred leader of a partition leads.
func (c *mixedCluster) elect(topic string, partition, leader int32) {
	c.Helper()
	testkit.Eventually(c.T, fmt.Sprintf("broker %d to lead partition %d", leader, partition), func() bool {
		var s kadm.TopicsSet
		s.Add(topic, partition)
		c.Admin.ElectLeaders(context.Background(), kadm.ElectPreferredReplica, s)
		p, ok := c.Partition(topic, partition)
		return ok && p.Leader == leader
	}, testkit.Within(cluster.WaitTimeout))
}

// groupCount is enough for groups and transactional ids on each of the five partitions of their topics, so that both brokers
// coordinate some.
const groupCount = 8

// commitAndTransact commits offsets of some groups, and sends records in transactions.
func (c *mixedCluster) commitAndTransact(what string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), 2*time.Minute)
	defer cancel()
	for i := range groupCount {
		offsets := kadm.Offsets{}
		offsets.AddOffset("orders", 0, int64(len(c.Sent)+i), -1)
		testkit.Eventually(c.T, "offsets to be committed", func() bool {
			return c.Admin.CommitAllOffsets(ctx, fmt.Sprint("group-", i), offsets) == nil
		}, testkit.Within(cluster.WaitTimeout))
		c.committed[fmt.Sprint("group-", i)] = int64(len(c.Sent) + i)
	}
	for i := range groupCount {
		producer, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[1].Addr, c.Brokers[2].Addr),
			kgo.TransactionalID(fmt.Sprint("tx-", i)), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			c.Fatal(err)
		}
		defer producer.Close()
		for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
			if err := producer.BeginTransaction(); err != nil {
				c.Fatal(err)
			}
			for p := range int32(2) {
				value := fmt.Sprintf("transaction %d %s, partition %d, commit %v", i, what, p, commit)
				if err := producer.ProduceSync(ctx, &kgo.Record{Topic: "orders", Partition: p, Value: []byte(value)}).FirstErr(); err != nil {
					c.Fatalf("%s: %v", value, err)
				}
				if commit {
					c.Sent[value] = true
				}
			}
			if err := producer.EndTransaction(ctx, commit); err != nil {
				c.Fatalf("transaction %d: %v", i, err)
			}
		}
	}
}

// checkGroups compares the offsets of all groups.
func (c *mixedCluster) checkGroups(address string) {
	c.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(address))
	if err != nil {
		c.Fatal(err)
	}
	defer client.Close()
	for group, offset := range c.committed {
		var got int64
		testkit.Eventually(c.T, "the offset of "+group, func() bool {
			offsets, err := kadm.NewClient(client).FetchOffsets(context.Background(), group)
			if err != nil {
				return false
			}
			o, ok := offsets.Lookup("orders", 0)
			got = o.At
			return ok
		}, testkit.Within(cluster.WaitTimeout))
		if got != offset {
			c.Errorf("%s has committed %d, and %d is there", group, offset, got)
		}
	}
}

// administrate sends the commands of an administrator to our broker alone, which sends them on to the controller. Each can be
// read there when the response arrives.
func (c *mixedCluster) administrate() {
	c.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(c.Brokers[2].Addr))
	if err != nil {
		c.Fatal(err)
	}
	defer client.Close()
	ask := func(r kmsg.Request) kmsg.Response {
		c.Helper()
		response, err := client.Broker(2).Request(c.Context(), r)
		if err != nil {
			c.Fatalf("%T: %v", r, err)
		}
		return response
	}
	for round := range 5 {
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "short.lived", NumPartitions: 2, ReplicationFactor: 2}}
		if made := ask(create).(*kmsg.CreateTopicsResponse).Topics[0]; made.ErrorCode != 0 {
			c.Fatalf("round %d: create: %+v", round, made)
		}
		alter := kmsg.NewPtrIncrementalAlterConfigsRequest()
		value := fmt.Sprint(60_000 + round)
		alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "short.lived",
			Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: &value}}}}
		if altered := ask(alter).(*kmsg.IncrementalAlterConfigsResponse).Resources[0]; altered.ErrorCode != 0 {
			c.Fatalf("round %d: alter: %+v", round, altered)
		}
		grow := kmsg.NewPtrCreatePartitionsRequest()
		grow.Topics, grow.TimeoutMillis = []kmsg.CreatePartitionsRequestTopic{{Topic: "short.lived", Count: 3}}, 30_000
		if grown := ask(grow).(*kmsg.CreatePartitionsResponse).Topics[0]; grown.ErrorCode != 0 {
			c.Fatalf("round %d: grow: %+v", round, grown)
		}
		name := "short.lived"
		describe := kmsg.NewPtrMetadataRequest()
		describe.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
		if topic := ask(describe).(*kmsg.MetadataResponse).Topics[0]; len(topic.Partitions) != 3 {
			c.Errorf("round %d: %+v", round, topic)
		}
		configs := kmsg.NewPtrDescribeConfigsRequest()
		configs.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: name, ConfigNames: []string{"retention.ms"}}}
		if found := ask(configs).(*kmsg.DescribeConfigsResponse).Resources[0].Configs; len(found) != 1 || found[0].Value == nil || *found[0].Value != value {
			c.Errorf("round %d: retention.ms is not %s: %+v", round, value, found)
		}
		remove := kmsg.NewPtrDeleteTopicsRequest()
		remove.Topics, remove.TopicNames = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}, []string{name}
		if removed := ask(remove).(*kmsg.DeleteTopicsResponse).Topics[0]; removed.ErrorCode != 0 {
			c.Fatalf("round %d: delete: %+v", round, removed)
		}
	}
}
