//go:build long

package txn

import (
	"regexp"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

func TestPlantedBugsAreCaught(t *testing.T) {
	program := overlay.BuildTests(t, plantBugs(t), ".")
	run := func(bug string) ([]byte, error) {
		cmd := overlay.Command(t, program, "-test.run=^TestSimulation", "-test.failfast", "-txn.seed=1", "-txn.histories=6000")
		cmd.Env = append(cmd.Environ(), "PLANTED_BUG="+bug)
		return cmd.CombinedOutput()
	}
	if output, err := run(""); err != nil {
		t.Fatalf("the simulation fails without a bug: %v\n%s", err, output)
	}
	violation := regexp.MustCompile(`seed \d+: transaction .*`)
	for _, bug := range plantedBugs {
		output, _ := run(bug.name)
		if !violation.Match(output) {
			t.Errorf("%s: not caught\n%s", bug.name, output)
		}
		t.Logf("%s: %s", bug.name, violation.Find(output))
	}
}
