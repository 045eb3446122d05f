package cli_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// keepsDeleted returns the option with which a test broker keeps deleted topics.
func keepsDeleted(t *testing.T) string {
	testkit.NeedRoomForDeletedTopics(t)
	return "barnabas.undelete.window.ms=3600000"
}

// committed returns what a reader of committed records gets from partition 0, as offset=value.
func (o *operator) committed(topic string) string {
	o.t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(o.bootstrap, ",")...), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {0: kgo.NewOffset().AtStart()}}), kgo.RetryBackoffFn(shortBackoff))
	if err != nil {
		o.t.Fatal(err)
	}
	defer client.Close()
	o.run(0, "produce", topic, "-p", "0", "end")
	var got []string
	for {
		fetches := client.PollFetches(o.t.Context())
		for _, r := range fetches.Records() {
			if string(r.Value) == "end" {
				return strings.Join(got, " ")
			}
			got = append(got, fmt.Sprintf("%d=%s", r.Offset, r.Value))
		}
		if err := fetches.Err(); err != nil {
			o.t.Fatal(err)
		}
	}
}

func shortBackoff(int) time.Duration { return 20 * time.Millisecond }

func (o *operator) expectCommitted(topic, want string) {
	o.t.Helper()
	if got := o.committed(topic); got != want {
		o.t.Errorf("%s has %q, want %q", topic, got, want)
	}
}

func (o *operator) deletedTopics() (all []adminapi.DeletedTopic) {
	o.t.Helper()
	if err := json.Unmarshal([]byte(o.run(0, "topic", "list", "--deleted", "-o", "json")), &all); err != nil {
		o.t.Fatal(err)
	}
	return all
}

// beginTransaction writes a record to partition 0, and leaves the transaction open.
func beginTransaction(t *testing.T, producer *kgo.Client, topic, value string) {
	t.Helper()
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	if err := producer.ProduceSync(t.Context(), &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func endTransaction(t *testing.T, producer *kgo.Client, end kgo.TransactionEndTry) {
	t.Helper()
	if err := producer.EndTransaction(t.Context(), end); err != nil {
		t.Fatal(err)
	}
}

func newTransactionalProducer(t *testing.T, o *operator, id string) *kgo.Client {
	producer, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(o.bootstrap, ",")...), kgo.TransactionalID(id),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RetryBackoffFn(shortBackoff), kgo.MetadataMinAge(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(producer.Close)
	return producer
}

func keptLogCount(b *brokertest.Broker) int { return len(inspect.Broker(b).Parts().Logs.KeptLogs()) }

func TestUndeleteKeepsOffsetsSettingsAndKeys(t *testing.T) {
	keyFile := filepath.Join(t.TempDir(), "key")
	(&operator{t: t}).run(0, "key", "create", keyFile)
	b := brokertest.Start(t, keepsDeleted(t), "barnabas.encryption.key.file="+keyFile, "barnabas.encryption=true")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders", "-p", "2", "-c", "segment.ms=77777")
	o.run(0, "produce", "orders", "-p", "0", "a", "b", "c")
	o.run(0, "topic", "delete-records", "orders", "--before-offset", "1", "-p", "0", "-x")
	o.run(0, "group", "reset-offsets", "g", "--topic", "orders", "--to-latest", "-x")
	o.run(0, "topic", "delete", "orders")

	// The name is free at once, and the keys outlive a rotation and a restart.
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "new")
	o.run(0, "key", "create", "--add", keyFile)
	o.expect("keeps the keys of these deleted topics: orders", o.run(0, "key", "rotate", "-x"))
	b.Restart()
	o.expect("--as NAME", o.run(1, "topic", "undelete", "orders", "-x"))
	plan := strings.Join(strings.Fields(o.run(0, "topic", "undelete", "orders", "--as", "old")), " ")
	for _, text := range []string{"BROKERS 0 1 3 2 0 ", "offsets of groups do not return", "every client, because", "nothing was changed"} {
		o.expect(text, plan)
	}
	o.run(0, "topic", "undelete", "orders", "--as", "old", "-x")
	o.expect("no such deleted topic", o.run(1, "topic", "undelete", "orders", "--as", "again", "-x"))
	o.expect("77777", o.run(0, "topic", "describe", "old", "-o", "json"))
	b.Restart()
	o.expectCommitted("old", "1=b 2=c")
	o.expectCommitted("orders", "0=new")
	o.run(0, "group", "reset-offsets", "g", "--topic", "old", "--to-earliest", "-x") // the coordinator accepts the id again
	o.expect("is not tiered", o.run(1, "topic", "undelete", "old"))
}

// The coordinator ends one transaction while the topic is deleted, and so writes no marker. The other stays open.
func TestUndeleteAbortsOpenTransactions(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t))})
	o.run(0, "topic", "create", "orders", "-p", "1")
	aborting, silent := newTransactionalProducer(t, o, "aborting"), newTransactionalProducer(t, o, "silent")
	beginTransaction(t, aborting, "orders", "committed")
	endTransaction(t, aborting, kgo.TryCommit)
	beginTransaction(t, aborting, "orders", "aborted")
	beginTransaction(t, silent, "orders", "open")
	o.run(0, "topic", "delete", "orders")
	endTransaction(t, aborting, kgo.TryAbort)
	o.run(0, "topic", "undelete", "orders", "-x")

	beginTransaction(t, aborting, "orders", "later")
	o.brokers[0].Restart() // a new leadership spares a new transaction
	endTransaction(t, aborting, kgo.TryCommit)
	o.expectCommitted("orders", "0=committed 6=later")
}

func TestUndeleteWithAbsentBrokers(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, keepsDeleted(t), "min.insync.replicas=1")
	o, absent := newOperator(t, brokers[:2]), brokers[2]
	id := inspect.Broker(absent).NodeID
	for _, topic := range []string{"same", "renamed", "later"} {
		o.run(0, "topic", "create", topic, "-p", "1", "-r", "3")
		o.run(0, "produce", topic, "a", "b")
	}
	o.run(0, "topic", "create", "alone", "--assignment", fmt.Sprint(id))
	o.run(0, "produce", "alone", "a")
	absent.Stop()
	o.run(0, "produce", "later", "c")
	o.run(0, "topic", "delete", "same", "renamed", "later", "alone")
	o.expect(fmt.Sprintf("No response from broker %d", id), o.run(0, "topic", "undelete", "same", "-x"))
	o.run(0, "topic", "undelete", "renamed", "--as", "other", "-x")
	o.expect("No broker that can lead", o.run(1, "topic", "undelete", "alone", "--accept-loss", "-x"))
	o.run(0, "produce", "same", "c")

	// The broker keeps what is deleted, and does not delete what has come back.
	absent.Restart()
	o.run(0, "topic", "undelete", "later", "-x")
	o.run(0, "topic", "undelete", "alone", "-x")
	for topic, end := range map[string]int64{"same": 3, "other": 2, "later": 3, "alone": 1} {
		testkit.Eventually(t, "the replica of "+topic, func() bool {
			l := inspect.Broker(absent).Parts().Logs.Get(protocol.TopicPartition{Topic: topic})
			return l != nil && l.LogEndOffset() == end
		})
	}
	o.expectCommitted("same", "0=a 1=b 2=c")
	o.expectCommitted("later", "0=a 1=b 2=c")
	if strays, _ := filepath.Glob(filepath.Join(inspect.Broker(absent).Parts().Logs.Dirs()[0].Path, "*-stray")); len(strays) > 0 {
		t.Errorf("the returning broker has set aside %q", strays)
	}

	o.run(0, "topic", "delete", "same")
	absent.Stop()
	o.expect(fmt.Sprintf("the files of broker %d", id), o.run(0, "topic", "delete", "--purge", "same"))
	absent.Restart()
	testkit.Eventually(t, "the purge on the returning broker", func() bool { return keptLogCount(absent) == 0 })
}

func TestUndeleteAsksBeforeItLosesRecords(t *testing.T) {
	b := brokertest.Start(t, keepsDeleted(t))
	o := newOperator(t, []*brokertest.Broker{b})
	for _, value := range []string{"first", "second"} {
		o.run(0, "topic", "create", "orders", "-p", "1")
		o.run(0, "produce", "orders", value)
		o.run(0, "topic", "delete", "orders")
	}
	o.expect("Choose one with --id", o.run(1, "topic", "undelete", "orders"))
	id, logs := o.deletedTopics()[0].ID, inspect.Broker(b).Parts().Logs
	for _, k := range logs.KeptLogs() {
		if k.TopicID.String() == id {
			logs.DeleteKept([]*log.KeptLog{k}, false) // as a shortage of space does
		}
	}
	o.expect("1 partition may lack records", o.run(1, "topic", "undelete", "orders", "--id="+id, "-x"))
	o.run(0, "topic", "undelete", "orders", "--id="+id, "--as", "empty", "--accept-loss", "-x")
	o.run(0, "topic", "undelete", "orders", "-x")
	o.expectCommitted("empty", "")
	o.expectCommitted("orders", "0=second")
}

func TestDeletedTopicExpiresAndASettingKeepsNothing(t *testing.T) {
	b := brokertest.Start(t)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "a", "b")
	o.run(0, "topic", "delete", "a")
	if keptLogCount(b) > 0 || len(o.deletedTopics()) > 0 {
		t.Error("a test broker has kept a topic")
	}
	o.run(0, "config", "set", "cluster", "barnabas.undelete.window.ms=1")
	o.run(0, "topic", "delete", "b")
	testkit.Eventually(t, "the expiry", func() bool { return keptLogCount(b) == 0 && len(o.deletedTopics()) == 0 })
}

func countObjects(store string) (count int) {
	_ = filepath.WalkDir(filepath.Join(store, "v1", "data"), func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			count++
		}
		return nil
	})
	return count
}

// awaitCollections waits for garbage collections, of which the third would delete what is garbage now.
func awaitCollections(t *testing.T, b *brokertest.Broker) {
	round := func() int64 { return inspect.Store(b).Image().BucketOwnership().Round }
	first := round()
	testkit.Eventually(t, "three garbage collections", func() bool { return round() > first+3 })
}

func TestObjectsOfADeletedTopicStayUntilItExpires(t *testing.T) {
	store := t.TempDir()
	b := startTiered(t, keepsDeleted(t), "barnabas.remote.storage.url=file://"+store, "barnabas.remote.storage.delete.delay.ms=1",
		"barnabas.remote.storage.snapshot.interval.ms=100")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "produce", "old", "one", "two")
	awaitOffload(t, b, "old")
	o.run(0, "topic", "delete", "old")
	awaitCollections(t, b)
	o.expect("BROKERS 0 0 2 2 2 ", strings.Join(strings.Fields(o.run(0, "topic", "undelete", "old", "-x")), " "))
	o.expectCommitted("old", "0=one 1=two")

	o.run(0, "config", "set", "cluster", "barnabas.undelete.window.ms=1")
	o.run(0, "topic", "delete", "old")
	testkit.Eventually(t, "the deletion of the objects", func() bool { return countObjects(store) == 0 })
}

func TestPurgeDeletesFilesAndObjectsAtOnce(t *testing.T) {
	store := t.TempDir()
	b := startTiered(t, keepsDeleted(t), "barnabas.remote.storage.url=file://"+store)
	o := newOperator(t, []*brokertest.Broker{b})
	for range 2 {
		o.run(0, "topic", "delete", "old", "--if-exists")
		o.run(0, "topic", "create", "old", "-p", "1")
		o.run(0, "produce", "old", "one")
		awaitOffload(t, b, "old")
	}
	o.expect("if the bucket has versioning", o.run(0, "topic", "delete", "--purge", "old"))
	if keptLogCount(b) > 0 || len(o.deletedTopics()) > 0 {
		t.Error("the purge has left files or metadata")
	}
	testkit.Eventually(t, "the deletion of the objects", func() bool { return countObjects(store) == 0 })
	o.expect("UNKNOWN_TOPIC_OR_PARTITION", o.run(1, "topic", "delete", "--purge", "old"))
}

func awaitCheckpoints(t *testing.T, b *brokertest.Broker, count int64) {
	revision := func() int64 { return inspect.Store(b).Image().BucketOwnership().Revision }
	first := revision()
	testkit.Eventually(t, "more checkpoints", func() bool { return revision() > first+2*count })
}

// writeRemote writes a record, and waits until only the store has it. A checkpoint names it then.
func writeRemote(t *testing.T, o *operator, topic, value string) {
	o.run(0, "produce", topic, value)
	awaitOffload(t, o.brokers[0], topic)
}

func TestUndeleteBringsBackDeletedRecords(t *testing.T) {
	store := t.TempDir()
	o := newOperator(t, []*brokertest.Broker{startTiered(t, "barnabas.remote.storage.url=file://"+store)})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.expect("has no dropped records", o.run(0, "topic", "undelete", "old", "-x"))
	writeRemote(t, o, "old", "a")
	o.run(0, "topic", "delete-records", "old", "--all", "-x")
	before, _ := filepath.Glob(filepath.Join(store, "v1/data/*/*/*"))
	writeRemote(t, o, "old", "lost")
	o.run(0, "topic", "delete-records", "old", "--all", "-x")
	objects, _ := filepath.Glob(filepath.Join(store, "v1/data/*/*/*"))
	for _, object := range objects[len(before):] {
		if err := os.Remove(object); err != nil {
			t.Fatal(err)
		}
	}
	o.run(0, "produce", "old", "b", "c")
	awaitOffload(t, o.brokers[0], "old")
	o.run(0, "topic", "delete-records", "old", "--before-offset", "3", "-x") // within an object

	o.expect("OLDEST 0 3 0 2 1 ", strings.Join(strings.Fields(o.run(0, "topic", "undelete", "old")), " "))
	o.run(0, "topic", "undelete", "old", "-x")
	o.expect("has no dropped records", o.run(0, "topic", "undelete", "old", "-x"))
	o.expectCommitted("old", "0=a 2=b 3=c")
	o.run(0, "remote", "status")
}

func TestUndeleteLiftsTheRetentionThatDroppedRecords(t *testing.T) {
	b := startTiered(t, "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	writeRemote(t, o, "old", "a")
	o.run(0, "topic", "alter", "old", "-c", "retention.ms=1", "-x")
	o.await(`old +0 +1 +1 +0`, "topic", "offsets", "old")
	awaitCheckpoints(t, b, 20) // most checkpoints have no object
	o.expect("drops some of these records again", o.run(0, "topic", "undelete", "old", "--keep-retention"))
	o.expect("so the topic gets local.retention.ms=1, retention.ms=-1", o.run(0, "topic", "undelete", "old", "-x"))
	writeRemote(t, o, "old", "b") // retention has run since
	o.expectCommitted("old", "0=a 1=b")
}

func TestUndeleteNeedsAlterAndSparesProtectedTopics(t *testing.T) {
	b := brokertest.Start(t, keepsDeleted(t), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "mine", "-p", "1")
	o.run(0, "topic", "delete", "mine")
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "All", "--topic", "*")
	o.expect("User:ANONYMOUS", o.run(0, "topic", "undelete", "mine"))
	o.expect("protected topic '_schemas'", o.run(1, "topic", "undelete", "mine", "--as", ".schemas", "-x"))
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "Describe", "--cluster")
	o.expect("lacks Alter", o.run(1, "topic", "undelete", "mine", "-x"))
	o.expect("lacks Alter", o.run(1, "topic", "delete", "--purge", "mine"))
}
