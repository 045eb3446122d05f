//go:build peers

package faults

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/ledger"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// A scenario is a cluster, its load and its faults. The zero value is ten faults of any kind on three brokers.
type scenario struct {
	name string
	cluster.Options
	length

	only        []string      // kinds of faults; by default all that the cluster can have
	victim      string        // "turn" for one broker after the other, "controller", or "leader" (see busiestLeader); a random one by default
	calm        time.Duration // the longest time between two faults, or the exact time between planned steps; 2 s by default
	waitTimeout time.Duration // instead of cluster.WaitTimeout

	ledgers    []string // the loads that run during the faults and are checked; see addLedgers
	rate       int      // records per second and partition; 100 by default
	producers  int      // of transactions; 3 by default
	protocol   string   // group protocol of Kafka Streams: "classic" by default, or "streams"
	leaderAcks bool     // acks=1, which is safe only where no leader loses its log or is replaced by force
	compresses bool     // the brokers are in three racks, and the compression between them is switched on and off
	secure     bool     // TLS, Kerberos and ACLs on ZooKeeper; see startSecureCluster

	// Planned steps take the place of faults.
	replace     bool          // brokers of Apache Kafka are replaced by ours, one after the other, and back, twice
	once        bool          // with replace, only there and back on the brokers' own disks
	maxWait     time.Duration // the longest that a producer may wait at a step; 0 is no limit
	upgradeFrom string        // brokers of this git revision or program are upgraded to this tree, and downgraded
	killsMixed  bool          // with upgradeFrom, each broker is killed once in each mix of the two versions
	nextLevel   bool          // the upgrade is to a build with a planted record of the next level, which is then raised
	move        bool          // controllers of Apache Kafka are replaced by ours
}

// length says by one of its fields how long a scenario runs.
type length struct {
	count        int // of faults
	duration     time.Duration
	transactions int  // until so many have ended
	each         bool // each kind of fault happens once, in order
}

// The flags override what a scenario says.
var (
	seedFlag         = flag.Int64("seed", 0, "of the random choices; 0 takes a new one")
	countFlag        = flag.Int("n", 0, "how many faults")
	durationFlag     = flag.Duration("d", 0, "for how long there are faults")
	transactionsFlag = flag.Int("transactions", 0, "there are faults until so many transactions have ended")
	eachFlag         = flag.Bool("each", false, "each kind of fault happens once")
	onlyFlag         = flag.String("only", "", "kinds of faults, with commas between; faults_test.go has them")
	victimFlag       = flag.String("victim", "", "the broker that faults happen to: random, turn, controller or leader")
	ledgersFlag      = flag.String("ledgers", "", "the loads, with commas between")
	rateFlag         = flag.Int("rate", 0, "records a second and partition")
	protocolFlag     = flag.String("protocol", "", "group protocol of Kafka Streams: classic or streams")
	brokerFlag       = flag.String("broker", "", "barnabas, apache-4.4.0 or others; or one for each broker, with commas between")
	upgradeFromFlag  = flag.String("upgrade-from", "", "the git revision or program that upgrade and next-level begin with")
	roundTripFlag    = flag.Duration("round-trip", 0, "between two machines; the test then fails if a healthy broker is fenced")
	lossFlag         = flag.Float64("loss", 0, "the share of the packets between machines that is lost; with the same check")
	durableFlag      = flag.String("durable", "", "barnabas.durable of all nodes; with off, a blackout must fail the test")
	waitTimeoutFlag  = flag.Duration("wait-timeout", 0, "how long a wait for the cluster may take")
	holdFlag         = flag.Duration("hold", 0, "after a failure keep the brokers for so long, to look at them")
)

func (s *scenario) applyFlags() {
	s.length = cmp.Or(length{count: *countFlag, duration: *durationFlag, transactions: *transactionsFlag, each: *eachFlag}, s.length)
	s.rate = cmp.Or(*rateFlag, s.rate)
	s.victim = cmp.Or(*victimFlag, s.victim)
	s.protocol = cmp.Or(*protocolFlag, s.protocol)
	s.RoundTrip = cmp.Or(*roundTripFlag, s.RoundTrip)
	s.Loss = cmp.Or(*lossFlag, s.Loss)
	s.waitTimeout = cmp.Or(*waitTimeoutFlag, s.waitTimeout)
	if s.isUpgrade() {
		s.upgradeFrom = cmp.Or(*upgradeFromFlag, s.upgradeFrom)
	}
	if *durableFlag != "" {
		s.Config = map[string]string{"barnabas.durable": *durableFlag}
	}
	if *onlyFlag != "" {
		s.only = strings.Split(*onlyFlag, ",")
	}
	if *ledgersFlag != "" {
		s.ledgers = strings.Split(*ledgersFlag, ",")
	}
	if *brokerFlag != "" {
		s.Kinds = nil
		for kind := range strings.SplitSeq(*brokerFlag, ",") {
			s.Kinds = append(s.Kinds, peers.Kind(kind))
		}
	}
}

func (s *scenario) isUpgrade() bool { return s.nextLevel || s.upgradeFrom != "" }

// complete sets the defaults, and what planned steps imply.
func (s *scenario) complete() {
	s.Faults = true
	s.Brokers = cmp.Or(s.Brokers, 3)
	s.length = cmp.Or(s.length, length{count: 10})
	s.calm = cmp.Or(s.calm, 2*time.Second)
	s.rate = cmp.Or(s.rate, 100)
	s.producers = cmp.Or(s.producers, 3)
	s.protocol = cmp.Or(s.protocol, "classic")
	if s.compresses {
		s.Configure = inOwnRack
	}
	if s.ledgers == nil {
		s.ledgers = []string{"records", "compacted", "offsets", "created", "probes", "transactions"}
	}
	if s.isUpgrade() || s.replace || s.move {
		s.victim, s.length = "turn", length{each: true}
	}
	switch {
	case s.isUpgrade():
		s.Kinds = []peers.Kind{peers.EarlierBarnabas}
	case s.replace && s.ZooKeeper:
		s.Kinds = []peers.Kind{peers.Apache39OverZK}
	case s.replace:
		s.Kinds = []peers.Kind{s.ControllerKind}
		s.Config = map[string]string{"replica.fetch.backoff.ms": "100"} // as docs/guides/migrate-from-kraft.md advises
	}
	s.Planned = (s.replace && !s.ZooKeeper) || s.maxWait > 0
	if s.move || s.leaderAcks {
		// Any election during a move is a failure. One among live brokers can take records that only the leader has acknowledged.
		s.Config = map[string]string{"auto.leader.rebalance.enable": "false"}
	}
}

func runScenarios(t *testing.T, scenarios []scenario) {
	for _, s := range scenarios {
		t.Run(s.name, s.test)
	}
}

func (s *scenario) test(t *testing.T) {
	s.applyFlags()
	s.complete()
	chosen, err := s.chooseFaults()
	if err != nil {
		t.Fatal(err)
	}
	s.installClients(t)
	if cluster.RanInNamespaces(t, s.Options) {
		return
	}
	if s.waitTimeout > 0 {
		usual := cluster.WaitTimeout
		cluster.WaitTimeout = s.waitTimeout
		t.Cleanup(func() { cluster.WaitTimeout = usual })
	}
	s.Dir = workdir.New(t)
	if s.isUpgrade() {
		s.buildPrograms(t)
	}
	seed := cmp.Or(*seedFlag, 1+rand.Int63n(1_000_000))
	t.Logf("%d kinds of faults, -seed %d, directory %s", len(chosen), seed, s.Dir)
	random := rand.New(rand.NewSource(seed))
	s.Random = rand.New(rand.NewSource(random.Int63()))
	r := &run{scenario: s, faults: chosen, counts: map[string]int{}}
	if s.secure {
		r.c, r.kdc = startSecureCluster(t, s.Options)
	} else {
		r.c = cluster.Start(t, s.Options)
	}
	if err := r.addLedgers(random); err != nil {
		t.Fatal(err)
	}
	if s.compresses {
		stop := r.switchCompression()
		defer func() { t.Logf("the compression was switched %d times", stop()) }()
	}
	if err := r.all(); err != nil {
		t.Errorf("with -seed %d: %v", seed, err)
	}
	r.report()
	if t.Failed() && *holdFlag > 0 {
		t.Logf("process %d, whose network has the brokers, goes on for %v", os.Getpid(), *holdFlag)
		time.Sleep(*holdFlag)
	}
}

// installClients installs what the ledgers run, because the network of machines reaches no registry.
func (s *scenario) installClients(t *testing.T) {
	for name, install := range map[string]func(*peers.Cache) (string, error){"librdkafka": (*peers.Cache).Librdkafka, "counts": ledger.InstallCounts} {
		if !slices.Contains(s.ledgers, name) {
			continue
		}
		if _, err := install(peers.CacheFor(t)); err != nil {
			t.Fatal(err)
		}
	}
}

// buildPrograms builds the programs of an upgrade.
func (s *scenario) buildPrograms(t *testing.T) {
	if s.nextLevel {
		if err := s.prepareNextLevel(); err != nil {
			t.Fatal(err)
		}
	}
	var err error
	s.Earlier, err = peers.CacheFor(t).BarnabasOf(s.upgradeFrom)
	if errors.Is(err, peers.ErrNoRevision) {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// chooseFaults returns the faults that are wanted and that the cluster can have.
func (s *scenario) chooseFaults() (chosen []fault, err error) {
	defer func() {
		if s.each {
			s.count = len(chosen)
		}
	}()
	if s.nextLevel {
		return nextLevelSteps(s.Brokers), nil
	}
	if s.replace || s.upgradeFrom != "" {
		steps := upgrades()
		if s.replace {
			steps = replacements(s.Kinds[0])
		}
		if s.once {
			steps = steps[:2]
		}
		for _, f := range steps {
			for replaced := 1; replaced <= s.Brokers; replaced++ {
				chosen = append(chosen, f)
				if s.killsMixed && replaced < s.Brokers { // a whole round, so that the next broker is replaced in its turn
					i := slices.IndexFunc(faults, func(f fault) bool { return f.name == "kill" })
					chosen = append(chosen, slices.Repeat(faults[i:i+1], s.Brokers)...)
				}
			}
		}
		return chosen, nil
	}
	if s.move {
		return moveSteps(), nil
	}
	has := s.offers()
	for _, f := range faults {
		if s.only == nil && has&f.needs == f.needs && !f.onlyByName {
			chosen = append(chosen, f)
		}
	}
	for _, name := range s.only {
		i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no fault %q; faults_test.go has them", name)
		}
		if f := faults[i]; has&f.needs != f.needs {
			return nil, fmt.Errorf("this cluster cannot have the fault %s, which needs: %s", name, f.needs&^has)
		}
		chosen = append(chosen, faults[i])
	}
	return chosen, nil
}

// offers says which faults the cluster can have.
func (s *scenario) offers() (has needs) {
	for need, there := range map[needs]bool{
		ourControllers: !s.ZooKeeper && !slices.ContainsFunc(s.Kinds, peers.Kind.IsApache) && !s.ControllerKind.IsApache(),
		machines:       s.Machines, zookeeper: s.ZooKeeper, others: s.Brokers >= 3, controllers: s.Controllers >= 3,
		encrypted: s.Encrypted, tiered: s.Tiering > 0, ensemble: s.ZooKeeperServers >= 3, kerberos: s.secure,
		fileSystems: s.FileSystems || s.Machines, onlyOurs: !slices.ContainsFunc(s.Kinds, peers.Kind.IsApache),
	} {
		if there {
			has |= need
		}
	}
	return has
}

// addLedgers makes those that are wanted. These read the ledger input: copy (a classic group copies it in transactions), copies
// (a group of each protocol does), librdkafka (the same with that client), counts (Kafka Streams), members (a group of KIP-848)
// and shares (a share group).
func (r *run) addLedgers(random *rand.Rand) error {
	input := ledger.NewInput(r.c, 2*r.rate, rand.New(rand.NewSource(random.Int63())))
	for _, name := range r.scenario.ledgers {
		own := rand.New(rand.NewSource(random.Int63()))
		switch name {
		case "records":
			r.ledgers = append(r.ledgers, ledger.NewRecords(r.c, r.rate, r.leaderAcks, own))
		case "acks":
			r.ledgers = append(r.ledgers, ledger.NewAcks(r.c, r.rate, own))
		case "compacted":
			r.ledgers = append(r.ledgers, ledger.NewCompacted(r.c))
		case "offsets":
			r.ledgers = append(r.ledgers, ledger.NewOffsets(r.c))
		case "created":
			r.ledgers = append(r.ledgers, ledger.NewCreated(r.c))
		case "probes":
			r.probes = ledger.NewProbes(r.c)
			r.ledgers = append(r.ledgers, r.probes)
		case "transactions":
			r.transactions = ledger.NewTransactions(r.c, r.producers, own)
			r.ledgers = append(r.ledgers, r.transactions)
		case "reads":
			r.reads = ledger.NewReads(r.c, own)
			r.ledgers = append(r.ledgers, r.reads)
		case "revocations":
			if !r.secure {
				return errors.New("the ledger revocations needs the secure setup")
			}
			r.revocations = ledger.NewRevocations(r.c, metricsAddress)
			r.ledgers = append(r.ledgers, r.revocations)
		case "input":
			r.ledgers = append(r.ledgers, input)
		case "copies":
			r.ledgers = append(r.ledgers, ledger.NewCopies(input, "classic", own), ledger.NewCopies(input, "consumer", own))
		case "librdkafka":
			r.ledgers = append(r.ledgers, ledger.NewLibrdkafka(input, "classic", own), ledger.NewLibrdkafka(input, "consumer", own))
		case "copy":
			r.ledgers = append(r.ledgers, ledger.NewCopies(input, "classic", own))
		case "members":
			r.ledgers = append(r.ledgers, ledger.NewMembers(input, own))
		case "shares":
			r.ledgers = append(r.ledgers, ledger.NewShares(input, own))
		case "counts":
			r.ledgers = append(r.ledgers, ledger.NewCounts(input, r.protocol, own))
		default:
			return fmt.Errorf("there is no ledger %q", name)
		}
		if slices.Contains([]string{"copy", "copies", "librdkafka", "counts", "members", "shares"}, name) && r.ledgers[0] != ledger.Ledger(input) {
			return fmt.Errorf("the ledger %s needs the ledger input as the first one", name)
		}
	}
	if r.Tiering > 0 {
		r.ledgers = append(r.ledgers, ledger.NewHistory(r.c, rand.New(rand.NewSource(random.Int63()))))
	}
	if r.victim == "leader" && r.reads == nil {
		return errors.New("-victim leader needs the ledger reads")
	}
	if r.scenario.transactions > 0 && r.transactions == nil {
		return errors.New("-transactions needs the ledger transactions")
	}
	return nil
}
