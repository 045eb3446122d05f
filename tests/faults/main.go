// Command faults runs a cluster under load, has one fault after the other happen to it, and holds what clients see against what they
// were promised.
//
//	go run ./tests/faults                          three brokers, 10 faults
//	go run ./tests/faults crash                    a scenario, which is a name for flags; -scenarios lists them
//	go run ./tests/faults crash -n 5               later flags override the scenario's
//	go run ./tests/faults -only kill,freeze -n 2   some kinds of faults; -list names them and what they need
//	go run ./tests/faults -seed 7                  the same choices again; what falls together differs all the same
//	sudo go run ./tests/faults -machines -disks 2  each broker has a network and file systems of its own, and faults of these
//	sudo go run ./tests/faults soak -round-trip 20ms -loss 0.001   the brokers are far from each other; needs /dev/net/tun
//	go run ./tests/faults -brokers 1 -disks 2 -only kill,tear
//	go run ./tests/faults -controllers 3 -only killController
//	go run ./tests/faults -broker apache-4.4.0     the same with Apache's brokers
//	go run ./tests/faults -zookeeper -broker barnabas,apache-3.9.2-zk,apache-3.9.2-zk -d 1h
//	go run ./tests/faults -replace                 three brokers of Apache Kafka on ZooKeeper are replaced by ours under load, and back
//	go run ./tests/faults -controllers 3 -replace  the same under controllers of Apache Kafka
//	go run ./tests/faults -move-controllers        our brokers run on while Barnabas replaces the controllers of Apache Kafka
//	go run ./tests/faults -upgrade-from REVISION   three brokers of an earlier revision are upgraded under load, and downgraded again
//	go run ./tests/faults -ledgers input,copies,counts -d 30m
//
// The parts can be combined: brokers (package cluster), faults (faults_*.go) and ledgers (package ledger), each of which says what must
// hold. In the end all brokers are stopped cleanly, the replicas of each partition are equal byte for byte, and after a start everything
// can be read again. An interrupt ends the faults early; what was done is checked all the same.
//
// Machines need root on Linux, ip, tc, mkfs.ext4 and loop devices. All of it is in namespaces that end with the program.
package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/ledger"
)

// settings are the flags.
type settings struct {
	cluster.Options
	brokers      string // kinds
	seed         int64
	count        int
	duration     time.Duration
	transactions int
	calm         time.Duration
	only, victim string
	each         bool
	ledgers      string
	rate         int
	producers    int
	protocol     string
	leaderAcks   bool
	replace      bool
	once         bool
	maxWait      time.Duration
	apache       string
	upgradeFrom  string
	nextLevel    bool
	move         bool
	keep         bool
	hold         time.Duration

	listFaults, listScenarios bool
}

// parseFlags reads a command line that has no scenario. A flag that does not exist ends the program.
func parseFlags(args []string) (*settings, *flag.FlagSet, error) {
	s := new(settings)
	flags := flag.NewFlagSet("faults [SCENARIO]", flag.ExitOnError)
	flags.StringVar(&s.brokers, "broker", string(peers.Barnabas), "barnabas, apache-4.4.0 or others; or one for each broker, with commas between")
	flags.IntVar(&s.Brokers, "brokers", 3, "how many brokers")
	flags.IntVar(&s.Controllers, "controllers", 0, "how many controllers that are no brokers; 0: the brokers are controllers too")
	flags.IntVar(&s.Disks, "disks", 1, "data directories of each broker")
	flags.BoolVar(&s.Machines, "machines", false, "give each broker a network and file systems of its own; needs root")
	flags.DurationVar(&s.RoundTrip, "round-trip", 0, "with -machines: the round trip between two nodes; the run then fails if a healthy broker is fenced")
	flags.Float64Var(&s.Loss, "loss", 0, "with -machines: the share of the packets between nodes that is lost, such as 0.001; with the same check")
	flags.BoolVar(&s.ZooKeeper, "zookeeper", false, "keep the metadata in ZooKeeper")
	flags.BoolVar(&s.Encrypted, "encrypt", false, "encrypt all topics, mark all records, and search all files for the marker in the end")
	flags.DurationVar(&s.Tiering, "tiering", 0, "tier the topics to an S3 server with faults, and copy records at this interval; adds the ledger history")
	flags.Int64Var(&s.seed, "seed", time.Now().UnixNano()%1_000_000, "of the random choices")
	flags.IntVar(&s.count, "n", 10, "how many faults")
	flags.DurationVar(&s.duration, "d", 0, "for how long there are faults, instead of -n")
	flags.IntVar(&s.transactions, "transactions", 0, "there are faults until so many transactions have ended, instead of -n")
	flags.DurationVar(&s.calm, "calm", 2*time.Second, "the longest time between two faults; between planned steps, the exact time")
	flags.StringVar(&s.only, "only", "", "kinds of faults, with commas between; by default all that the cluster can have")
	flags.BoolVar(&s.each, "each", false, "have each kind of fault happen once, in the order of -list or -only, instead of -n")
	flags.StringVar(&s.victim, "victim", "random", "the broker that faults happen to: random, turn for one after the other, or controller")
	flags.StringVar(&s.ledgers, "ledgers", "records,compacted,offsets,created,probes,transactions",
		"the loads that run during the faults and are checked; also input and, after it, what reads it: "+
			"copy (a classic group copies it in transactions), copies (a group of each protocol does), "+
			"counts (Kafka Streams), members (a group of KIP-848), shares (a share group)")
	flags.IntVar(&s.rate, "rate", 100, "records per second and partition")
	flags.IntVar(&s.producers, "producers", 3, "of transactions")
	flags.StringVar(&s.protocol, "protocol", "classic", "group protocol of Kafka Streams: classic or streams")
	flags.BoolVar(&s.leaderAcks, "acks1", false, "write all records with acks=1, which is safe only where no leader loses its log or is replaced by force")
	flags.BoolVar(&s.replace, "replace", false, "replace three brokers of Apache Kafka by ours, one after the other, "+
		"and back, twice: on ZooKeeper, or with -controllers under controllers of Apache Kafka")
	flags.BoolVar(&s.once, "once", false, "with -replace, only there and back on the brokers' own disks")
	flags.DurationVar(&s.maxWait, "max-wait", 0, "fail in the end if a producer has waited longer at a step, and explain such waits; 0 is no limit")
	flags.StringVar(&s.apache, "apache", "", "with -controllers, the version of Apache Kafka that the controllers are of, "+
		"and with -replace the brokers; apache-4.4.0 with -replace, else the controllers are ours")
	flags.StringVar(&s.upgradeFrom,
		"upgrade-from", "", "upgrade brokers of this git revision or program to the program of this tree, one after the other, and back")
	flags.BoolVar(&s.nextLevel, "next-level", false,
		"upgrade to this tree with a planted record of the next level, and back, and then raise the level; from this tree, or from -upgrade-from")
	flags.DurationVar(&cluster.WaitTimeout, "wait-timeout", cluster.WaitTimeout, "how long a wait for the cluster may take")
	flags.BoolVar(&s.move, "move-controllers", false, "replace the controllers of Apache Kafka by ours while our brokers run under load")
	flags.BoolVar(&s.DynamicQuorum, "dynamic-quorum", false, "give the controllers of Apache Kafka a dynamic quorum (KIP-853)")
	flags.BoolVar(&s.keep, "keep", false, "keep the directory also when all is well")
	flags.DurationVar(&s.hold, "hold", 0, "after a failure keep the brokers for so long, to look at them")
	flags.BoolVar(&s.listFaults, "list", false, "print the kinds of faults")
	flags.BoolVar(&s.listScenarios, "scenarios", false, "print the scenarios")
	if err := flags.Parse(args); err != nil {
		return nil, nil, err
	}
	if flags.NArg() > 0 {
		return nil, nil, fmt.Errorf("%q is no flag; one scenario can be named, before the flags", flags.Arg(0))
	}
	return s, flags, nil
}

func main() {
	args := os.Args[1:]
	if len(args) > 0 && !strings.HasPrefix(args[0], "-") {
		runs, err := expandScenario(args[0], args[1:])
		if err != nil {
			exit(err)
		}
		os.Exit(runScenario(runs))
	}
	s, _, err := parseFlags(args)
	if err != nil {
		exit(err)
	}
	if s.listScenarios {
		listScenarios(os.Stdout)
		return
	}
	if s.listFaults {
		for _, f := range faults {
			fmt.Printf("%-17s %s", f.name, f.what)
			if f.needs != 0 {
				fmt.Printf(" (needs %s)", f.needs)
			}
			fmt.Println()
		}
		return
	}
	if err := s.CheckDistance(); err != nil {
		exit(err)
	}
	if s.Machines && os.Getenv(insideVariable) == "" {
		os.Exit(s.enter())
	}
	dir, err := os.MkdirTemp("", "barnabas-faults-")
	if err != nil {
		exit(err)
	}
	s.Dir = dir
	if err := s.run(); err != nil {
		fmt.Printf("FAIL: %v\nseed %d, directory %s\n0 passed, 1 failed\n", err, s.seed, dir)
		os.Exit(1)
	}
	fmt.Println("1 passed, 0 failed")
	if !s.keep {
		os.RemoveAll(dir)
	}
}

func exit(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(2)
}

// run runs what the flags say.
func (s *settings) run() error {
	if s.nextLevel {
		if err := s.prepareNextLevel(); err != nil {
			return err
		}
	}
	if s.upgradeFrom != "" {
		cache, err := peers.OpenCache(nil)
		if err == nil {
			s.Earlier, err = cache.BarnabasOf(s.upgradeFrom)
		}
		if errors.Is(err, peers.ErrNoRevision) {
			fmt.Printf("skipped: %v\n", err)
			return nil
		}
		if err != nil {
			return err
		}
		s.brokers, s.victim, s.each = string(peers.EarlierBarnabas), "turn", true
	}
	if s.replace {
		s.ZooKeeper, s.brokers, s.victim, s.each = s.Controllers == 0, string(peers.Apache39OverZK), "turn", true
		if s.Controllers > 0 {
			s.apache = cmp.Or(s.apache, string(peers.Apache44))
			s.brokers = s.apache
		}
	}
	if s.move {
		s.prepareMove()
	}
	s.Planned = (s.replace && s.Controllers > 0) || s.maxWait > 0
	if s.Planned && s.apache != "" && !s.move {
		s.Config = map[string]string{"replica.fetch.backoff.ms": "100"} // as docs/guides/migrate-from-kraft.md advises
	}
	s.ControllerKind = peers.Kind(cmp.Or(s.apache, string(peers.Barnabas)))
	for kind := range strings.SplitSeq(s.brokers, ",") {
		s.Kinds = append(s.Kinds, peers.Kind(kind))
	}
	if s.leaderAcks {
		s.Config = map[string]string{"auto.leader.rebalance.enable": "false"} // an election among live brokers can take records that only the leader has acknowledged
	}
	chosen, err := s.chooseFaults()
	if err != nil {
		exit(err)
	}
	fmt.Printf("%s, %d kinds of faults, seed %d, directory %s\n", s.brokers, len(chosen), s.seed, s.Dir)
	random := rand.New(rand.NewSource(s.seed))
	c, err := cluster.Start(s.Options, rand.New(rand.NewSource(random.Int63())))
	if errors.Is(err, peers.ErrNoMicromamba) {
		fmt.Printf("skipped: %v\n", err)
		return nil
	}
	if err != nil {
		return err
	}
	defer c.Close()
	r := &run{settings: s, c: c, faults: chosen, counts: map[string]int{}}
	if err := r.addLedgers(random); err != nil {
		exit(err)
	}
	err = r.all()
	r.report()
	if err != nil && s.hold > 0 {
		fmt.Printf("FAIL: %v\nprocess %d, whose network has the brokers, goes on for %v\n", err, os.Getpid(), s.hold)
		time.Sleep(s.hold)
	}
	return err
}

// chooseFaults returns the faults that are wanted and that the cluster can have.
func (s *settings) chooseFaults() (chosen []fault, err error) {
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
			steps = replacements(peers.Kind(s.brokers))
		}
		if s.once {
			steps = steps[:2]
		}
		for _, f := range steps {
			chosen = append(chosen, slices.Repeat([]fault{f}, s.Brokers)...)
		}
		return chosen, nil
	}
	if s.move {
		return moveSteps(), nil
	}
	has := s.offers()
	for _, f := range faults {
		if s.only == "" && has&f.needs == f.needs && !f.onlyByName {
			chosen = append(chosen, f)
		}
	}
	if s.only != "" {
		for name := range strings.SplitSeq(s.only, ",") {
			i := slices.IndexFunc(faults, func(f fault) bool { return f.name == name })
			if i < 0 {
				return nil, fmt.Errorf("there is no fault %q; -list names them", name)
			}
			if f := faults[i]; has&f.needs != f.needs {
				return nil, fmt.Errorf("this cluster cannot have the fault %s, which needs: %s", name, f.needs&^has)
			}
			chosen = append(chosen, faults[i])
		}
	}
	return chosen, nil
}

// offers says which faults the cluster can have.
func (s *settings) offers() (has needs) {
	for need, there := range map[needs]bool{
		ourControllers: !s.ZooKeeper && !slices.ContainsFunc(s.Kinds, peers.Kind.IsApache) && !s.ControllerKind.IsApache(),
		machines:       s.Machines, zookeeper: s.ZooKeeper, others: s.Brokers >= 3, controllers: s.Controllers >= 3, encrypted: s.Encrypted, tiered: s.Tiering > 0,
		onlyOurs: !slices.ContainsFunc(s.Kinds, peers.Kind.IsApache),
	} {
		if there {
			has |= need
		}
	}
	return has
}

// addLedgers makes those that are wanted.
func (r *run) addLedgers(random *rand.Rand) error {
	input := ledger.NewInput(r.c, 2*r.rate, rand.New(rand.NewSource(random.Int63())))
	for name := range strings.SplitSeq(r.settings.ledgers, ",") {
		own := rand.New(rand.NewSource(random.Int63()))
		switch name {
		case "records":
			r.ledgers = append(r.ledgers, ledger.NewRecords(r.c, r.rate, r.leaderAcks, own))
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
		case "input":
			r.ledgers = append(r.ledgers, input)
		case "copies":
			r.ledgers = append(r.ledgers, ledger.NewCopies(input, "classic", own), ledger.NewCopies(input, "consumer", own))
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
		if slices.Contains([]string{"copy", "copies", "counts", "members", "shares"}, name) && r.ledgers[0] != ledger.Ledger(input) {
			return fmt.Errorf("the ledger %s needs the ledger input as the first one", name)
		}
	}
	if r.Tiering > 0 {
		r.ledgers = append(r.ledgers, ledger.NewHistory(r.c, rand.New(rand.NewSource(random.Int63()))))
	}
	if r.settings.transactions > 0 && r.transactions == nil {
		return errors.New("-transactions needs the ledger transactions")
	}
	return nil
}

const (
	insideVariable  = "BARNABAS_FAULTS_INSIDE"
	programVariable = "BARNABAS_PROGRAM" // see peers.Cache.Barnabas
)

// enter builds and installs the brokers, and runs this program again in namespaces of its own, which reach no registry.
func (s *settings) enter() int {
	cache, err := peers.OpenCache(nil)
	if err != nil {
		exit(err)
	}
	kinds := append(strings.Split(s.brokers, ","), s.apache)
	if s.replace && s.Controllers > 0 && s.apache == "" {
		kinds = append(kinds, string(peers.Apache44))
	}
	for _, kind := range kinds {
		if err := cache.ForLongRun(peers.Kind(kind), new(peers.BrokerOptions)); err != nil {
			exit(err)
		}
	}
	if s.Tiering > 0 {
		if err := cluster.InstallStore(cache); err != nil {
			exit(err)
		}
	}
	program, err := cache.Barnabas()
	if err == nil {
		program, err = filepath.Abs(program)
	}
	if err != nil {
		exit(err)
	}
	self, err := os.Executable()
	if err != nil {
		exit(err)
	}
	cmd := exec.Command("unshare",
		append([]string{"--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "--propagation", "private", self}, os.Args[1:]...)...)
	cmd.Env = append(os.Environ(), insideVariable+"=1", programVariable+"="+program)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Run(); err != nil {
		if cmd.ProcessState == nil {
			exit(err)
		}
		return max(1, cmd.ProcessState.ExitCode())
	}
	return 0
}
