package cli_test

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/node/balance"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestBalancerFillsAndReplacesBrokers(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "6", "-r", "2")
	o.run(0, "topic", "create", "single", "-p", "3", "-r", "1")
	for range 10 {
		o.run(0, "produce", "orders", "a", "b", "c")
	}
	o.run(0, "cluster", "drain", "3", "--execute", "--wait", "1m")
	balancer := &balance.Balancer{Config: inspect.Broker(brokers[0]).Config, Address: brokers[0].Address(), InCharge: func() bool { return true },
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	now := time.Now()
	replicasOn := func(topic string, id int32) (n int) {
		for _, p := range inspect.Store(brokers[0]).Image().Topic(topic).Partitions {
			if slices.Contains(p.Replicas, id) {
				n++
			}
		}
		return n
	}
	// settle steps until the balancer rests and the broker has so many replicas of both topics.
	settle := func(id int32, orders, single int) {
		t.Helper()
		testkit.Eventually(t, "the balancer to settle", func() error {
			if balancer.Step(t.Context(), now) || replicasOn("orders", id) != orders || replicasOn("single", id) != single {
				return fmt.Errorf("broker %d has %d and %d replicas, want %d and %d", id, replicasOn("orders", id), replicasOn("single", id), orders, single)
			}
			return nil
		}, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
	}
	change := func(args ...string) {
		o.run(0, args...)
		brokertest.AwaitMetadata(t, brokers...)
	}

	change("config", "set", "cluster", "barnabas.balance=auto")
	settle(3, 0, 0) // it is drained
	change("config", "set", "cluster", "barnabas.balance=off")
	change("config", "delete", "cluster", "barnabas.drained.brokers")
	settle(3, 0, 0)
	change("config", "set", "cluster", "barnabas.balance=auto")
	settle(3, 4, 1)

	brokers[2].Stop()
	settle(3, 4, 1)
	now = now.Add(59 * time.Minute)
	settle(3, 4, 1)
	now = now.Add(2 * time.Minute)
	settle(3, 0, 1) // it has the only replica of one partition, which stays its own
	if n := strings.Count(newOperator(t, brokers[:2]).run(0, "consume", "orders", "--from-beginning", "--exit"), "\n"); n != 30 {
		t.Errorf("%d records after the broker was replaced", n)
	}

	brokers[2].Restart()
	settle(3, 4, 1)
}

func TestBalancerReplacesABrokerBesideAStuckReassignment(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 4, "replica.fetch.max.bytes=1000")
	o := newOperator(t, brokers[:3])
	for _, topic := range []string{"stuck", "other"} {
		o.run(0, "topic", "create", topic, "-r", "1", "-p", "1")
		o.run(0, "cluster", "reassign", topic, "--assignment", "1:4", "--execute", "--wait", "1m")
	}
	for range 10 {
		o.run(0, "produce", "stuck", strings.Repeat("x", 2000))
	}
	o.run(0, "config", "set", "cluster", "barnabas.reassignment.bytes.per.second=1", "barnabas.balance=auto")
	brokertest.AwaitMetadata(t, brokers...)
	o.run(0, "cluster", "reassign", "stuck", "--assignment", "1:4:2", "--execute")
	brokers[3].Stop()

	var log strings.Builder
	balancer := &balance.Balancer{Config: inspect.Broker(brokers[0]).Config, Address: brokers[0].Address(), InCharge: func() bool { return true },
		Logger: slog.New(slog.NewTextHandler(&log, nil))}
	now := time.Now()
	stepUntil := func(what string, done func() bool) {
		t.Helper()
		testkit.Eventually(t, what, func() error {
			if done() {
				return nil
			}
			now = now.Add(time.Hour)
			balancer.Step(t.Context(), now)
			return fmt.Errorf("the log so far:\n%s", &log)
		}, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
	}
	replaced := func(topic string) func() bool {
		return func() bool {
			return !slices.Contains(inspect.Store(brokers[0]).Image().Topic(topic).Partitions[0].Replicas, 4)
		}
	}
	stepUntil("the replacement in the other topic", replaced("other"))
	stepUntil("the warning", func() bool {
		return strings.Contains(log.String(), "`barnabas cluster reassign stuck:0 --cancel --execute`")
	})
	o.run(0, "cluster", "reassign", "stuck:0", "--cancel", "--execute")
	o.run(0, "config", "set", "cluster", "barnabas.reassignment.bytes.per.second=0")
	stepUntil("the replacement in the stuck topic", replaced("stuck"))
}

// onLine is a log that calls do for each line with some text.
type onLine struct {
	text string
	do   func()
}

func (w onLine) Write(line []byte) (int, error) {
	if strings.Contains(string(line), w.text) {
		w.do()
	}
	return len(line), nil
}

func TestBalancerKeepsAReassignmentMadeWhileItPlans(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2, "barnabas.balance=auto")
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-r", "1", "-p", "2")
	o.run(0, "cluster", "reassign", "orders", "--assignment", "1,1", "--execute", "--wait", "1m")
	o.run(0, "produce", "orders", "a")

	// The balancer logs in the middle of its planning if it cannot read the load.
	brokers[0].AddRule(brokertest.Rule{API: "ListOffsets", Error: "INVALID_REQUEST"})
	reassigned := false
	log := onLine{"the load of partitions is not known", func() {
		brokers[0].RemoveRules()
		o.run(0, "cluster", "reassign", "orders", "--assignment", "1:2,1:2", "--execute", "--wait", "1m")
		brokertest.AwaitMetadata(t, brokers...)
		reassigned = true
	}}
	testkit.Eventually(t, "the balancer to plan", func() bool {
		balancer := &balance.Balancer{Config: inspect.Broker(brokers[0]).Config, Address: brokers[0].Address(), InCharge: func() bool { return true },
			Logger: slog.New(slog.NewTextHandler(log, nil))}
		balancer.Step(t.Context(), time.Now())
		return reassigned
	}, testkit.Within(2*time.Minute), testkit.Every(20*time.Millisecond))
	brokertest.AwaitMetadata(t, brokers...)
	for i, p := range inspect.Store(brokers[0]).Image().Topic("orders").Partitions {
		if !slices.Equal(p.Replicas, []int32{1, 2}) || len(p.Removing) > 0 {
			t.Errorf("partition %d: %+v", i, p)
		}
	}
}

func TestLoadIsWhatWasWrittenInTheLastHour(t *testing.T) {
	brokers := brokertest.StartCluster(t, 2)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-r", "1", "-p", "2")
	o.run(0, "cluster", "reassign", "orders", "--assignment", "1,2", "--execute", "--wait", "1m")
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()), kgo.DefaultProduceTopic("orders"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	write := func(partition int32, age time.Duration, records int) {
		for range records {
			if err := client.ProduceSync(t.Context(), &kgo.Record{Partition: partition, Value: []byte("a"), Timestamp: time.Now().Add(-age)}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	write(0, 2*time.Hour, 10)
	if out := o.run(0, "cluster", "balance"); strings.Contains(out, "load") {
		t.Errorf("with old records alone:\n%s", out)
	}
	write(0, 0, 1)
	write(1, 0, 3)
	o.expect("largest share on one preferred leader: 75 % now", o.run(0, "cluster", "balance"))
}

func TestRateLimitsReassignments(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 2, "replica.fetch.max.bytes=1000")
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-r", "1", "-p", "1")
	o.run(0, "cluster", "reassign", "orders", "--brokers", "1", "--execute", "--wait", "1m")
	for range 10 {
		o.run(0, "produce", "orders", strings.Repeat("x", 2000))
	}
	o.expect("--rate requires --execute", o.run(2, "cluster", "balance", "--rate", "1MB"))
	o.expect("each broker copies at most 1 B per second", o.run(0, "cluster", "reassign", "orders", "--brokers", "1", "--execute", "--rate", "1"))
	brokertest.AwaitMetadata(t, brokers...)
	o.expect("still being copied", o.run(4, "cluster", "reassign", "orders", "--brokers", "2", "--execute", "--wait", "1s"))
	o.expect("done", o.run(0, "cluster", "reassign", "orders", "--brokers", "2", "--execute", "--wait", "2m", "--rate", "0"))
}

func TestBalancerReplacesABrokerWhileAnotherIsCordoned(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 4)
	o := newOperator(t, brokers[:3])
	o.run(0, "topic", "create", "orders", "-p", "4", "-r", "2")
	o.run(0, "config", "set", "broker", "1", "cordoned.log.dirs=*")
	o.run(0, "config", "set", "cluster", "barnabas.balance=auto")
	brokertest.AwaitMetadata(t, brokers...)
	brokers[3].Stop()
	balancer := &balance.Balancer{Config: inspect.Broker(brokers[0]).Config, Address: brokers[0].Address(), InCharge: func() bool { return true },
		Logger: slog.New(slog.NewTextHandler(t.Output(), nil))}
	hasReplicas := func() bool {
		for _, p := range inspect.Store(brokers[0]).Image().Topic("orders").Partitions {
			if p.HasReplica(4) {
				return true
			}
		}
		return false
	}
	now := time.Now()
	testkit.Eventually(t, "the replicas to leave the lost broker", func() bool {
		if !hasReplicas() {
			return true
		}
		balancer.Step(t.Context(), now)
		now = now.Add(2 * time.Hour)
		return false
	}, testkit.Every(20*time.Millisecond))
}

// The command plans a second time after it has marked the broker as drained.
func TestDrainMovesNothingToCordonedBroker(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "6", "-r", "1")
	o.run(0, "config", "set", "broker", "1", "cordoned.log.dirs=*")
	brokertest.AwaitMetadata(t, brokers...)
	o.expect("cordoned", o.run(1, "cluster", "reassign", "orders", "--assignment", "1,1,1,1,1,1"))
	o.run(0, "cluster", "drain", "3", "--execute", "--wait", "1m")
}
