package cli

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

func TestDryRunCountsEarlierRemovals(t *testing.T) {
	s := &ops.State{Quorum: &ops.Quorum{Leader: 1, Voters: []ops.Voter{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}, {ID: 5}}}}
	if plan, err := planRemoval(s, 5, []int32{4}, 0); err != nil || plan.VotersLeft != 3 {
		t.Errorf("%d voters are left, want 3 (%v)", plan.VotersLeft, err)
	}
}

// A node that starts without the cluster's key joins and exits. It holds up rotations until it is removed.
func TestObserverThatNeverRegisteredCanBeRemoved(t *testing.T) {
	s := &ops.State{Quorum: &ops.Quorum{Leader: 1, Voters: []ops.Voter{{ID: 1}}, Observers: map[int32][16]byte{6: {6}}}}
	if plan, err := planRemoval(s, 6, nil, 0); err != nil || plan.directory != [16]byte{6} {
		t.Errorf("%+v, %v", plan, err)
	}
	if _, err := planRemoval(s, 7, nil, 0); err == nil {
		t.Error("an unknown node is removed")
	}
}

func TestVoterOfStaticQuorumCannotBeRemoved(t *testing.T) {
	if err := new(admin).checkRemoval(t.Context(), &removePlan{Broker: 3, Votes: true}); err == nil {
		t.Error("a voter without a directory id passes the check")
	}
}
