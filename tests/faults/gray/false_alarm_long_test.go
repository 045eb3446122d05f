//go:build long

package gray

import (
	"errors"
	"flag"
	"fmt"
	"os/exec"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

var durationFlag = flag.Duration("d", 30*time.Minute, "how long each case of TestNoFalseAlarm lasts")

// TestNoFalseAlarm puts a cluster without a sick node under strain. The cases run one at a time, because one takes all CPUs.
func TestNoFalseAlarm(t *testing.T) {
	runCases(t, 1, []testCase{
		{name: "busy-processes", run: withoutAlarm(runBusyProcesses)},
		{name: "bulk-producers", options: cluster.Options{Config: map[string]string{"log.retention.check.interval.ms": "1000"}},
			run: withoutAlarm(func(s *scene) { runBulkProducers(s, *durationFlag) })},
		{name: "all-disks-slow", run: withoutAlarm(slowAllDisks)},
		{name: "one-broker-far", options: cluster.Options{RoundTrip: 80 * time.Millisecond, FarNode: 3},
			run: withoutAlarm(func(*scene) { time.Sleep(*durationFlag) })},
		{name: "refill", run: withoutAlarm(refillRepeatedly)},
	})
}

// TestSlowSyncsDemoteNoBroker gives nodes the sync times of ordinary volumes. Each write waits for them, but they are no fault.
func TestSlowSyncsDemoteNoBroker(t *testing.T) {
	const duration = 4 * session // twice the time after which a slow broker is demoted
	wait := func(*scene) { time.Sleep(duration) }
	newCase := func(name string, delay time.Duration, slowNodes []int32, strain func(*scene)) testCase {
		configure := func(n *cluster.Node, options *peers.BrokerOptions) error {
			if !slices.Contains(slowNodes, n.ID) {
				return nil
			}
			wrap, err := peers.CacheFor(t).SlowSyncs(delay)
			options.Wrap = append(options.Wrap, wrap...)
			return err
		}
		options := cluster.Options{Configure: configure, Config: map[string]string{"log.retention.check.interval.ms": "1000"}}
		return testCase{name: name, options: options, run: withoutAlarm(func(s *scene) {
			began := time.Now()
			strain(s)
			if p99 := s.writer.P99(began); p99 < delay {
				s.Errorf("the p99 of the writes is %v, so they have not waited for the syncs", p99)
			}
		})}
	}
	runCases(t, 1, []testCase{
		newCase("one-node-2ms", 2*time.Millisecond, []int32{1}, wait),
		newCase("one-node-50ms", 50*time.Millisecond, []int32{1}, wait),
		newCase("all-nodes-50ms", 50*time.Millisecond, []int32{1, 2, 3}, wait),
		newCase("one-node-50ms-bulk", 50*time.Millisecond, []int32{1}, func(s *scene) { runBulkProducers(s, duration) }),
	})
}

func withoutAlarm(strain func(*scene)) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		began := time.Now()
		strain(s)
		_, err := s.writer.WaitForWrites(began)
		s.must(err)
		s.Logf("the p99 of the writes was %v", s.writer.P99(began))
		s.must(s.writer.Verify())
		s.expectNoAlarm()
	}
}

func runBusyProcesses(s *scene) {
	for range 50 {
		busy := exec.Command("sh", "-c", "while :; do :; done")
		s.must(busy.Start())
		defer busy.Wait()
		defer busy.Process.Kill()
	}
	time.Sleep(*durationFlag)
}

// runBulkProducers saturates each broker with requests of 16 KB. Half of its connections write with acks=1 to a partition without
// followers, so they never wait. The others write with acks=all to a partition that all brokers have.
func runBulkProducers(s *scene, duration time.Duration) {
	var loads []replay.Load
	for _, n := range s.c.Nodes() {
		for acks, replicas := range map[int16][]*cluster.Node{1: {n}, -1: append([]*cluster.Node{n}, s.brokersBut(n)...)} {
			topic := fmt.Sprintf("bulk-%d-%d", n.ID, len(replicas))
			s.must(n.CreateTopic(topic, replicas))
			s.must(keepLittle(n, topic))
			loads = append(loads, replay.Load{Addr: n.Addr, Topic: topic, Acks: acks, Partitions: 1, Connections: 8, InFlight: 5,
				Records: 16, RecordSize: 1024, Duration: duration})
		}
	}
	errs := make([]error, len(loads))
	var running sync.WaitGroup
	for i, load := range loads {
		running.Go(func() {
			stats, err := replay.Produce(s.Context(), load)
			errs[i] = err
			s.Logf("%s took %.0f MB a second", load.Topic, stats.BytesPerSecond()/1e6)
		})
	}
	running.Wait()
	s.must(errors.Join(errs...))
}

// keepLittle shortens the retention of a topic, so that it does not fill the disks.
func keepLittle(n *cluster.Node, topic string) error {
	c, err := replay.Dial(n.Addr, cluster.WaitTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	for key, value := range map[string]int{"segment.bytes": 64 << 20, "retention.bytes": 128 << 20, "file.delete.delay.ms": 0} {
		if err := c.SetTopic(topic, key, strconv.Itoa(value), cluster.WaitTimeout); err != nil {
			return err
		}
	}
	return nil
}

func slowAllDisks(s *scene) {
	var stops []func() error
	for _, n := range s.c.Nodes() {
		stops = append(stops, s.c.SlowDisk(n.Disks[0]))
	}
	time.Sleep(*durationFlag)
	for _, stop := range stops {
		s.must(stop())
	}
}

// refillRepeatedly stops one broker after the other, empties its disk, and waits until it has copied 500 MB from the others.
func refillRepeatedly(s *scene) {
	const topic = "filled"
	brokers, value := s.c.Nodes(), make([]byte, 1_000_000)
	s.must(brokers[0].CreateTopic(topic, brokers))
	s.waitUntilInSync(topic)
	for range 500 {
		_, err := writer.Produce(s.Context(), brokers[0], topic, 0, value)
		s.must(err)
	}
	refills := 0
	for end := time.Now().Add(*durationFlag); time.Now().Before(end); refills++ {
		n := brokers[refills%len(brokers)]
		s.must(n.Stop(cluster.WaitTimeout))
		s.must(n.EmptyDisks())
		s.must(n.Start())
		s.waitUntilInSync(topic)
		s.must(s.writer.WaitForPreferredLeaders())
	}
	s.Logf("%d refills", refills)
}
