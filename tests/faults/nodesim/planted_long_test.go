//go:build long

package nodesim

import (
	"slices"
	"testing"
)

// historiesPerBug is the number of histories within which the simulation must find a bug.
const historiesPerBug = 100

// Each planted bug is found in a history that passes without it. Histories that lack the bug's workload count, but are not run.
func TestPlantedBugsAreCaught(t *testing.T) {
	sound := newSimulation(t, plantBugs(t))
	for i, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			t.Parallel()
			broken := simulation{program: sound.program, bug: i + 1, flags: []string{"-needs=" + bug.workload}}
			first := uint64(1)
			switch {
			case slices.Contains(bugsOfRepairs, bug):
				first = firstRepairSeed
			case slices.Contains(bugsOfDamage, bug), slices.Contains(bugsOfCopies, bug):
				first = firstDamageSeed
			case slices.Contains(bugsOfSyncs, bug), slices.Contains(bugsOfFullDisks, bug), slices.Contains(bugsOfMajorities, bug):
				first = firstBlackoutSeed
			}
			for seed := first; seed < first+historiesPerBug; seed++ {
				if violation := broken.run(t, seed).Violation; violation != "" && sound.run(t, seed).Violation == "" {
					t.Logf("caught in history %d: %.300s", seed, violation)
					return
				}
			}
			if reason, isListed := survivors[bug.name]; isListed {
				t.Skipf("it survives: %s", reason)
			}
			t.Errorf("not caught in %d histories", historiesPerBug)
		})
	}
}
