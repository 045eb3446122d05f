package main

import (
	"fmt"
	"os"
	"path/filepath"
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
