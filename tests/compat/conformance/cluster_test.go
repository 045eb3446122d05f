//go:build peers

package conformance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// startCluster starts three brokers, and returns the first. It leads the internal topics too, and so coordinates all groups and
// transactions.
func startCluster(opts options, kind peers.Kind, dir string) (_ *target, stop func(), err error) {
	if opts.nodes != clusterNodes || opts.secured {
		return nil, nil, errors.New("clusters have three brokers, without an authorizer")
	}
	config := opts.settings()
	maps.Copy(config, map[string]string{"offsets.topic.replication.factor": "3", "transaction.state.log.replication.factor": "3",
		"share.coordinator.state.topic.replication.factor": "3", "default.replication.factor": "1"})
	isClosed := opts.closed && !kind.IsApache()
	c, err := cluster.New(cluster.Options{Dir: dir, Brokers: clusterNodes, Kinds: []peers.Kind{kind}, Config: config, JVM: jvmOptions,
		Configure: keepDefaults, ZooKeeper: isClosed, ZooKeeperServers: 3, Closed: isClosed})
	if err != nil {
		return nil, nil, err
	}
	startNodes := c.StartAll
	if isClosed {
		startNodes = c.StartInOrder // the scripts do not look for the controller
	}
	if err := startNodes(); err != nil {
		return nil, c.Close, err
	}
	first := c.Addresses()[0]
	if err := makeInternalTopics(first); err != nil {
		return nil, c.Close, err
	}
	t, err := newTarget(kind, first)
	if err != nil {
		return nil, c.Close, err
	}
	return t, c.Close, t.warmUp()
}

// replicaDefaults are the keys that the harness sets only for Barnabas. The scripts would see that they come from its file.
var replicaDefaults = []string{"default.replication.factor", "min.insync.replicas"}

// keepDefaults leaves out the settings that only Barnabas would get, so that the compared brokers have the same settings.
func keepDefaults(_ *cluster.Node, options *peers.BrokerOptions) error {
	delete(options.Config, "barnabas.admin.listener")
	options.Unset = append(options.Unset, replicaDefaults...)
	return nil
}

// makeInternalTopics makes the topics of the coordinators before they do, for them to be led by the first broker.
func makeInternalTopics(addr string) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(addr))
	if err != nil {
		return err
	}
	defer client.Close()
	err = testkit.Poll(ctx, "all three brokers", func() bool {
		list, err := kadm.NewClient(client).ListBrokers(ctx)
		return err == nil && len(list) == 3
	})
	if err != nil {
		return err
	}
	// Apache Kafka 4 stores this value by itself. Without it, Barnabas would give 2 to a topic with three replicas.
	altered, err := kadm.NewClient(client).AlterBrokerConfigs(ctx, []kadm.AlterConfig{{Name: "min.insync.replicas", Value: new("1")}})
	if err != nil {
		return err
	}
	if altered[0].Err != nil {
		return altered[0].Err
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 30_000
	for _, name := range []string{"__consumer_offsets", "__transaction_state", "__share_group_state"} {
		req.Topics = append(req.Topics, newTopic(name, 5, 1, "cleanup.policy", "compact"))
	}
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return err
	}
	for _, t := range resp.Topics {
		if t.ErrorCode != 0 {
			err = errors.Join(err, fmt.Errorf("create %s: error %d: %s", t.Topic, t.ErrorCode, *cmp.Or(t.ErrorMessage, new(string))))
		}
	}
	return err
}
