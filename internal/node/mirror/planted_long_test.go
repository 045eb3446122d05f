//go:build long

package mirror

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// The simulation or a test of the commands fails for each planted bug. The tests are compiled once for each.
func TestPlantedBugsAreCaught(t *testing.T) {
	for _, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			build := []string{"copier.go", "truncation.go", "simulation_test.go"}
			args := []string{"-test.run=Simulated", "-seed=1", "-seeds=20000"}
			if bug.test != "" {
				build = []string{"-tags=peers,long", "."} // the test may be of any tier
				args = []string{"-test.run=^" + bug.test + "$", "-wait-timeout=5s"}
			}
			program := overlay.BuildTests(t, bug.plant(t), build...)
			out, err := overlay.Command(t, program, append(args, "-test.timeout=10m")...).CombinedOutput()
			_, failure, isCaught := strings.Cut(string(out), "--- FAIL: ")
			if !isCaught {
				t.Fatalf("not caught: %v\n%s", err, out)
			}
			t.Logf("caught by %.170s", strings.Join(strings.Fields(failure), " "))
		})
	}
}
