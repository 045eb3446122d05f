//go:build long

package tests

import (
	"os/exec"
	"testing"
)

// The build tag "portable" selects on Linux the code that is written for other systems.
func TestBrokertestWithPortableCode(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), "go", "test", "-tags", "portable", "-count=1", module+"brokertest")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
