package nodecmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// firstLogDir returns the data directory that newWatched has chosen. Unlike dataDir, it works while the node is stopped.
func (n *watched) firstLogDir() string { return strings.TrimPrefix(n.options[1], "log.dirs=") }

// flipBit changes the last byte of the batch at an offset of partition 0. The node must be stopped.
func (n *watched) flipBit(topic string, offset int64) {
	n.t.Helper()
	f := files{n.t, n.firstLogDir()}
	paths, _ := filepath.Glob(f.path(topic + "-0/*.log"))
	for _, path := range paths {
		segment, err := os.ReadFile(path)
		f.must(err)
		for rest := segment; len(rest) > 0; {
			h, err := protocol.ParseBatch(rest)
			f.must(err)
			if h.BaseOffset == offset {
				rest[h.Size()-1] ^= 8
				f.must(os.WriteFile(path, segment, 0o600))
				return
			}
			rest = rest[h.Size():]
		}
	}
	n.t.Fatalf("%s has no batch at offset %d", topic, offset)
}

// findDamage reads partition 0 of a topic on this node, as any reader would, until it meets damage or the end.
func (n *watched) findDamage(topic string) {
	logs := n.server.Broker().Parts().Logs
	l := logs.Get(protocol.TopicPartition{Topic: topic})
	for offset := range l.LogEndOffset() {
		if data, err := l.ReadLocal(offset, 1, log.UpToLogEnd, true); err == nil {
			data.Region.Release()
		}
	}
}

func (n *watched) expectValues(line, want string) {
	n.t.Helper()
	if got := strings.Join(strings.Fields(n.command(0, line+" -q")), " "); got != want {
		n.t.Errorf("%s prints %q, not %q", line, got, want)
	}
}

func TestDamageWithoutACopyStopsReadersUntilItIsGivenUp(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1")
	startWatched(t, n)
	n.command(0, "topic create orders -p 1")
	for _, value := range []string{"before", "hit", "after"} {
		n.command(0, "produce orders "+value)
	}
	n.command(0, "topic accept-loss orders -x", "no records of these partitions")
	n.command(1, "topic accept-loss ordres -x", "cannot read topic ordres")
	n.stop()
	n.flipBit("orders", 1)
	n.restart()

	t.Run("readers", func(t *testing.T) {
		for _, line := range []string{
			"consume orders --from-beginning --exit --timeout 2s",
			"consume orders --from-beginning --exit --wait 1500ms",
			"consume orders --from-beginning --exit --timeout 2s --group billing",
			"backup " + filepath.Join(t.TempDir(), "backup") + " orders --timeout 2s",
			"kafka-console-consumer.sh --topic orders --from-beginning --timeout-ms 3000 --bootstrap-server " + n.address(),
		} {
			t.Run(strings.Fields(line)[0], func(t *testing.T) {
				t.Parallel()
				texts := []string{"orders-0 from offset 1 on", "they are damaged"}
				if !strings.HasPrefix(line, "backup") {
					texts = append(texts, "before\n")
				}
				advice{t: t, server: func() *node.Node { return n.server }}.execute(line, 1, texts)
			})
		}
	})
	lost := n.advice(incident.KindLost)
	expectMatch(t, `^orders-0 from offset 1 to 1 in .*orders-0/0{20}\.log: no good copy`, lost.Detail)
	n.command(4, "cluster status --wait 1s", lost.Headline)
	n.expectMetrics("barnabas_log_damaged_offsets 1\n", `barnabas_incidents{kind="lost",severity="critical"} 1`)

	// The broker does not trust a request: it stores no invalid marker.
	orders := adminapi.DamagedPartition{Topic: "orders", TopicID: n.logOf("orders").TopicID().String()}
	for _, loss := range []adminapi.Loss{
		{DamagedPartition: orders, OffsetRange: metadata.OffsetRange{From: 2, To: 1}},
		{DamagedPartition: orders, OffsetRange: metadata.OffsetRange{From: 1, To: 2}, Markers: []adminapi.LostMarker{{Offset: 2, Outcome: "abort"}}},
	} {
		if _, err := adminapi.AcceptLoss.Call(t.Context(), n.client(), loss); !errors.Is(err, kerr.InvalidRequest) {
			t.Errorf("%+v: %v", loss, err)
		}
	}

	// A request for intact offsets has no effect. The consumers below still get offset 2.
	_, err := adminapi.AcceptLoss.Call(t.Context(), n.client(), adminapi.Loss{DamagedPartition: orders, OffsetRange: metadata.OffsetRange{From: 2, To: 3}})
	files{t: t}.must(err)

	lost.run("topic accept-loss", 0, "nothing was changed")
	var plan ops.LossPlan
	files{t: t}.must(json.NewDecoder(strings.NewReader(n.command(0, "topic accept-loss orders -o json"))).Decode(&plan))
	if len(plan.Losses) != 1 || plan.Losses[0].From != 1 || plan.Losses[0].To != 2 || plan.Losses[0].MayHoldMarker || plan.Losses[0].MayHoldTombstone {
		t.Errorf("the plan is %+v", plan)
	}
	lost.confirm("topic accept-loss")
	lost.awaitEnd()
	expectMatch(t, "from offset 1 to 1 .*: given up", n.advice(incident.KindRepaired).Detail)
	n.expectMetrics("barnabas_log_damaged_offsets 0\n", "barnabas_log_damaged_offsets_found_total 1\n")
	n.command(0, "cluster status --wait 1m")
	n.expectValues("consume orders --exit --group billing", "after")
	n.restart()
	n.expectValues("consume orders --from-beginning --exit", "before after")
}

func (n *watched) expectMetrics(lines ...string) {
	n.t.Helper()
	var samples prom.Samples
	n.server.WriteMetrics(samples.Writer(), false)
	for _, line := range lines {
		if !bytes.Contains(samples.Bytes(), []byte(line)) {
			n.t.Errorf("the metrics have no %q", line)
		}
	}
}

// transact writes each value in a transaction of its own, and aborts those that begin with "aborted". The value i gets the offset 2i, and
// its marker the next.
func (n *watched) transact(topic string, values ...string) {
	f, ctx := files{t: n.t}, n.t.Context()
	client := n.client(kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	defer client.Close()
	for _, value := range values {
		f.must(client.BeginTransaction())
		f.must(client.ProduceSync(ctx, &kgo.Record{Key: []byte(value), Value: []byte(value)}).FirstErr())
		f.must(client.EndTransaction(ctx, kgo.TransactionEndTry(!strings.HasPrefix(value, "aborted"))))
	}
	l := n.logOf(topic)
	n.await("the last marker", func() bool { return l.LastStableOffset() == int64(2*len(values)) })
}

// Each topic loses its first marker on both replicas. A third replica is added afterwards, and knows only what it can copy.
func TestLostMarkerEndsItsTransactionOnAllReplicas(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	for _, n := range nodes {
		n.options = append(n.options, "transaction.state.log.num.partitions=1")
	}
	startWatched(t, nodes...)
	first := nodes[0]
	first.command(0, "cluster status --brokers 3 --wait 2m")
	cases := []struct {
		topic         string
		values        []string
		outcome, want string
	}{
		{"abort", []string{"aborted", "kept"}, "stays aborted", "kept"},
		{"commit", []string{"first", "aborted", "kept"}, "stays committed", "first kept"},
		{"last", []string{"first"}, "stays committed", "first"},
		{"unindexed", []string{"aborted", "kept"}, "is ABORTED", "kept"},
	}
	var topics string
	for _, c := range cases {
		first.command(0, "topic create "+c.topic+" --assignment 1:2 -c min.insync.replicas=1")
		first.transact(c.topic, c.values...)
		topics += " " + c.topic
	}
	for _, n := range nodes {
		n.stop()
	}
	for _, n := range nodes[:2] {
		for _, c := range cases {
			n.flipBit(c.topic, 1)
		}
		indexes, _ := filepath.Glob(filepath.Join(n.firstLogDir(), "unindexed-0", "*index"))
		for _, path := range indexes {
			files{t: t}.must(os.Remove(path))
		}
	}
	startWatched(t, nodes...)
	for _, n := range nodes[:2] {
		for _, c := range cases {
			n.advice(incident.KindLost+incident.Kind(" "+c.topic), func() { n.findDamage(c.topic) })
		}
	}
	for _, c := range cases {
		expectMatch(t, c.topic+` +0 +1 +1 +brokers 1 and 2 +possible +no +pass\n.*from offset 0 gets a new marker, and `+c.outcome,
			first.command(0, "topic accept-loss -x "+c.topic))
	}
	for _, brokers := range []string{"1,2", "2", "3"} {
		first.command(0, fmt.Sprintf("cluster reassign %s --brokers %s --replicas %d --execute --wait 2m", topics, brokers, 1+strings.Count(brokers, ",")))
		for _, c := range cases {
			first.command(0, "produce "+c.topic+" later") // an open transaction would hide it
			c.want += strings.Repeat(" later", 1+slices.Index([]string{"1,2", "2", "3"}, brokers))
			first.expectValues("consume "+c.topic+" --from-beginning --exit --read-committed", c.want)
		}
	}
	first.command(0, "cluster status --wait 1m")
}

func TestReplicaThatIsDownMayHaveTheRecords(t *testing.T) {
	t.Parallel()
	nodes := newWatchedCluster(t)
	startWatched(t, nodes...)
	first, second := nodes[0], nodes[1]
	first.command(0, "cluster status --brokers 3 --wait 2m")
	first.command(0, "topic create orders --assignment 1:2 -c cleanup.policy=compact")
	for _, value := range []string{"before", "hit", "after"} {
		first.command(0, "produce orders --key "+value+" "+value)
	}
	for _, n := range nodes {
		n.stop()
	}
	first.flipBit("orders", 1)
	startWatched(t, first, nodes[2])
	first.await("the repair to wait for broker 2", func() bool {
		first.findDamage("orders")
		return strings.Contains(first.advice(incident.KindDamaged).Detail, "the repair waits for broker 2")
	})
	if out := first.command(1, "topic accept-loss orders -x", "broker 2 may have them", "nothing can be given up yet"); strings.Contains(out, "no records") {
		t.Errorf("the command denies a loss that it cannot know of: %s", out)
	}
	loss := adminapi.Loss{DamagedPartition: adminapi.DamagedPartition{Topic: "orders", TopicID: first.server.Store().Image().Topic("orders").ID.String()},
		OffsetRange: metadata.OffsetRange{From: 1, To: 2}}
	if _, err := adminapi.AcceptLoss.Call(t.Context(), first.client().SeedBrokers()[0], loss); !errors.Is(err, kerr.InvalidRequest) {
		t.Errorf("the broker responds to a request without a plan with %v", err)
	}

	startWatched(t, second)
	expectMatch(t, "orders-0 from offset 1 to 1 .*: repaired", first.advice(incident.KindRepaired).Detail)
	first.command(0, "cluster status --wait 2m")
	first.expectValues("consume orders --from-beginning --exit", "before hit after")
}

// The lost records have given out an epoch and begun a transaction. They are at the end of the log, or before the record of another id.
func TestLostTransactionStateGivesNoEpochOutTwice(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ lost, after int64 }{"last": {1, 0}, "last two": {2, 0}, "inner": {2, 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const state = "__transaction_state"
			f, ctx := files{t: t}, t.Context()
			n := newWatched(t, "transaction.state.log.num.partitions=1")
			startWatched(t, n)
			n.command(0, "topic create pay -p 1")
			n.transact("pay", "first")
			begin := func(value string) *kgo.Client {
				client := n.client(kgo.TransactionalID("pay"), kgo.DefaultProduceTopic("pay"))
				f.must(client.BeginTransaction())
				f.must(client.ProduceSync(ctx, &kgo.Record{Value: []byte(value)}).FirstErr())
				return client
			}
			dead := begin("open")
			oldID, _, err := dead.ProducerID(ctx)
			f.must(err)
			dead.Close()
			end := n.logOf(state).LogEndOffset()
			for range c.after {
				_, _, err := n.client(kgo.TransactionalID("other")).ProducerID(ctx)
				f.must(err)
			}
			n.stop()
			for i := range c.lost {
				n.flipBit(state, end-1-i)
			}
			n.restart()
			n.advice(incident.KindLost, func() { n.findDamage(state) })
			n.await("the loss to be given up", func() bool {
				n.findDamage(state)
				n.command(0, "topic accept-loss -x "+state)
				return len(n.logOf(state).Damage()) == 0
			})
			next := begin("new")
			f.must(next.EndTransaction(ctx, kgo.TryCommit))
			if id, _, err := next.ProducerID(ctx); err != nil || id == oldID {
				t.Errorf("the new producer has the id %d, and the old one %d: %v", id, oldID, err)
			}
			n.await("the marker", func() bool { return n.logOf("pay").HighWatermark() >= 5 })
			n.expectValues("consume pay --from-beginning --exit --read-committed", "first")
			if stable := n.logOf("pay").LastStableOffset(); stable != 2 {
				t.Errorf("the last stable offset is %d, but the transaction at 2 was never finished", stable)
			}
		})
	}
}
