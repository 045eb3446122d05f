//go:build long

package zookeeper_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
)

const jaasProperty = "-Djava.security.auth.login.config="

// loginFixture has a ZooKeeper that accepts logins, but does not require them.
type loginFixture struct {
	*testing.T
	cache   *peers.Cache
	server  *peers.ZooKeeper
	program string
	jvm     string // KAFKA_OPTS of commands
}

func tempFile(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func digestLogin(t *testing.T, section, options string) string {
	return jaasProperty + tempFile(t, section+" { org.apache.zookeeper.server.auth.DigestLoginModule required "+options+"; };")
}

func newLoginFixture(t *testing.T, serverJVM ...string) *loginFixture {
	tools.Need(t, "java", "mvn")
	f := &loginFixture{T: t, cache: peers.CacheFor(t), jvm: digestLogin(t, "Client", `username="kafka" password="secret"`)}
	var err error
	if f.program, err = f.cache.Barnabas(); err != nil {
		t.Fatal(err)
	}
	sasl := map[string]string{"authProvider.sasl": "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"}
	if f.server, err = f.cache.StartZooKeeperWith(t.TempDir(), sasl, serverJVM...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.server.Close)
	return f
}

// run runs a command line without quotes.
func (f *loginFixture) run(line string) (output string, code int) {
	ctx, cancel := context.WithTimeout(f.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, f.program, strings.Fields(line)...)
	cmd.Env = append(os.Environ(), "KAFKA_OPTS="+f.jvm)
	out, _ := cmd.CombinedOutput()
	return string(out), cmd.ProcessState.ExitCode()
}

func (f *loginFixture) wants(line string, code int, text string) {
	f.Helper()
	out, got := f.run(line)
	if got != code || !strings.Contains(out, text) {
		f.Fatalf("%s: exit code %d, want %d and %q:\n%s", line, got, code, text, out)
	}
}

// startAndSecureLater fills a cluster without a login, and restarts its broker with one.
func (f *loginFixture) startAndSecureLater(chroot string) *peers.Broker {
	options := peers.BrokerOptions{Dir: f.TempDir(), Config: map[string]string{"zookeeper.connect": f.server.Addr + chroot, "broker.id": "1",
		"zookeeper.connection.timeout.ms": "120000", "barnabas.admin.listener": "",
		"authorizer.class.name": "kafka.security.authorizer.AclAuthorizer", "super.users": "User:ANONYMOUS"}}
	start := func() *peers.Broker {
		b, err := f.cache.StartBroker(peers.Barnabas, options)
		if err != nil {
			f.Fatal(err)
		}
		f.Cleanup(func() { b.Close() })
		return b
	}
	b := start()
	f.wants("cluster status --wait 2m -b "+b.Addr, 0, "zookeeper.set.acl is false")
	for _, line := range []string{"user create alice --generate", "topic create orders", "acl create --allow-principal User:alice --producer --topic orders"} {
		f.wants(line+" -b "+b.Addr, 0, "")
	}
	if err := b.Stop(time.Minute); err != nil {
		f.Fatal(err)
	}
	options.Env = []string{"KAFKA_OPTS=" + f.jvm}
	options.Config["zookeeper.set.acl"] = "true"
	return start()
}

func TestOpenZnodesAreReportedAndProtected(t *testing.T) {
	const open = "znodes are open to every client of ZooKeeper"
	f := newLoginFixture(t, digestLogin(t, "Server", `user_kafka="secret" user_other="secret"`))
	b := f.startAndSecureLater("") // without a chroot, the root of the ensemble counts too
	file := filepath.Join(b.Options.Dir, "server.properties")
	f.wants("security protect-znodes "+file, 0, "directly in /")
	f.wants("cluster status --wait 2m -b "+b.Addr, 0, "`barnabas security protect-znodes server.properties`")
	f.wants("doctor "+file, 1, open)
	report := "security report -o json -b " + b.Addr
	if out, _ := f.run(report); !strings.Contains(out, open) {
		t.Errorf("the report has no finding:\n%s", out)
	}
	awaitLog := func(text string) {
		testkit.Eventually(t, fmt.Sprintf("%q in the log", text), func() bool {
			log, _ := os.ReadFile(b.LogPath)
			return strings.Contains(string(log), text)
		})
	}
	awaitLog(open)

	f.wants("security protect-znodes --execute "+file, 0, "only sasl:kafka may change them")
	awaitLog("Resolved: The metadata is not protected")
	for _, line := range []string{"cluster status -b " + b.Addr, report, "doctor " + file} {
		if out, _ := f.run(line); strings.Contains(out, open) {
			t.Errorf("%s:\n%s", line, out)
		}
	}
	f.wants("user delete alice -b "+b.Addr, 0, "")

	if err := b.Stop(time.Minute); err != nil {
		t.Fatal(err)
	}
	f.jvm = digestLogin(t, "Client", `username="other" password="secret"`)
	for _, command := range []string{"start ", "doctor ", "security protect-znodes "} {
		f.wants(command+file, 1, "with the identity that owns the znodes")
	}
}
