package integration

import (
	"context"
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var coordinatorTopics = []string{"__consumer_offsets", "__transaction_state", "__share_group_state"}

// findCoordinators asks for a coordinator of each type.
func findCoordinators(t *testing.T, b *brokertest.Broker) (codes [3]protocol.ErrorCode) {
	t.Helper()
	w := fixture.Dial(t, b)
	for i := range codes {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.SetVersion(6)
		req.CoordinatorType, req.CoordinatorKeys = int8(i), []string{"billing"}
		if i == 2 {
			req.CoordinatorKeys[0] = "billing:AAAAAAAAAAAAAAAAAAAAAQ:0"
		}
		codes[i] = protocol.ErrorCode(w.Call(req).(*kmsg.FindCoordinatorResponse).Coordinators[0].ErrorCode)
	}
	return codes
}

// If a client connects to a new cluster before all brokers have joined, the offsets topic must not be created with only
// one replica.
func TestInternalTopicsWaitForTheirReplicas(t *testing.T) {
	t.Parallel()
	voters := []string{peers.HoldAddress(t)}
	common := []string{"offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1"}
	start := func(id int) *brokertest.Broker {
		return brokertest.Start(t, testkit.QuorumNode(id, "broker", voters, common...)...)
	}
	settings := testkit.QuorumNode(1, "controller", voters, "log.dirs="+t.TempDir(), "barnabas.admin.listener=")
	c, err := config.Load(config.Options{Overrides: append(settings, common...)})
	if err != nil {
		t.Fatal(err)
	}
	controller, err := node.Open(t.Context(), node.Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { controller.Close(context.Background()) })
	first := start(2)
	for brokers := 1; brokers <= 3; brokers++ {
		want := protocol.ErrCoordinatorNotAvailable
		if brokers == 3 {
			want = protocol.None
		}
		if got := findCoordinators(t, first); got != [3]protocol.ErrorCode{want, want, want} {
			t.Errorf("%d brokers: %v, want %v", brokers, got, want)
		}
		if brokers < 3 {
			brokertest.AwaitMetadata(t, first, start(brokers+2))
		}
	}
	for _, name := range coordinatorTopics {
		if topic := inspect.Store(first).Image().Topic(name); topic == nil || len(topic.Partitions[0].Replicas) != 3 {
			t.Errorf("%s: %+v", name, topic)
		}
	}
}

// A drained broker gets no replicas, also if an internal topic then has to wait. The topic is created when the broker may be used again.
func TestInternalTopicsLeaveOutDrainedBrokers(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1")
	drain := func(op metadata.ConfigOp) {
		t.Helper()
		id := "3"
		out, err := inspect.Store(brokers[0]).IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
			Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
			Changes:  []metadata.ConfigChange{{Name: metadata.DrainedBrokersKey, Op: op, Value: &id}}}}})
		if err != nil || out[0].Err != nil {
			t.Fatal(err, out)
		}
	}
	drain(metadata.ConfigAppend)
	const waits = protocol.ErrCoordinatorNotAvailable
	if got := findCoordinators(t, brokers[0]); got[0] != waits || got[1] != waits { // the third is for brokers
		t.Errorf("while one of three brokers is drained: %v", got)
	}
	drain(metadata.ConfigSubtract)
	for _, name := range coordinatorTopics[:2] {
		testkit.Eventually(t, "the internal topic with three replicas", func() bool {
			topic := inspect.Store(brokers[0]).Image().Topic(name)
			return topic != nil && len(topic.Partitions[0].Replicas) == 3
		})
	}
}

func TestInternalTopicsOfASingleNode(t *testing.T) {
	for _, tt := range []struct {
		name    string
		options []string
		want    protocol.ErrorCode
	}{
		{"no other can join", []string{"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3",
			"share.coordinator.state.topic.replication.factor=3"}, protocol.None},
		{"with a controller listener", []string{"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.listener.names=CONTROLLER"}, protocol.None},
		{"that is to have company", []string{"listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0", "controller.listener.names=CONTROLLER",
			"offsets.topic.replication.factor=3", "transaction.state.log.replication.factor=3",
			"share.coordinator.state.topic.replication.factor=3"}, protocol.ErrCoordinatorNotAvailable},
	} {
		t.Run(tt.name, func(t *testing.T) {
			b := brokertest.Start(t, tt.options...)
			if got := findCoordinators(t, b); got != [3]protocol.ErrorCode{tt.want, tt.want, tt.want} {
				t.Errorf("%v, want %v", got, tt.want)
			}
			for _, name := range coordinatorTopics {
				if topic := inspect.Store(b).Image().Topic(name); (topic != nil) != (tt.want == protocol.None) || (topic != nil && len(topic.Partitions[0].Replicas) != 1) {
					t.Errorf("%s: %+v", name, topic)
				}
			}
		})
	}
}

// A coordinator finds a group or a transactional id by the number of partitions, so more partitions would hide stored state.
func TestInternalTopicsGetNoMorePartitions(t *testing.T) {
	b := brokertest.Start(t)
	admin := kadm.NewClient(fixture.NewClient(t, b))
	for _, name := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		store := inspect.Store(b)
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
