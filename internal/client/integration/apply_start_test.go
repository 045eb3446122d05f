package integration

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestStartAppliesEachEntryOnce(t *testing.T) {
	t.Setenv("BILLING", password)
	more, auditLog := writeFile(t, ""), filepath.Join(t.TempDir(), "audit.log")
	b := brokertest.Start(t, append(slices.Clone(secured), "barnabas.apply.files=../apply/testdata/all.yaml,"+more, "barnabas.audit.log.file="+auditLog)...)
	barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml", "--check")
	wantText(t, barnabas(t, b, 0, asUser(b, "shop.billing", "topic", "list")...), "shop.orders")

	// An administrator deletes and changes entries. A later start creates only the entry that is new.
	barnabas(t, b, 0, "apply", "--execute", "--prune", "--prefix", "shop.", "-f", writeFile(t, "cluster: {log.retention.ms: 60d}"))
	wantText(t, barnabas(t, b, 1, "config", "delete", "cluster", "barnabas.apply.used"), "Only brokers change")
	want := barnabas(t, b, 0, "export")
	if err := os.WriteFile(more, []byte("topics: [{name: new}]"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	barnabas(t, b, 0, "apply", "-f", more, "--check")
	barnabas(t, b, 0, "apply", "--execute", "--prune", "--prefix", "new", "-f", writeFile(t, "{}"))
	b.Restart()
	if got := barnabas(t, b, 0, "export"); got != want {
		t.Errorf("after two restarts:\n%s\nwant:\n%s", got, want)
	}

	b.Reset()
	barnabas(t, b, 0, "apply", "-f", "../apply/testdata/all.yaml", "--check")
	b.Stop()
	if log, _ := os.ReadFile(auditLog); !strings.Contains(string(log), "user shop.billing") || strings.Contains(string(log), password) {
		t.Errorf("audit log:\n%s", log)
	}
}

func TestStartDoesNotShortenRetentionOfExistingTopics(t *testing.T) {
	file := writeFile(t, "topics: [{name: kept}]")
	b := brokertest.Start(t, append(slices.Clone(secured), "barnabas.apply.files="+file)...)
	if err := os.WriteFile(file, []byte("{cluster: {log.retention.ms: 1h, log.retention.bytes: -1}, topics: [{name: new}]}"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	plan := barnabas(t, b, 0, "apply", "-f", file)
	wantText(t, plan, "1 to create")
	wantText(t, plan, "--confirm log.retention.ms\n")

	b.Reset() // a new cluster has no records to lose
	barnabas(t, b, 0, "apply", "-f", file, "--check")
}

// The brokers have no super user here, and a client without a login may only look.
func TestClusterStartsWithDeclaredEntries(t *testing.T) {
	file := writeFile(t, `
topics: [{name: orders, partitions: 2, replicas: 3}]
acls: [{principal: "User:ANONYMOUS", operations: [Describe, DescribeConfigs], topics: [orders], cluster: true}]
schemas: [{subject: orders-value, compatibility: NONE, versions: [{text: '"int"'}, {text: '"string"'}]}]`)
	for _, b := range brokertest.StartCluster(t, 3, secured[0], "barnabas.apply.files="+file, "barnabas.http.listeners=HTTP://127.0.0.1:0") {
		barnabas(t, b, 0, "apply", "-f", file, "--check")
	}
}

func TestWrongFileStopsTheStart(t *testing.T) {
	for text, want := range map[string]string{
		"topics: [{nome: a}]":                                           "kafka.yaml:1: an entry of topics has no field nome",
		"topics: [{name: a, config: {retention: 1}}]":                   "kafka.yaml:1: topic a",
		"topics: [{name: a, replicas: 3}]":                              "kafka.yaml:1: cannot create topic a",
		"users: [{name: a, password: {env: NOT_SET}}]":                  "kafka.yaml:1: user a has no password",
		"acls: [{principal: 'User:a', operations: [All], topics: [a]}]": "kafka.yaml:1: the broker has no authorizer",
		"schemas: [{subject: a, versions: [{text: x}]}]":                "kafka.yaml:1: cannot register the schema",
	} {
		b, err := brokertest.Open("barnabas.apply.files="+writeFile(t, text), "barnabas.http.listeners=HTTP://127.0.0.1:0")
		if err == nil {
			b.Close()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestSchemasWithoutRegistryStopTheStart(t *testing.T) {
	b, err := brokertest.Open("barnabas.apply.files="+writeFile(t, `schemas: [{subject: a, versions: [{text: '"int"'}]}]`), "barnabas.http.listeners=")
	if err == nil {
		b.Close()
	}
	if err == nil || !strings.Contains(err.Error(), "set barnabas.http.listeners") {
		t.Errorf("error %v, want one that names the setting", err)
	}
}

func TestPrefixThatMatchesNothingIsReported(t *testing.T) {
	b := brokertest.Start(t, secured...)
	wantText(t, barnabas(t, b, 2, "apply", "-f", writeFile(t, ""), "--prune", "--prefix", "shop.*"), "without a *")
	wantText(t, barnabas(t, b, 2, "export", "--prefix", "shop.*"), "without a *")
	wantText(t, barnabas(t, b, 0, "export", "--prefix", "shop."), "found nothing to export")
}
