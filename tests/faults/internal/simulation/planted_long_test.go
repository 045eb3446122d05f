//go:build long

package simulation

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// historiesPerBug is the number of histories within which the simulation must find a bug.
const historiesPerBug = 400

var caughtLine = regexp.MustCompile(`history \d+: .*`)

// historiesFlag returns the flag that selects the histories in which the bug can show.
func (b plantedBug) historiesFlag() string {
	switch kind, _, _ := strings.Cut(b.name, ":"); kind {
	case "tiering":
		return fmt.Sprintf("-step=%d", tieredEvery)
	case "verdicts":
		return fmt.Sprintf("-step=%d", grayEvery)
	case "operators":
		return "-operators"
	case "losses":
		return "-losses"
	}
	return "-step=1"
}

// The simulation finds the bugs that it is there for, in histories that have no violation without a bug.
func TestPlantedBugsAreCaught(t *testing.T) {
	program := overlay.BuildTests(t, plantBugs(t), "-tags=peers,long", ".")
	withoutBug := map[string]string{} // the first violation, by historiesFlag
	for i, bug := range plantedBugs {
		t.Run(bug.name, func(t *testing.T) {
			histories := bug.historiesFlag()
			if _, ok := withoutBug[histories]; !ok {
				withoutBug[histories] = firstViolation(t, program, 0, histories)
			}
			if violation := withoutBug[histories]; violation != "" {
				t.Fatalf("the histories of %s fail without a bug: %s", histories, violation)
			}
			violation := firstViolation(t, program, i+1, histories)
			if violation == "" {
				t.Fatalf("not caught in %d histories", historiesPerBug)
			}
			t.Logf("caught in %s", violation)
		})
	}
}

// firstViolation runs histories with one bug switched on, or with none if bug is 0. It returns "" if all of them pass.
func firstViolation(t *testing.T, program string, bug int, historiesFlag string) string {
	t.Helper()
	run := overlay.Command(t, program, "-test.run=^TestUntilViolation$", "-test.v", historiesFlag)
	run.Env = append(os.Environ(), fmt.Sprintf("PLANTED_BUG=%d", bug))
	out, err := run.CombinedOutput()
	if err != nil {
		t.Fatalf("with PLANTED_BUG=%d: %v\n%.2000s", bug, err, out)
	}
	return string(caughtLine.Find(out))
}

// TestUntilViolation is the child process of TestPlantedBugsAreCaught.
func TestUntilViolation(t *testing.T) {
	if os.Getenv("PLANTED_BUG") == "" {
		t.Skip("only TestPlantedBugsAreCaught runs it")
	}
	for n := range historiesPerBug {
		if r := simulate(t, uint64(n+1)**seedStep, nil); r.Violation != "" {
			fmt.Printf("history %d: %s\n", n+1, r.Violation)
			return
		}
	}
}
