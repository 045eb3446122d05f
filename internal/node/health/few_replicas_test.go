package health

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestAdviceForOneReplicaRaisesMinISROnlyWithThree(t *testing.T) {
	c, err := config.Load(config.Options{Overrides: []string{"log.dirs=" + t.TempDir(), "default.replication.factor=3"}})
	if err != nil {
		t.Fatal(err)
	}
	w := &Watch{Sources: Sources{Config: func() *config.Config { return c }}}
	for brokers, raises := range map[int32]bool{2: false, 3: true} {
		id := protocol.UUID{1}
		only := &metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1, Directories: []protocol.UUID{{2}}}
		records := []metadata.Record{&metadata.TopicRecord{Name: "orders", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{only}}}
		for broker := range brokers {
			records = append(records, &metadata.BrokerRecord{Broker: metadata.Broker{ID: broker}})
		}
		draft := metadata.NewDraft(metadata.EmptyImage())
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		image, _ := draft.Finish(1)
		found := w.findFewReplicas(image)
		if len(found) != 1 || strings.Contains(found[0].Advice, "`barnabas config set topic orders min.insync.replicas=2`") != raises {
			t.Errorf("with %d brokers: %+v", brokers, found)
		}
	}
}
