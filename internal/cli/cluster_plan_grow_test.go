package cli_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// With the key of the new plan, `audit verify` would call the entries of the old node changed.
func TestGuideFromOneNodeToThreeKeepsTheAuditKey(t *testing.T) {
	page, err := os.ReadFile(clusterPage)
	if err != nil {
		t.Fatal(err)
	}
	_, script, _ := strings.Cut(string(page), "```sh keep\n")
	script, _, _ = strings.Cut(script, "```")
	dir := t.TempDir()
	plan(t, 0, "--secure", "--hosts", "kafka-1", "--out", filepath.Join(dir, "old-cluster"))
	plan(t, 0, "--secure", "--hosts", "kafka-1,kafka-2,kafka-3", "--out", filepath.Join(dir, "cluster"))
	steps := exec.CommandContext(t.Context(), "bash", "-ec", script)
	steps.Dir = dir
	if out, err := steps.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, file := range []string{"audit.key", "ca.pem"} {
		want, err := os.ReadFile(filepath.Join(dir, "old-cluster", "kafka-1", file))
		if err != nil {
			t.Fatal(err)
		}
		for _, host := range []string{"kafka-1", "kafka-2", "kafka-3"} {
			if got, err := os.ReadFile(filepath.Join(dir, "cluster", host, file)); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%s has not kept %s: %v", host, file, err)
			}
		}
	}
}
