//go:build long

package overload

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var measuresCapacity = flag.Bool("capacity", false, "run TestCapacity, whose figures are in docs/reference/performance.md, and TestHeapOfOneItem")

// stateKind is one kind of lasting state. Counts are in items.
type stateKind struct {
	name      string
	add       func(b *gibibyteBroker, c *peers.Conn, i int) (code int16, err error)
	step      int // the items of one call of add
	rejection protocol.ErrorCode
	sample    int // a count that every broker holds
	goal      int
}

var (
	idKind      = stateKind{"ids", (*gibibyteBroker).addID, 1, protocol.ErrCoordinatorNotAvailable, 20_000, 590_000}
	pairKind    = stateKind{"pairs", (*gibibyteBroker).addProducer, partitions, protocol.ErrNotEnoughReplicas, 40_000, 1_208_000}
	groupKind   = stateKind{"groups", (*gibibyteBroker).addGroup, 1, protocol.ErrInvalidCommitOffsetSize, 1000, 10_500}
	replicaKind = stateKind{"replicas", (*gibibyteBroker).addTopic, partitions, protocol.ErrPolicyViolation, 1000, 44_100}
	schemaKind  = stateKind{"schemas", (*gibibyteBroker).addSchema, 1, http.StatusUnprocessableEntity, 1000, 34_500}

	// Groups come last, because the broker observes them in the background, which would disturb a later measurement.
	stateKinds = []stateKind{idKind, pairKind, replicaKind, schemaKind, groupKind}
)

// A Flink sink with 8 subtasks and a checkpoint each minute leaves so many ids in a week.
func TestOldTransactionalIDsStopNothing(t *testing.T) {
	b := startInGibibyte(t, peers.Barnabas, 1)
	b.mustAdd(idKind, 8*7*24*60)
	b.mustAdd(groupKind, 1)
	id, producer := "next-checkpoint", new(kmsg.InitProducerIDResponse)
	b.must(b.conn.Call(&kmsg.InitProducerIDRequest{TransactionalID: &id, TransactionTimeoutMillis: 60_000}, producer))
	added := new(kmsg.AddPartitionsToTxnResponse)
	b.must(b.conn.Call(&kmsg.AddPartitionsToTxnRequest{TransactionalID: id, ProducerID: producer.ProducerID,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: []int32{0}}}}, added))
	if code := cmp.Or(producer.ErrorCode, added.Topics[0].Partitions[0].ErrorCode); code != 0 {
		t.Errorf("the next transaction gets %v", protocol.ErrorCode(code))
	}
}

func TestRetryAmongManyProducersIsStoredOnce(t *testing.T) {
	b := startInGibibyte(t, peers.Barnabas, 1)
	b.mustAdd(pairKind, 400*400)
	b.checkRetry()
}

func TestRegistryHoldsTenThousandSchemas(t *testing.T) {
	startInGibibyte(t, peers.Barnabas, 1).mustAdd(schemaKind, 10_000)
}

// The first replicas cost more than later ones: 2,048 get a copy of their tail, and 8,192 keep a segment open. A single broker at its limit
// has five times that many, so its charge covers neither. The charge in a cluster covers an open segment.
func TestReplicaChargeMatchesHeap(t *testing.T) {
	replicasBefore := map[int]int{1: 8200, 3: 2100}
	for brokers, charge := range map[int]int64{1: metadata.SoleReplicaBytes, 3: metadata.ClusterReplicaBytes} {
		t.Run(fmt.Sprint(brokers), func(t *testing.T) {
			b := startInGibibyte(t, peers.Barnabas, brokers)
			b.mustAdd(replicaKind, replicasBefore[brokers])
			heap := b.heapOfOneItem(replicaKind)
			testkit.CheckCharge(t, "a replica with its metadata", charge+metadata.PartitionBytes, heap)
		})
	}
}

// TestCapacity fills a broker with one kind of state. The flag -program selects another build.
func TestCapacity(t *testing.T) {
	if !*measuresCapacity {
		t.Skip("-capacity is not set")
	}
	for _, kind := range stateKinds {
		t.Run(kind.name, func(t *testing.T) {
			b := startInGibibyte(t, peers.Barnabas, 1)
			count := b.add(kind, kind.goal*3/2)
			t.Logf("%d %s fit, with a live heap of %d MiB", count, kind.name, b.liveHeap()>>20)
			b.checkRetry()
			if count < kind.goal {
				t.Errorf("the goal is %d", kind.goal)
			}
		})
	}
}

func TestHeapOfOneItem(t *testing.T) {
	if !*measuresCapacity {
		t.Skip("-capacity is not set")
	}
	for _, broker := range []peers.Kind{peers.Barnabas, peers.Apache44} {
		t.Run(string(broker), func(t *testing.T) {
			b := startInGibibyte(t, broker, 1)
			for _, kind := range stateKinds {
				if broker == peers.Barnabas || kind.name != schemaKind.name {
					t.Logf("%s: %d bytes each", kind.name, b.heapOfOneItem(kind))
				}
			}
		})
	}
}

// gibibyteBroker is the first broker of a cluster whose nodes have 1 GiB each. Its clients do not log in.
type gibibyteBroker struct {
	t       *testing.T
	ctx     context.Context // ends if the broker exits or exceeds its limit
	cluster *cluster.Cluster
	node    *cluster.Node
	conn    *peers.Conn
	first   *kmsg.ProduceRequest // the oldest write
	next    atomic.Int64         // numbers the items
}

func startInGibibyte(t *testing.T, kind peers.Kind, brokers int) *gibibyteBroker {
	limit := &container{limitBytes: 1 << 30} // no control group, which would also change the heap of a JVM
	c := cluster.Start(t, cluster.Options{Kinds: []peers.Kind{kind}, Brokers: brokers, Program: *program, SparePorts: 2, JVM: peers.ToolJVM,
		Config: map[string]string{"broker.session.timeout.ms": "60000"},
		Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
			limit.confine(o)
			o.Config["barnabas.admin.listener"] = fmt.Sprint("127.0.0.1:", n.SparePorts[0])
			o.Config["barnabas.http.listeners"] = fmt.Sprint("HTTP://127.0.0.1:", n.SparePorts[1])
			return nil
		}})
	b := &gibibyteBroker{t: t, ctx: limit.guard(t, c.Nodes()[0].Process), cluster: c, node: c.Nodes()[0]}
	t.Cleanup(func() {
		for _, n := range c.Nodes() {
			n.Kill()
		}
	})
	b.conn = b.dial()
	if brokers > 1 {
		return b
	}
	b.must(c.CreateTopic(topic, partitions, nil))
	b.first = produceRequest(topic, partitions, batchOf(1, 1, &protocol.Producer{ID: 1 << 40}))
	testkit.Eventually(t, "the leaders and the coordinators", func() bool {
		code, err := produceTo(b.conn, b.first)
		b.must(err)
		for i := range 50 {
			b.must(b.conn.Call(&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorKey: "k", CoordinatorType: int8(i % 2)}, &kmsg.FindCoordinatorResponse{Version: 1}))
			idCode, idErr := b.addID(b.conn, -i)
			groupCode, groupErr := b.addGroup(b.conn, -i%10)
			b.must(errors.Join(idErr, groupErr))
			code = cmp.Or(code, idCode, groupCode)
		}
		return code == 0
	}, testkit.Within(3*time.Minute), testkit.Every(time.Second))
	return b
}

func (b *gibibyteBroker) must(err error) {
	b.t.Helper()
	if err := errors.Join(context.Cause(b.ctx), err); err != nil {
		b.t.Fatal(err)
	}
}

func (b *gibibyteBroker) dial() *peers.Conn {
	c, err := peers.Dial(b.node.Addr, "capacity")
	b.must(err)
	b.t.Cleanup(func() { c.Close() })
	return c
}

// add adds up to count items, and returns how many the broker has accepted.
func (b *gibibyteBroker) add(kind stateKind, count int) int {
	var begun, accepted atomic.Int64
	var clients errgroup.Group
	for range max(1, 16/kind.step) {
		c := b.dial()
		clients.Go(func() error {
			for begun.Add(int64(kind.step)) <= int64(count) {
				code, err := kind.add(b, c, int(b.next.Add(1)))
				switch got := protocol.ErrorCode(code); {
				case err != nil || got == kind.rejection:
					return err
				case got == protocol.ErrCoordinatorLoadInProgress: // the broker waits for a block of producer ids
					begun.Add(-int64(kind.step))
				case got != protocol.None:
					return got
				default:
					accepted.Add(int64(kind.step))
				}
			}
			return nil
		})
	}
	b.must(clients.Wait())
	return int(accepted.Load())
}

func (b *gibibyteBroker) mustAdd(kind stateKind, count int) {
	b.t.Helper()
	if got := b.add(kind, count); got != count {
		b.t.Fatalf("%d of %d %s are accepted", got, count, kind.name)
	}
}

func (*gibibyteBroker) addID(c *peers.Conn, i int) (int16, error) {
	return initProducer(c, fmt.Sprint("orders-sink-", i%8, "-", i/8), 0)
}

func (*gibibyteBroker) addGroup(c *peers.Conn, i int) (int16, error) {
	return commit(c, fmt.Sprint("application-", i), 0)
}

func (*gibibyteBroker) addProducer(c *peers.Conn, i int) (int16, error) {
	return produceTo(c, produceRequest(topic, partitions, batchOf(1, 1, &protocol.Producer{ID: 1<<40 + int64(i)})))
}

// addTopic creates a topic with a replica on each broker. An idempotent producer then writes to each partition.
func (b *gibibyteBroker) addTopic(c *peers.Conn, i int) (int16, error) {
	asked := kmsg.CreateTopicsRequestTopic{Topic: fmt.Sprint("wide-", i), NumPartitions: partitions, ReplicationFactor: int16(b.cluster.Brokers)}
	created := &kmsg.CreateTopicsResponse{Version: 4}
	if err := c.Call(&kmsg.CreateTopicsRequest{Version: 4, TimeoutMillis: 60_000, Topics: []kmsg.CreateTopicsRequestTopic{asked}}, created); err != nil {
		return 0, err
	}
	if code := created.Topics[0].ErrorCode; code != 0 {
		return code, nil
	}
	req, written := produceRequest(asked.Topic, partitions, batchOf(1, 1, &protocol.Producer{ID: 1 << 40})), map[int32]bool{}
	return 0, b.cluster.WaitFor("a record in each partition", func(context.Context) error {
		for _, n := range b.cluster.Nodes() {
			leader, err := peers.Dial(n.Addr, "capacity")
			if err != nil {
				return err
			}
			resp := &kmsg.ProduceResponse{Version: req.Version}
			err = leader.Call(req, resp)
			leader.Close()
			if err != nil {
				return err
			}
			for _, p := range resp.Topics[0].Partitions {
				if p.ErrorCode == 0 {
					written[p.Partition] = true
				}
			}
		}
		if len(written) < partitions {
			return fmt.Errorf("%d partitions have one", len(written))
		}
		return nil
	})
}

// addSchema registers an Avro schema of 1.3 kB. Its subject is named after the record, and has no topic.
func (b *gibibyteBroker) addSchema(_ *peers.Conn, i int) (int16, error) {
	fields := make([]string, 20)
	for f := range fields {
		fields[f] = fmt.Sprintf(`{"name":"column_%d_0","type":["null","string"],"default":null}`, f)
	}
	schema := fmt.Sprintf(`{"type":"record","name":"Table%d","namespace":"com.example","fields":[%s]}`, i, strings.Join(fields, ","))
	url := fmt.Sprintf("http://127.0.0.1:%d/subjects/com.example.Table%d/versions", b.node.SparePorts[1], i)
	resp, err := http.Post(url, "application/json", strings.NewReader(fmt.Sprintf(`{"schema":%q}`, schema)))
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode == http.StatusOK {
		return 0, err
	}
	return int16(resp.StatusCode), nil
}

// checkRetry repeats the oldest write, which must get its former offset.
func (b *gibibyteBroker) checkRetry() {
	time.Sleep(3 * time.Second) // the broker applies its limit once a second
	resp := &kmsg.ProduceResponse{Version: b.first.Version}
	b.must(b.dial().Call(b.first, resp))
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.BaseOffset != 0 {
		b.t.Errorf("a retry gets offset %d and %v", p.BaseOffset, protocol.ErrorCode(p.ErrorCode))
	}
}

func (b *gibibyteBroker) heapOfOneItem(kind stateKind) int64 {
	b.mustAdd(kind, kind.sample/10) // these also bring what the broker needs only once
	before := b.liveHeap()
	b.mustAdd(kind, kind.sample)
	return (b.liveHeap() - before) / int64(kind.sample)
}

// liveHeap returns the bytes that are left after a garbage collection.
func (b *gibibyteBroker) liveHeap() int64 {
	var text []byte
	var err error
	if b.node.Kind == peers.Barnabas {
		for range 2 { // the second collection empties each sync.Pool
			resp, err := http.Get(fmt.Sprintf("http://127.0.0.1:%d/debug/pprof/heap?gc=1&debug=1", b.node.SparePorts[0]))
			b.must(err)
			text, err = io.ReadAll(resp.Body)
			resp.Body.Close()
			b.must(err)
		}
	} else {
		text, err = exec.CommandContext(b.ctx, "jcmd", strconv.Itoa(b.node.Pid), "GC.class_histogram").Output()
		b.must(err)
	}
	match := regexp.MustCompile(`(?m)^(?:# HeapAlloc =|Total +\d+) +(\d+)`).FindSubmatch(text)
	if match == nil {
		b.t.Fatalf("no size of the heap in %.200q", text)
	}
	bytes, err := strconv.ParseInt(string(match[1]), 10, 64)
	b.must(err)
	return bytes
}
