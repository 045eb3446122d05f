//go:build long

package gray

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const totalsTopic = "totals"

// TestStreamsRestoresWholeState lets a new instance of Kafka Streams ask a replaced leader for the end of its changelog. With an
// old end, it would restore a part of its state, continue at the current input offset, and commit the counts 19, 20, 11, 12.
func TestStreamsRestoresWholeState(t *testing.T) {
	classPath, err := peers.CacheFor(t).JavaStreams("4.4.0", "tests/faults/gray/testdata/RestoredCount.java")
	if err != nil {
		t.Fatal(err)
	}
	runCases(t, 1, []testCase{
		{name: "without-controllers", options: cluster.Options{Config: replicatedState}, run: func(s *scene) { restoreAtReplacedLeader(s, classPath) }},
	})
}

func restoreAtReplacedLeader(s *scene, classPath string) {
	old := s.otherBroker()
	others := s.brokersBut(old)
	healthy := others[0]
	application := s.groupAt(healthy)
	s.must(healthy.CreateTopic(payments.Topic, others))
	s.must(healthy.CreateTopic(totalsTopic, others))
	s.must(healthy.CreateTopic(application+"-totals-changelog", append([]*cluster.Node{old}, others...)))
	restart := s.startCounter(classPath, application, healthy)
	results, err := kgo.NewClient(s.c.ClientOptions("results", kgo.ConsumeTopics(totalsTopic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	s.must(err)
	defer results.Close()

	// countRound gives a new instance some records, and checks the counts that it commits within a time.
	var counted int64
	countRound := func(adminServer *cluster.Node, timeout time.Duration) error {
		restart(adminServer)
		written := s.appendRound(others, payments)
		ctx, cancel := context.WithTimeout(s.Context(), timeout)
		defer cancel()
		for counted < written {
			if ctx.Err() != nil {
				return fmt.Errorf("%d of %d records are counted after %v", counted, written, timeout)
			}
			for _, r := range results.PollFetches(ctx).Records() {
				counted++
				if string(r.Value) != fmt.Sprint(counted) {
					s.Fatalf("the committed count of %d records is %s", counted, r.Value)
				}
			}
		}
		return nil
	}
	s.must(countRound(healthy, cluster.WaitTimeout))
	s.must(old.DropControllers())
	s.must(s.c.WaitUntilFenced(old))
	s.must(countRound(healthy, cluster.WaitTimeout))
	for range 8 { // the admin client may ask another broker for the leader
		if err := countRound(old, 3*session); err != nil {
			s.Logf("the instance waits, which is allowed: %v", err)
			break
		}
	}
	s.must(old.ClearFirewall())
	s.must(s.c.WaitForReplicas())
	s.must(countRound(healthy, cluster.WaitTimeout))
}

// startCounter starts the JVM of RestoredCount.java, and returns the function that replaces its instance.
func (s *scene) startCounter(classPath, application string, server *cluster.Node) (restart func(adminServer *cluster.Node)) {
	logFile, err := os.Create(filepath.Join(s.c.Dir, "streams.log"))
	s.must(err)
	defer logFile.Close()
	cmd := exec.CommandContext(s.Context(), "java", "-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classPath,
		"RestoredCount", application, server.Addr, s.c.Dir, payments.Topic, totalsTopic)
	cmd.Stderr = logFile
	input, err := cmd.StdinPipe()
	s.must(err)
	output, err := cmd.StdoutPipe()
	s.must(err)
	s.must(cmd.Start())
	s.Cleanup(func() { cmd.Wait() })
	lines := bufio.NewScanner(output)
	return func(adminServer *cluster.Node) {
		fmt.Fprintln(input, adminServer.Addr)
		for lines.Scan() {
			if lines.Text() == "started" {
				return
			}
		}
		s.Fatalf("Kafka Streams has exited; see %s", logFile.Name())
	}
}
