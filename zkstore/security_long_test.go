//go:build long

package zkstore_test

import "testing"

func TestCachesEqualZooKeeperAfterRandomChangesAndFaultsLong(t *testing.T) {
	t.Parallel()
	testCachesEqualZooKeeper(t, 5000, 1000)
}

func TestDeletionHoldsUpNoRevocationAndNoElectionLong(t *testing.T) {
	t.Parallel()
	testDeletionHoldsUpNothing(t, 10_000)
}
