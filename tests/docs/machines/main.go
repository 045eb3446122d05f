// Command machines runs the commands of docs/guides/cluster.md and operations.md on five machines while a producer with acks=all
// goes on: it installs an earlier revision on three of them, upgrades it, changes a setting, corrects a wrong one, changes
// the secret and the certificates, grows to five brokers and shrinks to three. It fails if a command does, or if the producer
// notices a step (tests/docs/load).
//
// A machine has a network namespace, a host name, and its own /usr/bin, /etc/barnabas and /var/lib/barnabas. machines.sh makes
// them, and stands in for ssh, scp, sudo and systemctl. It needs root, and changes nothing outside of its namespaces.
package main

import (
	"bytes"
	_ "embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

//go:embed machines.sh
var machines []byte

// changes are the walks of the two pages that change a cluster, in the order in which they are run.
var changes = []string{"upgrade", "setting", "wrong-setting", "secret", "certificates", "grow", "shrink"}

func main() {
	from := flag.String("upgrade-from", peers.EarlierRevision, "revision, or program, that is installed first")
	only := flag.String("only", "", "plain or secure: that kind of cluster alone")
	flag.Parse()
	if os.Geteuid() != 0 || !tools.Have("ip", "openssl", "curl") {
		fmt.Println("skipped: the machines need root, ip, openssl and curl")
		return
	}
	var errs []error
	for _, kind := range []string{"plain", "secure"} {
		if *only == "" || *only == kind {
			fmt.Printf("==== a %s cluster\n", kind)
			if err := run(*from, kind == "secure"); err != nil {
				errs = append(errs, fmt.Errorf("the %s cluster: %w", kind, err))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		fmt.Fprintln(os.Stderr, "machines:", err)
		os.Exit(1)
	}
}

func run(from string, secure bool) (err error) {
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		return err
	}
	earlier, err := cache.BarnabasOf(from)
	if err != nil {
		return err
	}
	program, err := cache.Barnabas()
	if err != nil {
		return err
	}
	var page []byte
	for _, name := range []string{"cluster.md", "operations.md"} {
		text, err := os.ReadFile(filepath.Join(cache.Root, "docs", "guides", name))
		if err != nil {
			return err
		}
		page = append(page, text...)
	}
	dir, err := os.MkdirTemp("", "barnabas-machines-")
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w; the logs are %s/*/broker.log", err, dir)
		} else {
			os.RemoveAll(dir)
		}
	}()
	build := exec.Command("go", "build", "-trimpath", "-o", filepath.Join(dir, "load"), "./tests/docs/load")
	build.Dir, build.Stderr = cache.Root, os.Stderr
	if err := build.Run(); err != nil {
		return err
	}

	steps, install := changes, walk.Parse(page, "secure")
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
			return fmt.Errorf("the guides have no commands for %s", name)
		}
		scripts[name], all.Want = []byte(w.Script), append(all.Want, w.Want...)
	}
	for name, script := range scripts {
		if err := os.WriteFile(filepath.Join(dir, name+".sh"), script, 0o644); err != nil {
			return err
		}
	}

	// The script is the first process of its namespace, so all others end with it.
	cmd := exec.Command("unshare",
		append([]string{"--mount", "--net", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "machines.sh", earlier, program}, steps...)...)
	var output bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.SysProcAttr = dir, io.MultiWriter(os.Stdout, &output), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Run(); err != nil {
		return err
	}
	return all.Check(output.String())
}
