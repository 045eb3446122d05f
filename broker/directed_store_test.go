package broker_test

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/broker"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A broker can miss the deletion of a topic, for example if an operator removed the topic's znodes. A new topic of the
// same name then finds the old log on this broker. A replica that is new or not in sync replaces that log. If an existing
// replica is in sync, the topic has probably only lost its id, and the log stays.
func TestLogOfAnotherTopicIDGivesWayToANewReplica(t *testing.T) {
	for _, c := range []struct {
		isNew bool
		isr   []int32
		want  error
	}{
		{false, []int32{1, 2}, protocol.ErrInconsistentTopicID},
		{true, []int32{1, 2}, nil},
		{false, []int32{2}, nil},
	} {
		b := brokertest.Start(t)
		fixture.CreateTopic(t, b, "t")
		image := inspect.Store(b).Image()
		state := *image.Topic("t").Partition(0)
		state.Leader, state.Replicas, state.ISR = 2, []int32{1, 2}, c.isr
		command := metadata.ReplicaCommand{TopicPartition: protocol.TopicPartition{Topic: "t"}, TopicID: protocol.NewUUID(), ControllerEpoch: image.ControllerEpoch(),
			State: &state, IsNew: c.isNew}
		if errs := inspect.Broker(b).FollowController(image, []metadata.ReplicaCommand{command}); !slices.Equal(errs, []error{c.want}) {
			t.Errorf("new: %v, in sync: %v: %v", c.isNew, c.isr, errs)
		}
	}
}

// The controller may have notified this broker of a new topic before the metadata has it. A producer that names the old topic of that name by its
// id must not write to the new one.
func TestProducerWithAnOldTopicIDDoesNotWriteToTheNewTopic(t *testing.T) {
	b := brokertest.Start(t)
	id := fixture.NewTopic(t, b, "made-again")
	image := inspect.Store(b).Image()
	command := metadata.ReplicaCommand{TopicPartition: protocol.TopicPartition{Topic: "made-again"}, TopicID: protocol.UUID{9}, IsNew: true,
		ControllerEpoch: image.ControllerEpoch(), State: image.Topic("made-again").Partitions[0]}
	if errs := inspect.Broker(b).FollowController(image, []metadata.ReplicaCommand{command}); errs[0] != nil {
		t.Fatal(errs)
	}
	req := kmsg.NewPtrProduceRequest()
	req.SetVersion(13)
	req.Acks, req.TimeoutMillis = 1, 10_000
	topic, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	topic.TopicID, p.Records = id, fixture.OneRecord(t, "k", "v")
	topic.Partitions = append(topic.Partitions, p)
	req.Topics = append(req.Topics, topic)
	w := fixture.Dial(t, b)
	if got := w.Call(req).(*kmsg.ProduceResponse).Topics[0].Partitions[0]; got.ErrorCode == 0 {
		t.Errorf("the record of the old topic is at offset %d of the new one", got.BaseOffset)
	}
}

// commandedStore acts as the metadata store of a cluster on ZooKeeper, whose controller sends commands. The test is the
// controller.
type commandedStore struct{ metadata.Store }

func (commandedStore) Direct(func(*metadata.Image, []metadata.ReplicaCommand) []error) {}

func (commandedStore) HasSession() bool { return true }

func (commandedStore) HandleRequest(_ context.Context, r kmsg.Request) kmsg.Response {
	return r.ResponseKind()
}

// startWithStore starts a broker on two directories, whose embedded store is wrapped.
func startWithStore(t *testing.T, dirs []string, wrap func(metadata.Store) metadata.Store) (b *broker.Broker, logs *log.Manager, stop func()) {
	ctx := context.Background()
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
	if b, err = fixture.StartBare(ctx, broker.Options{NodeID: 1, HostName: "localhost", Config: c, Logs: logs, Store: wrap(store)}); err != nil {
		t.Fatal(err)
	}
	return b, logs, func() {
		b.Close(ctx)
		logs.Close(ctx)
		store.Close()
	}
}

// On ZooKeeper, a broker has no replicas after its start until the controller sends the first command.
func TestMoveResumesAfterControllerSendsReplica(t *testing.T) {
	t.Parallel()
	dirs := []string{t.TempDir(), t.TempDir()}
	b, logs, stop := startWithStore(t, dirs, func(s metadata.Store) metadata.Store { return s })
	fixture.AutoCreateTopic(fixture.DialAddress(t, b.Addresses()["PLAINTEXT"]), "moving")
	tp := protocol.TopicPartition{Topic: "moving"}
	to := dirs[0]
	if logs.Get(tp).DataDir() == to {
		to = dirs[1]
	}
	if _, err := logs.CreateFuture(tp, to); err != nil {
		t.Fatal(err)
	}
	stop()
	b, logs, stop = startWithStore(t, dirs, func(s metadata.Store) metadata.Store { return commandedStore{s} })
	defer stop()
	image := b.Metadata.Image()
	if errs := b.FollowController(image, metadata.Diff(metadata.EmptyImage(), image).ReplicaCommands(1)); errors.Join(errs...) != nil {
		t.Fatal(errs)
	}
	testkit.Eventually(t, "the log to move", func() bool { return logs.Get(tp).DataDir() == to })
}

// The last controller on ZooKeeper was deposed before it sent one role and one stop. The next change names neither partition.
func TestReplicasAreReconciledWhenDirectionEnds(t *testing.T) {
	t.Parallel()
	b, logs, stop := startWithStore(t, []string{t.TempDir(), t.TempDir()}, func(s metadata.Store) metadata.Store { return commandedStore{s} })
	defer stop()
	create := func(name string) {
		results, err := b.Metadata.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name, Partitions: 1, ReplicationFactor: 1}}})
		if err != nil || results[0].Err != nil {
			t.Fatal(results, err)
		}
	}
	create("unsent")
	image, left := b.Image(), protocol.TopicPartition{Topic: "left"}
	if errs := b.FollowController(image, []metadata.ReplicaCommand{{TopicPartition: left, TopicID: protocol.NewUUID(), IsNew: true,
		ControllerEpoch: image.ControllerEpoch(), State: image.Topic("unsent").Partitions[0]}}); errs[0] != nil {
		t.Fatal(errs)
	}
	dir := logs.Get(left).DataDir()
	if tp, _ := b.ReplicaWithoutRole(); tp.Topic != "unsent" {
		t.Errorf("the replica without a role is %v", tp)
	}

	b.EndDirection(image.Broker(1).Epoch)
	create("first")
	create("second")
	if tp, found := b.ReplicaWithoutRole(); found {
		t.Errorf("%v has no role", tp)
	}
	if kept, _ := filepath.Glob(filepath.Join(dir, "left-0*-stray")); len(kept) != 1 || b.Replicas.Get("left", 0) != nil {
		t.Errorf("the replica is not stopped, or its log is not kept: %s", kept)
	}
}

// A topic was deleted without this broker, and a new one has its name. If the broker has set the old log aside, it serves the new topic.
// If the log is still in the way, the controller must learn that the replica is offline.
func TestLogOfADeletedTopicIsSetAsideOrReported(t *testing.T) {
	t.Parallel()
	for setsAside, want := range map[bool]error{true: nil, false: protocol.ErrKafkaStorageError} {
		b, _, stop := startWithStore(t, []string{t.TempDir(), t.TempDir()}, func(s metadata.Store) metadata.Store { return commandedStore{s} })
		tp, oldID := protocol.TopicPartition{Topic: "orders"}, protocol.NewUUID()
		state := &metadata.Partition{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}
		var got []error
		for _, c := range []metadata.ReplicaCommand{
			{TopicID: oldID, IsNew: true, State: state},
			{TopicID: oldID, LeaderEpoch: -1, TopicDeleted: true, SetsAside: setsAside},
			{TopicID: protocol.NewUUID(), State: state},
		} {
			c.TopicPartition, c.ControllerEpoch = tp, b.Image().ControllerEpoch()
			got = append(got, b.FollowController(b.Image(), []metadata.ReplicaCommand{c})...)
		}
		if !slices.Equal(got, []error{nil, nil, want}) {
			t.Errorf("with SetsAside %v: %v", setsAside, got)
		}
		stop()
	}
}

// On ZooKeeper, roles and topics come in separate requests.
func TestReplicaWithoutItsTopicDeletesNothing(t *testing.T) {
	t.Parallel()
	b, logs, stop := startWithStore(t, []string{t.TempDir(), t.TempDir()}, func(s metadata.Store) metadata.Store { return commandedStore{s} })
	defer stop()
	tp := protocol.TopicPartition{Topic: "orders"}
	expectRetention := func(when string, want bool, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if age := logs.Get(tp).Config().RetentionAge; (age >= 0) != want {
			t.Errorf("the retention %s is %v", when, age)
		}
	}
	errs := b.FollowController(b.Image(), []metadata.ReplicaCommand{{TopicPartition: tp, IsNew: true, ControllerEpoch: b.Image().ControllerEpoch(),
		State: &metadata.Partition{Leader: 1, Replicas: []int32{1}, ISR: []int32{1}}}})
	expectRetention("before the topic", false, errs[0])
	_, err := b.Metadata.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: tp.Topic, Partitions: 1, ReplicationFactor: 1}}})
	expectRetention("with the topic", true, err)
	_, err = b.Metadata.DeleteTopics(t.Context(), []metadata.TopicRef{{Name: tp.Topic}})
	expectRetention("after the topic", false, err)
}
