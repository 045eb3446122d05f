package nodecmd

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// A directory that was formatted with a node id would keep the broker from drawing one of its own
// from ZooKeeper: all containers of a cluster would be broker 1.
func TestContainersDoNotFormatForZooKeeper(t *testing.T) {
	for connect, want := range map[string]bool{"": true, "zk:2181": false} {
		dir := t.TempDir()
		c, err := config.Load(config.Options{MapEnvironment: true,
			Environ: []string{"CLUSTER_ID=shop-dev-cluster", "KAFKA_LOG_DIRS=" + dir, "KAFKA_ZOOKEEPER_CONNECT=" + connect}})
		if err != nil {
			t.Fatal(err)
		}
		if err := formatForContainer(c); err != nil {
			t.Fatal(err)
		}
		_, err = os.Stat(filepath.Join(dir, "meta.properties"))
		if got := err == nil; got != want {
			t.Errorf("zookeeper.connect=%s: formatted is %v", connect, got)
		}
	}
}

// A node with the variables of other images has their cluster id, users and topics.
func TestContainerServesUsersAndTopicsOfVariables(t *testing.T) {
	c, err := config.Load(config.Options{MapEnvironment: true, SecureListeners: true, Environ: []string{
		"CLUSTER_ID=shop-dev-cluster", "KAFKA_CFG_LOG_DIRS=" + t.TempDir(),
		"KAFKA_CFG_LISTENERS=CLIENT://127.0.0.1:0", "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CLIENT:SASL_PLAINTEXT",
		"KAFKA_CFG_INTER_BROKER_LISTENER_NAME=CLIENT", "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN",
		"KAFKA_CFG_AUTHORIZER_CLASS_NAME=kafka.security.auth.SimpleAclAuthorizer", "KAFKA_CFG_SUPER_USERS=User:user;User:billing@shop",
		"KAFKA_INTER_BROKER_PASSWORD=zero", "KAFKA_CLIENT_USERS=shop,billing@shop", "KAFKA_CLIENT_PASSWORDS=one,two",
		"KAFKA_CREATE_TOPICS=no/name:1:1,large:1:3,orders:2:1:compact",
	}})
	if err != nil {
		t.Fatal(err)
	}
	if err := formatForContainer(c); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}, NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close(context.Background())
	testkit.Eventually(t, "the topic", func() bool { return n.Store().Image().TopicCount() > 0 }, testkit.Within(2*time.Minute))
	metadataFor := func(login sasl.Mechanism) (kadm.Metadata, error) {
		client, err := kgo.NewClient(kgo.SeedBrokers(n.Broker().Listeners()[0].Address), kgo.SASL(login), kgo.RequestRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		return kadm.NewClient(client).Metadata(t.Context())
	}
	for _, login := range []sasl.Mechanism{
		plain.Auth{User: "billing@shop", Pass: "two"}.AsMechanism(),
		plain.Auth{User: "user", Pass: "zero"}.AsMechanism(),
		scram.Auth{User: "billing@shop", Pass: "two"}.AsSha512Mechanism(),
	} {
		if m, err := metadataFor(login); err != nil || m.Cluster != "shop-dev-cluster" || len(m.Topics["orders"].Partitions) != 2 {
			t.Errorf("%s: %+v, %v", login.Name(), m, err)
		}
	}
	if m, err := metadataFor(plain.Auth{User: "shop", Pass: "one"}.AsMechanism()); err != nil || len(m.Topics) > 0 {
		t.Errorf("a user without ACLs sees %v, %v", m.Topics, err)
	}
	if _, err := metadataFor(plain.Auth{User: "user", Pass: "bitnami"}.AsMechanism()); err == nil {
		t.Error("the default password of Bitnami's image is accepted")
	}
}

func TestInternalTopicsGrowAsContainersArrive(t *testing.T) {
	t.Parallel()
	voters := []string{fmt.Sprintf("127.%d.%d.1:19091", 1+rand.IntN(254), rand.IntN(256))} // no other test has its ports
	var nodes []*watched
	for i, roles := range []string{"broker,controller", "broker", "broker"} {
		n := newWatched(t, testkit.QuorumNode(i+1, roles, voters, "barnabas.cluster.secret=the secret of the cluster of a test",
			"controlled.shutdown.enable=false", "share.coordinator.state.topic.replication.factor=1")...)
		n.isContainer = true
		nodes = append(nodes, n)
	}
	startWatched(t, nodes[:2]...)
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		nodes[0].command(0, "topic create "+topic+" -p 2 -r 1 -c min.insync.replicas=1")
	}
	await := func(topic string, replicas int, minISR string) {
		t.Helper()
		testkit.Eventually(t, fmt.Sprint(replicas, " replicas of ", topic), func() bool {
			image := nodes[0].server.Store().Image()
			if image.Topic(topic) == nil {
				return false
			}
			for _, p := range image.Topic(topic).Partitions {
				if len(p.Replicas) != replicas || len(p.ISR) != replicas {
					return false
				}
			}
			return image.Config(metadata.TopicResource, topic)["min.insync.replicas"] == minISR
		}, testkit.Within(2*time.Minute))
	}
	await(metadata.TransactionStateTopic, 2, "1")
	startWatched(t, nodes[2])
	await(metadata.TransactionStateTopic, 3, "2")
	await(metadata.OffsetsTopic, 3, "1")
	await(metadata.ShareStateTopic, 1, "1")
}
