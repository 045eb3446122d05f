//go:build long

// Package machines runs the commands of docs/guides/cluster.md, operations.md and upgrade.md on five machines while a producer
// with acks=all goes on: it installs an earlier revision on three of them, upgrades it, changes a setting, corrects a wrong one, changes
// the secret and the certificates, grows to five brokers and shrinks to three. It fails if a command does, or if the producer
// notices a step (tests/docs/load).
//
// A machine has a network namespace, a host name, and its own /usr/bin, /etc/barnabas and /var/lib/barnabas. machines.sh makes
// them, and stands in for ssh, scp, sudo and systemctl. It needs root, and changes nothing outside of its namespaces.
package machines

import (
	"bytes"
	_ "embed"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

//go:embed machines.sh
var machines []byte

// changes are the walks of the pages that change a cluster, in the order in which they are run.
var changes = []string{"upgrade", "setting", "wrong-setting", "secret", "certificates", "grow", "shrink"}

var upgradeFrom = flag.String("upgrade-from", peers.EarlierRevision, "revision, or absolute path of a program, that is installed first")

func TestGuidesOnMachines(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("the machines need root")
	}
	tools.Need(t, "ip", "openssl", "curl")
	t.Run("plain", func(t *testing.T) { testCluster(t, false) })
	t.Run("secure", func(t *testing.T) { testCluster(t, true) })
}

func testCluster(t *testing.T, secure bool) {
	cache := peers.CacheFor(t)
	earlier, err := cache.BarnabasOf(*upgradeFrom)
	if err != nil {
		t.Fatal(err)
	}
	program, err := cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	var page []byte
	for _, name := range []string{"cluster.md", "operations.md", "upgrade.md"} {
		text, err := os.ReadFile(filepath.Join(cache.Root, "docs", "guides", name))
		if err != nil {
			t.Fatal(err)
		}
		page = append(page, text...)
	}
	dir := workdir.New(t)
	build := exec.Command("go", "build", "-trimpath", "-o", filepath.Join(dir, "load"), "./tests/docs/load")
	build.Dir, build.Stderr = cache.Root, t.Output()
	if err := build.Run(); err != nil {
		t.Fatal(err)
	}

	steps, install := changes, walk.Parse(page, "secure")
	// The earlier program writes the plan, and b6c2d1b1 needs the flag for a secure one.
	install.Script = strings.Replace(install.Script, "cluster plan ", "cluster plan --secure ", 1)
	if !secure {
		steps = slices.DeleteFunc(slices.Clone(steps), func(name string) bool { return name == "certificates" })
		first, _, _ := strings.Cut(walk.Parse(page, "").Script, "\n") // the rest is run by tests/docs
		install = walk.Walk{Script: first, Want: []string{"hello"}}
	}
	all := walk.Walk{Want: install.Want}
	scripts := map[string][]byte{"machines": machines, "install": []byte(install.Script)}
	for _, name := range steps {
		w := walk.Parse(page, name)
		if w.Script == "" {
			t.Fatalf("the guides have no commands for %s", name)
		}
		scripts[name], all.Want = []byte(w.Script), append(all.Want, w.Want...)
	}
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name+".sh"), script, 0o644); err != nil {
			t.Fatal(err)
		}
	}

	// The script is the first process of its namespace, so all others end with it.
	cmd := exec.Command("unshare",
		append([]string{"--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "machines.sh", earlier, program}, steps...)...)
	var output bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.SysProcAttr = dir, io.MultiWriter(t.Output(), &output), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	if err := all.Check(output.String()); err != nil {
		t.Fatal(err)
	}
}
