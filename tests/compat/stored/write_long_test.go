//go:build long

package stored

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var (
	revision = flag.String("revision", "", "the git revision whose program writes the data (default: this tree)")
	save     = flag.Bool("save", false, "keep the data in testdata/REVISION")
)

// TestNewDataOpens writes a set of data, and checks it like those in testdata.
func TestNewDataOpens(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a power cut needs root")
	}
	build, out := peers.CacheFor(t).Barnabas, t.TempDir()
	if *revision != "" {
		build = func() (string, error) { return peers.CacheFor(t).BarnabasOf(*revision) }
	}
	program, err := build()
	must(t, err)
	if *save {
		out, err = filepath.Abs(filepath.Join("testdata", *revision))
		must(t, err)
		must(t, os.Mkdir(out, 0o755))
	}
	t.Run("cut", func(t *testing.T) { writeUntilPowerCut(newWriter(t, program), out) })
	t.Run("stop", func(t *testing.T) { writeUntilCleanStop(newWriter(t, program), out) })
	checkFolder(t, out)
}

func writeUntilPowerCut(w *writer, out string) {
	disk, err := cluster.MountDisk(w.path("disk"))
	must(w.t, err)
	defer disk.Unmount()
	defer w.end(syscall.SIGKILL) // a failed test must release the disk too
	w.run("key", "create", w.path("cluster.key"))
	w.writeAll()
	w.run("key", "create", filepath.Join(out, "backup.key"))
	w.run("backup", filepath.Join(out, "backup"), "orders", "customers")
	w.run("backup", filepath.Join(out, "encrypted-backup"), "orders", "customers", "cards", "--key-file", filepath.Join(out, "backup.key"))
	w.end(syscall.SIGKILL)
	must(w.t, disk.Cut())
	must(w.t, disk.Repair())
	w.pack(filepath.Join(out, powerCut))
}

func writeUntilCleanStop(w *writer, out string) {
	w.writeAll()
	must(w.t, w.end(syscall.SIGTERM))
	w.pack(filepath.Join(out, cleanStop))
}

const properties = `node.id=1
barnabas.durable=on
barnabas.admin.listener=
sasl.enabled.mechanisms=SCRAM-SHA-256,SCRAM-SHA-512
listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
listener.name.sasl_plaintext.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
listener.name.http.barnabas.sasl.anonymous.enable=true
log.retention.ms=-1
offsets.topic.num.partitions=1
transaction.state.log.num.partitions=1
share.coordinator.state.topic.num.partitions=1
group.initial.rebalance.delay.ms=0
group.consumer.session.timeout.ms=900000
group.consumer.max.session.timeout.ms=900000
`

// writer runs a program as a node and as its command line.
type writer struct {
	files
	*server
	t       *testing.T
	program string
	process *exec.Cmd
}

func newWriter(t *testing.T, program string) *writer {
	dir, err := os.MkdirTemp("", "stored") // meta.properties and the audit log contain this path
	must(t, err)
	w := &writer{files: files(dir), t: t, program: program}
	t.Cleanup(func() { os.RemoveAll(dir) })
	ports, err := peers.FreePorts(3)
	must(t, err)
	address := func(i int) string { return fmt.Sprint("127.0.0.1:", ports[i]) }
	w.server = &server{address: address(0), loginAddress: address(1), registry: "http://" + address(2)}
	must(t, errors.Join(os.Mkdir(w.path("bucket"), 0o755), os.Mkdir(w.path("audit"), 0o755),
		os.WriteFile(w.path("server.properties"), []byte(properties), 0o644)))
	w.run("key", "create", w.path("audit.key"))
	return w
}

// writeAll stores everything that the tests expect, and leaves the node running.
func (w *writer) writeAll() {
	w.start("barnabas.remote.storage.copy.interval.ms=200", "barnabas.remote.storage.snapshot.interval.ms=200",
		"barnabas.remote.storage.checkpoint.interval.ms=1000", "barnabas.remote.storage.verify.delay.ms=0",
		"remote.log.manager.task.interval.ms=200", "log.retention.check.interval.ms=200")
	w.writeMetadata()
	w.writeOlderRecords()
	w.writeBucket()
	// The restart syncs all logs, and the first write to a log afterwards syncs that log again. The kernel writes nothing back in the
	// few seconds that follow, so only the journal has the later writes.
	must(w.t, w.end(syscall.SIGTERM))
	w.start()
	w.writeDeletedTopic()
	w.writeNewerRecords()
	w.writeGroups()
}

func (w *writer) writeMetadata() {
	w.run("topic", "create", "orders", "-p", "2", "-c", "retention.ms=-1", "-c", "max.message.bytes=500000")
	w.run("topic", "create", "customers", "-c", "cleanup.policy=compact")
	w.run("topic", "create", "payments", "jobs", "drafts", "trimmed")
	if w.has("cluster.key") {
		w.run("topic", "create", "cards", "-c", "barnabas.encryption=true", "-c", "retention.ms=-1")
	}
	must(w.t, os.WriteFile(w.path("password"), []byte(password), 0o600))
	w.run("user", "create", "alice", "--password-file", w.path("password"), "-m", "SCRAM-SHA-256", "-m", "SCRAM-SHA-512",
		"--consumer", "--topic", "orders", "--group", "billing")
	w.run("acl", "create", "--deny-principal", "User:guest", "--operation", "All", "--topic", "pay", "--resource-pattern-type", "prefixed")
	w.run("quota", "set", "--user", "alice", "producer_byte_rate=1000000")
	w.run("config", "set", "cluster", "log.cleaner.delete.retention.ms=31536000000")
	w.run("config", "set", "group", "workers", "share.auto.offset.reset=earliest")
	w.register("customers-value", customerSchema)
}

func (w *writer) writeOlderRecords() {
	for i, codec := range []kgo.CompressionCodec{kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(),
		kgo.ZstdCompression()} {
		// The client compresses only a batch that gets smaller by it.
		w.produce(w.client(w.t, kgo.ProducerBatchCompression(codec)), "orders", 0, kgo.KeyStringRecord(fmt.Sprint("codec ", i), strings.Repeat("ab", 100)))
	}
	client := w.client(w.t)
	headers := []kgo.RecordHeader{{Key: "null"}, {Key: "b", Value: []byte{0xfe}}}
	w.produce(client, "orders", 1, &kgo.Record{Key: []byte{0xff, 0}, Value: []byte{}, Headers: headers}, &kgo.Record{Key: []byte("no value")})
	w.produce(client, "customers", 0, kgo.KeyStringRecord("1", "\x00\x00\x00\x00\x01\x06Ada")) // with the schema of id 1
	w.produce(client, "trimmed", 0, values("deleted", "kept")...)
	w.produce(client, "drafts", 0, values("older draft")...)
	w.produce(client, "jobs", 0, values("accepted", "rejected", "released", "accepted too")...)
	if w.has("cluster.key") {
		w.produce(client, "cards", 0, kgo.KeyStringRecord("first key", "4111 1111"))
		w.run("key", "rotate", "--topic", "cards", "--execute")
	}
	w.transact("shop", kgo.TryCommit, "committed 1")
	w.transact("shop", kgo.TryAbort, "aborted 1")
}

// writeBucket leaves a tiered topic whose records are only in the bucket, and a checkpoint with all that was written so far.
func (w *writer) writeBucket() {
	w.run("topic", "create", "history", "-c", "remote.storage.enable=true", "-c", "local.retention.ms=1")
	client := w.client(w.t)
	admin := kadm.NewClient(client)
	w.produce(client, "history", 0, values("monday", "tuesday", "wednesday")...)
	w.commit(admin, "historian", kadm.Offset{Topic: "history", At: 2, LeaderEpoch: -1})
	testkit.Eventually(w.t, "the local segment to be deleted", func() bool {
		listed, err := admin.ListLocalLogStartOffsets(w.t.Context(), "history")
		return err == nil && listed["history"][0].Offset == 3
	})
	time.Sleep(10 * time.Second) // for the copies of compacted topics; checkRestoreFromBucket fails if that was too short
}

// writeDeletedTopic leaves records in the journal, and then the record that voids them.
func (w *writer) writeDeletedTopic() {
	w.produce(w.client(w.t), "drafts", 0, values("newer draft")...)
	w.produce(w.client(w.t), "drafts", 0, values("newest draft")...)
	w.run("topic", "delete", "drafts", "--execute")
	testkit.Eventually(w.t, "the log to be set aside", func() bool { return !w.has("disk/data/drafts-0") })
}

func (w *writer) writeNewerRecords() {
	client := w.client(w.t, kgo.ProducerBatchCompression(kgo.NoCompression()))
	var trim kadm.Offsets
	trim.AddOffset("trimmed", 0, 1, -1)
	deleted, err := kadm.NewClient(client).DeleteRecords(w.t.Context(), trim)
	must(w.t, errors.Join(err, deleted.Error()))
	w.produce(client, "orders", 0, values("newer order")...)
	w.produce(client, "orders", 0, values(onlyInJournal)...)
	if w.has("cluster.key") {
		w.produce(client, "cards", 0, kgo.KeyStringRecord("second key", "5500 0000"))
		w.produce(client, "cards", 0, kgo.KeyStringRecord("in the journal", "3400 0000"))
	}
	w.register("parcels-value", parcelSchema)
	w.transact("till", kgo.TryAbort, "aborted 2")
	w.transact("till", kgo.TryCommit, "committed 2")
	open := w.client(w.t, kgo.TransactionalID("unfinished"), kgo.TransactionTimeout(15*time.Minute))
	must(w.t, open.BeginTransaction())
	w.produce(open, "payments", 0, values("open")...)
	w.produce(client, "payments", 0, values("behind the open one")...)
}

// writeGroups leaves a classic group and a consumer group with one member each, and a share group without members.
func (w *writer) writeGroups() {
	// The members must not leave, and the clients cannot once the node has ended.
	ctx, cancel := context.WithCancel(context.Background())
	join := func(group string, protocol kgo.Opt) *kadm.Client {
		member := w.client(w.t, kgo.WithContext(ctx), kgo.ClientID(group+"-app"), kgo.ConsumerGroup(group), kgo.ConsumeTopics("orders"), protocol,
			kgo.DisableAutoCommit(), kgo.SessionTimeout(15*time.Minute))
		for _, r := range poll(w.t, member, len(orders)) {
			if r.Offset == 1 {
				must(w.t, member.CommitRecords(kgo.PreCommitFnContext(w.t.Context(), omitMemberID), r))
			}
		}
		return kadm.NewClient(member)
	}
	join("classic", kgo.Balancers(kgo.RangeBalancer()))
	admin := join("modern", kgo.ServerSideBalancer())
	w.t.Cleanup(cancel)
	w.commit(admin, "billing", kadm.Offset{Topic: "orders", At: 4, LeaderEpoch: -1, Metadata: "a note"})

	worker := w.client(w.t, kgo.ShareGroup("workers"), kgo.ConsumeTopics("jobs"))
	for _, r := range poll(w.t, worker, 4) {
		r.Ack([]kgo.AckStatus{kgo.AckAccept, kgo.AckReject, kgo.AckRelease, kgo.AckAccept}[r.Offset])
	}
	must(w.t, worker.FlushAcks(w.t.Context()))
	worker.Close()
}

// omitMemberID removes the random member id, which franz-go commits as the metadata of an offset.
func omitMemberID(commit *kmsg.OffsetCommitRequest) error {
	commit.Topics[0].Partitions[0].Metadata = nil
	return nil
}

func values(texts ...string) (records []*kgo.Record) {
	for _, text := range texts {
		records = append(records, kgo.StringRecord(text))
	}
	return records
}

// produce gives the records of each partition the timestamps firstTimestamp, one second later, and so on.
func (w *writer) produce(client *kgo.Client, topic string, partition int32, records ...*kgo.Record) {
	ends, err := kadm.NewClient(client).ListEndOffsets(w.t.Context(), topic)
	must(w.t, errors.Join(err, ends.Error()))
	for i, r := range records {
		r.Topic, r.Partition = topic, partition
		r.Timestamp = firstTimestamp.Add(time.Duration(ends[topic][partition].Offset+int64(i)) * time.Second)
	}
	must(w.t, client.ProduceSync(w.t.Context(), records...).FirstErr())
}

func (w *writer) transact(id string, end kgo.TransactionEndTry, value string) {
	client := w.client(w.t, kgo.TransactionalID(id))
	must(w.t, client.BeginTransaction())
	w.produce(client, "payments", 0, values(value)...)
	must(w.t, client.EndTransaction(w.t.Context(), end))
	testkit.Eventually(w.t, "the marker", func() bool {
		described, err := kadm.NewClient(client).DescribeTransactions(w.t.Context(), id)
		return err == nil && strings.HasPrefix(described[id].State, "Complete")
	})
}

func (w *writer) commit(admin *kadm.Client, group string, offset kadm.Offset) {
	var offsets kadm.Offsets
	offsets.Add(offset)
	must(w.t, admin.CommitAllOffsets(w.t.Context(), group, offsets))
}

func (w *writer) register(subject, schema string) {
	must(w.t, os.WriteFile(w.path("schema.avsc"), []byte(schema), 0o644))
	w.run("schema", "register", subject, w.path("schema.avsc"))
}

func (w *writer) command(args ...string) *exec.Cmd {
	cmd := exec.Command(w.program, args...)
	cmd.Env = []string{"BARNABAS_BOOTSTRAP=" + w.address, "BARNABAS_REGISTRY=" + w.registry}
	return cmd
}

func (w *writer) run(args ...string) {
	w.t.Helper()
	if out, err := w.command(args...).CombinedOutput(); err != nil {
		w.t.Fatalf("barnabas %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (w *writer) start(settings ...string) {
	settings = append(settings, "listeners=PLAINTEXT://"+w.address+",SASL_PLAINTEXT://"+w.loginAddress, "barnabas.http.listeners="+strings.ToUpper(w.registry))
	w.process = w.command(append([]string{"start"}, w.commandLine(settings...)...)...)
	w.process.Stderr = w.t.Output()
	must(w.t, w.process.Start())
	w.t.Cleanup(func() { w.end(syscall.SIGKILL) })
	testkit.Eventually(w.t, "the node to start", func() error { return w.command("topic", "list").Run() }, testkit.Within(20*time.Second))
}

func (w *writer) end(signal syscall.Signal) error {
	process := w.process
	if process == nil {
		return nil
	}
	w.process = nil
	return errors.Join(process.Process.Signal(signal), process.Wait())
}

func (w *writer) pack(archive string) {
	must(w.t, os.WriteFile(w.path("ended"), []byte(time.Now().UTC().Format(time.RFC3339Nano)), 0o644))
	// Encrypted checkpoints cannot be compressed. So only the two newest stay, as if the others had expired.
	checkpoints, err := filepath.Glob(w.path("bucket/v1/state/*"))
	must(w.t, err)
	for _, older := range checkpoints[2:] {
		must(w.t, os.Remove(older))
	}
	names := []string{"ended", "server.properties", "disk/data", "bucket", "audit", "audit.key"}
	if w.has("cluster.key") {
		names = append(names, "cluster.key")
	}
	out, err := exec.Command("tar", append([]string{"-czf", archive, "--sort=name", "--numeric-owner", "-C", string(w.files)}, names...)...).CombinedOutput()
	if err != nil {
		w.t.Fatalf("tar: %v\n%s", err, out)
	}
}
