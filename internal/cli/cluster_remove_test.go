package cli

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/ops"
)

func TestDryRunCountsEarlierRemovals(t *testing.T) {
	s := &ops.State{Quorum: &ops.Quorum{Leader: 1, Voters: []ops.Voter{{ID: 1}, {ID: 2}, {ID: 3}, {ID: 4}, {ID: 5}}}}
	if plan, err := planRemoval(s, 5, []int32{4}); err != nil || plan.VotersLeft != 3 {
		t.Errorf("%d voters are left, want 3 (%v)", plan.VotersLeft, err)
	}
}
