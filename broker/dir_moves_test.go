package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// dirOf returns the data directory that holds the current replica of a topic's partition 0.
func dirOf(t *testing.T, b *brokertest.Broker, topic string, dirs ...string) string {
	t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.SetVersion(4)
	resp := dial(t, b).call(req).(*kmsg.DescribeLogDirsResponse)
	for _, d := range resp.Dirs {
		for _, dt := range d.Topics {
			for _, p := range dt.Partitions {
				if dt.Topic == topic && !p.IsFuture {
					return d.Dir
				}
			}
		}
	}
	t.Fatalf("%s is in none of %v: %+v", topic, dirs, resp)
	return ""
}

func moveTo(t *testing.T, b *brokertest.Broker, topic, dir string) {
	t.Helper()
	if code := requestMove(t, b, topic, dir); code != 0 {
		t.Fatalf("error %d", code)
	}
}

func requestMove(t *testing.T, b *brokertest.Broker, topic, dir string) (code int16) {
	t.Helper()
	req := kmsg.NewPtrAlterReplicaLogDirsRequest()
	req.SetVersion(2)
	d := kmsg.NewAlterReplicaLogDirsRequestDir()
	d.Dir = dir
	dt := kmsg.NewAlterReplicaLogDirsRequestDirTopic()
	dt.Topic, dt.Partitions = topic, []int32{0}
	d.Topics = append(d.Topics, dt)
	req.Dirs = append(req.Dirs, d)
	resp := dial(t, b).call(req).(*kmsg.AlterReplicaLogDirsResponse)
	return resp.Topics[0].Partitions[0].ErrorCode
}

func TestDirectoryIsKeptForAReplicaThatComesLater(t *testing.T) {
	for i := range 2 { // one of the two directories is not the broker's own choice
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			dir := dirs[i]
			b := brokertest.Start(t, "log.dirs="+dirs[0]+","+dirs[1])
			if code := requestMove(t, b, "moving", dir); code != kerr.UnknownTopicOrPartition.Code {
				t.Errorf("error %d, want UNKNOWN_TOPIC_OR_PARTITION", code)
			}
			if _, err := adminOf(t, b).CreateTopic(context.Background(), 1, 1, nil, "moving"); err != nil {
				t.Fatal(err)
			}
			produceKB(t, b, "old", 1, 1)
			waitForDir(t, b, dir)
		})
	}
}

// twoDirs starts a broker with two data directories and a topic "moving" with some records, in batches of 1 KB. It returns
// the directory that has the topic, and the other one.
func twoDirs(t *testing.T, records int, options ...string) (b *brokertest.Broker, adm *kadm.Client, from, to string) {
	t.Helper()
	first, second := t.TempDir(), t.TempDir()
	b = brokertest.Start(t, append([]string{"log.dirs=" + first + "," + second}, options...)...)
	adm = adminOf(t, b)
	if _, err := adm.CreateTopic(context.Background(), 1, 1, nil, "moving"); err != nil {
		t.Fatal(err)
	}
	produceKB(t, b, "old", records, 1)
	if from = dirOf(t, b, "moving", first, second); from == first {
		return b, adm, first, second
	}
	return b, adm, second, first
}

func adminOf(t *testing.T, b *brokertest.Broker) *kadm.Client {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return kadm.NewClient(cl)
}

// produceKB appends batches with one record of 1 KB each, or with the given number of records. The keys have a word and a
// number.
func produceKB(t *testing.T, b *brokertest.Broker, word string, batches, perBatch int) {
	t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic("moving"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	for i := range batches {
		var records []*kgo.Record
		for range perBatch {
			records = append(records, &kgo.Record{Key: fmt.Append(nil, word, i), Value: make([]byte, 1000)})
		}
		if err := cl.ProduceSync(context.Background(), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
}

func waitForDir(t *testing.T, b *brokertest.Broker, dir string) {
	t.Helper()
	testkit.Eventually(t, "the replica to move", func() bool { return dirOf(t, b, "moving") == dir })
}

func isMoving(t *testing.T, b *brokertest.Broker) bool {
	t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.SetVersion(4)
	for _, d := range dial(t, b).call(req).(*kmsg.DescribeLogDirsResponse).Dirs {
		for _, dt := range d.Topics {
			for _, p := range dt.Partitions {
				if p.IsFuture {
					return true
				}
			}
		}
	}
	return false
}

// setThrottle sets how many bytes a second moves may copy.
func setThrottle(t *testing.T, adm *kadm.Client, rate int) {
	t.Helper()
	value := fmt.Sprint(rate)
	resp, err := adm.AlterBrokerConfigs(context.Background(), []kadm.AlterConfig{{Op: kadm.SetConfig,
		Name: "replica.alter.log.dirs.io.max.bytes.per.second", Value: &value}})
	if err == nil {
		err = resp[0].Err
	}
	if err != nil {
		t.Fatal(err)
	}
}

// DeleteRecords can set the log start offset inside a batch. Such a log can be moved like any other.
func TestALogThatBeginsInsideABatchMoves(t *testing.T) {
	b, adm, _, to := twoDirs(t, 0)
	produceKB(t, b, "old", 3, 10)
	offsets := kadm.Offsets{}
	offsets.AddOffset("moving", 0, 5, -1)
	if _, err := adm.DeleteRecords(context.Background(), offsets); err != nil {
		t.Fatal(err)
	}
	moveTo(t, b, "moving", to)
	waitForDir(t, b, to)
	if starts, err := adm.ListStartOffsets(context.Background(), "moving"); err != nil || starts["moving"][0].Offset != 5 {
		t.Errorf("the log starts at %+v, %v", starts, err)
	}
	if got := consumeN(t, b, "moving", 25); got != 25 {
		t.Errorf("%d records", got)
	}
}

// One copied chunk must fit into a segment, even if the segment size has been lowered.
func TestALogMovesWhoseSegmentsHaveBecomeSmaller(t *testing.T) {
	b, adm, _, to := twoDirs(t, 100)
	size := "20000"
	if _, err := adm.AlterTopicConfigs(context.Background(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "segment.bytes", Value: &size}}, "moving"); err != nil {
		t.Fatal(err)
	}
	moveTo(t, b, "moving", to)
	waitForDir(t, b, to)
	if got := consumeN(t, b, "moving", 100); got != 100 {
		t.Errorf("%d records", got)
	}
}

// Settings that change while a log moves apply to the log after the move.
func TestALogThatMovesTakesChangedSettingsAlong(t *testing.T) {
	b, adm, _, to := twoDirs(t, 10)
	setThrottle(t, adm, 20_000)
	moveTo(t, b, "moving", to)
	size := "500"
	if _, err := adm.AlterTopicConfigs(context.Background(),
		[]kadm.AlterConfig{{Op: kadm.SetConfig, Name: "max.message.bytes", Value: &size}}, "moving"); err != nil {
		t.Fatal(err)
	}
	waitForDir(t, b, to)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic("moving"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	if err := cl.ProduceSync(context.Background(), kgo.SliceRecord(make([]byte, 1000))).FirstErr(); !errors.Is(err, kerr.MessageTooLarge) {
		t.Errorf("a record larger than the settings allow by now: %v", err)
	}
}

// A move that waits because of a low rate continues at once when the rate is raised, as the help of
// kafka-reassign-partitions.sh promises.
func TestAMoveFollowsItsThrottle(t *testing.T) {
	b, adm, _, to := twoDirs(t, 20)
	setThrottle(t, adm, 1) // some hours
	moveTo(t, b, "moving", to)
	copied := func() int64 {
		dirs, err := adm.DescribeAllLogDirs(context.Background(), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range dirs[1].Sorted() {
			if p.Dir == to {
				return p.Size()
			}
		}
		return 0
	}
	testkit.Eventually(t, "the first bytes to be copied", func() bool { return copied() != 0 })
	setThrottle(t, adm, 1<<30)
	waitForDir(t, b, to)
}

func TestOnlySoManyLogsMoveAtOnce(t *testing.T) {
	b, adm, from, to := twoDirs(t, 20, "num.replica.alter.log.dirs.threads=1")
	setThrottle(t, adm, 1) // some hours
	produceN(t, b, "other", 20)
	moveTo(t, b, "moving", to)
	if dirOf(t, b, "other") == to {
		to = from
	}
	moveTo(t, b, "other", to)
	begun := func() (n int) {
		dirs, err := adm.DescribeAllLogDirs(context.Background(), nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range dirs[1].SortedPartitions() {
			if p.IsFuture && p.Size > 0 {
				n++
			}
		}
		return n
	}
	testkit.Eventually(t, "the move to begin", func() bool { return begun() > 0 })
	time.Sleep(200 * time.Millisecond) // a second one would begin at once
	if n := begun(); n != 1 {
		t.Errorf("%d logs are being copied", n)
	}
}

// A move that was interrupted by the end of the process starts again.
func TestAMoveGoesOnAfterARestart(t *testing.T) {
	b, adm, _, to := twoDirs(t, 50)
	setThrottle(t, adm, 100)
	moveTo(t, b, "moving", to)
	produceKB(t, b, "old", 10, 1)
	b.Restart()
	if !isMoving(t, b) {
		waitForDir(t, b, to)
	}
	setThrottle(t, adminOf(t, b), 1<<30)
	moveTo(t, b, "moving", to) // what is under way anyway
	b.Restart()
	waitForDir(t, b, to)
	if got := consumeN(t, b, "moving", 60); got != 60 {
		t.Errorf("%d records", got)
	}
}

// commandedStore acts as the metadata store of a cluster on ZooKeeper, whose controller sends commands. The test is the
// controller.
type commandedStore struct{ metadata.Store }

func (commandedStore) Direct(func(*metadata.Image, []metadata.ReplicaCommand) []error) {}
func (commandedStore) MayBeReplaced() bool                                             { return false }
func (commandedStore) HandleRequest(_ context.Context, r kmsg.Request) kmsg.Response {
	return r.ResponseKind()
}

// On ZooKeeper, a broker has no replicas after its start until the controller sends the first command.
func TestMoveResumesAfterControllerSendsReplica(t *testing.T) {
	ctx, dirs := context.Background(), []string{t.TempDir(), t.TempDir()}
	start := func(wrap func(metadata.Store) metadata.Store) (b *broker.Broker, logs *log.Manager, stop func()) {
		c, err := config.Load(config.Options{Overrides: []string{"listeners=PLAINTEXT://127.0.0.1:0", "log.dirs=" + dirs[0] + "," + dirs[1]}})
		if err != nil {
			t.Fatal(err)
		}
		if logs, err = log.OpenManager(ctx, log.ManagerOptions{Dirs: dirs, NodeID: 1, Config: c.Topic(nil)}); err != nil {
			t.Fatal(err)
		}
		store, err := raftstore.Open(ctx, raftstore.Options{
			Dir: filepath.Join(dirs[0], raftstore.DirName), NodeID: 1, DirectoryID: logs.Dirs()[0].ID, ClusterID: logs.ClusterID(),
			Controller: controller.Options{DefaultPartitions: 1, DefaultReplicationFactor: 1, Features: broker.SupportedFeatures()},
		})
		if err != nil {
			t.Fatal(err)
		}
		if b, err = broker.Start(ctx, broker.Options{NodeID: 1, HostName: "localhost", Config: c, Logs: logs, Store: wrap(store)}); err != nil {
			t.Fatal(err)
		}
		return b, logs, func() {
			b.Close(ctx)
			logs.Close(ctx)
			store.Close()
		}
	}
	b, logs, stop := start(func(s metadata.Store) metadata.Store { return s })
	makeTopic(dialAddress(t, b.Addresses()["PLAINTEXT"]), "moving")
	tp := protocol.TopicPartition{Topic: "moving"}
	to := dirs[0]
	if logs.Get(tp).DataDir() == to {
		to = dirs[1]
	}
	if _, err := logs.CreateFuture(tp, to); err != nil {
		t.Fatal(err)
	}
	stop()
	b, logs, stop = start(func(s metadata.Store) metadata.Store { return commandedStore{s} })
	defer stop()
	image := b.Store().Image()
	if errs := b.FollowController(image, metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(1)); errors.Join(errs...) != nil {
		t.Fatal(errs)
	}
	testkit.Eventually(t, "the log to move", func() bool { return logs.Get(tp).DataDir() == to })
}

// When a topic is deleted, the unfinished copy of its log is deleted too, because a new topic of the same name has other
// records.
func TestATopicDeletedWhileItMovesLeavesNoCopy(t *testing.T) {
	b, adm, _, _ := twoDirs(t, 20)
	dirs := inspect.Broker(b).Config().Broker().LogDirs
	setThrottle(t, adm, 40_000) // half a second
	for _, dir := range dirs {
		moveTo(t, b, "moving", dir)
	}
	if _, err := adm.DeleteTopic(context.Background(), "moving"); err != nil {
		t.Fatal(err)
	}
	if isMoving(t, b) {
		t.Error("what is copied is still there")
	}
	if _, err := adm.CreateTopic(context.Background(), 1, 1, nil, "moving"); err != nil {
		t.Fatal(err)
	}
	produceKB(t, b, "new", 20, 1)
	time.Sleep(time.Second)
	to := dirs[0]
	if dirOf(t, b, "moving") == to {
		to = dirs[1]
	}
	moveTo(t, b, "moving", to)
	waitForDir(t, b, to)
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.ConsumeTopics("moving"), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for n := 0; n < 20; n++ {
		for _, r := range cl.PollRecords(ctx, 1).Records() {
			if string(r.Key) != fmt.Sprint("new", n) {
				t.Fatalf("record %d is %s", n, r.Key)
			}
		}
	}
}

// The broker does not continue an unfinished copy of an earlier process, because its files may have been damaged since. It
// copies the replica again.
func TestACopyThatWasDamagedWhileTheBrokerWasDownIsNotTaken(t *testing.T) {
	b, _, from, to := twoDirs(t, 30)
	b.Stop()
	future := filepath.Join(to, "moving-0.0123456789abcdef0123456789abcdef-future")
	if err := os.CopyFS(future, os.DirFS(filepath.Join(from, "moving-0"))); err != nil {
		t.Fatal(err)
	}
	segment := filepath.Join(future, "00000000000000000000.log")
	data, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	for i := len(data) / 2; i < len(data)/2+500; i++ {
		data[i] ^= 0x55
	}
	if err := os.WriteFile(segment, data, 0o644); err != nil {
		t.Fatal(err)
	}
	b.Restart()
	waitForDir(t, b, to)
	if got := consumeN(t, b, "moving", 30); got != 30 {
		t.Errorf("%d records", got)
	}
}

// The only broker of a cluster gets a second disk. Its replicas are moved there, and the first disk is removed.
func TestReplicasLeadAfterTheDirectoryTheyWereMadeInIsRemoved(t *testing.T) {
	old, added, meta := t.TempDir(), t.TempDir(), t.TempDir()
	start := func(dirs string) *brokertest.Broker {
		return brokertest.Start(t, "metadata.log.dir="+meta, "log.dirs="+dirs)
	}
	b := start(old)
	if _, err := adminOf(t, b).CreateTopic(t.Context(), 1, 1, nil, "moving"); err != nil {
		t.Fatal(err)
	}
	produceKB(t, b, "old", 3, 1)
	b.Stop()
	b = start(old + "," + added)
	moveTo(t, b, "moving", added)
	waitForDir(t, b, added)
	b.Stop()
	b = start(added)
	if p := inspect.Store(b).Image().Topic("moving").Partitions[0]; p.Leader < 0 {
		t.Errorf("the partition has no leader: %+v", p)
	}
	ends, err := adminOf(t, b).ListEndOffsets(t.Context(), "moving")
	if err != nil {
		t.Fatal(err)
	}
	if end, _ := ends.Lookup("moving", 0); end.Err != nil || end.Offset != 3 {
		t.Errorf("%+v", end)
	}
}
