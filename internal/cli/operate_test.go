package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node"
	"github.com/barnabas-broker/barnabas/internal/node/extensions"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// operator calls commands on a cluster.
type operator struct {
	t         *testing.T
	brokers   []*brokertest.Broker
	bootstrap string
}

func newOperator(t *testing.T, brokers []*brokertest.Broker) *operator {
	var addresses []string
	for _, b := range brokers {
		addresses = append(addresses, b.Address())
	}
	return &operator{t: t, brokers: brokers, bootstrap: strings.Join(addresses, ",")}
}

// run expects an exit code and returns what was printed.
func (o *operator) run(code int, args ...string) string {
	o.t.Helper()
	var out bytes.Buffer
	got := cli.Run(args, cli.Streams{Stdin: strings.NewReader(""), Stdout: &out, Stderr: &out, Getenv: func(name string) string {
		if name == "BARNABAS_BOOTSTRAP" {
			return o.bootstrap
		}
		return ""
	}})
	if got != code {
		o.t.Fatalf("%s: exit code %d, not %d\n%s", strings.Join(args, " "), got, code, out.String())
	}
	return out.String()
}

// await repeats a command until its output matches a regular expression.
func (o *operator) await(pattern string, args ...string) {
	o.t.Helper()
	wanted := regexp.MustCompile(pattern)
	testkit.Eventually(o.t, "output that matches "+pattern, func() error {
		if out := o.run(0, args...); !wanted.MatchString(out) {
			return fmt.Errorf("the output is:\n%s", out)
		}
		return nil
	}, testkit.Every(20*time.Millisecond))
}

func (o *operator) expect(text, in string) {
	o.t.Helper()
	if !strings.Contains(in, text) {
		o.t.Errorf("there is no %q in\n%s", text, in)
	}
}

// A rolling update asks before each restart.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "6")
	o.run(0, "topic", "create", "single", "-p", "3", "-r", "1")
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	o.expect("unavailable during the restart, with no other replica: single-", o.run(0, "cluster", "can-restart", "1", "--wait", "1m"))

	brokers[0].Stop()
	o.expect("\n  Broker 1 ", o.run(0, "cluster", "status"))
	o.expect("too few other replicas are in sync: orders-0 and 5 more", o.run(4, "cluster", "can-restart", "2"))
	o.expect("broker 1 can be restarted", o.run(0, "cluster", "can-restart", "1"))
	brokers[0].Restart()
	for _, id := range []string{"2", "3"} {
		o.run(0, "cluster", "can-restart", id, "--wait", "1m")
		b := brokers[id[0]-'1']
		b.Restart()
		testkit.Eventually(t, "the replicas of broker "+id+" to be in sync", func() bool { return inspect.Broker(b).ReplicasBehind() == 0 })
	}
	o.run(0, "cluster", "can-restart", "1", "--wait", "1m")
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	o.expect("there is no broker 9: the cluster has 1,2,3", o.run(1, "cluster", "can-restart", "9"))
	o.expect(`"x" is not the id of a broker`, o.run(2, "cluster", "can-restart", "x"))
}

// The internal topic has no mark by which it would grow, like one from an earlier version.
func TestStatusNamesInternalTopicsWithTooFewReplicas(t *testing.T) {
	voters := []string{peers.HoldAddress(t)}
	const partitions = "offsets.topic.num.partitions=2"
	brokers := []*brokertest.Broker{brokertest.Start(t, testkit.QuorumNode(1, "broker,controller", voters, partitions)...)}
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "__consumer_offsets", "-p", "2", "-r", "1", "-c", "cleanup.policy=compact")
	o.expect("healthy", o.run(0, "cluster", "status"))
	brokertest.Start(t, testkit.QuorumNode(2, "broker", voters, partitions)...)
	advice := "barnabas cluster reassign __consumer_offsets --replicas 2 --execute"
	o.expect("__consumer_offsets has 1 replica, and its replication factor is set to 3. To do: `"+advice, o.run(4, "cluster", "status", "--wait", "1s"))
	o.run(0, append(strings.Fields(advice)[1:], "--wait", "1m")...)
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
}

// The section "From one node to three" of docs/guides/cluster.md, with the file that it gives. Each node has an address of its
// own on this machine.
func TestFromOneNodeToThree(t *testing.T) {
	t.Parallel()
	document, err := os.ReadFile("../../docs/guides/cluster.md")
	if err != nil {
		t.Fatal(err)
	}
	_, file, _ := strings.Cut(string(document), "## Start a cluster without logins")
	_, file, _ = strings.Cut(file, "```properties\n")
	file, _, _ = strings.Cut(file, "```")
	network := fmt.Sprintf("127.%d.%d.", 1+rand.IntN(254), rand.IntN(256))
	dirs := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	configuration := func(node int) (options []string) {
		own := fmt.Sprint("kafka-", node+1)
		text := strings.NewReplacer("node.id=1", fmt.Sprint("node.id=", node+1),
			"PLAINTEXT://kafka-1", "PLAINTEXT://"+own, "://:", "://"+own+":", "/var/lib/barnabas", dirs[node],
			"MAKE-YOUR-OWN", "the secret of the cluster of a test").Replace(file)
		for line := range strings.Lines(strings.ReplaceAll(text, "kafka-", network)) {
			if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
				options = append(options, line)
			}
		}
		return options
	}

	single := brokertest.Start(t, "log.dirs="+dirs[0], "listeners=PLAINTEXT://"+network+"1:9092")
	o := newOperator(t, []*brokertest.Broker{single})
	o.run(0, "topic", "create", "orders")
	o.run(0, "produce", "orders", "hello")
	o.run(0, "consume", "orders", "--group", "billing", "--from-beginning", "--max", "1")
	single.Stop()

	brokers := []*brokertest.Broker{brokertest.Start(t, configuration(0)...)}
	o.run(0, "produce", "orders", "while the others are offline")
	for node := 1; node < 3; node++ {
		brokers = append(brokers, brokertest.Start(t, configuration(node)...))
	}
	o = newOperator(t, brokers)
	o.run(0, "cluster", "status", "--wait", "1m", "--available", "--brokers", "3")
	o.run(0, "cluster", "reassign", "--all-topics", "--replicas", "3", "--execute", "--wait", "1m")
	o.run(0, "cluster", "balance", "--leaders", "--execute")
	status := o.run(0, "cluster", "status", "--wait", "1m")
	o.expect("healthy", status)
	if strings.Count(status, "serving") != 3 || strings.Count(status, "voter") != 2 {
		t.Errorf("not three nodes that vote:\n%s", status)
	}
	brokers[0].Stop()
	o.expect("while the others are offline", o.run(0, "consume", "orders", "--from-beginning", "--exit"))
}

// Replicas go where the operator wants them, with their records.
func TestMoveReplicas(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "6", "-r", "2")
	for range 20 {
		o.run(0, "produce", "orders", "a", "b", "c")
	}
	o.run(0, "cluster", "status", "--wait", "1m")

	o.expect("nothing was changed", o.run(0, "cluster", "drain", "3"))
	o.expect("0 being reassigned", o.run(0, "cluster", "status"))
	o.expect("done", o.run(0, "cluster", "drain", "3", "--execute", "--wait", "1m"))
	o.expect("nothing to change", o.run(0, "cluster", "drain", "3"))
	if n := strings.Count(o.run(0, "consume", "orders", "--from-beginning", "--exit"), "\n"); n != 60 {
		t.Errorf("%d records after the drain", n)
	}

	plan := o.run(0, "cluster", "reassign", "--all-topics", "--replicas", "3", "--brokers", "1,2,3", "-o", "json")
	o.expect(`"version": 1`, plan)
	file := filepath.Join(t.TempDir(), "plan.json")
	if err := os.WriteFile(file, []byte(plan[:strings.LastIndex(plan, "}")+1]), 0o600); err != nil {
		t.Fatal(err)
	}
	o.expect("done", o.run(0, "cluster", "reassign", "--from-file", file, "-x", "-w", "1m"))
	o.expect("broker 3 cannot be drained: no other broker can take a replica: orders-0 and 5 more", o.run(1, "cluster", "drain", "3"))

	o.run(0, "cluster", "drain", "2", "--leaders", "-x")
	if out := o.run(0, "cluster", "brokers"); !regexp.MustCompile(`(?m)^ 2 .* 0 +6 +6$`).MatchString(out) {
		t.Errorf("broker 2 still leads:\n%s", out)
	}
	o.run(0, "cluster", "balance", "-x", "-w", "1m")
	if out := o.run(0, "cluster", "brokers"); len(regexp.MustCompile(`(?m) 2 +6 +6$`).FindAllString(out, -1)) != 3 {
		t.Errorf("not balanced:\n%s", out)
	}
	o.run(0, "cluster", "reassign", "orders", "--brokers", "1,2", "-r", "1", "-x", "-w", "1m")
	o.run(0, "cluster", "reassign", "orders:0,2", "--assignment", "3:1,3:2", "-x", "-w", "1m")
	o.expect("3,1", o.run(0, "topic", "describe", "orders"))

	for _, bad := range []struct {
		code int
		text string
		args []string
	}{
		{2, "this command needs a topic, or --all-topics", []string{"-r", "2"}},
		{2, "this command needs --replicas", []string{"orders"}},
		{1, "orders-0 cannot have 4 replicas: each needs its own broker, and only 3 brokers can be used", []string{"orders", "-r", "4"}},
		{1, "there is no broker 9", []string{"orders", "--brokers", "9"}},
		{1, "topic orders has no partition 7", []string{"orders:7", "-r", "1"}},
		{1, "no such topic", []string{"other", "-r", "1"}},
		{1, "two replicas on broker 1", []string{"orders:0", "--assignment", "1:1"}},
		{2, "--assignment lists 1 partition, but the command selects 6", []string{"orders", "--assignment", "1"}},
		{1, "cannot read the plan", []string{"--from-file", "missing.json"}},
		{2, "--wait requires --execute", []string{"orders", "-r", "1", "--wait", "1s"}},
	} {
		o.expect(bad.text, o.run(bad.code, append([]string{"cluster", "reassign"}, bad.args...)...))
	}

	// A move waits while no live broker has the data to copy, and can be cancelled.
	o.run(0, "topic", "create", "single", "--assignment", "3")
	brokers[2].Stop()
	o.expect("cannot be copied until a broker with an in-sync replica is back", o.run(4, "cluster", "reassign", "single", "--brokers", "1", "-x", "-w", "1ms"))
	o.expect("1 being reassigned", o.run(0, "cluster", "status"))
	o.run(0, "cluster", "reassign", "--cancel", "-x", "-w", "1m")
	o.expect("0 being reassigned", o.run(0, "cluster", "status"))
}

// A broker that has been drained leaves for good, with its vote.
func TestRemoveBroker(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "3", "-r", "2")
	o.expect("it has replicas: orders-", o.run(1, "cluster", "remove", "3", "-x"))
	o.run(0, "cluster", "drain", "3", "-x", "-w", "1m")
	o.expect("it is running", o.run(1, "cluster", "remove", "3", "-x"))
	o.expect("there is no broker 4", o.run(1, "cluster", "remove", "4"))
	brokers[2].Stop()
	o.expect("three", o.run(2, "cluster", "remove", "3", "three", "-x")) // and broker 3 stays
	shown := o.run(0, "cluster", "remove", "3")
	o.expect("nothing was changed", shown)
	o.expect("broker 3 would be unregistered", shown)
	o.expect("node 3 would leave the metadata quorum", shown)
	o.expect("node 3 leaves the metadata quorum: 2 voters left, of which 2 must be running", o.run(0, "cluster", "remove", "3", "-x"))
	o.expect("there is no broker 3", o.run(1, "cluster", "remove", "3"))
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))

	// The machine reboots, twice. The node gets no replicas and no vote until the operator wants that.
	for range 2 {
		brokers[2].Restart()
		if out := o.run(0, "cluster", "status", "--brokers", "3", "--wait", "1m"); !regexp.MustCompile(`(?m)^ +3 .* serving, drained +- `).MatchString(out) {
			t.Fatalf("the removed node votes, or is not drained:\n%s", out)
		}
	}
	o.run(0, "cluster", "balance", "--drained", "-x", "-w", "1m")
	o.await(`(?m)^ +3 .* serving +(voter|leader) `, "cluster", "status")
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	if out := o.run(0, "cluster", "brokers"); !regexp.MustCompile(`(?m)^ 3 .* 1 +2 +2$`).MatchString(out) {
		t.Errorf("broker 3 has nothing:\n%s", out)
	}
}

// A node that was broker and controller becomes a controller. The broker is forgotten, and the controller votes on.
func TestRemoveBrokerOfRunningController(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "cluster", "drain", "3", "-x", "-w", "1m")
	before := inspect.Broker(brokers[2]).Config()
	brokers[2].Stop()
	overrides := []string{"process.roles=controller", "barnabas.admin.listener="}
	for _, key := range []string{"node.id", "log.dirs", "controller.listener.names", "controller.quorum.voters", "barnabas.cluster.secret"} {
		value, _ := before.Value(key)
		overrides = append(overrides, key+"="+value)
	}
	listeners, _ := before.Value("listeners")
	overrides = append(overrides, "listeners="+listeners[strings.Index(listeners, "CONTROLLER://"):])
	c, err := config.Load(config.Options{Overrides: overrides})
	if err != nil {
		t.Fatal(err)
	}
	node, err := node.Open(t.Context(), node.Options{Config: c, Extensions: extensions.All{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Close(context.Background()) })

	o.run(4, "cluster", "status", "--wait", "1ms") // the broker is missed
	out := o.run(0, "cluster", "remove", "3", "-x")
	o.expect("broker 3 is unregistered", out)
	o.expect("node 3 stays in the metadata quorum", out)
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	o.expect("The node is running", o.run(1, "cluster", "remove", "3", "-x"))
}

// Two of three nodes are lost for good. The third has all records, and the cluster goes on with it.
func TestRecoverCluster(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3, "min.insync.replicas=1")
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "3")
	o.run(0, "produce", "orders", "a", "b", "c")
	o.run(0, "cluster", "status", "--wait", "1m")
	var dirs []string
	for _, b := range brokers {
		dirs = append(dirs, inspect.Broker(b).Config().Broker().LogDirs[0])
	}
	o.expect("another process", o.run(1, "cluster", "recover", dirs[2]))
	o.expect("there is no metadata in", o.run(1, "cluster", "recover", t.TempDir()))
	for _, b := range brokers {
		b.Stop()
	}
	out := o.run(0, "cluster", "recover", dirs[2])
	o.expect("voters: 1,2,3; from now on: 3", out)
	o.expect("3 partitions: node 3 can lead ", out)
	o.expect("nothing was changed", out)
	o.run(0, "cluster", "recover", dirs[2], "--execute")
	brokers[2].Restart()
	o.run(0, "topic", "create", "after", "-r", "1")

	o.expect("fetches the cluster's metadata", o.run(0, "cluster", "recover", dirs[0], "--rejoin", "-x"))
	brokers[0].Restart()
	o.run(0, "cluster", "recover", dirs[1], "--rejoin", "-x")
	brokers[1].Restart()
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	if n := strings.Count(o.run(0, "consume", "orders", "--from-beginning", "--exit"), "\n"); n != 3 {
		t.Errorf("%d records", n)
	}
}

// One bit of a retention changes in the metadata log of a stopped node. The node does not start. The command that it names
// repairs it, and it keeps a partition that no other node has.
func TestDamagedMetadataIsRepairedFromTheCluster(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "single", "--assignment", "1")
	o.run(0, "config", "set", "topic", "single", "retention.ms=864000000")
	o.run(0, "produce", "single", "a", "b", "c")
	dir := inspect.Broker(brokers[0]).Config().Broker().LogDirs[0]
	brokers[0].Stop()
	segment := filepath.Join(dir, raftstore.DirName, "00000000000000000001.log")
	content, err := os.ReadFile(segment)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(segment, bytes.Replace(content, []byte("864000000"), []byte("064000000"), 1), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := raftstore.Open(t.Context(), raftstore.Options{Dir: filepath.Dir(segment), NodeID: 1}); !raftstore.IsDamage(err) {
		t.Fatalf("the start: %v", err)
	}

	plan := o.run(0, "cluster", "recover", dir)
	o.expect(segment, plan)
	o.expect("use --rejoin instead", plan)
	o.run(0, "cluster", "recover", dir, "--rejoin", "--execute")
	o.run(0, "cluster", "recover", dir, "--undo-rejoin", "--execute")
	o.expect(plan, o.run(0, "cluster", "recover", dir))
	for range 2 {
		o.expect("Its records are kept", o.run(0, "cluster", "recover", dir, "--rejoin", "--execute"))
	}
	brokers[0].Restart()
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	o.expect("a\nb\nc\n", o.run(0, "consume", "single", "--from-beginning", "--exit"))
}

// A broker is lost for good, and with it the only replica of a partition. The operator gives up its records.
func TestGiveUpLostPartition(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "single", "--assignment", "2")
	o.run(0, "topic", "create", "orders", "-p", "3", "-r", "2")
	o.run(0, "produce", "single", "lost")
	brokers[1].Stop()
	status := o.run(0, "cluster", "status")
	o.expect("1 partition has no leader", status)
	o.expect("single-0", status)
	o.expect("single-0: no running broker has a log", o.run(1, "cluster", "elect", "--unclean", "single", "-x"))
	o.expect("cannot be copied until a broker with an in-sync replica is back", o.run(4, "cluster", "drain", "2", "-x", "-w", "1ms"))
	o.expect("needs the topics", o.run(2, "cluster", "elect", "--unclean"))
	o.expect("nothing was changed", o.run(0, "cluster", "elect", "--unclean", "single"))
	o.run(0, "cluster", "elect", "--unclean", "single", "-x")
	for deadline := time.Now().Add(time.Minute); !strings.Contains(o.run(0, "cluster", "status"), "0 being reassigned"); {
		if time.Now().After(deadline) {
			t.Fatal("after a minute, a partition is still being reassigned")
		}
	}
	o.run(0, "cluster", "remove", "2", "-x")
	o.expect("healthy", o.run(0, "cluster", "status", "--wait", "1m"))
	o.run(0, "produce", "single", "new")
	if out := o.run(0, "consume", "single", "--from-beginning", "--exit"); out != "new\n" {
		t.Errorf("%q", out)
	}
}

// The only in-sync replica is lost, and a drain has put an empty replica before the one that has most of the records.
func TestUncleanElectionPassesOverEmptyReplica(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "--assignment", "3:1", "-c", "min.insync.replicas=1")
	o.run(0, "produce", "orders", "a", "b")
	brokers[0].Stop()
	o.run(0, "produce", "orders", "lost")
	brokers[2].Stop()
	brokers[0].Restart()
	o.await("1 partition has no leader", "cluster", "status")
	o.run(0, "cluster", "drain", "3", "-x")
	o.await(`orders +0 +- +1\n`, "cluster", "elect", "--unclean", "orders")
	o.run(0, "cluster", "elect", "--unclean", "orders", "-x")
	o.await(`\n +0 +[12] +\d+ +2,1 +(1,2|2,1) `, "topic", "describe", "orders")
	if out := o.run(0, "consume", "orders", "--from-beginning", "--exit"); out != "a\nb\n" {
		t.Errorf("the records are %q", out)
	}
}

// Two replicas are out of sync, and the first of the assignment has fewer records.
func TestUncleanElectionTakesTheFurthestLog(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 5)
	o := newOperator(t, brokers)
	topics := []string{"by-request", "by-command"}
	for _, topic := range topics {
		o.run(0, "topic", "create", topic, "--assignment", "3:4:5", "-c", "min.insync.replicas=1")
	}
	o.run(0, "produce", "by-command", "a")
	brokers[3].Stop()
	o.run(0, "produce", "by-request", "a", "b")
	o.run(0, "produce", "by-command", "b")
	brokers[4].Stop()
	for _, topic := range topics {
		o.run(0, "produce", topic, "lost")
	}
	brokers[2].Stop()
	brokers[3].Restart()
	brokers[4].Restart()
	o.await(`by-command +0 +- +4 or 5\n`, "cluster", "elect", "--unclean", "by-command")

	// Apache Kafka's tool sends only this request.
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	results, err := kadm.NewClient(client).ElectLeaders(t.Context(), kadm.ElectLiveReplica, kadm.TopicsSet{"by-request": {0: {}}})
	if err != nil || results["by-request"][0].Err != nil {
		t.Fatal(results, err)
	}
	if out := o.run(0, "cluster", "elect", "--unclean", "by-command", "-x"); !regexp.MustCompile(`by-command +0 +- +5\n`).MatchString(out) {
		t.Errorf("the command reports:\n%s", out)
	}
	for _, topic := range topics {
		if out := o.run(0, "consume", topic, "--from-beginning", "--exit"); out != "a\nb\n" {
			t.Errorf("%s has the records %q", topic, out)
		}
	}
}

// The only in-sync replica comes back without the partition's directory. The operator follows the advice of its error.
func TestAdviceForLostLogKeepsRecordsOfOtherReplica(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "--assignment", "3:1", "-c", "min.insync.replicas=1")
	o.run(0, "produce", "orders", "a", "b")
	brokers[0].Stop()
	o.run(0, "produce", "orders", "lost")
	dir := inspect.Broker(brokers[2]).Config().Broker().LogDirs[0]
	brokers[2].Stop()
	if err := os.RemoveAll(filepath.Join(dir, "orders-0")); err != nil {
		t.Fatal(err)
	}
	brokers[0].Restart()
	brokers[2].Restart()
	o.await("1 partition is offline", "cluster", "status")
	o.await(`orders +0 +- +1\n`, "cluster", "elect", "--unclean", "orders")
	o.run(0, "cluster", "elect", "--unclean", "orders", "-x")
	brokers[2].Restart()
	o.await(`\n +0 +[13] +\d+ +3,1 +(1,3|3,1) `, "topic", "describe", "orders")
	brokers[0].Stop()
	if out := o.run(0, "consume", "orders", "--from-beginning", "--exit"); out != "a\nb\n" {
		t.Errorf("the records are %q", out)
	}
}

func TestMoveLogs(t *testing.T) {
	old, next := t.TempDir(), t.TempDir()
	b := brokertest.Start(t, "log.dirs="+old+","+next)
	o := newOperator(t, []*brokertest.Broker{b})
	o.run(0, "topic", "create", "orders", "-p", "6")
	for range 6 {
		o.run(0, "produce", "orders", "a", "b")
	}
	o.expect("nothing was changed", o.run(0, "cluster", "move-logs", "1", "--from", old, "--to", next))
	o.expect("done", o.run(0, "cluster", "move-logs", "1", "--from", old, "--to", next, "-x", "-w", "1m"))
	o.expect("nothing to move", o.run(0, "cluster", "move-logs", "1", "--from", old, "--to", next))
	o.expect("nothing to move", o.run(0, "cluster", "move-logs", "1", "--from", old+"/", "--to", next+"/", "-t", "orders"))
	o.expect("cannot read topic order", o.run(1, "cluster", "move-logs", "1", "--from", next, "--to", old, "-t", "order"))
	o.run(0, "config", "set", "broker", "1", "cordoned.log.dirs="+old)
	brokertest.AwaitMetadata(t, b)
	o.expect("cordoned", o.run(1, "cluster", "move-logs", "1", "--from", next, "--to", old))
	o.expect("has no log directory /missing", o.run(1, "cluster", "move-logs", "1", "--from", old, "--to", "/missing"))
	if n := strings.Count(o.run(0, "consume", "orders", "--from-beginning", "--exit"), "\n"); n != 12 {
		t.Errorf("%d records", n)
	}
}

// A broker whose disk was replaced leads again, also after it was restarted once more.
func TestReplacedDiskLeadsAgain(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "--assignment", "2:1,2:3")
	o.run(0, "produce", "orders", "a", "b", "c")
	o.run(0, "cluster", "status", "--wait", "1m")
	dir := inspect.Broker(brokers[1]).Config().Broker().LogDirs[0]
	brokers[1].Stop()
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		brokers[1].Restart()
		o.run(0, "cluster", "status", "--wait", "1m")
	}
	o.run(0, "cluster", "elect", "--execute")
	if out := o.run(0, "cluster", "brokers"); !regexp.MustCompile(`(?m)^ 2 .* 2 +2 +2$`).MatchString(out) {
		t.Errorf("broker 2 does not lead:\n%s", out)
	}
}
