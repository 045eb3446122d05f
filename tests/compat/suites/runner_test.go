//go:build peers

package suites

import (
	"flag"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	brokerFlag = flag.String("broker", "barnabas", "the broker to start: barnabas, apache-3.9.2, apache-4.3.1, "+
		"apache-3.9.2-zk; or one for each broker of a cluster under a controller of Apache Kafka, separated by commas")
	closedFlag   = flag.Bool("closed-zookeeper", false, "in the suite apache-kafka, our brokers are closed clusters on three ZooKeeper servers")
	listedFlag   = flag.Bool("listed", false, "also run the cases that are listed as unable to pass")
	nodesFlag    = flag.Int("nodes", 1, "brokers of the cluster that each suite runs against")
	protocolFlag = flag.String("protocol", "classic", "group protocol of librdkafka's consumers: classic or consumer")
)

// runner runs suites one after the other, each against a broker of its own.
type runner struct {
	cache      *peers.Cache
	kind       peers.Kind        // of the first broker
	kinds      []peers.Kind      // one for all brokers, or with a controller one for each
	controller peers.Kind        // of a node that is no broker; "" if the brokers are controllers too
	wanted     *regexp.Regexp    // the cases to run
	config     map[string]string // added to the broker settings of each suite
	baseline   bool              // the results are only for comparison, so a failed case counts as skipped
	nodes      int               // of the cluster
	protocol   string
}

// job is one run of one suite.
type job struct {
	*runner
	t        *testing.T
	suite    *suite
	dir      string // for logs
	brokers  []*peers.Broker
	lanes    []string // addresses of the brokers that tests run against side by side
	addr     string   // of the first broker
	saslPort int      // of the first broker, if the suite wants one
	program  program
	list     map[string]string // tests that cannot pass: the reason of each
	skip     map[string]bool   // tests not to run
	ensemble string            // the addresses of ZooKeeper, with -closed-zookeeper
}

// newRunner returns a runner for brokers, which has the syntax of the flag -broker.
func newRunner(t *testing.T, brokers string) *runner {
	kinds, controller, err := parseBrokers(brokers)
	if err != nil {
		t.Fatal(err)
	}
	cache := peers.CacheFor(t)
	r := &runner{cache: cache, kind: kinds[0], kinds: kinds, controller: controller,
		wanted: wantedCases(t), nodes: *nodesFlag, protocol: *protocolFlag}
	if controller != "" {
		r.nodes = len(kinds)
	}
	return r
}

// wantedCases returns the last part of -run TEST/SUITE/CASE. The cases become subtests only after their suite has run,
// so the suite must apply this filter itself.
func wantedCases(t *testing.T) *regexp.Regexp {
	_, rest, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	_, cases, _ := strings.Cut(rest, "/")
	if strings.Contains(cases, "/") {
		t.Fatal("-run must have the form TEST/SUITE/CASE")
	}
	wanted, err := regexp.Compile(cases)
	if err != nil {
		t.Fatal(err)
	}
	return wanted
}

// test runs the named suites as subtests, or all suites if none is named.
func (r *runner) test(t *testing.T, names ...string) {
	for _, s := range allSuites() {
		if len(names) == 0 || slices.Contains(names, s.name) {
			t.Run(s.name, func(t *testing.T) { r.testSuite(t, s) })
		}
	}
}

func (r *runner) testSuite(t *testing.T, s *suite) {
	if s.noBroker && r.controller != "" {
		t.Skip("the suite starts its own brokers, and cannot start a separate controller")
	}
	maps.Copy(s.config, r.config)
	j := r.newJob(t, s)
	if netns.IsInside() {
		j.runForParent()
		return
	}
	t.Logf("version %s; pass/fail/skip on Apache Kafka 3.9.2: %s, on 4.3.1: %s", s.version, s.apache39, s.apache43)
	j.dir = workdir.New(t)
	o := &outcome{list: j.list}
	if s.port != 0 || s.dialsOut {
		o.results = j.runInNamespace()
	} else {
		o.results = j.run()
	}
	o.complete(j.skip, r.wanted)
	for _, c := range o.results {
		t.Run(c.Name, func(t *testing.T) { j.report(t, c) })
	}
	if !slices.ContainsFunc(o.results, func(c result) bool { return c.Status == passed }) {
		t.Error("no case passed")
	}
}

// newJob installs the brokers and the suite, and reads the suite's list.
func (r *runner) newJob(t *testing.T, s *suite) *job {
	program, err := r.cache.Barnabas()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("BARNABAS_PROGRAM", program) // built once
	for _, kind := range r.kinds {
		switch {
		case !kind.IsApache():
			continue
		case len(r.kinds) > 1:
			err = r.cache.ForLongRun(kind, new(peers.BrokerOptions))
		default:
			_, err = r.cache.Jars(kind.Version())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	j := &job{runner: r, t: t, suite: s, skip: map[string]bool{}}
	j.program, err = s.install(r.cache)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Contains(r.kinds, peers.Barnabas) {
		return j // the list does not apply to Apache Kafka
	}
	j.list, err = readList(s.name + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	if r.nodes >= 3 {
		maps.DeleteFunc(j.list, func(_, reason string) bool { return reason == needsCluster })
	}
	for name := range j.list {
		if !*listedFlag && !strings.Contains(name, "/") {
			j.skip[name] = true
		}
	}
	return j
}

// run starts the brokers and runs the suite. The brokers stop at the end of the job's subtest.
func (j *job) run() []result {
	t := j.t
	var err error
	switch {
	case j.suite.noBroker:
	case j.nodes > 1:
		err = j.startCluster()
	default:
		err = j.startLanes()
	}
	if err != nil {
		t.Fatal(err)
	}
	if !j.suite.noBroker {
		j.addr, j.saslPort = j.brokers[0].Addr, j.brokers[0].Options.SASLPort
	}
	results, err := j.suite.run(j)
	if err != nil {
		t.Fatal(err)
	}
	for _, b := range j.brokers {
		select {
		case <-b.Done():
			t.Errorf("the broker exited while the suite ran; see %s", b.LogPath)
		default:
		}
	}
	return results
}

// report makes the result of a case the result of its subtest.
func (j *job) report(t *testing.T, c result) {
	switch {
	case c.Status == listed:
		t.Skip("listed:", c.Reason)
	case c.Status == skipped:
		t.Skip("skipped by the suite:", c.Reason)
	case c.Status != passed && j.baseline:
		t.Skip("fails on Apache Kafka:", c.Reason)
	case c.Status != passed:
		t.Fatalf("failed after %v: %s", c.Duration, c.Reason)
	}
	t.Log("took", c.Duration)
	if c.Reason != "" {
		t.Log("passed", c.Reason)
	}
	if _, ok := j.list[c.Name]; ok {
		t.Logf("passed although it is listed: its line in %s.txt can go", j.suite.name)
	}
}
