package docs_test

import (
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func TestTutorialRunsAsWritten(t *testing.T) {
	document, err := os.ReadFile("../../docs/tutorial.md")
	if err != nil {
		t.Fatal(err)
	}
	w := walk.Parse(document, "")
	first := holdAdjacentPorts(t, 4) // a plan uses three ports in a row; the last is the registry's
	ports := strings.NewReplacer(":9192", ":"+strconv.Itoa(first), ":9195", ":"+strconv.Itoa(first+3))
	w.Script = ports.Replace(w.Script)
	for i := range w.Want {
		w.Want[i] = ports.Replace(w.Want[i])
	}
	dir := t.TempDir()
	run(t, dir, w)
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("the tutorial leaves %v behind: %v", left, err)
	}
}

// holdAdjacentPorts returns the first of count free ports in a row. No other test gets them until this one ends.
func holdAdjacentPorts(t *testing.T, count int) int {
	t.Helper()
	for range 100 {
		ports, release, err := peers.HoldPorts(count)
		if err != nil {
			t.Fatal(err)
		}
		if ports[count-1]-ports[0] == count-1 {
			t.Cleanup(release)
			return ports[0]
		}
		release()
	}
	t.Fatalf("found no %d free ports in a row", count)
	return 0
}
