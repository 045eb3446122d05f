//go:build peers

package testbroker_test

import (
	"os"
	"testing"
)

var (
	pytestCommand = "python3 -m pytest --verbose"
	mavenCommand  = "mvn --batch-mode --no-transfer-progress test -Dbarnabas.version=" + version
)

// Package, rules, events and older releases with librdkafka, in one process of pytest. The long test adds the cases with three brokers.
func TestPythonPackageWithLibrdkafka(t *testing.T) {
	t.Parallel()
	command := pytestCommand + ` -m "not kafka_broker(brokers=3)"`
	runTests(t, "python", withWheel(t), command)
}

// Package, rules, events and older releases with Apache Kafka's client, in one JVM. This is a sample of the long test.
func TestJavaPackageWithApacheClient(t *testing.T) {
	t.Parallel()
	command := mavenCommand + ` '-Dtest=RulesTest#lostResponse*,EventsTest#fenced*+consumerFinds*,ExtensionTest'`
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
