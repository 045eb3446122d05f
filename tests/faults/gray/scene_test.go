//go:build peers

package gray

import (
	"cmp"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/internal/testkit/tools"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

const (
	session   = 9 * time.Second // the default of broker.session.timeout.ms
	allowance = 3 * time.Second // is added to each goal, for a busy machine
)

var cellsFlag = flag.Int("cells", 4, "how many cases run at once")

// testCase is a cluster, and what happens to it. By default the cluster has three nodes that are brokers and controllers.
type testCase struct {
	name    string
	options cluster.Options
	run     func(*scene)
}

// scene is a test case that runs. Its methods end the test at the first error.
type scene struct {
	*testing.T
	c      *cluster.Cluster
	writer *writer.Writer // nil before startWriter
}

// runCases runs the cases as subtests, atOnce at a time. It does without t.Parallel, whose limit is the number of CPUs.
func runCases(t *testing.T, atOnce int, cases []testCase) {
	if os.Geteuid() != 0 {
		t.Skip("networks and file systems for the nodes need root")
	}
	tools.Need(t, "ip", "nft")
	program, err := peers.CacheFor(t).Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("BARNABAS_PROGRAM", program) // so that no case builds it again
	slots := make(chan struct{}, atOnce)
	var running sync.WaitGroup
	for _, tc := range cases {
		slots <- struct{}{}
		running.Go(func() {
			t.Run(tc.name, tc.test)
			<-slots
		})
	}
	running.Wait()
}

func (tc testCase) test(t *testing.T) {
	options := tc.options
	options.Machines, options.Brokers = true, cmp.Or(options.Brokers, 3)
	if cluster.RanInNamespaces(t, options) {
		return
	}
	cluster.WaitTimeout = 90 * time.Second // this process runs no other case
	options.Dir = workdir.New(t)
	options.Config = map[string]string{"min.insync.replicas": fmt.Sprint(min(2, options.Brokers)), "leader.imbalance.check.interval.seconds": "2"}
	maps.Copy(options.Config, tc.options.Config)
	s := &scene{T: t, c: cluster.NewForTest(t, options)}
	started := make(chan error, 1)
	go func() { started <- s.c.StartAll() }()
	select {
	case err := <-started:
		s.must(err)
	case <-time.After(cluster.WaitTimeout): // StartAll alone would wait for ten minutes
		t.Fatal("the nodes have not formed a cluster")
	}
	s.must(s.c.Connect())
	tc.run(s)
}

func (s *scene) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) activeController() *cluster.Node {
	n, err := s.c.Controller()
	s.must(err)
	return n
}

// brokersBut returns the brokers without the given nodes.
func (s *scene) brokersBut(nodes ...*cluster.Node) []*cluster.Node {
	return slices.DeleteFunc(slices.Clone(s.c.Nodes()), func(n *cluster.Node) bool { return slices.Contains(nodes, n) })
}

// otherBroker returns a broker that is not the active controller.
func (s *scene) otherBroker() *cluster.Node { return s.brokersBut(s.activeController())[0] }

// startWriter starts writes to three partitions, which the last three brokers lead.
func (s *scene) startWriter() {
	var err error
	s.writer, err = writer.Start(s.c, s.c.Nodes()[s.c.Brokers-3:]...)
	s.must(err)
}

// inject starts a fault, and returns the time and the function that ends it.
func (s *scene) inject(f fault, n *cluster.Node) (began time.Time, repair func() error) {
	s.Helper()
	repair, err := f.start(s.c, n)
	s.must(err)
	began = time.Now()
	s.Logf("%s: %s on node %d", began.Format(time.StampMilli), f.name, n.ID)
	return began, repair
}

// expectWithin logs a measured time, and fails the test if it misses the goal.
func (s *scene) expectWithin(goal time.Duration, what string, took time.Duration) {
	s.Helper()
	s.Logf("%s after %v", what, took.Round(100*time.Millisecond))
	if took > goal+allowance {
		s.Errorf("%s after %v, and the goal is %v", what, took, goal)
	}
}

// expectWrites checks that all partitions take writes within a time after a fault began. It watches for all of that time,
// because a fault may stop the writes only later.
func (s *scene) expectWrites(began time.Time, goal time.Duration) {
	s.Helper()
	time.Sleep(time.Until(began.Add(goal + allowance)))
	took, err := s.writer.WaitForWrites(began)
	s.must(err)
	s.expectWithin(goal, "all partitions took writes", took)
}

// command runs the program against one broker, and returns its standard output.
func (s *scene) command(at *cluster.Node, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(s.Context(), 30*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, s.c.Program, args...)
	cmd.Env = append(os.Environ(), "BARNABAS_BOOTSTRAP="+at.Addr)
	return cmd.Output()
}

// problems returns those that `barnabas cluster status` shows at a broker.
func (s *scene) problems(at *cluster.Node) ([]string, error) {
	out, exitErr := s.command(at, "cluster", "status", "-o", "json") // it also fails if there are problems
	var status struct{ Problems []string }
	if err := json.Unmarshal(out, &status); err != nil {
		return nil, fmt.Errorf("cluster status printed %q: %w", out, cmp.Or(exitErr, err))
	}
	return status.Problems, nil
}

// blamedNode matches a problem that is about one node.
var blamedNode = regexp.MustCompile(`^(?:Broker|Controller|Voter|Writes wait for broker) (\d+)\b`)

// expectIncident waits until the status at a healthy broker blames the sick node with these words, and blames no other node.
func (s *scene) expectIncident(sick *cluster.Node, words string) {
	s.Helper()
	err := testkit.Poll(s.Context(), fmt.Sprintf("an incident of node %d with %q", sick.ID, words), func() error {
		problems, err := s.problems(s.brokersBut(sick)[0])
		if err != nil {
			return err
		}
		found := ""
		for _, problem := range problems {
			match := blamedNode.FindStringSubmatch(problem)
			if match != nil && match[1] != fmt.Sprint(sick.ID) {
				return fmt.Errorf("a healthy node is blamed: %q", problems)
			}
			if match != nil && strings.Contains(problem, words) {
				found = problem
			}
		}
		if found == "" {
			return fmt.Errorf("the problems are %q", problems)
		}
		s.Logf("incident: %s", found)
		return nil
	}, testkit.Within(4*session), testkit.Every(time.Second))
	if err != nil {
		s.Error(err)
	}
}

// expectRecovery ends a fault. The cluster must then become whole by itself, with all acknowledged records.
func (s *scene) expectRecovery(repair func() error) {
	s.Helper()
	s.must(repair())
	repaired := time.Now()
	s.must(s.writer.WaitForPreferredLeaders())
	testkit.Eventually(s, "a healthy status", func() error {
		problems, err := s.problems(s.c.Nodes()[0])
		if len(problems) > 0 {
			return fmt.Errorf("the problems are %q", problems)
		}
		return err
	}, testkit.Every(time.Second))
	s.Logf("the cluster was whole %v after the repair", time.Since(repaired).Round(100*time.Millisecond))
	_, err := s.writer.WaitForWrites(repaired)
	s.must(err)
	s.must(s.writer.Verify())
}

// expectNoAlarm fails the test if a node has logged a demotion, or a fencing other than that of a clean stop.
func (s *scene) expectNoAlarm() {
	s.Helper()
	for _, n := range slices.Concat(s.c.Nodes(), s.c.ControllerNodes()) {
		logged, err := os.ReadFile(n.LogPath)
		s.must(err)
		for line := range strings.Lines(string(logged)) {
			isFencing := strings.Contains(line, "Fencing broker") && !strings.Contains(line, "because it shuts down")
			if isFencing || strings.Contains(line, "demoting a broker") || strings.Contains(line, "Writes wait for broker") {
				s.Errorf("node %d has logged: %s", n.ID, line)
			}
		}
	}
}
