package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func moveTo(t *testing.T, b *brokertest.Broker, topic, dir string) {
	t.Helper()
	if code := fixture.RequestMove(t, b, topic, dir); code != 0 {
		t.Fatalf("error %d", code)
	}
}

func TestDirectoryIsKeptForAReplicaThatComesLater(t *testing.T) {
	t.Parallel()
	for i := range 2 { // one of the two directories is not the broker's own choice
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			dir := dirs[i]
			b := brokertest.Start(t, "log.dirs="+dirs[0]+","+dirs[1])
			if code := fixture.RequestMove(t, b, "moving", dir); code != kerr.UnknownTopicOrPartition.Code {
				t.Errorf("error %d, want UNKNOWN_TOPIC_OR_PARTITION", code)
			}
			if _, err := fixture.NewAdmin(t, b).CreateTopic(context.Background(), 1, 1, nil, "moving"); err != nil {
				t.Fatal(err)
			}
			fixture.ProduceKB(t, b, "old", 1, 1)
			waitForDir(t, b, dir)
		})
	}
}

func waitForDir(t *testing.T, b *brokertest.Broker, dir string) {
	t.Helper()
	testkit.Eventually(t, "the replica to move", func() bool { return fixture.DirOf(t, b, "moving") == dir })
}

func isMoving(t *testing.T, b *brokertest.Broker) bool {
	t.Helper()
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.SetVersion(4)
	for _, d := range fixture.Dial(t, b).Call(req).(*kmsg.DescribeLogDirsResponse).Dirs {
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
	t.Parallel()
	b, adm, _, to := fixture.StartWithTwoDirs(t, 0)
	fixture.ProduceKB(t, b, "old", 3, 10)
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
	if got := fixture.ConsumeN(t, b, "moving", 25); got != 25 {
		t.Errorf("%d records", got)
	}
}

// One copied chunk must fit into a segment, even if the segment size has been lowered.
func TestALogMovesWhoseSegmentsHaveBecomeSmaller(t *testing.T) {
	t.Parallel()
	b, adm, _, to := fixture.StartWithTwoDirs(t, 100)
	size := "20000"
	if _, err := adm.AlterTopicConfigs(context.Background(), []kadm.AlterConfig{{Op: kadm.SetConfig, Name: "segment.bytes", Value: &size}}, "moving"); err != nil {
		t.Fatal(err)
	}
	moveTo(t, b, "moving", to)
	waitForDir(t, b, to)
	if got := fixture.ConsumeN(t, b, "moving", 100); got != 100 {
		t.Errorf("%d records", got)
	}
}

// Settings that change while a log moves apply to the log after the move.
func TestALogThatMovesTakesChangedSettingsAlong(t *testing.T) {
	t.Parallel()
	b, adm, _, to := fixture.StartWithTwoDirs(t, 10)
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
	b, adm, _, to := fixture.StartWithTwoDirs(t, 20)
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
	b, adm, from, to := fixture.StartWithTwoDirs(t, 20, "num.replica.alter.log.dirs.threads=1")
	setThrottle(t, adm, 1) // some hours
	fixture.ProduceN(t, b, "other", 20)
	moveTo(t, b, "moving", to)
	if fixture.DirOf(t, b, "other") == to {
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
	b, adm, _, to := fixture.StartWithTwoDirs(t, 50)
	setThrottle(t, adm, 100)
	moveTo(t, b, "moving", to)
	fixture.ProduceKB(t, b, "old", 10, 1)
	b.Restart()
	if !isMoving(t, b) {
		waitForDir(t, b, to)
	}
	setThrottle(t, fixture.NewAdmin(t, b), 1<<30)
	moveTo(t, b, "moving", to) // what is under way anyway
	b.Restart()
	waitForDir(t, b, to)
	if got := fixture.ConsumeN(t, b, "moving", 60); got != 60 {
		t.Errorf("%d records", got)
	}
}

// When a topic is deleted, the unfinished copy of its log is deleted too, because a new topic of the same name has other
// records.
func TestATopicDeletedWhileItMovesLeavesNoCopy(t *testing.T) {
	t.Parallel()
	b, adm, _, _ := fixture.StartWithTwoDirs(t, 20)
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
	fixture.ProduceKB(t, b, "new", 20, 1)
	time.Sleep(time.Second)
	to := dirs[0]
	if fixture.DirOf(t, b, "moving") == to {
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
	b, _, from, to := fixture.StartWithTwoDirs(t, 30)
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
	if got := fixture.ConsumeN(t, b, "moving", 30); got != 30 {
		t.Errorf("%d records", got)
	}
}

// The only broker of a cluster gets a second disk. Its replicas are moved there, and the first disk is removed.
func TestReplicasLeadAfterTheDirectoryTheyWereMadeInIsRemoved(t *testing.T) {
	t.Parallel()
	old, added, meta := t.TempDir(), t.TempDir(), t.TempDir()
	start := func(dirs string) *brokertest.Broker {
		return brokertest.Start(t, "metadata.log.dir="+meta, "log.dirs="+dirs)
	}
	b := start(old)
	if _, err := fixture.NewAdmin(t, b).CreateTopic(t.Context(), 1, 1, nil, "moving"); err != nil {
		t.Fatal(err)
	}
	fixture.ProduceKB(t, b, "old", 3, 1)
	b.Stop()
	b = start(old + "," + added)
	moveTo(t, b, "moving", added)
	waitForDir(t, b, added)
	b.Stop()
	b = start(added)
	if p := inspect.Store(b).Image().Topic("moving").Partitions[0]; p.Leader < 0 {
		t.Errorf("the partition has no leader: %+v", p)
	}
	ends, err := fixture.NewAdmin(t, b).ListEndOffsets(t.Context(), "moving")
	if err != nil {
		t.Fatal(err)
	}
	if end, _ := ends.Lookup("moving", 0); end.Err != nil || end.Offset != 3 {
		t.Errorf("%+v", end)
	}
}

// No record is lost if a replica moves to another data directory while producers write to it.
func TestAReplicaMovesBetweenDataDirectoriesUnderLoad(t *testing.T) {
	first, second := t.TempDir(), t.TempDir()
	b := brokertest.Start(t, "log.dirs="+first+","+second)
	fixture.ProduceN(t, b, "moving", 1000)
	from := fixture.DirOf(t, b, "moving", first, second)
	to := first
	if from == first {
		to = second
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		fixture.ProduceN(t, b, "moving", 5000)
	}()
	moveTo(t, b, "moving", to)
	<-done
	testkit.Eventually(t, "the replica to move", func() bool { return fixture.DirOf(t, b, "moving", first, second) == to })
	if got := fixture.ConsumeN(t, b, "moving", 6000); got != 6000 {
		t.Fatalf("%d records", got)
	}
}
