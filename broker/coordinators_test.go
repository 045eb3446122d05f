package broker

import (
	"context"
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
)

// recordedCoordinator records the calls that it gets.
type recordedCoordinator []string

func (c *recordedCoordinator) WaitLoaded(context.Context) error { return nil }

func (c *recordedCoordinator) SetTakenOver(int32, bool) {}

func (c *recordedCoordinator) BecomeLeader(partition, epoch int32) {
	*c = append(*c, fmt.Sprintf("lead %d in %d", partition, epoch))
}

func (c *recordedCoordinator) Resign(partition, epoch int32) {
	*c = append(*c, fmt.Sprintf("resign %d in %d", partition, epoch))
}

// A broker that was cut off may learn that it is the leader again, after another broker led the partition for a while.
func TestCoordinatorLoadsAnewAfterAnotherLeader(t *testing.T) {
	for _, tt := range []struct {
		name          string
		before, after *metadata.Partition
		want          string
	}{
		{"created", nil, &metadata.Partition{Leader: 1}, "[lead 4 in 0]"},
		{"taken over", &metadata.Partition{Leader: 2, LeaderEpoch: 3}, &metadata.Partition{Leader: 1, LeaderEpoch: 4}, "[lead 4 in 4]"},
		{"same leader", &metadata.Partition{Leader: 1, LeaderEpoch: 3}, &metadata.Partition{Leader: 1, LeaderEpoch: 4}, "[lead 4 in 4]"},
		{"another in between", &metadata.Partition{Leader: 1, LeaderEpoch: 3}, &metadata.Partition{Leader: 1, LeaderEpoch: 5}, "[resign 4 in -1 lead 4 in 5]"},
		{"lost", &metadata.Partition{Leader: 1, LeaderEpoch: 3}, &metadata.Partition{Leader: 2, LeaderEpoch: 4}, "[resign 4 in 4]"},
	} {
		var c recordedCoordinator
		before := int32(-1)
		if tt.before != nil {
			before = tt.before.LeaderEpoch
		}
		notifyCoordinatorOfLeader(&c, 4, before, tt.after, 1)
		if got := fmt.Sprint(c); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.name, got, tt.want)
		}
	}
}
