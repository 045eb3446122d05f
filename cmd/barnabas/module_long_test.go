//go:build long

package main

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

// The module that the guide on testing describes imports brokertest, from outside this one.
func TestDocumentedModuleUsesBrokertest(t *testing.T) {
	document := string(readPage(t, "docs/guides/testing.md"))
	_, rest, _ := strings.Cut(document, "```go\n")
	source, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatal("docs/guides/testing.md has no example in Go")
	}
	repository, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	sum, err := os.ReadFile(filepath.Join(root, "go.sum")) // so that no checksum is asked for
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`(?m)^go (\d+\.\d+)`).FindSubmatch(mod)[1]
	prose := strings.ReplaceAll(string(readPage(t, "README.md")), "\n", " ")
	if !strings.Contains(prose, "Go "+string(version)+" or newer") {
		t.Errorf("README.md does not say that Go %s is needed", version)
	}
	dir := t.TempDir()
	for name, data := range map[string][]byte{
		"app_test.go": []byte(source), "go.sum": sum, "go.mod": fmt.Appendf(nil, "module example.com/app\n\ngo %s\n", version),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	script := walk.Parse([]byte(document), "module").Script
	cmd := exec.Command("sh", "-e", "-c", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "BARNABAS="+repository, "GOWORK=off", "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("ok  \texample.com/app")) {
		t.Errorf("%v\n%s", err, out)
	}
}
