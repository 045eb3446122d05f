//go:build peers

package conformance

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol/schema"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

var (
	peersFlag       = flag.String("apache", "", "the brokers to compare with, such as apache-3.9.2,apache-4.4.0; each test has a default")
	workersFlag     = flag.Int("workers", 6, "scripts that run at the same time")
	seedFlag        = flag.Uint64("seed", 1, "seed of the generated requests")
	generateFlag    = flag.Int("generate", -1, "generated exchanges for each API and version; -1 is the test's default")
	shrinkFlag      = flag.Int("shrink", 10, "how many kinds of differences in generated requests to minimize")
	goldenFlag      = flag.String("golden", "testdata/golden", "directory for the minimized scripts")
	eachFlag        = flag.Bool("each", false, "log all differences of a script, not only the first ones")
	slowestFlag     = flag.Int("slowest", 0, "log the times of so many of the slowest scripts")
	transcriptsFlag = flag.Bool("transcripts", false, "log all responses")
	runningFlag     = flag.String("running", "", "KIND=HOST:PORT of brokers that already run with the same settings, separated by spaces")
)

// options describe the brokers and scripts of one test.
type options struct {
	peers   []peers.Kind
	byHand  []script
	running map[peers.Kind]string // addresses of brokers that already run
	docs    string                // the page to write, if any
	secured bool                  // the brokers have an authorizer and users
	tiered  bool                  // the brokers have a directory as their object store
	sample  bool                  // play the hand-written scripts only in the oldest and the newest version of their API
	nodes   int                   // 3 compares clusters: the scripts talk to the first broker, which leads all partitions
	kraft   bool                  // each broker has a separate controller of the first peer's version
	closed  bool                  // with 3 nodes: ours are a closed cluster on three ZooKeeper servers
	generated
}

func TestConformanceSample(t *testing.T) {
	testConformance(t, options{peers: []peers.Kind{peers.Apache39}, byHand: scripts, sample: true, generated: generated{count: 8}})
}

func (o *options) applyFlags(t *testing.T) {
	o.seed = *seedFlag
	if *generateFlag >= 0 {
		o.count = *generateFlag
	}
	if *peersFlag != "" {
		o.peers = nil
		for kind := range strings.SplitSeq(*peersFlag, ",") {
			o.peers = append(o.peers, peers.Kind(kind))
		}
	}
	o.running = map[peers.Kind]string{}
	for broker := range strings.FieldsSeq(*runningFlag) {
		kind, addr, ok := strings.Cut(broker, "=")
		if !ok {
			t.Fatalf("-running: no = in %q", broker)
		}
		o.running[peers.Kind(kind)] = addr
	}
}

func (o *options) settings() map[string]string {
	if o.secured {
		return securedSettings()
	}
	return settings()
}

// testConformance plays the scripts against all brokers. Each version of a script is a subtest.
func testConformance(t *testing.T, opts options) {
	opts.applyFlags(t)
	wideTopics = opts.nodes > 1
	t.Cleanup(func() { wideTopics = false })
	targets := startAll(t, opts)
	all := allPlayings(opts.byHand)
	if opts.sample {
		all = oldestAndNewest(all, targets[0])
	}
	if !opts.secured {
		all = append(all, allPlayings(opts.generated.scripts())...)
	}

	// The scripts are played together, each broker at its own pace. So a subtest that -run selects only registers its
	// script. It then waits in t.Parallel until this function has returned, and checks the responses.
	var playings []playing
	seen := map[peers.Kind]*transcripts{}
	for _, p := range all {
		t.Run(p.name(), func(t *testing.T) {
			playings = append(playings, p)
			t.Parallel()
			checkResponses(t, opts.peers, p, seen)
		})
	}
	t.Logf("seed %d, %d scripts in all versions", opts.seed, len(playings))
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, target := range targets {
		wg.Go(func() {
			start := time.Now()
			got := playAll(opts, target, playings)
			mu.Lock()
			defer mu.Unlock()
			got.whole = time.Since(start)
			seen[target.kind] = got
			t.Logf("%s: %d scripts, %d exchanges, %d of them generated, %v",
				target.kind, len(got.events), got.exchanges(), got.generated(), got.whole.Round(time.Millisecond))
			logSlowest(t, got, *slowestFlag)
		})
	}
	wg.Wait()
	shrink := &shrinker{t: t, kinds: opts.peers, targets: targets, label: opts.label(), number: len(playings), dir: *goldenFlag, sent: opts.sent}
	shrink.playAgain(opts.peers, playings, seen)
	summarize(t, opts, playings, seen, shrink)
}

// label begins all names of a run. The same seed makes the same names: the order in which
// Apache shows what it keeps in hash maps depends on them. Brokers that ran before have
// names of earlier runs already.
func (o *options) label() string {
	n := o.seed
	if len(o.running) > 0 {
		n = uint64(time.Now().UnixMilli())
	}
	const digits = 36 * 36 * 36 * 36 * 36 * 36
	return "c" + strconv.FormatUint(n%digits+digits, 36) // 8 characters, as standInPrefix has
}

// startAll starts the brokers of a test side by side, and stops them at its end.
func startAll(t *testing.T, opts options) []*target {
	cache := peers.CacheFor(t)
	dir := workdir.New(t)
	kinds := append(slices.Clone(opts.peers), peers.Barnabas)
	targets, errs := make([]*target, len(kinds)), make([]error, len(kinds))
	var wg sync.WaitGroup
	for i, kind := range kinds {
		wg.Go(func() {
			var stop func()
			targets[i], stop, errs[i] = start(cache, opts, kind, filepath.Join(dir, string(kind)))
			if errs[i] != nil {
				errs[i] = fmt.Errorf("%s: %w", kind, errs[i])
			}
			if stop != nil {
				t.Cleanup(stop)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
	return targets
}

var jvmOptions = []string{"-Xms256m", "-Xmx1g", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"} // a run is too short for the second compiler

func start(cache *peers.Cache, opts options, kind peers.Kind, dir string) (*target, func(), error) {
	if addr, saslAddr, _ := strings.Cut(opts.running[kind], ","); addr != "" {
		t, err := newTarget(kind, addr)
		if err == nil {
			t.saslAddr = saslAddr
		}
		return t, nil, err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, nil, err
	}
	if opts.kraft {
		return startUnderController(opts, kind, dir)
	}
	if opts.nodes > 1 {
		return startCluster(opts, kind, dir)
	}
	options, saslAddr := peers.BrokerOptions{Dir: filepath.Join(dir, "broker"), Config: opts.settings(), JVM: jvmOptions}, ""
	if opts.secured {
		ports, err := peers.FreePorts(1)
		if err != nil {
			return nil, nil, err
		}
		options.SASLPort = ports[0]
		saslAddr = fmt.Sprintf("127.0.0.1:%d", ports[0])
	}
	if opts.tiered {
		tiering, err := cache.TieringSettings(kind, filepath.Join(dir, "store"))
		if err != nil {
			return nil, nil, err
		}
		maps.Copy(options.Config, tiering)
		options.Config["remote.fetch.max.wait.ms"] = "8000" // on a busy machine, a fetch would else be empty
	}
	options.Unset = append(options.Unset, replicaDefaults...)
	b, err := cache.StartBroker(kind, options)
	if err != nil {
		return nil, nil, err
	}
	stop := func() { b.Close() }
	t, err := newTarget(kind, b.Addr)
	if err == nil {
		t.saslAddr = saslAddr
		if !opts.secured {
			err = t.warmUp()
		}
	}
	return t, stop, err
}

// transcripts is what all scripts saw of one broker.
type transcripts struct {
	target *target
	events map[string][]event // by playing
	errs   map[string]error
	took   map[string]time.Duration
	whole  time.Duration
}

// logSlowest logs how long the n slowest scripts took.
func logSlowest(t *testing.T, got *transcripts, n int) {
	names := slices.SortedFunc(maps.Keys(got.took), func(a, b string) int { return cmp.Compare(got.took[b], got.took[a]) })
	for _, name := range names[:min(n, len(names))] {
		t.Logf("%s: %8v %s", got.target.kind, got.took[name].Round(time.Millisecond), name)
	}
}

func (t *transcripts) exchanges() (n int) {
	for _, events := range t.events {
		n += len(events)
	}
	return n
}

// generated is how many of them were of generated requests.
func (t *transcripts) generated() (n int) {
	for name, events := range t.events {
		if strings.HasPrefix(name, "generated: ") {
			n += len(events)
		}
	}
	return n
}

func playAll(opts options, target *target, playings []playing) *transcripts {
	label := opts.label()
	got := &transcripts{target: target, events: map[string][]event{}, errs: map[string]error{}, took: map[string]time.Duration{}}
	var mu sync.Mutex
	one := func(i int) {
		start := time.Now()
		events, err := play(target, playings[i], label, i)
		mu.Lock()
		defer mu.Unlock()
		got.took[playings[i].name()] = time.Since(start)
		got.events[playings[i].name()] = events
		if err != nil {
			got.errs[playings[i].name()] = err
		}
	}
	next := make(chan int, len(playings))
	for i, p := range playings {
		switch {
		case p.script.key >= 0 && !target.serves(p.script.key, p.version):
		case strings.HasPrefix(p.script.name, "alone: "):
			one(i) // it changes what other scripts may see, and changes it back
		default:
			next <- i
		}
	}
	close(next)
	var wg sync.WaitGroup
	for range *workersFlag {
		wg.Go(func() {
			for i := range next {
				one(i)
			}
		})
	}
	wg.Wait()
	return got
}

// allPlayings are the scripts in all their versions.
func allPlayings(scripts []script) []playing {
	var all []playing
	for i := range scripts {
		s := &scripts[i]
		if s.key < 0 {
			all = append(all, playing{script: s, version: 0})
			continue
		}
		api := schema.Lookup(s.key)
		last := api.Max
		if s.max > 0 {
			last = min(last, s.max)
		}
		for v := max(api.Min, s.min); v <= last; v++ {
			all = append(all, playing{script: s, version: v})
		}
	}
	return all
}

// oldestAndNewest leaves of each script the first and the last version that a broker
// serves.
func oldestAndNewest(all []playing, target *target) (some []playing) {
	all = slices.DeleteFunc(all, func(p playing) bool { return p.script.key >= 0 && !target.serves(p.script.key, p.version) })
	for i, p := range all {
		first := i == 0 || all[i-1].script != p.script
		last := i == len(all)-1 || all[i+1].script != p.script
		if first || last {
			some = append(some, p)
		}
	}
	return some
}
