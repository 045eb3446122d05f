package lifecycle

import (
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestElectionsAreCounted(t *testing.T) {
	id := protocol.UUID{1}
	image := metadata.EmptyImage()
	m := &ClusterMetrics{}
	apply := func(elections, unclean int64, records ...metadata.Record) {
		t.Helper()
		draft := metadata.NewDraft(image)
		for _, r := range records {
			if err := draft.Apply(r); err != nil {
				t.Fatal(err)
			}
		}
		next, delta := draft.Finish(image.Version() + 1)
		image = next
		m.countElections(delta, image)
		if m.elections.Load() != elections || m.uncleanElections.Load() != unclean {
			t.Fatalf("%d elections, %d unclean, not %d and %d", m.elections.Load(), m.uncleanElections.Load(), elections, unclean)
		}
	}
	elect := func(leader int32, isr []int32, recovery metadata.LeaderRecoveryState) metadata.Record {
		return &metadata.PartitionChangeRecord{TopicID: id, Leader: &leader, ISR: isr, Recovery: &recovery}
	}
	apply(0, 0, &metadata.TopicRecord{Name: "t", ID: id}, &metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{
		{Replicas: []int32{1, 2, 3}, ISR: []int32{1, 2}, Leader: 1}}})
	apply(1, 0, elect(2, []int32{2}, metadata.LeaderRecovered))
	apply(1, 0, elect(metadata.NoLeader, []int32{2}, metadata.LeaderRecovered))
	apply(2, 1, elect(3, []int32{3}, metadata.LeaderRecovering))
	apply(2, 1, elect(3, []int32{3}, metadata.LeaderRecovered)) // the same in another epoch
}
