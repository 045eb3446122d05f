package txn

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator/internaltopic"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// publishedStore is a store whose image is published when the test says so.
type publishedStore struct {
	metadata.Store
	*metadata.Publisher
	looks *atomic.Int32 // at the image
}

func (s publishedStore) Image() *metadata.Image {
	s.looks.Add(1)
	return s.Publisher.Image()
}

func (s publishedStore) Subscribe(fn func(*metadata.Delta, *metadata.Image)) (cancel func()) {
	return s.Publisher.Subscribe(fn)
}

// A coordinator learns that it leads a partition of __transaction_state before the image with that change is published. Until then a partition in one
// of its transactions may seem to be deleted, and it must not begin.
func TestTransactionsAreLoadedWithTheImageOfTheLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 1, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer logs.Close(t.Context())
		replicas := replication.NewManager(replication.Options{BrokerID: 1, Logs: logs})
		defer replicas.Close()
		store := publishedStore{Publisher: metadata.NewPublisher(metadata.EmptyImage()), looks: new(atomic.Int32)}
		c := &request.Context{NodeID: 1, Metadata: store, Replicas: replicas}

		draft := metadata.NewDraft(store.Image())
		for _, r := range []metadata.Record{
			&metadata.TopicRecord{Name: StateTopic, ID: protocol.UUID{1}},
			&metadata.PartitionsRecord{TopicID: protocol.UUID{1}, Partitions: []*metadata.Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}},
			&metadata.TopicRecord{Name: "orders", ID: protocol.UUID{2}},
			&metadata.PartitionsRecord{TopicID: protocol.UUID{2}, Partitions: []*metadata.Partition{{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}}},
		} {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, delta := draft.Finish(1)
		loaded := make(chan error, 1)
		store.Subscribe(func(_ *metadata.Delta, image *metadata.Image) {
			if image.Version() != 1 {
				return
			}
			state := image.Partition(protocol.TopicPartition{Topic: StateTopic})
			asked := []metadata.ReplicaCommand{{TopicPartition: protocol.TopicPartition{Topic: StateTopic}, TopicID: protocol.UUID{1}, State: state}}
			replicas.Apply(replication.CommandsFor(asked, 1), func(string) replication.TopicSettings {
				return replication.TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: 1}
			})
			go func() {
				loaded <- storage{internaltopic.Storage{Context: c, Topic: StateTopic}}.Load(t.Context(), 0, func([]byte) error { return nil })
			}()
			time.Sleep(time.Second) // other subscribers
			if len(loaded) > 0 && store.Image().Partition(protocol.TopicPartition{Topic: "orders"}) == nil {
				t.Error("transactions are loaded while the image lacks the partitions that are in them")
			}
		})
		store.Publish(delta, image)
		if err := <-loaded; err != nil {
			t.Error(err)
		}
		if n := store.looks.Load(); n > 50 {
			t.Errorf("it has looked at the image %d times in a second", n)
		}
	})
}
