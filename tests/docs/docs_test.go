// Package docs_test runs the commands of pages in docs/ as they stand there.
package docs_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/walk"
)

func TestApplyGuideRunsAsWritten(t *testing.T) {
	t.Parallel()
	runOnFreePorts(t, parse(t, "apply.md", ""))
}

func TestEncryptionPageRunsAsWritten(t *testing.T) {
	t.Parallel()
	runOnFreePorts(t, parse(t, "encryption.md", ""))
}

// The machines of the pages on clusters are directories with loopback addresses. These programs stand for what administrators
// have there, and plan.sh runs the commands that `barnabas cluster plan` prints.
var machinePrograms = map[string]string{
	"scp": `#!/bin/bash -e
mkdir -p "$MACHINES/${3%%:*}"
cp -r "$2" "$MACHINES/${3%%:*}/${3#*:}"
`,
	"ssh": `#!/bin/bash -e
cd "$MACHINES/$1"
shift
exec "$@"
`,
	"sudo": `#!/bin/bash -e
case $1 in
-u) shift 2 ;;
install) # -o barnabas -g barnabas -m 600 FILES /etc/barnabas
	if [ "$2" = -D ]; then exec cp "${@: -1}" service.conf; fi
	mkdir -p etc
	install -m 600 "${@:8:$#-8}" etc
	sed -i "s#/etc/barnabas#$PWD/etc#; s#/var/lib/barnabas#$PWD/data/old,$PWD/data/new#" etc/server.properties
	printf '\nbarnabas.admin.listener=\noffsets.topic.num.partitions=3\n' >> etc/server.properties
	exit ;;
esac
exec "$@"
`,
	"systemctl": `#!/bin/bash -e
case $1 in stop | restart | disable)
	if [ -e pid ]; then
		kill "$(cat pid)"
		while kill -0 "$(cat pid)" 2> /dev/null; do sleep 0.1; done
	fi
esac
case $1 in start | restart)
	if [ -e service.conf ]; then export "$(sed -n 's#/etc/barnabas#etc#; s/^Environment=//p' service.conf)"; fi
	barnabas start etc/server.properties >> broker.log 2>&1 &
	echo $! > pid
esac
`,
	"plan.sh": `
on_new_machines() {
	commands=$(cat)
	for files in "$MACHINES"/*/barnabas-files; do (cd "$files/.." && bash -ec "$commands"); done
}
follow() {
	"$@" > plan.txt
	cat plan.txt
	sed -e '/^wrote /d' -e '/^kept /d' -e 's#/etc/barnabas/#etc/#g' \
	  -e "s/^# On each machine.*/on_new_machines <<'END'/" -e 's/^# Here again.*/END/' plan.txt > plan-commands.sh
	. ./plan-commands.sh
}
`}

// runOnMachines runs a walk of the pages on clusters.
func runOnMachines(t *testing.T, w walk.Walk) {
	t.Helper()
	dir, bin := t.TempDir(), t.TempDir()
	for name, text := range machinePrograms {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	machines := filepath.Join(dir, "machines")
	replace := strings.NewReplacer("kafka-", network, "/etc/barnabas", "etc", "/data/", machines+"/"+network+"1/data/",
		"barnabas cluster plan", "follow barnabas cluster plan").Replace
	w.Script = "PATH=" + bin + ":$PATH\n. " + bin + "/plan.sh\n" + replace(w.Script)
	for i := range w.Want {
		w.Want[i] = strings.ReplaceAll(w.Want[i], "kafka-", network)
	}
	run(t, dir, w, "MACHINES="+machines)
}

// A cluster of three machines is started as docs/guides/cluster.md says. One more joins it and one leaves. Then the commands of
// the guides on operations, upgrades and backups run on it.
func TestClusterPagesRunAsWritten(t *testing.T) {
	w := parse(t, "cluster.md", "")
	start, change, ok := strings.Cut(w.Script, "\n")
	if !ok || !strings.HasPrefix(start, "barnabas cluster plan") {
		t.Fatalf("docs/guides/cluster.md begins with %q", start)
	}
	w.Script = start + "\nbarnabas topic create orders --partitions 2 --replicas 2\nbarnabas produce orders one two three\n" + change
	w = walk.Join(w, parse(t, "operations.md", ""), parse(t, "upgrade.md", ""),
		insert(t, parse(t, "backup.md", ""), walk.Before("barnabas restore", "barnabas topic delete orders --execute\n")))
	runOnMachines(t, w)
}

func TestSecureClusterRunsAsWritten(t *testing.T) {
	w := parse(t, "cluster.md", "secure")
	runOnMachines(t, walk.Join(w, walk.Step("barnabas consume greetings --from-beginning --exit", "hello")))
}

// The transcripts of the page on the command line: what stands behind a dollar sign is run, and prints the lines
// that follow, in any order. The broker of one of them asks for a password, and is not here.
func TestCommandLineTranscriptsAreTrue(t *testing.T) {
	document, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	cache := peers.CacheFor(t)
	b, err := cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	dir := programs(t)
	ran := 0
	for i, block := range strings.Split(string(document), "\n```\n") {
		if i%2 == 0 || !strings.HasPrefix(block, "$ ") || strings.Contains(block, "SASL") {
			continue
		}
		for _, entry := range strings.Split("\n"+block, "\n$ ")[1:] {
			command, want, _ := strings.Cut(entry, "\n")
			cmd := exec.CommandContext(t.Context(), "bash", "-c", strings.ReplaceAll(command, "localhost:9092", b.Addr))
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH="+dir+":"+os.Getenv("PATH"), "BARNABAS_BOOTSTRAP="+b.Addr)
			out, _ := cmd.CombinedOutput() // some are there to show an error
			got := strings.Split(strings.TrimSpace(strings.ReplaceAll(string(out), b.Addr, "127.0.0.1:9092")), "\n")
			lines := strings.Split(strings.TrimSpace(want), "\n")
			slices.Sort(got)
			slices.Sort(lines)
			if !slices.Equal(got, lines) {
				t.Errorf("%s prints\n%s\nnot\n%s", command, out, want)
			}
			ran++
		}
	}
	if ran < 5 {
		t.Errorf("only %d commands were found", ran)
	}
}
