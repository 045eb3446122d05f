// Command suites runs the test suites of other Kafka clients, and the integration tests of
// Apache Kafka, as their authors wrote them, against a broker. It prints one table, the reason of every test that did not
// pass, and exits with 1 if a test failed that is not on the list of its suite.
//
//	go run ./tests/compat/suites                         all suites against Barnabas
//	go run ./tests/compat/suites -suites kgo,kafka-go    some of them
//	go run ./tests/compat/suites -suites kgo -short      the sample of CI
//	go run ./tests/compat/suites -run TestConn           only tests whose name matches
//	go run ./tests/compat/suites -listed                 the listed tests too
//	go run ./tests/compat/suites -nodes 3                against a cluster, with the tests that need three replicas
//	go run ./tests/compat/suites -protocol consumer      librdkafka's consumers with KIP-848
//	go run ./tests/compat/suites -broker apache-3.9.2    against Apache Kafka, to prove the suites
//	go run ./tests/compat/suites -suites kgo -broker barnabas,apache-4.4.0,apache-4.4.0    these three brokers under a controller of Apache Kafka
//	go run ./tests/compat/suites -suites apache-kafka -run AclCommandTest    one class of Apache Kafka's
//
// The lists beside this file, <suite>.txt, name the tests that cannot pass yet, each with
// the reason. Such a test is not run, unless -listed says so; then a listed test that
// passes is pointed out, so that its line can go. What failed of librdkafka's and Apache
// Kafka's tests, some of which measure time, runs a second time alone; the table says so.
//
// kafka-go's insists on port 9092. So with it everything runs in a network of its own,
// where all ports are free: a network namespace of the kernel, in a user namespace if we
// are not root. The suites come from package registries into BARNABAS_CACHE (see internal/testkit/peers).
package main

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/netns"
)

func main() {
	os.Exit(run())
}

func run() int {
	var (
		kind = flag.String("broker", "barnabas", "the broker to start: barnabas, apache-3.9.2, apache-4.3.1, "+
			"apache-3.9.2-zk; or one for each broker of a cluster under a controller of Apache Kafka, with commas between")
		names  = flag.String("suites", "", "suites to run, parted by commas; all by default: kgo, kafka-go, kafka-python, librdkafka, apache-kafka")
		match  = flag.String("run", "", "only tests whose name matches this regular expression")
		listed = flag.Bool("listed", false, "also run the tests that are listed as not able to pass")
		short  = flag.Bool("short", false, "fewer records where a suite lets one choose")
		nodes  = flag.Int("nodes", 1, "brokers of the cluster that each suite runs against")
		proto  = flag.String("protocol", "classic", "group protocol of librdkafka's consumers: classic or consumer")
		keep   = flag.Bool("keep", false, "keep the directory with all logs also if nothing failed")
	)
	flag.Parse()
	if flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "no arguments besides flags; see -help")
		return 2
	}
	wanted, err := regexp.Compile(*match)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	kinds, controller, err := parseBrokers(*kind)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	if controller != "" {
		*nodes = len(kinds)
	}
	cache, err := peers.OpenCache(os.Stderr)
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	var selected []*suite
	for _, s := range allSuites() {
		if s.noBroker && controller != "" {
			continue // it cannot start such a cluster
		}
		if *names == "" || slices.Contains(strings.Split(*names, ","), s.name) {
			selected = append(selected, s)
		}
	}
	if len(selected) == 0 {
		fmt.Fprintf(os.Stderr, "no suite among %q runs against %s\n", *names, *kind)
		return 2
	}
	if netns.IsInside() {
		err = netns.BringUpLoopback()
	} else {
		// Here the registries can be reached, inside they cannot.
		err = install(cache, kinds, selected)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	if !netns.IsInside() && slices.ContainsFunc(selected, func(s *suite) bool { return s.port != 0 }) {
		return netns.RunInside(os.Args[1:]...)
	}
	dir, err := os.MkdirTemp("", "barnabas-suites-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 2
	}
	r := &runner{cache: cache, kind: kinds[0], kinds: kinds, controller: controller, dir: dir,
		wanted: wanted, withListed: *listed, short: *short, nodes: *nodes, protocol: *proto}
	fmt.Fprintf(os.Stderr, "%s, logs in %s\n", *kind, dir)
	var outcomes []*outcome
	for _, s := range selected {
		o, err := r.run(s)
		if err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", s.name, err)
			return 2
		}
		outcomes = append(outcomes, o)
	}
	if ok := printOutcomes(os.Stdout, outcomes); !ok {
		fmt.Println("logs in", dir)
		return 1
	}
	if !*keep {
		os.RemoveAll(dir)
	}
	return 0
}

// install fetches and builds all that the suites need.
func install(cache *peers.Cache, kinds []peers.Kind, suites []*suite) error {
	for _, kind := range kinds {
		var err error
		switch {
		case !kind.IsApache():
			_, err = cache.Barnabas()
		case len(kinds) > 1:
			err = cache.ForLongRun(kind, new(peers.BrokerOptions))
		default:
			_, err = cache.Jars(kind.Version())
		}
		if err != nil {
			return err
		}
	}
	for _, s := range suites {
		if _, err := s.install(cache); err != nil {
			return err
		}
	}
	return nil
}

// runner runs suites one after the other, each against a broker of its own.
type runner struct {
	cache      *peers.Cache
	kind       peers.Kind   // of the first broker
	kinds      []peers.Kind // one for all brokers, or with a controller one for each
	controller peers.Kind   // of a node that is no broker; "" if the brokers are controllers too
	dir        string
	wanted     *regexp.Regexp
	withListed bool
	short      bool
	nodes      int // of the cluster
	protocol   string
}

// job is one run of one suite.
type job struct {
	*runner
	suite    *suite
	dir      string // for logs
	brokers  []*peers.Broker
	releases []func() // of the ports that are held
	lanes    []string // addresses of the brokers that tests run against side by side
	addr     string   // of the first broker
	saslPort int      // of the first broker, if the suite wants one
	program  program
	list     map[string]string // tests that cannot pass: the reason of each
	skip     map[string]bool   // tests not to run
}

func (r *runner) run(s *suite) (*outcome, error) {
	list := map[string]string{} // against Apache Kafka nothing is excused
	var err error
	if slices.Contains(r.kinds, peers.Barnabas) {
		if list, err = readList(filepath.Join(r.cache.Root, "tests/compat/suites", s.name+".txt")); err != nil {
			return nil, err
		}
		if r.nodes >= 3 {
			maps.DeleteFunc(list, func(_, reason string) bool { return reason == needsCluster })
		}
	}
	p, err := s.install(r.cache)
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(r.dir, s.name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	j := &job{runner: r, suite: s, dir: dir, program: p, list: list, skip: map[string]bool{}}
	defer func() {
		for _, b := range j.brokers {
			b.Close()
		}
		for _, release := range j.releases {
			release()
		}
	}()
	switch {
	case s.noBroker:
	case r.controller != "":
		err = j.startUnderController()
	case r.nodes > 1:
		err = j.startCluster()
	default:
		err = j.startLanes()
	}
	if err != nil {
		return nil, err
	}
	if !s.noBroker {
		j.addr, j.saslPort = j.brokers[0].Addr, j.brokers[0].Options.SASLPort
	}
	o := &outcome{suite: s, list: list}
	if !r.withListed {
		for name := range list {
			if !strings.Contains(name, "/") {
				j.skip[name] = true
			}
		}
	}
	o.results, err = s.run(j)
	if err != nil {
		return nil, err
	}
	o.complete(j.skip, r.wanted)
	for _, b := range j.brokers {
		select {
		case <-b.Done():
			return nil, fmt.Errorf("the broker exited while the suite ran; see %s", b.LogPath)
		default:
		}
	}
	return o, nil
}
