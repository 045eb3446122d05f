// Package roundtrips counts the round trips between three real nodes that a client's conversation takes. The nodes run in a bubble of
// testing/synctest, where only the network and timers take time. So the count is the elapsed time divided by the round-trip time, however
// busy the machine is. Each conversation runs at 1 ms and at 20 ms, so that a timer on its path exceeds the limit. Use -v to see the counts.
//
// The clock stands still while a goroutine waits for a sync.Mutex. If a test hangs, look for a mutex that is held during a call to another node.
package roundtrips

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// cluster is the nodes 1 to 3. Each of them leads one partition of each internal topic.
type cluster struct {
	t         *testing.T
	settings  []string // beside those of startNode
	demotes   bool     // the nodes watch their disks, and a broker whose disk hangs loses its leaderships
	links     links
	roundTrip time.Duration
	nodes     [4]*node.Node
	listeners [4]net.Listener
	names     int
	disks     [4]*crashfs.Disk
	powerCuts int

	isDiskFull [4]atomic.Bool
	syncTime   [4]atomic.Int64                        // how long each sync of a file takes, as a time.Duration
	rejections atomic.Int64                           // see watchVerifications
	onRequest  atomic.Pointer[func(*network.Request)] // if set, it is called before a request is handled
}

// syncing is the setting with which the nodes really sync their disks.
const syncing = "barnabas.durable=on"

// inCluster starts a cluster whose links have no delay, and runs a test.
func inCluster(t *testing.T, test func(*cluster)) { inClusterWith(t, nil, test) }

func inClusterWith(t *testing.T, settings []string, test func(*cluster)) {
	(&cluster{settings: settings}).run(t, test)
}

// run starts the cluster, and runs a test.
func (c *cluster) run(t *testing.T, test func(*cluster)) {
	// Two collections empty each sync.Pool, whose objects may have channels of the bubble before.
	runtime.GC()
	runtime.GC()
	synctest.Test(t, func(t *testing.T) {
		c.start(t)
		c.roundTrip = time.Millisecond // for settle
		test(c)
	})
}

// atEachDistance starts a cluster, and runs a test with each round-trip time.
func atEachDistance(t *testing.T, test func(*cluster)) {
	inCluster(t, func(c *cluster) {
		for _, roundTrip := range []time.Duration{time.Millisecond, 20 * time.Millisecond} {
			c.t.Log("round trip:", roundTrip)
			c.roundTrip = roundTrip
			c.links.roundTrip.Store(int64(roundTrip))
			test(c)
			c.settle()
		}
	})
}

// start forms the cluster without delays, because the controller holds a mutex while it admits a node.
func (c *cluster) start(t *testing.T) {
	c.t = t
	t.Cleanup(c.stop)
	c.startNodes()
	for _, topic := range []string{metadata.OffsetsTopic, metadata.TransactionStateTopic, metadata.ShareStateTopic} {
		c.dial(1).call(creationOf(topic, spread(3)))
	}
	time.Sleep(3 * time.Second) // the followers change from Fetch to replica streams
}

func (c *cluster) startNodes() {
	var starting sync.WaitGroup
	for id := int32(1); id <= 3; id++ {
		starting.Go(func() {
			if err := c.startNode(id); err != nil {
				c.t.Error(err)
			}
		})
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
	synctest.Wait()
}

func (c *cluster) startNode(id int32) error {
	settings, err := config.Load(config.Options{Overrides: append([]string{
		fmt.Sprintf("node.id=%d", id), "log.dirs=/data", "process.roles=broker,controller", "controller.listener.names=CONTROLLER",
		fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:1%d,CONTROLLER://127.0.0.1:%d", id, id),
		"controller.quorum.voters=1@127.0.0.1:1,2@127.0.0.1:2,3@127.0.0.1:3",
		"min.insync.replicas=2", "group.initial.rebalance.delay.ms=0", "barnabas.admin.listener=", "default.replication.factor=3", "num.partitions=3",
	}, c.settings...)})
	if err != nil {
		return err
	}
	if c.disks[id] == nil {
		c.disks[id] = crashfs.New(crashfs.PerMount)
	}
	disk := crashfs.WithFaults(c.disks[id], func(op crashfs.Op) error {
		if op.Grows && c.isDiskFull[id].Load() {
			return syscall.ENOSPC
		}
		if op.Kind == crashfs.Sync {
			time.Sleep(time.Duration(c.syncTime[id].Load()))
		}
		return nil
	})
	machine := env.Env{Network: host{&c.links, id}, FS: disk, BootID: fmt.Sprint(1 + c.powerCuts)}
	logger := slog.New(slog.NewTextHandler(c.t.Output(), &slog.HandlerOptions{Level: slog.LevelError}))
	n, err := node.Open(context.Background(), node.Options{Config: settings, Logger: logger, Env: machine, Intercept: c.watchVerifications,
		NoSync: !slices.Contains(c.settings, syncing), ManualChecks: true, ObservesProgress: c.demotes, IsInPod: true})
	if err != nil {
		return err
	}
	l, _ := c.links.listeners.Load(n.Broker().Listeners()[0].Address)
	c.nodes[id], c.listeners[id] = n, l.(net.Listener)
	return nil
}

// watchVerifications counts the responses to other brokers with CONCURRENT_TRANSACTIONS, which no client sees.
func (c *cluster) watchVerifications(r *network.Request, handle func(*network.Request)) {
	if r.Key == protocol.KeyAddPartitionsToTxn && r.Version >= 4 {
		r.InterceptResponse(func() {
			const headerBytes = 9
			resp := &kmsg.AddPartitionsToTxnResponse{Version: r.Version}
			if err := resp.ReadFrom(r.Encoded[headerBytes:]); err != nil {
				c.t.Error(err)
			}
			if firstError(reflect.ValueOf(resp)) == protocol.ErrConcurrentTransactions {
				c.rejections.Add(1)
			}
			r.SendResponse()
		})
	}
	if onRequest := c.onRequest.Load(); onRequest != nil {
		(*onRequest)(r)
	}
	handle(r)
}

func (c *cluster) stop() {
	if n := c.rejections.Load(); n > 0 {
		c.t.Errorf("brokers got CONCURRENT_TRANSACTIONS %d times", n)
	}
	c.links.roundTrip.Store(0)
	c.settle()
	for id, n := range c.nodes {
		if n != nil {
			c.listeners[id].Close()
			n.Broker().Disconnect()
		}
	}
	for _, n := range c.nodes {
		if n != nil {
			n.Discard(context.Background())
		}
	}
	c.links.close()
	time.Sleep(time.Minute) // the clock stops when the test ends, so goroutines must see their timeouts before
}

// settle waits until the work in the background has ended.
func (c *cluster) settle() { time.Sleep(20 * c.roundTrip) }

// spread returns the replicas of partitions that the brokers 1, 2 and 3 lead in turn.
func spread(partitions int32) (replicas [][]int32) {
	for p := range partitions {
		replicas = append(replicas, []int32{p%3 + 1, (p+1)%3 + 1, (p+2)%3 + 1})
	}
	return replicas
}

func creationOf(name string, replicas [][]int32) *kmsg.CreateTopicsRequest {
	topic := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: -1, ReplicationFactor: -1}
	for p, brokers := range replicas {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(p), Replicas: brokers})
	}
	return &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{topic}}
}

func (c *cluster) createTopic(prefix string, replicas [][]int32) *metadata.Topic {
	name := fmt.Sprint(prefix, "-", c.roundTrip)
	c.dial(1).call(creationOf(name, replicas))
	c.settle()
	return c.nodes[1].Store().Image().Topic(name)
}

// nameAt returns a new group id or transactional id that a broker coordinates.
func (c *cluster) nameAt(broker int32) string {
	for {
		c.names++
		name := fmt.Sprint("name-", c.names)
		if coordinator.PartitionOf(name, 3) == broker-1 {
			return name
		}
	}
}

// since returns the number of round trips since a time.
func (c *cluster) since(start time.Time) float64 {
	return float64(time.Since(start)) / float64(c.roundTrip)
}

// count returns the number of round trips that a conversation takes.
func (c *cluster) count(conversation func()) float64 {
	start := time.Now()
	conversation()
	return c.since(start)
}

func (c *cluster) expect(what string, got, limit float64) {
	c.t.Helper()
	if got > limit {
		c.t.Errorf("%s: %.4g round trips, want at most %.4g", what, got, limit)
	} else {
		c.t.Logf("%s: %.4g round trips", what, got)
	}
}

// client is a connection to one broker. Any error code in a response fails the test.
type client struct {
	fixture.Wire
	pending []kmsg.Request
}

func (c *cluster) dial(broker int32) *client {
	conn, err := host{&c.links, 0}.DialContext(c.t.Context(), "tcp", c.listeners[broker].Addr().String())
	if err != nil {
		c.t.Fatal(err)
	}
	return &client{Wire: fixture.Wire{T: c.t, Conn: conn}}
}

// dialAll returns a client for each broker, by its id.
func (c *cluster) dialAll() map[int32]*client {
	return map[int32]*client{1: c.dial(1), 2: c.dial(2), 3: c.dial(3)}
}

func (c *client) send(req kmsg.Request) {
	c.Conn.SetDeadline(time.Now().Add(time.Minute))
	c.Send(req)
	c.pending = append(c.pending, req)
}

// await reads the responses to all requests that were sent, and returns the last one.
func (c *client) await() (resp kmsg.Response) {
	c.T.Helper()
	for i, req := range c.pending {
		resp = c.ResponseTo(req, c.CorrelationID-int32(len(c.pending)-1-i))
		if code := firstError(reflect.ValueOf(resp)); code != protocol.None {
			c.T.Fatalf("%T: %v", resp, code)
		}
	}
	c.pending = nil
	return resp
}

func (c *client) call(req kmsg.Request) kmsg.Response {
	c.T.Helper()
	c.send(req)
	return c.await()
}

// firstError returns the first error code at any depth of a response.
func firstError(v reflect.Value) (code protocol.ErrorCode) {
	v = reflect.Indirect(v)
	switch v.Kind() {
	case reflect.Slice:
		for i := 0; i < v.Len() && code == protocol.None; i++ {
			code = firstError(v.Index(i))
		}
	case reflect.Struct:
		for i := 0; i < v.NumField() && code == protocol.None; i++ {
			if strings.HasSuffix(v.Type().Field(i).Name, "ErrorCode") {
				code = protocol.ErrorCode(v.Field(i).Int())
			} else {
				code = firstError(v.Field(i))
			}
		}
	}
	return code
}

// detour is the number of round trips that a conversation may lose if it has to open connections between nodes, or meets one of the
// messages that Raft sends at random times.
const detour = 15

// least returns the lowest count of several attempts. The others may be longer by a detour.
func (c *cluster) least(attempt func() float64) float64 {
	var counts []float64
	for range 6 {
		c.settle()
		counts = append(counts, attempt())
	}
	c.t.Log("attempts:", counts)
	if slices.Max(counts) > slices.Min(counts)+detour {
		c.t.Error("an attempt has waited for a timer")
	}
	return slices.Min(counts)
}
