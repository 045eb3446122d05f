//go:build long

package zookeeper_test

import (
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-zookeeper/zk"

	"github.com/barnabas-broker/barnabas/internal/testkit/kerberostest"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// Two equal clusters get the same ACLs from our script and from that of Apache Kafka 3.9.
func TestSecurityMigrationEqualsApaches(t *testing.T) {
	super := zk.DigestACL(zk.PermAll, "super", "secret")[0].ID
	f := newLoginFixture(t, digestLogin(t, "Server", `user_kafka="secret"`), "-Dzookeeper.DigestAuthenticationProvider.superDigest="+super)
	f.startAndSecureLater("/ours")
	f.startAndSecureLater("/theirs")
	link := filepath.Join(t.TempDir(), "zookeeper-security-migration.sh")
	if err := os.Symlink(f.program, link); err != nil {
		t.Fatal(err)
	}
	f.program = link
	jars, err := f.cache.Jars("3.9.2")
	if err != nil {
		t.Fatal(err)
	}
	classPath, err := f.cache.ToolClassPath(jars)
	if err != nil {
		t.Fatal(err)
	}
	conn, _, err := zk.Connect([]string{f.server.Addr}, time.Minute, zk.WithLogger(log.New(io.Discard, "", 0)))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.AddAuth("digest", []byte("super:secret")); err != nil {
		t.Fatal(err)
	}
	for _, mode := range []string{"secure", "unsecure"} {
		args := "--zookeeper.acl=" + mode + " --zookeeper.connection.timeout 120000 --zookeeper.connect " + f.server.Addr
		f.wants(args+"/ours", 0, "changed the ACLs")
		f.wants(args+"/mistyped --enable.path.check", 1, "no cluster")
		apache := slices.Concat(peers.ToolJVM, []string{f.jvm, "-cp", classPath, "kafka.admin.ZkSecurityMigrator"}, strings.Fields(args+"/theirs"))
		if out, err := exec.Command("java", apache...).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		paths := []string{""}
		for i := 0; i < len(paths); i++ {
			path := paths[i]
			ours, _, _ := conn.GetACL("/ours" + path)
			theirs, _, err := conn.GetACL("/theirs" + path)
			keepsItsACL := mode == "unsecure" && path == "/brokers/ids/1"
			if err != nil || slices.Equal(ours, theirs) == keepsItsACL {
				t.Errorf("%s: %s has %v, and from Apache Kafka %v (%v)", mode, path, ours, theirs, err)
			}
			names, _, _ := conn.Children("/ours" + path)
			for _, name := range names {
				paths = append(paths, path+"/"+name)
			}
		}
		t.Logf("%s: compared %d znodes", mode, len(paths))
	}
}

func TestEachFailedKerberosLoginHasItsAdvice(t *testing.T) {
	kdc := kerberostest.StartKDC(t)
	login := func(section, principal string, options ...string) string {
		return jaasProperty + tempFile(t, fmt.Sprintf("%s { com.sun.security.auth.module.Krb5LoginModule required useKeyTab=true storeKey=true "+
			"keyTab=%q principal=%q; };", section, tempFile(t, string(kdc.AddService(principal, options...))), principal+"@"+kerberostest.Realm))
	}
	const confProperty = "-Djava.security.krb5.conf="
	f := newLoginFixture(t, login("Server", "zookeeper/localhost"), confProperty+kdc.Conf())
	valid, old, oldWithPreauth := login("Client", "kafka/one"), login("Client", "kafka/two"), login("Client", "kafka/three", "+requires_preauth")
	kdc.Keytab("kafka/two")
	kdc.Keytab("kafka/three")
	conf, err := os.ReadFile(kdc.Conf())
	if err != nil {
		t.Fatal(err)
	}
	stopped := tempFile(t, regexp.MustCompile(` kdc = .*`).ReplaceAllString(string(conf), " kdc = 127.0.0.1:1"))
	for _, tt := range []struct{ login, conf, host, advice string }{
		{old, kdc.Conf(), "localhost", "the keytab in the section Client"},
		{oldWithPreauth, kdc.Conf(), "localhost", "the keytab in the section Client"},
		{valid, stopped, "localhost", "the KDC, or correct its address"},
		{valid, kdc.Conf(), "127.0.0.1", "by the host in its principal"},
	} {
		f.jvm = tt.login + " " + confProperty + tt.conf
		file := tempFile(t, fmt.Sprintf("broker.id=1\nlisteners=PLAINTEXT://127.0.0.1:0\nbarnabas.admin.listener=\nlog.dirs=%s\nzookeeper.connect=%s\n",
			t.TempDir(), strings.Replace(f.server.Addr, "127.0.0.1", tt.host, 1)))
		f.wants("start "+file, 1, tt.advice)
		f.wants("doctor "+file, 1, tt.advice)
	}
}
