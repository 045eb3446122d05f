package integration

import (
	"errors"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// cordon changes cordoned.log.dirs of broker 1.
func cordon(t *testing.T, b *brokertest.Broker, op kmsg.IncrementalAlterConfigOp, value string, want protocol.ErrorCode) {
	t.Helper()
	req := fixture.AlterationOf(kmsg.ConfigResourceTypeBroker, "1", op, metadata.CordonedDirsKey, value)
	resp := fixture.Dial(t, b).Call(req).(*kmsg.IncrementalAlterConfigsResponse)
	if code := protocol.ErrorCode(resp.Resources[0].ErrorCode); code != want {
		t.Fatalf("%v %s: %v, want %v", op, value, code, want)
	}
}

// replicasByDir returns how many replicas of a topic each directory has, and the directories that are cordoned.
func replicasByDir(t *testing.T, b *brokertest.Broker, topic string) (counts map[string]int, cordoned string) {
	req := kmsg.NewPtrDescribeLogDirsRequest()
	req.SetVersion(5)
	counts = map[string]int{}
	for _, d := range fixture.Dial(t, b).Call(req).(*kmsg.DescribeLogDirsResponse).Dirs {
		if d.IsCordoned {
			cordoned += d.Dir
		}
		for _, dt := range d.Topics {
			if dt.Topic == topic {
				counts[d.Dir] += len(dt.Partitions)
			}
		}
	}
	return counts, cordoned
}

func TestCordonedDirectoryGetsNoNewReplicas(t *testing.T) {
	b, _, used, empty := fixture.StartWithTwoDirs(t, 1)
	const set, add = kmsg.IncrementalAlterConfigOpSet, kmsg.IncrementalAlterConfigOpAppend
	cordon(t, b, set, "/no/such/directory", protocol.ErrInvalidRequest)
	cordon(t, b, set, "*,"+empty, protocol.ErrInvalidRequest)
	cordon(t, b, set, empty, protocol.None)
	cordon(t, b, add, "*", protocol.ErrInvalidRequest)
	for _, topic := range []string{"before", "after"} { // a restart
		b.CreateTopics(brokertest.Topic{Name: topic, Partitions: 6})
		if counts, cordoned := replicasByDir(t, b, topic); counts[used] != 6 || cordoned != empty {
			t.Errorf("replicas of %s: %v; cordoned: %s", topic, counts, cordoned)
		}
		b.Restart()
	}
	if code := fixture.RequestMove(t, b, "moving", empty); code != kerr.InvalidReplicaAssignment.Code {
		t.Errorf("a move to the cordoned directory gets error %d", code)
	}

	cordon(t, b, add, used+"/", protocol.None)
	adm := fixture.NewAdmin(t, b)
	if _, err := adm.CreateTopic(t.Context(), 1, 1, nil, "rejected"); !errors.Is(err, kerr.InvalidReplicationFactor) {
		t.Errorf("a topic while all directories are cordoned: %v", err)
	}
	fixture.ProduceKB(t, b, "new", 1, 1)

	cordon(t, b, kmsg.IncrementalAlterConfigOpDelete, "", protocol.None)
	b.CreateTopics(brokertest.Topic{Name: "free", Partitions: 6})
	if counts, cordoned := replicasByDir(t, b, "free"); counts[empty] != 6 || cordoned != "" {
		t.Errorf("replicas: %v; cordoned: %s", counts, cordoned)
	}
}

func TestFileCordonsUntilADynamicValueReplacesIt(t *testing.T) {
	if b, err := brokertest.Open("cordoned.log.dirs=/no/such/directory"); err == nil {
		b.Close()
		t.Error("the broker starts with a directory that it does not have")
	}
	b := brokertest.Start(t, "cordoned.log.dirs=*")
	if _, err := fixture.NewAdmin(t, b).CreateTopic(t.Context(), 1, 1, nil, "t"); !errors.Is(err, kerr.InvalidReplicationFactor) {
		t.Errorf("a topic while all directories are cordoned: %v", err)
	}
	cordon(t, b, kmsg.IncrementalAlterConfigOpSet, "", protocol.None)
	b.CreateTopics(brokertest.Topic{Name: "t"})
}

func TestCordonedBrokerGetsNoNewReplicas(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	b, adm := brokers[0], fixture.NewAdmin(t, brokers[0])
	b.CreateTopics(brokertest.Topic{Name: "old", Partitions: 1, Replicas: 3})
	cordon(t, b, kmsg.IncrementalAlterConfigOpSet, "*", protocol.None)
	b.CreateTopics(brokertest.Topic{Name: "new", Partitions: 6, Replicas: 2})
	for n, p := range inspect.Store(b).Image().Topic("new").Partitions {
		if p.HasReplica(1) {
			t.Errorf("partition %d has the replicas %v", n, p.Replicas)
		}
	}
	if _, err := adm.CreateTopic(t.Context(), 1, 3, nil, "three"); !errors.Is(err, kerr.InvalidReplicationFactor) {
		t.Errorf("three replicas: %v", err)
	}
	var moves kadm.AlterPartitionAssignmentsReq
	moves.Assign("new", 0, []int32{1, 2})
	moves.Assign("old", 0, []int32{3, 2, 1}) // broker 1 has this replica already
	moved, err := adm.AlterPartitionAssignments(t.Context(), moves)
	if err != nil || !errors.Is(moved["new"][0].Err, kerr.InvalidReplicaAssignment) || moved["old"][0].Err != nil {
		t.Errorf("reassignments: %+v, %v", moved, err)
	}
	var out strings.Builder
	streams := cli.Streams{Stdout: &out, Stderr: &out, Getenv: func(string) string { return "" }}
	if code := cli.Run([]string{"cluster", "balance", "--execute", "-b", b.Address()}, streams); code != 0 {
		t.Errorf("cluster balance plans moves that are rejected:\n%s", &out)
	}
}

func TestListOfCordonedDirsIsEditedOnlyIfItIsDynamic(t *testing.T) {
	b := brokertest.Start(t, "cordoned.log.dirs=*")
	dir := inspect.Broker(b).Config().Broker().LogDirs[0]
	cordon(t, b, kmsg.IncrementalAlterConfigOpAppend, dir, protocol.ErrInvalidRequest)
	cordon(t, b, kmsg.IncrementalAlterConfigOpSubtract, dir, protocol.ErrInvalidRequest)
	cordon(t, b, kmsg.IncrementalAlterConfigOpSet, "", protocol.None)
	cordon(t, b, kmsg.IncrementalAlterConfigOpAppend, dir, protocol.None)
	cordon(t, b, kmsg.IncrementalAlterConfigOpSubtract, dir, protocol.None)
	b.CreateTopics(brokertest.Topic{Name: "t"})
}
