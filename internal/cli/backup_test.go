package cli_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestBackupIsRestoredInAnotherCluster(t *testing.T) {
	options := []string{"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"}
	broker := brokertest.Start(t, options...)
	from, to := newOperator(t, []*brokertest.Broker{broker}), newOperator(t, []*brokertest.Broker{brokertest.Start(t, options...)})
	from.run(0, "topic", "create", "orders", "-p", "2", "-c", "retention.ms=30d")
	from.run(0, "topic", "create", "clicks", "-p", "3")
	from.run(0, "produce", "clicks", "not saved")
	from.run(0, "acl", "create", "--allow-principal", "User:billing", "--producer", "--topic", "orders")
	from.run(0, "acl", "create", "--deny-principal", "User:guest", "--operation", "All", "--topic", "ord", "--resource-pattern-type", "prefixed")
	from.run(0, "config", "set", "cluster", "log.retention.ms=3d")
	from.run(0, "user", "create", "billing", "--generate")
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.DefaultProduceTopic("orders"), kgo.TransactionalID("shop"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	transaction := func(end kgo.TransactionEndTry, records ...*kgo.Record) {
		must(client.BeginTransaction())
		must(client.ProduceSync(t.Context(), records...).FirstErr())
		must(client.EndTransaction(t.Context(), end))
	}
	transaction(kgo.TryAbort, kgo.StringRecord("aborted"))
	transaction(kgo.TryCommit, kgo.StringRecord("first"),
		&kgo.Record{Key: []byte{0xff, 0}, Value: []byte{}, Headers: []kgo.RecordHeader{{Key: "none"}, {Key: "b", Value: []byte{0xfe}}}},
		&kgo.Record{Key: []byte("deleted")})
	admin := kadm.NewClient(client)
	offsets := kadm.Offsets{}
	offsets.Add(kadm.Offset{Topic: "orders", At: 3, LeaderEpoch: -1, Metadata: "AgAAAZt2yKgA"}) // behind "first", with a stream time of Kafka Streams
	must(admin.CommitAllOffsets(t.Context(), "billing", offsets))
	_, err = admin.AlterClientQuotas(t.Context(),
		[]kadm.AlterClientQuotaEntry{{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("billing")}, {Type: "client-id"}},
			Ops: []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 1e6}}}})
	must(err)
	from.run(0, "consume", "orders", "--from-beginning", "--read-committed", "--max", "3") // waits for the marker

	dir, again := filepath.Join(t.TempDir(), "backup"), filepath.Join(t.TempDir(), "again")
	from.expect("no topic bills", from.run(1, "backup", dir, "bills"))
	saved := from.run(0, "backup", dir, "ord*")
	from.expect("orders           2        3       1", saved)
	from.expect("2 topics, 1 of them with records; 4 ACLs, 1 quota, 1 setting for all brokers\nthe backup has no passwords of these users: billing", saved)
	from.expect("it is not empty", from.run(1, "backup", dir, "orders"))
	from.expect("records have been written to it", from.run(1, "restore", dir, "--execute"))

	// A backup is not signed, so its ACLs are shown, and created only when that is asked for.
	unconfirmed := to.run(1, "restore", dir, "--execute")
	for _, want := range []string{"ACL: Deny User:guest All on prefixed",
		"quota: client-id=<default>,user=billing producer_byte_rate=1000000", "setting: log.retention.ms=", "add --acls"} {
		to.expect(want, unconfirmed)
	}
	to.expect("nothing was changed", to.run(0, "restore", dir, "--acls"))
	to.expect("or give --no-records", to.run(2, "backup", filepath.Join(t.TempDir(), "empty")))
	to.expect("0 topics, 0 of them with records; 0 ACLs, 0 quotas, 0 settings", to.run(0, "backup", filepath.Join(t.TempDir(), "empty"), "--no-records"))
	to.expect("restored 3 records; 2 new topics, 0 schemas, 4 ACLs, 1 quota, 1 setting", to.run(0, "restore", dir, "--acls", "--execute"))
	to.expect("2 topics, 1 of them with records; 4 ACLs, 1 quota, 1 setting", to.run(0, "backup", again, "orders"))
	manifest, err := os.ReadFile(filepath.Join(again, "backup.json"))
	must(err)
	to.expect(`"metadata": "AgAAAZt2yKgA"`, string(manifest))
	withoutOffsets := regexp.MustCompile(`"offset":\d+`)
	for _, command := range [][]string{{"acl", "list"}, {"config", "describe", "topic", "orders"}, {"config", "describe", "cluster"}, {"topic", "list"},
		{"consume", "orders", "--from-beginning", "--exit", "--read-committed", "-o", "json"}} {
		if want, got := withoutOffsets.ReplaceAllString(from.run(0, command...), ""), withoutOffsets.ReplaceAllString(to.run(0, command...), ""); got != want {
			t.Errorf("%v after the restore:\n%s\nbefore:\n%s", command, got, want)
		}
	}
	to.expect("orders          0          1    3    2", to.run(0, "group", "offsets", "billing"))

	// A topic that was deleted by mistake comes back alone, and only from a file that is whole.
	from.run(0, "topic", "delete", "orders", "-x")
	file := filepath.Join(dir, "1-orders.json.gz")
	content, err := os.ReadFile(file)
	must(err)
	must(os.WriteFile(file, content[:len(content)-1], 0o600))
	from.expect("the backup of orders is damaged", from.run(1, "restore", dir, "orders", "--execute"))
	must(os.WriteFile(file, content, 0o600))
	from.run(0, "restore", dir, "orders", "--execute")
	from.expect("first", from.run(0, "consume", "orders", "--from-beginning", "--exit"))
	must(os.Remove(filepath.Join(dir, "backup.json")))
	from.expect("has no complete backup", from.run(1, "restore", dir))
}

func TestOldRecordsAreRestoredAndCopied(t *testing.T) {
	from, to := newOperator(t, []*brokertest.Broker{brokertest.Start(t)}), newOperator(t, []*brokertest.Broker{brokertest.Start(t)})
	from.run(0, "topic", "create", "orders")
	from.run(0, "produce", "orders", "--timestamp", strconv.FormatInt(time.Now().Add(-24*time.Hour).UnixMilli(), 10), "yesterday")
	want := from.run(0, "consume", "orders", "--from-beginning", "--exit", "-o", "json")
	dir := filepath.Join(t.TempDir(), "backup")
	from.run(0, "backup", dir, "orders")
	to.run(0, "restore", dir, "--execute")
	to.expect(want, to.run(0, "consume", "orders", "--from-beginning", "--exit", "-o", "json"))
	to.run(0, "topic", "delete", "orders", "-x")
	from.run(0, "copy", "orders", "--to", to.bootstrap)
	to.expect(want, to.run(0, "consume", "orders", "--from-beginning", "--exit", "-o", "json"))
}

// A record can have passed the limits of its topic because it was new then, or because it was compressed.
func TestLimitsOfATopicDoNotRejectItsBackup(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t)})
	o.run(0, "topic", "create", "large", "-c", "max.message.bytes=2000")
	o.run(0, "produce", "large", "-z", "gzip", strings.Repeat("x", 10_000))
	o.run(0, "topic", "create", "recent")
	o.run(0, "produce", "recent", "--timestamp", strconv.FormatInt(time.Now().Add(-time.Minute).UnixMilli(), 10), "a")
	o.run(0, "config", "set", "topic", "recent", "message.timestamp.before.max.ms=1000")
	dir := filepath.Join(t.TempDir(), "backup")
	o.run(0, "backup", dir, "*")
	for _, topic := range []string{"large", "recent"} {
		state := func() string {
			return o.run(0, "config", "describe", "topic", topic) + o.run(0, "consume", topic, "--from-beginning", "--exit", "-o", "json")
		}
		want := state()
		o.run(0, "topic", "delete", topic, "-x")
		o.run(0, "restore", dir, topic, "--execute")
		o.expect(want, state())
	}
}
