package txn

import (
	"fmt"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/overlay"
)

// plantedBugs break the rules for overlapping writes. They exist only in a copy that a long test compiles, where BUG is true
// if the bug is switched on.
var plantedBugs = []struct{ name, file, old, new string }{
	{name: "confirms an addition that is not replicated", file: "add_partitions.go",
		old: "s := t.committed()\n", new: "s := t.committed()\nif BUG { s = &t.idState }\n"},
	{name: "responds when the oldest pending write is replicated", file: "pending.go",
		old: "last := t.pending[len(t.pending)-1]\n", new: "last := t.pending[len(t.pending)-1]\nif BUG && t.state == Ongoing { last = t.pending[0] }\n"},
	{name: "confirms the successors of a failed write", file: "pending.go",
		old: "f(coordinator.WriteCode(e.code))", new: "if BUG && w.canceled && t.state != Ongoing { f(0); continue }\nf(coordinator.WriteCode(e.code))"},
	{name: "sends markers before the decision is replicated", file: "end.go",
		old: "	t.whenCommitted(func(code protocol.ErrorCode) {\n		if code == protocol.None {",
		new: "if BUG { c.queueMarkerRequest(t, t.partitions) }\nt.whenCommitted(func(code protocol.ErrorCode) {\nif code == protocol.None {"},
	{name: "completes before the last marker", file: "end.go",
		old: "	if !e.written {", new: "if BUG && e.written && len(t.failed) == 0 { t.unmarked = nil }\nif !e.written {"},
	{name: "leaves a reserved partition that was added out of the decision", file: "add_partitions.go",
		old: "if slices.Contains(e.partitions, t.reserved) {", new: "if !BUG && slices.Contains(e.partitions, t.reserved) {"},
}

func plantBugs(t *testing.T) map[string]string {
	sources := map[string]string{"planted_bug.go": `package txn; import "os"; var plantedBug = os.Getenv("PLANTED_BUG")`}
	for _, bug := range plantedBugs {
		overlay.Patch(t, sources, bug.file, bug.old, strings.ReplaceAll(bug.new, "BUG", fmt.Sprintf("(plantedBug == %q)", bug.name)))
	}
	return sources
}

// The bugs are planted by text. This test notices a change of that text at once.
func TestPlantedBugsHaveTheirPlaces(t *testing.T) { plantBugs(t) }
