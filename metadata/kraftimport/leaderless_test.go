package kraftimport

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Our controller elects any member of the ISR of a partition without a leader, even one that has lost records in a crash. So
// that ISR has at most one member, and never a replica that may lack committed records while another one has them.
func TestPartitionWithoutInSyncReplicas(t *testing.T) {
	three := []int32{1, 2, 3}
	for _, tt := range []struct {
		name                               string
		replicas, eligible, lastKnown, isr []int32
	}{
		{"all brokers have stopped", three, []int32{2, 3}, []int32{3}, []int32{3}},
		{"the last leader has crashed", three, []int32{3, 2}, []int32{1}, []int32{3}},
		{"all eligible replicas have crashed", three, nil, []int32{2}, []int32{2}},
		{"nothing is known", three, nil, nil, nil},
		{"the last leader is no replica any more", three, nil, []int32{4}, nil},
		{"there is only one replica", []int32{2}, nil, nil, []int32{2}},
	} {
		m := newModel()
		m.topics[protocol.UUID{15: 9}] = &topic{name: "t", partitions: map[int32]*metadata.Partition{0: {Replicas: tt.replicas, Leader: metadata.NoLeader,
			Eligible: &metadata.EligibleReplicas{Leaders: tt.eligible, LastKnown: tt.lastKnown}}}}
		var stored []metadata.Record // as a snapshot has them
		for _, r := range m.records() {
			r, _, err := metadata.ParseRecord(metadata.AppendRecord(nil, r))
			if err != nil {
				t.Fatal(tt.name, err)
			}
			stored = append(stored, r)
		}
		if p := imageOf(t, &Metadata{Records: stored}).Topic("t").Partitions[0]; !slices.Equal(p.ISR, tt.isr) {
			t.Errorf("%s: the ISR is %v, want %v", tt.name, p.ISR, tt.isr)
		}
	}
}
