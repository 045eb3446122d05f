//go:build long

package large

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/env"
)

var mirrorReplicas = flag.Int("mirror-replicas", 3, "replication factor of the topics of TestMirrorOfFullSize")

var fullSize = size{isFull: true, partitionsEach: 10, offsetsPartitions: 50, topics: family{"orders-", 1000}, tiered: 100,
	groups: family{"readers-", 5000}, principals: family{"service-", 5000}, users: 500, subjects: family{"events-", 1000},
	mirrored: family{"copied-", 100}, mirroredGroups: family{"moved-", 500}, failed: family{"replaced-", 100},
	unmirrored: family{"spare-", 200}}

func TestToolOutputIsCompleteLong(t *testing.T) { testToolOutput(t, fullSize) }

// TestMirrorOfFullSize has all topics and groups in the mirror. The time of each command is in the log.
func TestMirrorOfFullSize(t *testing.T) {
	s := fullSize
	s.mirrored.count, s.mirroredGroups.count = s.topics.count, s.groups.count
	c := startCluster(t, s)
	c.waitForBrokers(t, nil, nil)

	client := newClient(t, c.sourceAddress)
	admin := kadm.NewClient(client)
	admin.SetTimeoutMillis(int32(waitTimeout.Milliseconds()))
	createTopics(t, admin, c.partitionsEach, nil, c.mirrored.names()...)
	produce(t, client, c.mirrored.names(), c.partitionsEach)
	inParallel(t, c.mirroredGroups.count, func(n int) error {
		return c.commit(t, admin, c.mirroredGroups.name(n), c.mirrored.name(n%c.mirrored.count))
	})

	mirror := func(verb, flags string, checks ...check) commandLine {
		return command(fmt.Sprint("mirror ", verb, " ", mirrorName, " ", flags), checks...)
	}
	topics, both := each(c.mirrored, 1), all(c.mirrored, c.mirroredGroups)
	partitions := each(c.mirrored, c.partitionsEach)
	definition := fmt.Sprint(c.mirrored.prefix, "* --refresh 15s --replication-factor ", *mirrorReplicas)
	const execute = "--execute --wait 10m"
	c.runCommands(t, []commandLine{
		mirror("create", definition, topics).with("--from", c.sourceAddress),
		mirror("create", definition+" "+execute, all(c.mirrored)).with("--from", c.sourceAddress),
	})
	c.waitForOutput(t, mirror("describe", "", both, has("; 0 problems"), without("unknown")))
	wayBack := []string{"-b", c.sourceAddress, "--command-config", "plain.properties",
		"--from", c.brokers[0].Addr, "--from-config", "client.properties"}
	c.loadPages(t, []visit{get("/mirrors", has("Partitions: %s.", number(s.partitions())))})
	c.runCommands(t, []commandLine{
		command("mirror list", has(mirrorName)),
		mirror("describe", "", both),
		mirror("describe", "-o json", both),
		mirror("create", "--replace --rate 100MB --execute"),
		mirror("pause", ""),
		mirror("resume", ""),
		mirror("promote", "", both),
		mirror("failover", "", both, partitions),
		mirror("failover", execute, both, has("the topics are writable")),
		mirror("undo", "", partitions),
		mirror("undo", execute, has("follow the source again"), without("do not have the source's offsets")),
		mirror("promote", execute, both, has("the topics are writable")),
		command("mirror create back "+c.mirrored.prefix+"* --reverse --save-to lost", all(c.mirrored)).with(wayBack...),
		command("mirror create back "+c.mirrored.prefix+"* --reverse --save-to lost "+execute, all(c.mirrored), has("is copying")).
			with(wayBack...),
		mirror("delete", "", has("deleted")),
	})
	c.checkBrokers(t)
}

// On a large or distant cluster, the plan of a change can take most of --timeout. The change must not be cut off for that.
func TestChangeHasTheWholeTimeout(t *testing.T) {
	const timeout = 30 * time.Second
	start := func(t *testing.T, setting string) *brokertest.Broker {
		b := brokertest.Start(t, setting)
		b.CreateTopics(brokertest.Topic{Name: "orders", Partitions: 1})
		return b
	}
	var cases sync.WaitGroup // not t.Parallel, which would let only a few of them sleep at a time
	defer cases.Wait()
	for _, tt := range []struct{ setting, before, line, read, change string }{
		{"brokers=1", "consume orders --group billing --exit",
			"group reset-offsets billing --topic orders --to-earliest --execute", "OffsetFetch", "OffsetCommit"},
		{"brokers=2", "cluster reassign orders --brokers 1 --replicas 1 --execute --wait 5m",
			"cluster reassign orders --brokers 2 --execute", "DescribeQuorum", "AlterPartitionReassignments"},
		{"brokers=1", "topic describe orders",
			"config set topic orders retention.ms=1d --execute", "DescribeConfigs", "IncrementalAlterConfigs"},
	} {
		cases.Go(func() {
			t.Run(tt.change, func(t *testing.T) {
				b := start(t, tt.setting)
				runInProcess(t, b, command(tt.before))
				for _, api := range []string{tt.read, tt.change} {
					b.AddRule(brokertest.Rule{API: api, ClientID: "barnabas", Count: 1, Delay: timeout/2 + time.Second})
				}
				runWithTimeout(t, b, command(tt.line), timeout, nil)
			})
		})
	}
	// The controller undeletes one topic after another, so the response to one call waits for the calls of the other topics.
	t.Run("undelete", func(t *testing.T) {
		b := start(t, "barnabas.undelete.window.ms=3600000")
		runInProcess(t, b, command("topic delete orders --execute"))
		queue := &undeleteQueue{delay: timeout + time.Second}
		runWithTimeout(t, b, command("topic undelete orders --execute", has("undeleted topic orders")), timeout, queue)
		if !queue.hasDelayed.Load() {
			t.Error("no call has waited")
		}
	})
}

// undeleteQueue is a network that holds back the call which undeletes the topic orders. A rule of the test broker cannot do that.
type undeleteQueue struct {
	env.Network // a command does not listen
	delay       time.Duration
	hasDelayed  atomic.Bool
}

func (q *undeleteQueue) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return queuedConn{conn, q}, nil
}

type queuedConn struct {
	net.Conn
	queue *undeleteQueue
}

func (c queuedConn) Write(p []byte) (int, error) {
	if !bytes.Contains(p, []byte(`","name":"orders"}`)) { // the call of the plan goes on with validateOnly
		return c.Conn.Write(p)
	}
	c.queue.hasDelayed.Store(true)
	held := bytes.Clone(p)
	time.AfterFunc(c.queue.delay, func() { c.Conn.Write(held) })
	return len(p), nil
}
