//go:build peers

package testbroker_test

import (
	"flag"
	"os"
	"testing"
)

var all = flag.Bool("all", false, "run all cases; without it, only a sample of those in Java, and none that needs three brokers")

// Package, rules, events and older releases with librdkafka, in one process of pytest.
func TestPythonPackageWithLibrdkafka(t *testing.T) {
	t.Parallel()
	command := "python3 -m pytest --verbose"
	if !*all {
		command += ` -m "not kafka_broker(brokers=3)"`
	}
	runTests(t, "python", withWheel(t), command)
}

// Package, rules, events and older releases with Apache Kafka's client, in one JVM.
func TestJavaPackageWithApacheClient(t *testing.T) {
	t.Parallel()
	command := "mvn --batch-mode --no-transfer-progress test -Dbarnabas.version=" + version
	if !*all {
		command += ` '-Dtest=RulesTest#lostResponse*,EventsTest#fenced*+consumerFinds*,ExtensionTest'`
	}
	runTests(t, "java", withJar(t), command)
}

func TestNodePackage(t *testing.T) {
	t.Parallel()
	runTests(t, "node", withNPMPackage(t), "node --test")
}

// runTests runs a command in a copy of a folder.
func runTests(t *testing.T, folder string, env []string, command string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	out, err := shell(t, dir, env, command)
	t.Log(out)
	if err != nil {
		t.Error(err)
	}
}
