package admin

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A dedicated controller often has no default.replication.factor in its file. Its default of one replica must not apply if the
// broker's file asks for three.
func TestTopicOnDemandHasTheBrokersPartitionsAndReplicas(t *testing.T) {
	for _, c := range []struct {
		overrides  []string
		partitions int32
		replicas   int16
	}{
		{nil, -1, -1},
		{[]string{"num.partitions=4"}, 4, -1},
		{[]string{"num.partitions=1", "default.replication.factor=3"}, 1, 3},
	} {
		settings, err := config.Load(config.Options{Overrides: c.overrides, DefaultDataDir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		h := &Handlers{Context: &request.Context{Config: func() *config.Config { return settings }}}
		if got := h.autoCreatedTopicSpec("orders"); got.Partitions != c.partitions || got.ReplicationFactor != c.replicas {
			t.Errorf("%v: %+v, want %d partitions and %d replicas", c.overrides, got, c.partitions, c.replicas)
		}
	}
}

// fixedStore has an image, and no quorum.
type fixedStore struct {
	metadata.Store
	image *metadata.Image
}

func (s fixedStore) Image() *metadata.Image { return s.image }

// The same variables describe wurstmeister's single broker, and the first broker of a cluster of Confluent's image.
func TestContainerBeginsWithAReplicaOnEachBroker(t *testing.T) {
	settings, err := config.Load(config.Options{MapEnvironment: true, DefaultDataDir: t.TempDir(), Environ: []string{"KAFKA_BROKER_ID=1",
		"KAFKA_ZOOKEEPER_CONNECT=zk", "KAFKA_LISTENERS=PLAINTEXT://kafka:9092", "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=3"}})
	if err != nil {
		t.Fatal(err)
	}
	h := &Handlers{Context: &request.Context{Config: func() *config.Config { return settings }}, opts: Options{Clustered: true}}
	image := metadata.EmptyImage()
	for id, want := range []int16{1, 2, 3, 3} {
		draft, record := metadata.NewDraft(image), new(metadata.BrokerRecord)
		record.Broker.ID = int32(id)
		if err := draft.Apply(record); err != nil {
			t.Fatal(err)
		}
		image, _ = draft.Finish(image.Version() + 1)
		h.Metadata = fixedStore{image: image}
		offsets, transactions := h.autoCreatedTopicSpec(metadata.OffsetsTopic), h.autoCreatedTopicSpec(metadata.TransactionStateTopic)
		if offsets.ReplicationFactor != want || transactions.ReplicationFactor != 3 {
			t.Errorf("%d brokers: offsets get %d replicas, and transactions %d", id+1, offsets.ReplicationFactor, transactions.ReplicationFactor)
		}
	}
}
