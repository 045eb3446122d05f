package ops

import (
	"testing"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
)

func TestBlockedRepairIsNoObstacleToTheLossThatItMayWaitFor(t *testing.T) {
	orders := adminapi.DamagedPartition{Topic: "orders"}
	losses := []PlannedLoss{{Loss: adminapi.Loss{DamagedPartition: orders, OffsetRange: metadata.OffsetRange{From: 5, To: 7}}}}
	for _, c := range []struct {
		state      string
		partition  int32
		from       int64
		isObstacle bool
	}{
		{adminapi.DamageIsLost, 0, 5, false},
		{adminapi.DamageIsBlocked, 0, 1, false},
		{adminapi.DamageIsBlocked, 0, 6, true}, // another replica knows of a copy of what would be given up
		{adminapi.DamageIsBlocked, 1, 1, true},
		{adminapi.DamageIsWaiting, 0, 1, true},
		{adminapi.DamageIsRepairing, 0, 1, true},
	} {
		d := adminapi.Damage{DamagedPartition: orders, OffsetRange: metadata.OffsetRange{From: c.from, To: c.from + 1}, State: c.state}
		d.Partition = c.partition
		if got := findObstacles([]replicaDamage{{d, 1}}, losses); (len(got) > 0) != c.isObstacle {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
