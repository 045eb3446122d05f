package cli_test

import (
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/cli/backup"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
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
	plan := squeezeSpaces(o.run(1, "topic", "undelete", "orders", "-x"))
	for _, text := range []string{"BROKERS 0 1 3 2 0 ", "every client, because", "up to 1 record.", "remembers who created it", "add --merge DIR"} {
		o.expect(text, plan)
	}
	o.expect("The window ends at 20", plan)
	dir := t.TempDir()
	o.expect("the topic is encrypted", o.run(1, "topic", "undelete", "orders", "--merge", dir, "-x"))
	o.run(0, "topic", "undelete", "orders", "--merge", dir, "--key-file", keyFile, "-x")
	o.expect("77777", o.run(0, "topic", "describe", "orders", "-o", "json"))
	b.Restart()
	o.expectCommitted("orders", "1=b 2=c 3=new")
	o.expect("g,orders,0,3", o.run(0, "group", "delete", "g"))
	o.expect("is not tiered", o.run(1, "topic", "undelete", "orders", "--since", "-1h"))
}

func squeezeSpaces(text string) string { return strings.Join(strings.Fields(text), " ") }

func TestTransactionsThatSpanADeletionEndAsAWhole(t *testing.T) {
	for _, isNameTaken := range []bool{false, true} {
		o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t))})
		o.run(0, "topic", "create", "orders", "-p", "1")
		aborting, committing, open := newTransactionalProducer(t, o, "a"), newTransactionalProducer(t, o, "c"), newTransactionalProducer(t, o, "o")
		beginTransaction(t, aborting, "orders", "aborted")
		beginTransaction(t, committing, "orders", "committed")
		beginTransaction(t, open, "orders", "debit")
		o.run(0, "topic", "delete", "orders", "-x")
		id := o.deletedTopics()[0].ID
		if isNameTaken {
			o.run(0, "topic", "create", "orders", "-p", "1")
		}
		endTransaction(t, aborting, kgo.TryAbort)
		endTransaction(t, committing, kgo.TryCommit)
		testkit.Eventually(t, "the markers", func() bool {
			listed, _ := kadm.NewClient(open).ListTransactions(t.Context(), nil, []string{"CompleteAbort", "CompleteCommit"})
			return len(listed) == 2
		})
		o.run(0, "topic", "delete", "orders", "--if-exists", "-x")
		o.brokers[0].Restart()
		o.run(0, "topic", "undelete", "orders", "--id="+id, "-x")

		if err := open.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Value: []byte("credit")}).FirstErr(); err != nil {
			t.Fatal(err)
		}
		beginTransaction(t, aborting, "orders", "later")
		o.brokers[0].Restart() // a new leadership spares a new transaction
		endTransaction(t, aborting, kgo.TryCommit)
		endTransaction(t, open, kgo.TryCommit)
		o.expectCommitted("orders", "1=committed 2=debit 5=credit 6=later")
	}
}

func TestGroupsContinueAfterAnUndelete(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"3", "4"} { // only version 4 has the topic id
		brokers := brokertest.StartCluster(t, 3, keepsDeleted(t), "barnabas.offsets.max.record.version="+version)
		o := newOperator(t, brokers)
		restart := func() {
			for _, b := range brokers {
				b.Restart()
				// Until the broker is in sync again, the next restart would leave too few replicas for a change of offsets.
				o.run(0, "cluster", "status", "--wait", "1m")
			}
		}
		setOffsets := func(offset string) {
			o.run(0, "produce", "orders", "a", "b", "c", "d", "e")
			o.run(0, "group", "reset-offsets", "billing", "-t", "orders", "--to-offset", offset, "-x")
			o.run(0, "group", "reset-offsets", "workers", "--share", "-t", "orders", "--to-offset", offset, "-x")
		}
		o.run(0, "topic", "create", "orders", "-p", "1", "-r", "3")
		setOffsets("3")
		restart()
		o.expect("it can be undeleted until", o.run(0, "topic", "delete", "orders"))
		o.await(`billing +2 +0:3\s+workers \(share\) +2 +0:3`, "topic", "undelete", "ord*")
		testkit.Eventually(t, "the end of the group", func() bool { return !strings.Contains(o.run(0, "group", "list"), "billing") })

		o.run(0, "topic", "create", "orders", "-p", "1", "-r", "3")
		if out := o.run(0, "group", "offsets", "workers"); strings.Contains(out, "orders") {
			t.Errorf("the new topic has inherited a position:\n%s", out)
		}
		setOffsets("5")
		restart()
		o.run(0, "topic", "undelete", "orders", "--merge", t.TempDir(), "-x")
		o.await(`orders +0 .*3`, "group", "offsets", "workers")

		// The output of a deletion brings the groups back.
		dropped, file := o.run(0, "group", "delete", "billing", "workers"), filepath.Join(t.TempDir(), "offsets")
		o.expect("billing,orders,0,3\n", dropped)
		o.expect("workers,orders,0,3\n", dropped)
		if err := os.WriteFile(file, []byte(dropped), 0o600); err != nil {
			t.Fatal(err)
		}
		o.run(0, "group", "reset-offsets", "billing", "--from-file", file, "-x")
		o.run(0, "group", "reset-offsets", "workers", "--share", "--from-file", file, "-x")
		o.expect(dropped, o.run(0, "group", "delete", "billing", "workers"))
	}
}

// startProducer writes a record, and stays connected.
func startProducer(t *testing.T, o *operator, r *kgo.Record, more ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(more, kgo.SeedBrokers(o.bootstrap), kgo.ClientID("shop"), kgo.AllowAutoTopicCreation())...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	if err := client.ProduceSync(t.Context(), r).FirstErr(); err != nil {
		t.Fatal(err)
	}
	return client
}

func TestMergeKeepsTheRecordsOfATakenName(t *testing.T) {
	o, dir := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t))}), t.TempDir()
	o.run(0, "topic", "create", "orders", "-p", "7", "-c", "max.message.bytes=1000")
	byCRC := kgo.RecordPartitioner(kgo.StickyKeyPartitioner(func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }))
	old := &kgo.Record{Topic: "orders", Key: []byte("alice"), Value: []byte("old")}
	shop := startProducer(t, o, old, byCRC, kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"))
	shop.PollFetches(t.Context())
	out := o.run(1, "topic", "delete", "orders")
	for _, text := range []string{"in use by producer shop (User:ANONYMOUS at 127.0.0.1)", "in use by group billing", "can be undeleted for 1h", "add --execute"} {
		o.expect(text, out)
	}
	shop.Close()
	o.run(0, "topic", "delete", "orders")

	shop = startProducer(t, o, &kgo.Record{Topic: "orders", Key: old.Key, Value: []byte("new")})
	large := strings.Repeat("x", 2000)
	o.run(0, "produce", "orders", "-k", "alice", large)
	o.run(0, "produce", "orders", "keyless")
	o.run(2, "topic", "undelete", "orders", "--as", "old", "-x")
	out = o.run(1, "topic", "undelete", "orders", "--merge", dir, "-x")
	for _, text := range []string{"1 partition, up to 3 records", "created automatically", "Z by shop (", "in use by producer shop", "Stop those"} {
		o.expect(text, out)
	}
	shop.Close()

	for range 2 {
		o.expect("only saved 2 records", o.run(0, "topic", "undelete", "orders", "--merge", dir, "-x"))
	}
	byKey := []string{"topic", "undelete", "orders", "--merge", dir, "--partitioner", "consistent_random", "-x"}
	o.expect("-c max.message.bytes=2095", o.run(1, byKey...))
	o.expect("found 0 of 2 records", o.run(0, "consume", "orders", "--exit", "--contains", "new"))
	o.run(0, "topic", "alter", "orders", "-c", "max.message.bytes=2095")
	o.expect("appended 3 records", o.run(0, byKey...))
	o.expect("found 1 of 4 records", o.run(0, "consume", "orders", "--exit", "--contains", "keyless"))
	o.expect("undeleted already", o.run(0, "topic", "undelete", "orders", "--merge", dir, "-x"))
	if got := o.run(0, "consume", "orders", "-p", fmt.Sprint(old.Partition), "--from-beginning", "--exit"); got != "old\nnew\n"+large+"\n" {
		t.Errorf("the partition of the key has %q", got)
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 || len(o.deletedTopics()) != 1 {
		t.Errorf("the merge has left %v and %v", files, o.deletedTopics())
	}
}

func TestMergeWaitsForARetentionThatKeepsItsRecords(t *testing.T) {
	o, dir := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t))}), t.TempDir()
	o.run(0, "topic", "create", "orders", "-p", "1", "-c", "retention.ms=600000", "-c", "retention.bytes=2")
	o.run(0, "topic", "delete", "orders")
	startProducer(t, o, &kgo.Record{Topic: "orders", Value: []byte("new"), Timestamp: time.Now().Add(-20 * time.Minute)}).Close()
	for _, setting := range []string{"retention.ms", "retention.bytes"} {
		o.expect(setting+" would drop", o.run(1, "topic", "undelete", "orders", "--merge", dir, "-x"))
		o.run(0, "topic", "alter", "orders", "-c", setting+"=-1")
	}
	shop := startProducer(t, o, &kgo.Record{Topic: "orders", Value: []byte("early")})
	o.expect("in use by producer", o.run(1, "topic", "undelete", "orders", "--merge", dir, "-x"))
	shop.Close()
	o.run(0, "topic", "undelete", "orders", "--merge", dir, "-x")
	o.expectCommitted("orders", "0=early 1=new")
}

func TestMergeOnlySavesForACompactedTopicAndKeepsProtections(t *testing.T) {
	keyFile, dir := filepath.Join(t.TempDir(), "key"), t.TempDir()
	(&operator{t: t}).run(0, "key", "create", keyFile)
	b := brokertest.Start(t, keepsDeleted(t), "barnabas.encryption.key.file="+keyFile)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "counts", "-p", "1", "-c", "cleanup.policy=compact")
	o.run(0, "produce", "counts", "-k", "a", "1000")
	o.run(0, "topic", "delete", "counts")
	o.run(0, "topic", "create", "counts", "-p", "1", "-c", "barnabas.encryption=true", "-c", "barnabas.compression.disable=true")
	o.run(0, "produce", "counts", "-k", "a", "1")
	merge := []string{"topic", "undelete", "counts", "--merge", dir, "--key-file", keyFile}
	o.expect("No record is appended", o.run(0, merge...))
	o.expect("only saved 1 record", o.run(0, append(merge, "-x")...))
	o.expect("undeleted already", o.run(0, append(merge, "-x")...))
	o.run(0, "restore", filepath.Join(dir, "counts-"+o.deletedTopics()[0].ID), "counts", "--as", "saved", "--key-file", keyFile, "-x")
	image := inspect.Store(b).Image()
	for topic, want := range map[string]string{"counts": "1000\n", "saved": "1\n"} {
		if got := o.values(topic); got != want || !image.Topic(topic).IsEncrypted() {
			t.Errorf("%s has %q, want %q and encryption", topic, got, want)
		}
		o.expect("barnabas.compression.disable true", squeezeSpaces(o.run(0, "config", "describe", "topic", topic)))
	}
}

func TestMergeNoticesARecordThatArrivesBeforeTheExchange(t *testing.T) {
	b, dir := brokertest.Start(t, keepsDeleted(t)), t.TempDir()
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "old")
	o.run(0, "topic", "delete", "orders")
	client := startProducer(t, o, &kgo.Record{Topic: "orders", Value: []byte("new")}, ops.ClientOptions(time.Minute)...)
	exchange := adminapi.TopicUndelete{ID: o.deletedTopics()[0].ID, Name: "orders", Replaces: inspect.Store(b).Image().Topic("orders").ID.String()}
	merge, err := backup.OpenMerge(&backup.Cluster{Client: client, Timeout: time.Minute}, dir, "orders", nil)
	if err == nil {
		err = merge.Save(t.Context(), exchange.Replaces, exchange.ID, []int64{1})
	}
	if err != nil {
		t.Fatal(err)
	}
	o.run(0, "produce", "orders", "late")
	if _, err := adminapi.UndeleteTopic.Call(t.Context(), client, exchange); err != nil {
		t.Fatal(err)
	}
	client.Close()
	o.expect("a client has written", o.run(1, "topic", "undelete", "orders", "--merge", dir, "-x"))
	o.run(0, "topic", "undelete", "orders", "--merge", dir, "-x")
	o.expectCommitted("orders", "0=old 1=new 2=late")
}

func TestInterruptedMergeSaysThatItIsNotFinished(t *testing.T) {
	b := brokertest.Start(t, keepsDeleted(t))
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "old")
	o.run(0, "topic", "delete", "orders")
	o.run(0, "topic", "create", "orders", "-p", "1")
	o.run(0, "produce", "orders", "new")
	old := o.deletedTopics()[0].ID
	merge := []string{"topic", "undelete", "orders", "--merge", t.TempDir(), "-x", "-b", o.bootstrap}

	b.AddRule(brokertest.Rule{API: "Produce", Error: "NOT_ENOUGH_REPLICAS"})
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	stderr := make(chan string, 1)
	go func() {
		var out strings.Builder
		cli.Run(merge, cli.Streams{Stdout: io.Discard, Stderr: &out, Getenv: func(string) string { return "" }, Context: ctx})
		stderr <- out.String()
	}()
	testkit.Eventually(t, "the exchange of the topics", func() bool {
		deleted := o.deletedTopics()
		return len(deleted) == 1 && deleted[0].ID != old
	})
	interrupt()
	o.expect("the merge is not finished", <-stderr)

	b.RemoveRules()
	o.run(0, merge...)
	o.expectCommitted("orders", "0=old 1=new")
}

func TestPurgeAndASecondUndeleteSpareTheLiveTopic(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t))})
	for _, value := range []string{"first", "second"} {
		o.run(0, "topic", "create", "orders", "-p", "1")
		o.run(0, "produce", "orders", value)
		o.run(0, "topic", "delete", "orders")
	}
	o.expect("Another deleted topic has this name and up to 1 record", o.run(0, "topic", "undelete", "orders", "--id="+o.deletedTopics()[0].ID, "-x"))
	o.expect("undeleted already", o.run(0, "topic", "undelete", "orders", "--merge", t.TempDir(), "-x"))
	o.expect("may be the older one", o.run(1, "topic", "undelete", "orders", "--id="+o.deletedTopics()[0].ID, "--merge", t.TempDir(), "-x"))
	o.expect("nothing was changed", o.run(0, "topic", "delete", "--purge", "orders"))
	purged := o.run(0, "topic", "delete", "--purge", "ord*", "-x")
	o.expect("purged topic orders", purged)
	o.expect("another topic has the name orders, and keeps its records", purged)
	o.expect("only deleted topics", o.run(1, "topic", "delete", "--purge", "orders", "-x"))
	o.expectCommitted("orders", "0=first")
}

func TestRegistryWaitsForItsDeletedTopic(t *testing.T) {
	o := newOperator(t, []*brokertest.Broker{brokertest.Start(t, keepsDeleted(t), "barnabas.http.listeners=HTTP://"+peers.HoldAddress(t))})
	register := func(code int, name string) string {
		file := filepath.Join(t.TempDir(), "schema.avsc")
		if err := os.WriteFile(file, []byte(`"`+name+`"`), 0o600); err != nil {
			t.Fatal(err)
		}
		return o.run(code, "schema", "register", name, file)
	}
	register(0, "int")
	o.run(0, "topic", "delete", "_schemas")
	o.expect("topic undelete _schemas", register(1, "long"))
	o.run(0, "topic", "create", "_schemas", "-p", "1", "-c", "cleanup.policy=compact")
	o.expect("topic undelete _schemas", register(1, "long"))
	o.run(0, "topic", "undelete", "_schemas", "--merge", t.TempDir(), "-x")
	o.expect("id 2", register(0, "long"))
	o.run(0, "topic", "delete", "_schemas")
	o.run(0, "topic", "delete", "--purge", "_schemas", "-x")
	o.expect("id 1", register(0, "long"))
}

func TestUndeleteWithAbsentBrokers(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, keepsDeleted(t), "min.insync.replicas=1")
	o, absent := newOperator(t, brokers[:2]), brokers[2]
	id := inspect.Broker(absent).NodeID
	for _, topic := range []string{"same", "later"} {
		o.run(0, "topic", "create", topic, "-p", "1", "-r", "3")
		o.run(0, "produce", topic, "a", "b")
	}
	o.run(0, "topic", "create", "alone", "--assignment", fmt.Sprint(id))
	o.run(0, "produce", "alone", "a")
	absent.Stop()
	o.run(0, "produce", "later", "c")
	o.run(0, "topic", "delete", "same", "later", "alone")
	o.expect(fmt.Sprintf("No response from broker %d", id), o.run(0, "topic", "undelete", "same", "-x"))
	o.expect("No broker that can lead", o.run(1, "topic", "undelete", "alone", "--accept-loss", "-x"))
	o.run(0, "produce", "same", "c")

	// The broker keeps what is deleted, and does not delete what has come back.
	absent.Restart()
	o.run(0, "topic", "undelete", "later", "-x")
	o.run(0, "topic", "undelete", "alone", "-x")
	for topic, end := range map[string]int64{"same": 3, "later": 3, "alone": 1} {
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
	o.expect(fmt.Sprintf("the files of broker %d", id), o.run(0, "topic", "delete", "--purge", "same", "-x"))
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
	kept := logs.KeptLogs()
	for i, k := range kept {
		if k.TopicID.String() == id {
			logs.DeleteKept(kept[i:i+1], false) // as a shortage of space does
		}
	}
	o.expect("on no running broker", o.run(0, "topic", "list", "--deleted"))
	o.expect("1 partition may lack records", o.run(1, "topic", "undelete", "orders", "--id="+id, "-x"))
	o.run(0, "topic", "undelete", "orders", "--id="+id, "--accept-loss", "-x")
	o.expectCommitted("orders", "")
}

func TestDeletedTopicExpiresAndASettingKeepsNothing(t *testing.T) {
	b := brokertest.Start(t)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "a", "b")
	o.expect("it cannot be undeleted", o.run(0, "topic", "delete", "a"))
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
	t.Parallel()
	store := t.TempDir()
	b := startTiered(t, keepsDeleted(t), "barnabas.remote.storage.url=file://"+store, "barnabas.remote.storage.delete.delay.ms=1",
		"barnabas.remote.storage.snapshot.interval.ms=100")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "produce", "old", "one", "two")
	awaitOffload(t, b, "old")
	o.run(0, "topic", "delete", "old", "--execute")
	awaitCollections(t, b)
	o.expect("BROKERS 0 0 2 2 2 ", strings.Join(strings.Fields(o.run(0, "topic", "undelete", "old", "-x")), " "))
	o.expectCommitted("old", "0=one 1=two")

	o.run(0, "config", "set", "cluster", "barnabas.undelete.window.ms=1")
	o.run(0, "topic", "delete", "old", "--execute")
	testkit.Eventually(t, "the deletion of the objects", func() bool { return countObjects(store) == 0 })
}

func TestPurgeReachesTheObjectsOfATopicThatIsNotKept(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	b := startTiered(t, "barnabas.remote.storage.url=file://"+store)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	o.run(0, "produce", "old", "one")
	awaitOffload(t, b, "old")
	o.expect("it cannot be undeleted", o.run(0, "topic", "delete", "old", "--execute"))
	o.expect("a garbage collection", o.run(0, "topic", "delete", "--purge", "old"))
	o.run(0, "topic", "delete", "--purge", "old", "-x")
	testkit.Eventually(t, "the deletion of the objects", func() bool { return countObjects(store) == 0 })
	o.expect("no deleted topic matches", o.run(1, "topic", "delete", "--purge", "old", "-x"))
}

func TestPurgeDeletesFilesAndObjectsAtOnce(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	b := startTiered(t, keepsDeleted(t), "barnabas.remote.storage.url=file://"+store)
	o := newOperator(t, []*brokertest.Broker{b})
	for range 2 {
		o.run(0, "topic", "delete", "old", "--execute", "--if-exists")
		o.run(0, "topic", "create", "old", "-p", "1")
		o.run(0, "produce", "old", "one")
		awaitOffload(t, b, "old")
	}
	o.run(0, "topic", "delete", "old", "--execute")
	o.expect("if the bucket has versioning", o.run(0, "topic", "delete", "--purge", "old", "-x"))
	if keptLogCount(b) > 0 || len(o.deletedTopics()) > 0 {
		t.Error("the purge has left files or metadata")
	}
	testkit.Eventually(t, "the deletion of the objects", func() bool { return countObjects(store) == 0 })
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
	o.expect("has no dropped records", o.run(0, "topic", "undelete", "old", "--since", "-1h", "-x"))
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

	o.expect("OLDEST 0 3 0 2 1 ", strings.Join(strings.Fields(o.run(0, "topic", "undelete", "old", "--since", "-1h")), " "))
	o.run(0, "topic", "undelete", "old", "--since", "-1h", "-x")
	o.expect("has no dropped records", o.run(0, "topic", "undelete", "old", "--since", "-1h", "-x"))
	o.expectCommitted("old", "0=a 2=b 3=c")
	o.run(0, "remote", "status")
}

func TestUndeleteIsRejectedWhileTheRetentionWouldDropTheRecords(t *testing.T) {
	t.Parallel()
	b := startTiered(t, "barnabas.remote.storage.url=file://"+t.TempDir())
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "old", "-p", "1")
	writeRemote(t, o, "old", "a")
	o.run(0, "topic", "alter", "old", "-c", "retention.ms=1", "-x")
	o.await(`old +0 +1 +1 +0`, "topic", "offsets", "old")
	awaitCheckpoints(t, b, 20) // most checkpoints have no object
	o.expect("need --since", o.run(1, "topic", "undelete", "old", "-x"))
	const advice = "topic alter old -c local.retention.ms=1 -c retention.ms=-1"
	o.expect(advice, o.run(1, "topic", "undelete", "old", "--since", "-1h", "-x"))
	o.run(0, strings.Fields(advice)...)
	o.run(0, "topic", "undelete", "ol*", "--since", "-1h", "-x")
	writeRemote(t, o, "old", "b") // retention has run since
	o.expectCommitted("old", "0=a 1=b")
}

func TestUndeleteNeedsAlterAndSparesProtectedTopics(t *testing.T) {
	b := brokertest.Start(t, keepsDeleted(t), "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"allow.everyone.if.no.acl.found=true", "barnabas.http.listeners=HTTP://127.0.0.1:0")
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "mine", "taken", "-p", "1")
	o.run(0, "group", "reset-offsets", "hidden", "-t", "mine", "--to-earliest", "-x")
	o.run(0, "acl", "create", "--deny-principal", "User:ANONYMOUS", "--operation", "All", "--group", "hidden")
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "Create", "--operation", "Delete", "--topic", "_schemas")
	o.run(0, "topic", "create", "_schemas")
	o.run(0, "topic", "delete", "mine", "taken", "_schemas")
	o.run(0, "topic", "create", "taken")
	o.run(0, "acl", "create", "--deny-principal", "User:ANONYMOUS", "--operation", "Delete", "--topic", "taken")
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "All", "--topic", "*")
	o.expect("User:ANONYMOUS", o.run(0, "topic", "undelete", "mine"))
	o.expect("protected topic '_schemas'", o.run(1, "topic", "undelete", "_schemas", "-x"))
	o.expect("lacks Delete", o.run(1, "topic", "undelete", "taken", "--merge", t.TempDir(), "-x"))
	if plan := o.run(0, "topic", "undelete", "mine"); strings.Contains(plan, "hidden") {
		t.Errorf("the plan names a hidden group:\n%s", plan)
	}
	o.run(0, "acl", "create", "--allow-principal", "User:ANONYMOUS", "--operation", "Describe", "--cluster", "--execute")
	o.expect("lacks Alter", o.run(1, "topic", "undelete", "mine", "-x"))
	o.expect("lacks Alter", o.run(1, "topic", "delete", "--purge", "mine", "-x"))
}

// A broker that reaches no controller may have missed a deletion, so it must not report that nothing is left to do.
func TestUndeleteAndPurgeRejectUnconfirmedMetadata(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, keepsDeleted(t))
	o := newOperator(t, brokers[:1])
	o.run(0, "topic", "create", "orders", "-r", "3")
	o.run(0, "topic", "delete", "orders", "-x")
	o.run(0, "topic", "undelete", "orders", "-x")
	brokers[1].Stop()
	brokers[2].Stop()
	o.expect("reaches no controller", o.run(1, "topic", "undelete", "orders", "-x"))
	o.expect("reaches no controller", o.run(1, "topic", "delete", "--purge", "--if-exists", "orders", "-x"))
	o.run(0, "topic", "list", "--deleted")
}
