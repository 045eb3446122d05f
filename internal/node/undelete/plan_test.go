package undelete

import (
	"cmp"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestPlanChoosesTheLogWithAllCommittedRecords(t *testing.T) {
	kept := func(broker int32, from, to int64, epoch int32) keptReplica {
		return keptReplica{broker: broker, KeptLog: adminapi.KeptLog{OffsetRange: metadata.OffsetRange{From: from, To: to}, LastEpoch: epoch}}
	}
	short := func(broker int32) keptReplica {
		r := kept(broker, 0, 5, 0)
		r.MayBeShort = true
		return r
	}
	p := &metadata.Partition{Replicas: []int32{1, 2, 3, 4}, ISR: []int32{1, 2}, Eligible: &metadata.EligibleReplicas{Leaders: []int32{4}}}
	// All brokers have stopped at once, and the topic was deleted when 1 and 2 were back.
	restarted := &metadata.Partition{Replicas: []int32{1, 2, 3}, ISR: []int32{3}, Eligible: &metadata.EligibleReplicas{LastKnown: []int32{1, 2}}}
	remote := &metadata.RemoteLog{StartOffset: 2, Objects: []*metadata.RemoteObject{{BaseOffset: 2, EndOffset: 8}}}
	for _, tt := range []struct {
		name   string
		kept   []keptReplica
		remote *metadata.RemoteLog
		state  *metadata.Partition // by default p
		want   string              // offsets, brokers, remote offsets, completeness
	}{
		{name: "equal logs", kept: []keptReplica{kept(2, 0, 9, 1), kept(1, 3, 9, 1)}, want: "{3 9} [1 2] 0 true"},
		{name: "one has lost its end", kept: []keptReplica{kept(1, 0, 7, 1), kept(2, 0, 9, 1)}, want: "{0 9} [2] 0 true"},
		{name: "an old leader has more", kept: []keptReplica{kept(1, 0, 9, 1), kept(3, 0, 20, 2)}, want: "{0 9} [1] 0 true"},
		{name: "an eligible replica", kept: []keptReplica{kept(4, 0, 9, 1)}, want: "{0 9} [4] 0 true"},
		{name: "a later epoch with fewer records", kept: []keptReplica{kept(4, 0, 12, 1), kept(1, 0, 10, 2)}, want: "{0 10} [1] 0 true"},
		{name: "all records have expired", kept: []keptReplica{kept(1, 9, 9, -1), kept(2, 0, 7, 1)}, want: "{9 9} [1] 0 true"},
		{name: "only a replica that was behind", kept: []keptReplica{kept(3, 0, 5, 0)}, want: "{0 5} [3] 0 false"},
		{name: "only a log from a power cut", kept: []keptReplica{short(1)}, want: "{0 5} [1] 0 false"},
		{name: "all logs are from a power cut", kept: []keptReplica{short(1), short(2), short(4)}, want: "{0 5} [1 2 4] 0 true"},
		{name: "a replica that was behind has more after it", kept: []keptReplica{short(1), short(2), short(4), kept(3, 0, 7, 0)}, want: "{0 7} [3] 0 true"},
		{name: "last known replicas have more", state: restarted, kept: []keptReplica{kept(1, 0, 9, 1), kept(2, 0, 9, 1), short(3)}, want: "{0 9} [1 2] 0 true"},
		{name: "a last known replica is missing", state: restarted, kept: []keptReplica{short(1), short(3)}, want: "{0 5} [1 3] 0 false"},
		{name: "a broker that is no replica", kept: []keptReplica{kept(5, 0, 5, 0)}, want: "{0 0} [] 0 false"},
		{name: "tiered", kept: []keptReplica{kept(1, 6, 9, 1)}, remote: remote, want: "{2 9} [1] 4 true"},
		{name: "tiered without files", remote: remote, want: "{2 8} [] 6 false"},
	} {
		plan := planPartition(cmp.Or(tt.state, p), tt.kept, tt.remote)
		if got := fmt.Sprint(plan.OffsetRange, plan.Brokers, plan.Remote, plan.IsComplete); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
