//go:build long

package gray

import (
	"flag"
	"os/exec"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

var durationFlag = flag.Duration("d", 30*time.Minute, "how long each case of TestNoFalseAlarm lasts")

// TestNoFalseAlarm puts a cluster without a sick node under strain. The cases run one at a time, because one takes all CPUs.
func TestNoFalseAlarm(t *testing.T) {
	runCases(t, 1, []testCase{
		{name: "busy-processes", run: withoutAlarm(runBusyProcesses)},
		{name: "all-disks-slow", run: withoutAlarm(slowAllDisks)},
		{name: "one-broker-far", options: cluster.Options{RoundTrip: 80 * time.Millisecond, FarNode: 3},
			run: withoutAlarm(func(*scene) { time.Sleep(*durationFlag) })},
		{name: "refill", run: withoutAlarm(refillRepeatedly)},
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
