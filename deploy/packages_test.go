//go:build peers

package deploy_test

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

// The Debian package unpacks into a root of its own; its unit is valid, and the broker reads the
// packaged configuration and notifies systemd when it serves.
func TestPackagedServiceReportsToSystemd(t *testing.T) {
	dir := t.TempDir()
	deb := packageOf(t, "deb", oldVersion)
	root := filepath.Join(dir, "root")
	run(t, "dpkg-deb", "-x", deb, root)
	if fields := run(t, "dpkg-deb", "-f", deb); !strings.Contains(fields, "Version: 1.2.3+4+gabcdef") {
		t.Errorf("fields of the package:\n%s", fields)
	}
	unit := filepath.Join(root, "usr/lib/systemd/system/barnabas.service")
	if _, err := os.Stat("/usr/bin/systemd-analyze"); err == nil { // containers lack it
		content, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		moved := strings.ReplaceAll(string(content), "/usr/bin/barnabas", filepath.Join(root, "usr/bin/barnabas"))
		checked := filepath.Join(dir, "barnabas.service")
		if err := os.WriteFile(checked, []byte(moved), 0o644); err != nil {
			t.Fatal(err)
		}
		if out := run(t, "systemd-analyze", "verify", "--man=no", checked); strings.Contains(out, "barnabas.service") {
			t.Errorf("systemd-analyze verify: %s", out)
		}
	}

	socket := filepath.Join(dir, "notify")
	notify, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer notify.Close()
	broker := exec.Command(filepath.Join(root, "usr/bin/barnabas"), "start", filepath.Join(root, "etc/barnabas/server.properties"),
		"--override", "log.dirs="+filepath.Join(dir, "data"), "--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "barnabas.admin.listener=")
	broker.Env = append(os.Environ(), "NOTIFY_SOCKET="+socket)
	if err := broker.Start(); err != nil {
		t.Fatal(err)
	}
	defer broker.Process.Kill()
	notify.SetReadDeadline(time.Now().Add(time.Minute))
	for _, want := range []string{"READY=1", "STOPPING=1"} {
		b := make([]byte, 100)
		n, err := notify.Read(b)
		if err != nil || string(b[:n]) != want {
			t.Fatalf("systemd received %q, want %q, %v", b[:n], want, err)
		}
		if want == "READY=1" {
			broker.Process.Signal(syscall.SIGTERM)
		}
	}
	if err := broker.Wait(); err != nil {
		t.Error(err)
	}
}

// needOverlay skips a test that changes a copy of this machine's file system where there can be none.
func needOverlay(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("an overlay of the file system needs root")
	}
	probe := fmt.Sprintf("cd %s && mount -t tmpfs tmpfs . && mkdir upper work root && mount -t overlay "+
		"overlay -o lowerdir=/,upperdir=upper,workdir=work root && chroot root true", t.TempDir())
	if out, err := exec.Command("unshare", "--mount", "--propagation", "private", "sh", "-c", probe).CombinedOutput(); err != nil {
		t.Skipf("no overlay of the file system can be had here: %v\n%s", err, out) // as in some containers
	}
}

// overlay begins a script that works in a copy of this machine's file system, root, below the directory in its argument.
const overlay = `set -e
cd %s
mount -t tmpfs tmpfs .
mkdir upper work root
mount -t overlay overlay -o lowerdir=/,upperdir=upper,workdir=work root
rm -rf root/var/lib/barnabas # the copy must not have the data of this machine's own broker
mount -t proc proc root/proc
mount --bind /dev root/dev`

// Both packages are installed, upgraded and removed by the distributions' own tools, in a copy of this
// machine's file system that vanishes with the test. An upgrade keeps the data and what an
// administrator has written into the configuration. It needs neither that file, which dpkg does not bring back,
// nor a broker that starts, and leaves a data directory of another owner to systemd.
func TestPackagesAreInstalledUpgradedAndRemoved(t *testing.T) {
	needOverlay(t)
	page, err := os.ReadFile("../docs/guides/install.md")
	if err != nil {
		t.Fatal(err)
	}
	apt := regexp.MustCompile(`sudo (apt install \S+)`).FindSubmatch(page)
	if apt == nil {
		t.Fatal("docs/guides/install.md does not say how the package is installed")
	}
	for _, tt := range []struct{ format, program, install, upgrade, remove string }{
		{"deb", "dpkg-deb", string(apt[1]) + " #", "dpkg -i", "dpkg -r barnabas"},
		// Debian's rpm has no packages in its database, and warns of itself unless it is forced.
		{"rpm", "rpm", "rpm --force-debian --nodeps -i", "rpm --force-debian --nodeps -U --replacepkgs", "rpm --force-debian -e barnabas"},
	} {
		t.Run(tt.format, func(t *testing.T) {
			tools.Need(t, tt.program)
			dir := t.TempDir()
			port := peers.HoldPort(t)
			script := fmt.Sprintf(overlay+`
mkdir -p root/packages/dist
cp %s root/packages/dist
ln -s dist/$(ls root/packages/dist) root/packages/old
cp %s root/packages/new
cat > root/packages/test <<'END'
set -e
cd /packages
serve() { # starts the broker as the unit does, runs a command and stops the broker
	setpriv --reuid barnabas --regid barnabas --clear-groups \
		/usr/bin/barnabas start /etc/barnabas/server.properties --override barnabas.admin.listener= > /packages/log &
	until /usr/bin/barnabas topic list > /dev/null 2>&1; do kill -0 $!; sleep 0.1; done
	"$@"
	kill $!
	wait $!
}
export BARNABAS_BOOTSTRAP=127.0.0.1:%d
%s /packages/old
stat -c '%%U %%a' /var/lib/barnabas
stat -c '%%U %%G %%a' /etc/barnabas/server.properties
bash -c '. /usr/share/bash-completion/completions/barnabas; COMP_WORDS=(barnabas topi) COMP_CWORD=1; __start_barnabas; echo "completed: $COMPREPLY"'
%s /packages/old 2>&1 | sed 's/^/unedited: /'
sed -i 's|^#listeners=.*|listeners=PLAINTEXT://127.0.0.1:%d|' /etc/barnabas/server.properties
serve barnabas produce -q events kept
%s /packages/new
barnabas version
grep -qs hashicorp/raft@ /usr/share/doc/barnabas/copyright /usr/share/licenses/barnabas/LICENSE
serve barnabas consume events --from-beginning --exit
rm /etc/barnabas/server.properties
chown 12345 /var/lib/barnabas
mkdir -p /run/systemd/system
rm -f /usr/bin/systemctl
printf '#!/bin/sh\n[ "$1" != try-restart ] || { echo "cannot restart"; exit 1; }' > /usr/bin/systemctl
chmod 755 /usr/bin/systemctl
%s /packages/new
stat -c 'owner %%u' /var/lib/barnabas
%s
ls /usr/bin/barnabas /var/lib/barnabas/meta.properties 2>&1 || true
END
chroot root sh /packages/test || { cat root/packages/log; exit 1; }
`, dir, packageOf(t, tt.format, oldVersion), packageOf(t, tt.format, newVersion), port, tt.install, tt.upgrade, port, tt.upgrade, tt.upgrade, tt.remove)
			out := run(t, "unshare", "--mount", "--propagation", "private", "sh", "-c", script)
			for _, want := range []string{"barnabas 750\n", "completed: topic\n", "root barnabas 640\n", "barnabas " + newVersion + "\n",
				"\nkept\n", "cannot restart\n", "owner 12345\n", "cannot access '/usr/bin/barnabas'", "\n/var/lib/barnabas/meta.properties\n"} {
				if !strings.Contains(out, want) {
					t.Errorf("%q is missing", want)
				}
			}
			// Only the upgrade with the package's own file says how to open the port. The last upgrade does not count, because rpm
			// brings that file back.
			const advice = "barnabas: add the line listeners=PLAINTEXT://:9092"
			if early, _, _ := strings.Cut(out, "\nkept\n"); strings.Count(early, advice) != 1 || !strings.Contains(out, "unedited: "+advice) {
				t.Errorf("want %q once, at the upgrade with the unedited file", advice)
			}
			if t.Failed() {
				t.Log(out)
			}
		})
	}
}

// An Apache Kafka that was unpacked in /opt/kafka, here a link as many guides make it, is the same after packages were installed,
// upgraded and removed.
func TestPackagesLeaveApacheKafkaAlone(t *testing.T) {
	needOverlay(t)
	for _, tt := range []struct{ format, program, install, remove string }{
		{"deb", "dpkg-deb", "dpkg -i", "dpkg -r barnabas"},
		{"rpm", "rpm", "rpm --force-debian --nodeps -U", "rpm --force-debian -e barnabas"},
	} {
		t.Run(tt.format, func(t *testing.T) {
			tools.Need(t, tt.program)
			script := fmt.Sprintf(overlay+`
mkdir root/packages
cp %s root/packages/new
cp %s root/packages/old
cat > root/packages/test <<'END'
set -e
mkdir -p /opt/kafka_2.13-3.9.2/bin
ln -s kafka_2.13-3.9.2 /opt/kafka
unpack() {
	for script in kafka-run-class.sh kafka-server-start.sh kafka-topics.sh; do
		rm -f /opt/kafka/bin/$script
		echo "of Apache" > /opt/kafka/bin/$script
	done
}
show() {
	echo "$1: $(cd /opt/kafka/bin; grep -l "of Apache" * | xargs) of $(ls /opt/kafka/bin | wc -l)"
}
unpack
%[4]s /packages/new
show installed
readlink /usr/lib/barnabas/kafka/bin/kafka-topics.sh
ls /usr/lib/barnabas/kafka/bin | grep -c -e start -e storage || true
%[5]s
show removed
%[4]s /packages/old
%[4]s /packages/new
show upgraded
%[5]s
show "removed again"
END
chroot root sh /packages/test
`, t.TempDir(), packageOf(t, tt.format, newVersion), packageOf(t, tt.format, oldVersion), tt.install, tt.remove)
			out := run(t, "unshare", "--mount", "--propagation", "private", "sh", "-c", script)
			const all = "kafka-run-class.sh kafka-server-start.sh kafka-topics.sh of 3\n"
			for _, want := range []string{"installed: " + all, "/usr/bin/barnabas\n0\n", "removed: " + all,
				"upgraded: " + all, "removed again: " + all} {
				if !strings.Contains(out, want) {
					t.Errorf("%q is missing", want)
				}
			}
			if t.Failed() {
				t.Log(out)
			}
		})
	}
}
