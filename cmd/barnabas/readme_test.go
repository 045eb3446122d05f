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

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

const root = "../.."

func readPage(t *testing.T, name string) []byte {
	t.Helper()
	document, err := os.ReadFile(filepath.Join(root, name))
	if err != nil {
		t.Fatal(err)
	}
	return document
}

func TestReadmeRunsAsWritten(t *testing.T) {
	w, err := walk.Parse(readPage(t, "README.md"), "").WithFreePorts()
	if err != nil {
		t.Fatal(err)
	}
	address := peers.HoldAddress(t)
	dir, bin := t.TempDir(), t.TempDir()
	// The defaults are the machine's: port 9092 and the user's data directory.
	start := fmt.Sprintf("barnabas start --override listeners=PLAINTEXT://%s --override log.dirs=%s/default "+
		"--override barnabas.admin.listener=127.0.0.1:0 --override barnabas.console.listener=HTTP://127.0.0.1:0", address, dir)
	rest, ok := strings.CutPrefix(w.Script, "make build\nexport PATH=\"$PWD/bin:$PATH\"\nbarnabas start") // the test binary is the program
	if !ok {
		t.Fatalf("README.md does not begin by building and starting the program:\n%s", w.Script)
	}
	w.Script = start + strings.Replace(rest, "&\n", "&\nuntil grep -q 'the console is at' broker.log; do sleep 0.05; done\n", 1) + "kill $!\nwait $!\n"
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(program, filepath.Join(bin, "barnabas")); err != nil {
		t.Fatal(err)
	}
	out, err := w.Run(t.Context(), dir, bin, asProgram+"=1", "BARNABAS_BOOTSTRAP="+address, "GORACE=atexit_sleep_ms=0")
	if err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// The module that the guide on testing describes imports brokertest, from outside this one.
func TestDocumentedModuleUsesBrokertest(t *testing.T) {
	if testing.Short() {
		t.Skip("compiles the broker for another module")
	}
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
	script := strings.ReplaceAll(walk.Parse([]byte(document), "module").Script, "../barnabas", repository)
	cmd := exec.Command("sh", "-e", "-c", script)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOFLAGS=-trimpath", "GOWORK=off", "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("ok  \texample.com/app")) {
		t.Errorf("%v\n%s", err, out)
	}
}
