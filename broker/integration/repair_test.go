package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/sasl/plain"
)

// repairedTopic is a partition of ten batches, with a replica on each of three brokers.
type repairedTopic struct {
	t        *testing.T
	brokers  []*brokertest.Broker
	original []byte // the segment
}

func startRepairedTopic(t *testing.T, options ...string) *repairedTopic {
	r := &repairedTopic{t: t, brokers: brokertest.StartCluster(t, 3, options...)}
	if _, err := kadm.NewClient(fixture.NewClient(t, r.brokers[0])).CreateTopic(t.Context(), 1, 3, nil, "moving"); err != nil {
		t.Fatal(err)
	}
	fixture.ProduceKB(t, r.brokers[0], "key", 10, 1)
	r.original = r.batches(0)
	return r
}

func (r *repairedTopic) log(broker int) *log.Log {
	l, err := inspect.Broker(r.brokers[broker]).Replicas.Get("moving", 0).Log()
	if err != nil {
		r.t.Fatal(err)
	}
	return l
}

func (r *repairedTopic) path(broker int) string {
	return filepath.Join(r.log(broker).Dir(), "00000000000000000000.log")
}

// batches returns the bytes of all segments. A repair that takes its copy from several replicas may split a segment.
func (r *repairedTopic) batches(broker int) (all []byte) {
	paths, _ := filepath.Glob(filepath.Join(r.log(broker).Dir(), "*.log"))
	for _, path := range paths {
		content, _ := os.ReadFile(path)
		all = append(all, content...)
	}
	return all
}

// flip changes a bit in the middle of a batch.
func (r *repairedTopic) flip(broker, offset int) {
	f, err := os.OpenFile(r.path(broker), os.O_WRONLY, 0)
	if err != nil {
		r.t.Fatal(err)
	}
	defer f.Close()
	pos := offset*len(r.original)/10 + 500
	f.WriteAt([]byte{r.original[pos] ^ 1}, int64(pos))
}

// notice makes a broker find its damage.
func (r *repairedTopic) notice(broker int, offset int64) {
	data, _ := r.log(broker).ReadVerified(offset, 1, log.UpToLogEnd)
	data.Region.Release()
}

func (r *repairedTopic) await(broker int, state replication.RepairState, waitingFor ...int32) {
	r.t.Helper()
	testkit.Eventually(r.t, "the state of the repair", func() error {
		got := inspect.Broker(r.brokers[broker]).Replicas.Repairs()
		if len(got) != 1 || got[0].State != state || !slices.Equal(got[0].WaitingFor, waitingFor) {
			return fmt.Errorf("it is %+v", got)
		}
		return nil
	})
}

func (r *repairedTopic) awaitIntact(broker int) {
	r.t.Helper()
	testkit.Eventually(r.t, "the repair", func() error {
		if repairs := inspect.Broker(r.brokers[broker]).Replicas.Repairs(); len(repairs) > 0 || !bytes.Equal(r.batches(broker), r.original) {
			return fmt.Errorf("replica %d is not as it was: %+v", broker, repairs)
		}
		return nil
	})
}

func TestEncryptedReplicasThatAreAllDamagedRepairEachOther(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "key")
	if _, err := keys.CreateFile(file); err != nil {
		t.Fatal(err)
	}
	r := startRepairedTopic(t, "barnabas.encryption.key.file="+file, "barnabas.encryption=true")
	// Each replica has only one of the three batches.
	for broker := range 3 {
		r.flip(broker, 3+broker)
		r.flip(broker, 3+(broker+1)%3)
	}
	for broker := range 3 {
		r.notice(broker, int64(3+broker))
		r.notice(broker, int64(3+(broker+1)%3))
	}
	for broker := range 3 {
		r.awaitIntact(broker)
	}
	if got := fixture.ConsumeN(t, r.brokers[0], "moving", 10); got != 10 {
		t.Errorf("a consumer gets %d records", got)
	}
}

func TestRepairWaitsForTheReplicaWithTheGoodCopy(t *testing.T) {
	t.Parallel()
	r := startRepairedTopic(t)
	r.brokers[2].Stop()
	r.flip(0, 4)
	r.flip(1, 4)
	r.notice(0, 4)
	r.await(0, replication.WaitingForReplicas, 3)
	r.brokers[2].Restart()
	r.awaitIntact(0)
	r.awaitIntact(1)

	for broker := range 3 {
		r.flip(broker, 7)
	}
	r.notice(0, 7)
	r.await(0, replication.NoGoodCopy)
}

// On Apache Kafka, an operator gets past a corrupt segment by deleting its records. That has to work here too.
func TestDeletionOfDamagedRecordsLetsANewReplicaCatchUp(t *testing.T) {
	t.Parallel()
	r := startRepairedTopic(t)
	admin := kadm.NewClient(fixture.NewClient(t, r.brokers[0]))
	reassign := func(replicas ...int32) {
		moved, err := admin.AlterPartitionAssignments(t.Context(), kadm.AlterPartitionAssignmentsReq{"moving": {0: replicas}})
		if err := errors.Join(err, moved.Error()); err != nil {
			t.Fatal(err)
		}
	}
	awaitOnly := func(replicas ...int32) {
		testkit.Eventually(t, "the end of the reassignment", func() bool {
			role := inspect.Broker(r.brokers[0]).Replicas.Get("moving", 0).Role()
			return slices.Equal(role.Replicas, replicas) && len(role.ISR) == len(replicas)
		})
	}
	reassign(1)
	awaitOnly(1)
	r.flip(0, 4)
	r.notice(0, 4)
	r.await(0, replication.NoGoodCopy)

	reassign(1, 2)
	deleted, err := admin.DeleteRecords(t.Context(), kadm.Offsets{"moving": {0: {Topic: "moving", At: 5}}})
	if err := errors.Join(err, deleted.Error()); err != nil {
		t.Fatal(err)
	}
	awaitOnly(1, 2)
	if got := fixture.ConsumeN(t, r.brokers[0], "moving", 5); got != 5 {
		t.Errorf("a consumer gets %d records", got)
	}
	testkit.Eventually(t, "the end of the damage", func() bool { return len(inspect.Broker(r.brokers[0]).Replicas.Repairs()) == 0 })
}

func TestOnlyBrokersReadCopies(t *testing.T) {
	t.Parallel()
	b, _ := fixture.StartWithACLs(t)
	asked := metadata.CopyRequest{Broker: 1, Topic: "t", To: 1}
	if got, err := inspect.Broker(b).Replicas.ReadCopy(asked); err != nil || len(got.Batches) == 0 {
		t.Fatalf("a replica gets %+v, %v", got, err)
	}
	bob := fixture.SASLClient(t, b, plain.Auth{User: "bob", Pass: "other"}.AsMechanism(), adminapi.ClientOption())
	if _, err := adminapi.ReadCopy.Call(t.Context(), bob, asked); !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		t.Errorf("a user who may read the topic gets %v", err)
	}
	asked.Broker = 2
	if _, err := inspect.Broker(b).Replicas.ReadCopy(asked); !errors.Is(err, protocol.ErrNotLeaderOrFollower) {
		t.Errorf("a broker without a replica gets %v", err)
	}
}
