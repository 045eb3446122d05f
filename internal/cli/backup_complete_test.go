package cli_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

func TestBackupSavesTheRestAndSaysWhatItLacks(t *testing.T) {
	t.Parallel()
	oneBroker(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1").runCases(map[string]func(*operator, string){
		"open": func(o *operator, name string) {
			o.run(0, "produce", name, "before")
			shop := newTransactionalProducer(o.t, o, name)
			beginTransaction(o.t, shop, name, "pending")
			o.run(0, "produce", name, "behind")
			dir := o.incompleteBackup("open-0 from offset 1 on: a transaction is still open there", name, "--timeout", "2s")
			o.expectRestored(dir, name, "before")

			dir = filepath.Join(o.t.TempDir(), "backup")
			waiting := make(chan commandResult)
			go func() { waiting <- o.try("backup " + dir + " open") }()
			endTransaction(o.t, shop, kgo.TryCommit)
			if got := <-waiting; got.code != 0 {
				o.t.Fatalf("after the commit: %+v", got)
			}
			o.expect("restored 3 records", o.run(0, "restore", dir, name, "--as", "whole", "-x"))
		},
		"denied": func(o *operator, name string) {
			// A rule fails all partitions of a request, so each partition needs a leader of its own.
			o = newOperator(o.t, []*brokertest.Broker{brokertest.Start(o.t, "brokers=2")})
			o.run(0, "topic", "create", name, "--assignment", "1,2")
			o.run(0, "produce", name, "-p", "0", "lost")
			o.run(0, "produce", name, "-p", "1", "kept")
			o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", Topic: name, Partition: new(int32(0)), Error: "TOPIC_AUTHORIZATION_FAILED"})
			o.expectRestored(o.incompleteBackup("offsets 0 to 0 of denied-0", name), name, "kept")
		},
		"stalled": func(o *operator, name string) {
			o.run(0, "produce", name, "lost")
			o.run(0, "produce", name+"-not", "kept")
			o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", Topic: name, Error: "KAFKA_STORAGE_ERROR"})
			o.expectRestored(o.incompleteBackup("stalled-0 from offset 0 on", name+"*", "--timeout", "2s"), name+"-not", "kept")
		},
		"unlisted": func(o *operator, name string) {
			o.run(0, "produce", name, "a")
			o.run(0, "produce", name+"-not", "b")
			o.brokers[0].AddRule(brokertest.Rule{API: "ListOffsets", Topic: name, Error: "TOPIC_AUTHORIZATION_FAILED"})
			o.expectRestored(o.incompleteBackup("the records of unlisted:", name+"*"), name+"-not", "b")
		},
	})
}

// incompleteBackup makes a backup that must end with 1, and name a lack.
func (o *operator) incompleteBackup(lack string, args ...string) (dir string) {
	o.t.Helper()
	dir = filepath.Join(o.t.TempDir(), "backup")
	out := o.run(1, append([]string{"backup", dir}, args...)...)
	o.expect("the backup is not complete", out)
	_, lacks, _ := strings.Cut(out, "the backup lacks ")
	o.expect(lack, lacks)
	return dir
}

func (o *operator) expectRestored(dir, topic, values string) {
	o.t.Helper()
	o.run(0, "restore", dir, topic, "--as", "restored-"+topic, "-x")
	o.expectRun("consume restored-"+topic+" --from-beginning --exit", 0, values, "")
}

func TestCommandsNameWhatTheirUserMayNotSee(t *testing.T) {
	t.Parallel()
	o := oneBroker(t, "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0", "sasl.enabled.mechanisms=PLAIN", "offsets.topic.num.partitions=1",
		`listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required user_backup="secret";`,
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS")
	run := func(line string) { o.run(0, strings.Fields(line)...) }
	asUser := func(args ...string) []string {
		return append(args, "-b", o.brokers[0].Address("SASL_PLAINTEXT"), "-X", "security.protocol=SASL_PLAINTEXT", "-X", "sasl.mechanism=PLAIN",
			"-X", "sasl.username=backup", "-X", "sasl.password=secret")
	}
	const allow, deny = "acl create --allow-principal User:backup ", "acl create --deny-principal User:backup "
	run("produce shop.orders one")
	run("produce payments two")
	run(allow + "--operation Describe --operation DescribeConfigs --cluster")
	run(allow + "--operation Read --operation DescribeConfigs --topic shop. --resource-pattern-type prefixed")
	o.expectRestored(o.incompleteBackup("any topics that match * and are hidden", asUser("*")...), "shop.orders", "one")
	o.incompleteBackup("any topics that match * and are hidden", asUser("--no-records")...)
	o.backup(asUser("shop.*")...)
	o.backup(asUser("shop.orders")...)
	target := oneBroker(t)
	o.expect("the copy lacks any topics that match *", o.run(1, asUser("copy", "*", "--to", target.bootstrap)...))
	target.expectRun("consume shop.orders --from-beginning --exit", 0, "one", "")
	o.expect("cannot check any topics that match *", o.run(1, asUser("cluster", "hanging-transactions")...))
	o.run(0, asUser("cluster", "hanging-transactions", "shop.orders")...)

	run(allow + "--operation Read --topic *")
	o.incompleteBackup("the topic payments: cannot read the settings", asUser("*")...)
	run(allow + "--operation DescribeConfigs --topic *")
	o.backup(asUser("*")...)

	run("consume shop.orders -g billing --from-beginning --exit")
	o.incompleteBackup("the offsets of group billing", asUser("*")...)
	run(allow + "--operation Describe --group *")
	run("config set group billing consumer.session.timeout.ms=50000")
	o.incompleteBackup("the settings of group billing", asUser("*")...)
	run(allow + "--operation DescribeConfigs --group billing")
	run(deny + "--operation All --topic payments")
	run(deny + "--operation All --topic secret. --resource-pattern-type prefixed")
	o.incompleteBackup("the topic payments", asUser("*")...)
	o.incompleteBackup("any topics that begin with secret.", asUser("s*")...)
	o.backup(asUser("shop.*")...)
}
