//go:build long

package acl

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var update = flag.Bool("acl.update", false, "write the decisions of Apache Kafka's StandardAuthorizer to testdata")

// This test asks Apache's class itself.
func TestDecisionsAreThoseOfApachesClass(t *testing.T) {
	r := newRand(t)
	rounds := 1500
	if *update {
		rounds = 40
	}
	lines := script(r, rounds, 30, 40)
	dir := t.TempDir()
	libs := filepath.Join(peers.JarsFor(t, peers.Apache44), "*")
	if out, err := exec.Command("javac", "-cp", libs, "-d", dir, "testdata/apache/Authorize.java").CombinedOutput(); err != nil {
		t.Fatalf("javac: %v\n%s", err, out)
	}
	java := exec.Command("java", "-cp", dir+string(filepath.ListSeparator)+libs, "Authorize")
	java.Stdin = strings.NewReader(strings.Join(lines, "\n") + "\n")
	java.Stderr = new(bytes.Buffer)
	out, err := java.Output()
	if err != nil {
		t.Fatalf("java: %v\n%s", err, java.Stderr)
	}
	want := bytes.TrimSpace(out)
	if *update {
		text := strings.Join(lines, "\n") + fmt.Sprintf("\nanswers\t%s\n", want)
		if err := os.WriteFile(goldenFile, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	compare(t, lines, want)
}
