package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// A scenario is a name for one or more runs of this program.
type scenario struct {
	name string
	what string
	runs []scenarioRun
}

// A scenarioRun has the flags of one run.
type scenarioRun struct {
	flags  string
	length string // one of lengthFlags with its value, or empty
}

// lengthFlags say how long a run is. Each of them replaces the length that a scenario has.
var lengthFlags = []string{"n", "d", "transactions", "each"}

const (
	crashing     = "-brokers 1 -disks 2 -only kill,tear -rate 1000 -calm 1500ms"
	killing      = "-only kill,killTwo,freeze"
	onZooKeeper  = "-zookeeper -victim turn -only kill,killTwo,freeze,stop,pause,deposeController,cutOff,loseZooKeeper"
	underApache  = "-controllers 3 -apache apache-4.4.0 -broker barnabas,apache-4.4.0,apache-4.4.0"
	onlyLeaders  = "-acks1 -ledgers records,probes"
	tieredLoad   = "-encrypt -producers 2 -ledgers records,compacted,offsets,transactions"
	replaceKRaft = "-controllers 3 -replace -max-wait 1s"

	// The load on Apache Kafka 3.9, which has none of the newer kinds of groups, and on 4. It is light, because six nodes and two
	// instances of Kafka Streams share one machine: where its processors are used up, producers wait for those.
	loadOnKafka3 = "-rate 3 -calm 10s -ledgers input,records,copy,counts"
	loadOnKafka4 = loadOnKafka3 + ",members,shares -protocol streams"
)

var scenarios = []scenario{
	{"soak", "faults of all kinds on three brokers with networks and disks of their own, for two hours; needs root", []scenarioRun{
		{"-machines -disks 2", "-d 2h"},
	}},
	{"crash", "one broker, 50 times kill -9 under load", []scenarioRun{{crashing, "-n 50"}}},
	{"crash-short", "a sample of crash", []scenarioRun{{crashing, "-n 4"}}},
	{"cluster", "three brokers that are killed and frozen", []scenarioRun{{killing, ""}}},
	{"cluster-short", "a sample of cluster, and clean stops under producers with acks=1", []scenarioRun{
		{killing, "-n 2"},
		{"-only stop " + onlyLeaders, "-n 2"},
	}},
	{"last-replica", "with min.insync.replicas=2, the last replica in sync loses its power during a restart of the other", []scenarioRun{
		{"-only cutLastReplica", "-n 1"},
	}},
	{"encryption", "each fault of soak once, and a rotation of keys, with all topics encrypted; no record may be in clear on any disk; needs root", []scenarioRun{
		{"-machines -disks 2 -encrypt", "-each"},
	}},
	{"encryption-short", "a sample of encryption: the rotation, with a kill at each step", []scenarioRun{{"-encrypt -only rotateKeys", "-n 1"}}},
	{"tiering", "the faults of soak for an hour, with encrypted topics that are tiered to an S3 server with faults of its own; needs root", []scenarioRun{
		{"-machines -disks 2 -tiering 3s -wait-timeout 30m " + tieredLoad, "-d 1h"},
	}},
	{"tiering-short", "a sample of tiering: all faults of the store, a kill and an emptied disk", []scenarioRun{
		{"-tiering 400ms -calm 0s -only killAll,newDisk " + tieredLoad, "-each"},
	}},
	{"controllers", "three controllers that are no brokers, of which the leader is killed: for how long producers and consumers wait", []scenarioRun{
		{"-controllers 3 -only killController", "-n 5"},
	}},
	{"upgrade", "three brokers of an earlier revision are upgraded under load, downgraded, and upgraded again", []scenarioRun{
		{"-upgrade-from " + peers.EarlierRevision, ""},
	}},
	{"next-level", "the same with this tree and a build with a planted record of the next level, which is rejected until the level is raised", []scenarioRun{
		{"-next-level", ""},
	}},
	{"transactions", "200,000 transactions, a fifth of them aborted, while brokers are killed and producers crash", []scenarioRun{
		{killing + " -calm 20s -ledgers transactions -producers 24", "-transactions 200000"},
	}},
	{"exactly-once", "Kafka Streams with exactly_once_v2 and groups that copy in transactions, killed at random for half an hour", []scenarioRun{
		{killing + " -calm 20s -ledgers input,copies,counts", "-d 30m"},
	}},

	{"zookeeper-faults", "three brokers of ours on ZooKeeper, killed, frozen, cut off from it, and without it for a minute; with acks=1 too", []scenarioRun{
		{onZooKeeper, "-n 20"},
		{"-zookeeper -victim turn -only cutOff " + onlyLeaders, "-n 9"},
	}},
	{"zookeeper-soak", "a Barnabas and two brokers of Apache Kafka on one ZooKeeper, for an hour of faults", []scenarioRun{
		{onZooKeeper + " -broker barnabas,apache-3.9.2-zk,apache-3.9.2-zk", "-d 1h"},
	}},
	{"zookeeper-replace", "three brokers of Apache Kafka on ZooKeeper are replaced by ours under load, one after the other, and back", []scenarioRun{
		{"-replace", ""},
	}},

	{"kraft-faults", "a Barnabas and two brokers of Apache Kafka under three of its controllers: brokers and controllers are killed and frozen", []scenarioRun{
		{underApache + " -only kill,killTwo,freeze,stop,killController", "-n 20"},
	}},
	{"kraft-soak", "the same cluster with networks and disks of its own, for an hour: also partitions, full disks and failovers; needs root", []scenarioRun{
		{"-machines " + underApache + " -rate 10 -producers 2 -wait-timeout 10m " +
			"-only kill,killTwo,freeze,stop,killController,freezeController,isolateController,partControllers,isolate,partPair,fullDisk", "-d 1h"},
	}},
	{"kraft-replace", "three brokers under controllers of Apache Kafka 4.4.0 and 3.9.2 are replaced by ours, " +
		"and back; no producer may wait more than a second", []scenarioRun{
		{replaceKRaft + " " + loadOnKafka4, ""},
		{replaceKRaft + " -apache apache-3.9.2 " + loadOnKafka3, ""},
	}},
	// The sample has no transactions, because its partitions have no leader while the one broker stops. Apache Kafka 4.4.0 then
	// ends a transaction without writing its markers; see findings/kafka/kafka-abort-without-leader.sh.
	{"kraft-short", "a sample of kraft-replace: one broker is replaced and replaced back, without transactions and without a limit on waits", []scenarioRun{
		{"-controllers 1 -brokers 1 -replace -once -rate 20 -ledgers input,records,members,shares", ""},
	}},
	{"kraft-controllers", "three controllers of Apache Kafka 4.4.0 and 3.9.2 are replaced by ours under load; static and dynamic quorums", []scenarioRun{
		{"-move-controllers", ""},
		{"-move-controllers -dynamic-quorum", ""},
		{"-move-controllers -apache apache-3.9.2", ""},
		{"-move-controllers -apache apache-3.9.2 -dynamic-quorum", ""},
	}},
}

// listScenarios prints each scenario, and the flags of its runs.
func listScenarios(w io.Writer) {
	for _, s := range scenarios {
		fmt.Fprintf(w, "%-17s %s\n", s.name, s.what)
		for _, r := range s.runs {
			fmt.Fprintf(w, "%-17s   %s\n", "", strings.TrimSpace(r.flags+" "+r.length))
		}
	}
}

// expandScenario returns the arguments of each run of a scenario. The flags in later come last, and so override the scenario's.
func expandScenario(name string, later []string) ([][]string, error) {
	i := slices.IndexFunc(scenarios, func(s scenario) bool { return s.name == name })
	if i < 0 {
		return nil, fmt.Errorf("there is no scenario %q; -scenarios names them", name)
	}
	_, flags, err := parseFlags(later)
	if err != nil {
		return nil, err
	}
	hasLength := false
	flags.Visit(func(f *flag.Flag) { hasLength = hasLength || slices.Contains(lengthFlags, f.Name) })

	var runs [][]string
	for _, r := range scenarios[i].runs {
		args := strings.Fields(r.flags)
		if !hasLength {
			args = append(args, strings.Fields(r.length)...)
		}
		runs = append(runs, append(args, later...))
	}
	return runs, nil
}

// runScenario starts this program once for each run, and returns the highest exit status. A run that fails does not keep the
// next from starting. An interrupt is passed to the present run, and no other follows.
func runScenario(runs [][]string) (status int) {
	self, err := os.Executable()
	if err != nil {
		exit(err)
	}
	interrupted, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	for _, args := range runs {
		if interrupted.Err() != nil {
			break
		}
		fmt.Println("faults", strings.Join(args, " "))
		cmd := exec.CommandContext(interrupted, self, args...)
		cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) }
		cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		var failed *exec.ExitError
		if err := cmd.Run(); errors.As(err, &failed) {
			status = max(status, 1, failed.ExitCode())
		} else if cmd.ProcessState == nil {
			exit(err)
		}
	}
	return status
}
