package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestRestoreUnderAnotherNameLeavesNewRecordsAlone(t *testing.T) {
	o := oneBroker(t)
	o.run(0, "topic", "create", "orders", "-p", "3")
	o.run(0, "produce", "orders", "-k", "k", "a", "b")
	o.run(0, "consume", "orders", "--group", "billing", "--from-beginning", "--max", "1")
	dir := o.backup("orders")
	o.run(0, "topic", "delete", "orders", "-x")
	o.run(0, "produce", "orders", "late")
	o.expect("under another name with --as", o.run(1, "restore", dir, "orders", "--execute"))
	o.expect("missing: no such file or directory", o.run(1, "restore", filepath.Join(dir, "missing")))
	o.expect("the cluster manages", o.run(1, "restore", dir, "orders", "--as", "_schemas"))
	o.expect("the cluster manages", o.run(1, "restore", dir, "orders", "--as", "__consumer_offsets"))
	o.expect("exactly one topic", o.run(1, "restore", dir, "--as", "old"))
	o.expect("restored 2 records; 1 new topic", o.run(0, "restore", dir, "orders", "--as", "old", "--execute"))
	if old, recent := o.values("old"), o.values("orders"); old != "a\nb\n" || recent != "late\n" {
		t.Errorf("old has %q, and orders %q", old, recent)
	}
}

func TestDryRunOfRestoreFailsWhereTheRestoreWould(t *testing.T) {
	from, to := oneBroker(t, "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"), oneBroker(t)
	from.run(0, "produce", "orders", strings.Repeat("x", 3000))
	from.run(0, "acl", "create", "--allow-principal", "User:billing", "--producer", "--topic", "orders")
	dir := from.backup("orders")
	to.expect("the cluster has no authorizer", to.run(1, "restore", dir, "--acls"))
	to.expect("INVALID_REPLICATION_FACTOR", to.run(1, "restore", dir, "--no-acls", "--replication-factor", "3"))
	to.expect("--replication-factor N", to.run(1, "restore", dir, "--no-acls", "--replication-factor", "3"))
	to.expect("INVALID_TOPIC_EXCEPTION", to.run(1, "restore", dir, "orders", "--as", "no name"))
	to.expect("would restore 1 record; 1 new topic", to.run(0, "restore", dir, "--no-acls"))
	to.run(0, "topic", "create", "orders", "-c", "max.message.bytes=2000")
	to.expect("max.message.bytes=2000", to.run(1, "restore", dir, "orders"))
}

// A second restore must not take other records for its own, nor move a group that has gone on.
func TestRepeatedRestoreTrustsOnlyItsOwnRecords(t *testing.T) {
	o := oneBroker(t)
	o.run(0, "produce", "orders", "a", "b", "c")
	o.run(0, "consume", "orders", "--group", "billing", "--from-beginning", "--max", "1")
	dir := o.backup("orders")
	o.run(0, "consume", "orders", "--group", "billing", "--max", "2")
	o.expect("3 records already there", o.run(0, "restore", dir, "orders", "--execute"))
	o.expect("orders          0          3    3    0", o.run(0, "group", "offsets", "billing"))

	o.run(0, "topic", "delete-records", "orders", "--before-offset", "2", "-x")
	o.expect("has lost its first records", o.run(1, "restore", dir, "orders", "--execute"))
	o.run(0, "topic", "delete", "orders", "-x")
	o.run(0, "produce", "orders", "--timestamp", "1000", "a")
	o.expect("does not begin with those of the backup", o.run(1, "restore", dir, "orders", "--execute"))
}

func TestToolsTakeRecordsAsLargeAsTheTopicDoes(t *testing.T) {
	from, to := oneBroker(t), oneBroker(t)
	lines := "first\n" + strings.Repeat("x", 3_000_000) + "\nlast\n"
	file := filepath.Join(t.TempDir(), "records")
	if err := os.WriteFile(file, []byte(lines), 0o600); err != nil {
		t.Fatal(err)
	}
	from.run(0, "topic", "create", "large", "-c", "max.message.bytes=4000000")
	from.run(0, "produce", "large", "--file", file)
	from.run(0, "produce", "compressed", "--file", file, "-z", "gzip")
	from.run(0, "produce", "small", "first")
	from.expect("line 2: it is too large", from.run(1, "produce", "small", "--file", file))
	from.run(0, "copy", "large", "compressed", "--to", to.bootstrap)
	for _, topic := range []string{"large", "compressed"} {
		if got := to.values(topic); got != lines {
			t.Errorf("the copy of %s has %d bytes, not %d", topic, len(got), len(lines))
		}
		to.expect(from.run(0, "config", "describe", "topic", topic), to.run(0, "config", "describe", "topic", topic))
	}

	to.brokers[0].AddRule(brokertest.Rule{API: "Produce", Error: "INVALID_RECORD"})
	to.expect(fmt.Sprintf("%q: 0,", "records"), from.run(1, "copy", "small", "--to", to.bootstrap, "-o", "json"))
}
