package cli_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// commandResult is what a command has printed, and its exit code.
type commandResult struct {
	code           int
	stdout, stderr string
}

// try runs a command line. Any goroutine may call it.
func (o *operator) try(line string) commandResult {
	var stdout, stderr strings.Builder
	code := cli.Run(append(strings.Fields(line), "-b", o.bootstrap), cli.Streams{Stdout: &stdout, Stderr: &stderr, Getenv: func(string) string { return "" }})
	return commandResult{code, stdout.String(), stderr.String()}
}

// expectRun runs a command line, and checks its exit code, all words of its output, and a part of its errors.
func (o *operator) expectRun(line string, code int, words, inStderr string) {
	o.t.Helper()
	if got := o.try(line); got.code != code || strings.Join(strings.Fields(got.stdout), " ") != words || !strings.Contains(got.stderr, inStderr) {
		o.t.Errorf("%s: exit code %d, %q, %q; want %d, %q, %q", line, got.code, got.stdout, got.stderr, code, words, inStderr)
	}
}

// runCases runs the cases at the same time on the operator's cluster. Each gets a name for its topics, groups and clients.
func (o *operator) runCases(cases map[string]func(o *operator, name string)) {
	var wg sync.WaitGroup
	for name, run := range cases {
		wg.Go(func() { o.t.Run(name, func(t *testing.T) { run(newOperator(t, o.brokers), name) }) })
	}
	wg.Wait()
}

func TestConsumeReadsAllOrSaysWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	oneBroker(t, "offsets.topic.num.partitions=1", "transaction.state.log.num.partitions=1").runCases(map[string]func(*operator, string){
		"slow": checkSlowLink, "deleted": checkDeletedOffsets, "beyond": checkOffsetBeyondTheEnd, "aborted": checkAbortedRecords,
		"open": checkOpenTransaction, "probe": checkFailedProbe, "members": checkSeveralMembers, "starts": checkUncommittedPartitions,
		"grows": checkAddedPartitions, "grown": checkPartitionAddedBetweenRuns,
	})
}

func checkSlowLink(o *operator, name string) {
	o.run(0, "produce", name, "a", "b")
	o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", ClientID: name, Count: 1, Slow: 1500 * time.Millisecond})
	o.expectRun("consume slow -g slow --from-beginning --exit -X client.id=slow", 0, "a b", "")
	o.expectRun("consume slow -g slow --from-beginning --exit", 0, "", "nothing new to read")

	// The probe that follows the wait gets its response.
	for i, flags := range []string{"", "-g waits"} {
		client := fmt.Sprint(name, i)
		o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", ClientID: client, Count: 1, Delay: 3 * time.Second})
		o.expectRun("consume slow --from-beginning --exit --wait 500ms -X client.id="+client+" "+flags, 3, "", "not read: slow-0 from offset 0 on")
	}
}

// Each run of a group must go on where the last one began, even if that one has read nothing in the partition.
func checkUncommittedPartitions(o *operator, name string) {
	o.run(0, "topic", "create", name, "-p", "2")
	o.run(0, "produce", name, "-p", "0", "old")
	o.expectRun("consume starts -g starts-exits --exit", 0, "", "")
	o.expectRun("consume starts -g starts-waits --wait 200ms", 0, "", "")
	o.expectRun("consume starts -g starts-early --exit --from-beginning", 0, "old", "")
	o.run(0, "produce", name, "-p", "1", "new")
	for _, group := range []string{"exits", "waits", "early"} {
		o.expectRun("consume starts --exit -g starts-"+group, 0, "new", "")
	}
	o.expect("skips up to 2 records", o.run(0, "group", "reset-offsets", "starts-late", "-t", name, "--to-latest"))
	o.expectRun("consume starts -p 0 --since 1960-01-01T00:00:00Z --exit", 0, "old", "")
}

// watchedOutput calls a function before it takes its first text.
type watchedOutput struct {
	text        strings.Builder
	beforeFirst func()
}

func (w *watchedOutput) Write(p []byte) (int, error) {
	if w.text.Len() == 0 {
		w.beforeFirst()
	}
	return w.text.Write(p)
}

// The topic gets a partition while the run prints its first record.
func checkAddedPartitions(o *operator, name string) {
	for i, flags := range []string{"--tail 1", "-g " + name} {
		topic := fmt.Sprint(name, i)
		o.run(0, "produce", topic, "old")
		o.run(0, "group", "reset-offsets", name, "-t", topic, "--to-earliest", "--execute")
		stdout := &watchedOutput{beforeFirst: func() {
			for _, line := range []string{"topic alter " + topic + " --partitions 2", "produce " + topic + " -p 1 new"} {
				if got := o.try(line); got.code != 0 {
					o.t.Errorf("%s: %+v", line, got)
				}
			}
		}}
		var stderr strings.Builder
		code := cli.Run(strings.Fields("consume "+topic+" --wait 200ms -b "+o.bootstrap+" "+flags),
			cli.Streams{Stdout: stdout, Stderr: &stderr, Getenv: func(string) string { return "" }})
		if code != 0 || stdout.text.String() != "old\nnew\n" {
			o.t.Errorf("%s: exit code %d, %q, %q", flags, code, &stdout.text, &stderr)
		}
	}
}

func checkPartitionAddedBetweenRuns(o *operator, name string) {
	o.run(0, "produce", name, "old")
	runs := []string{"consume grown -g grown-exits --exit", "consume grown -g grown-waits --wait 200ms"}
	for _, line := range runs {
		o.expectRun(line, 0, "", "")
	}
	o.run(0, "topic", "alter", name, "--partitions", "2")
	o.run(0, "produce", name, "-p", "1", "new")
	for _, line := range runs {
		o.expectRun(line, 0, "new", "")
	}
}

func checkDeletedOffsets(o *operator, name string) {
	o.run(0, "produce", name, "a", "b", "c", "d", "e")
	for _, group := range []string{"exits", "follows", "kafkas", "late-exits", "late-waits"} {
		o.run(0, "consume", name, "-g", group, "--from-beginning", "-n", "1")
	}
	o.run(0, "topic", "delete-records", name, "--before-offset", "3", "-x")
	const gap = "cannot read offsets 1 to 2 of deleted-0: they have been deleted"
	o.expectRun("consume deleted -g exits --exit", 1, "d e", gap)
	o.expectRun("consume deleted -g exits --exit", 0, "", "nothing new to read")
	o.expectRun("consume deleted -g follows -n 1", 1, "d", gap)
	o.expectRun("consume deleted -g follows -n 1", 0, "e", "")
	o.expect("d\nProcessed a total of 1 messages", o.run(0, "kafka-console-consumer.sh", "--bootstrap-server", o.bootstrap, "--topic", name,
		"--group", "kafkas", "--from-beginning", "--max-messages", "1"))

	// No record follows these gaps. Each is named once.
	o.run(0, "topic", "delete-records", name, "--all", "-x")
	for _, line := range []string{"consume deleted -g late-exits --exit", "consume deleted -g late-waits --wait 200ms"} {
		o.expectRun(line, 1, "", "cannot read offsets 1 to 4 of deleted-0")
		o.expectRun(line, 0, "", "")
	}
}

func checkOffsetBeyondTheEnd(o *operator, name string) {
	o.run(0, "topic", "create", name)
	var offsets kadm.Offsets
	offsets.AddOffset(name, 0, 7, -1)
	if err := kadm.NewClient(newClient(o.t, o.bootstrap)).CommitAllOffsets(o.t.Context(), name, offsets); err != nil {
		o.t.Fatal(err)
	}
	const beyond = "the group's offset 7 was beyond its end"
	o.expectRun("consume beyond -g beyond --wait 200ms", 1, "", beyond) // no record shows it
	o.run(0, "produce", name, "a")
	for _, flag := range []string{"--exit", "-n 1"} {
		o.expectRun("consume beyond -g beyond "+flag, 1, "", beyond)
	}
}

func checkAbortedRecords(o *operator, name string) {
	o.run(0, "topic", "create", name)
	bank := newTransactionalProducer(o.t, o, name)
	beginTransaction(o.t, bank, name, "void")
	following := make(chan commandResult)
	go func() { following <- o.try("consume aborted --from-beginning -n 1") }()
	endTransaction(o.t, bank, kgo.TryAbort)
	beginTransaction(o.t, bank, name, "valid")
	endTransaction(o.t, bank, kgo.TryCommit)
	if got := <-following; got.stdout != "valid\n" {
		o.t.Errorf("a consumer that follows the topic gets %+v", got)
	}
	for _, flags := range []string{"--exit", "--exit -g bank-exits", "-n 1 -g bank-follows", "--exit --contains v -q"} {
		o.expectRun("consume aborted --from-beginning "+flags, 0, "valid", "")
	}
	o.expectRun("consume aborted --from-beginning --exit --read-uncommitted", 0, "void valid", "")
	o.expectRun("consume aborted --from-beginning --exit --read-uncommitted -g debugs", 0, "void valid", "")
	o.expect("void\n", o.run(0, "kafka-console-consumer.sh", "--bootstrap-server", o.bootstrap, "--topic", name, "--from-beginning", "--max-messages", "1"))
}

func checkOpenTransaction(o *operator, name string) {
	o.run(0, "produce", name, "before")
	bank := newTransactionalProducer(o.t, o, name)
	beginTransaction(o.t, bank, name, "pending")
	o.run(0, "produce", name, "behind")
	const open = "cannot read open-0 from offset 1 on: a transaction is still open there"
	o.expectRun("consume open --from-beginning --exit --timeout 2s", 1, "before", open)
	o.expectRun("consume open --from-beginning --exit --wait 500ms -g open", 1, "before", open)
	o.expectRun("consume open --from-beginning --wait 200ms", 1, "before", open)
	o.expectRun("consume open --from-beginning --exit --read-committed", 0, "before", "")
	o.expectRun("consume open --from-beginning --wait 200ms --read-committed", 0, "before", "")

	waiting := make(chan commandResult)
	go func() { waiting <- o.try("consume open --exit -g open") }()
	endTransaction(o.t, bank, kgo.TryCommit)
	if got := <-waiting; got.code != 0 || got.stdout != "pending\nbehind\n" {
		o.t.Errorf("after the commit: %+v", got)
	}
}

// The client library retries the error of the leader, and shows only silence.
func checkFailedProbe(o *operator, name string) {
	o.run(0, "produce", name, "a")
	o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", Topic: name, Error: "NOT_LEADER_OR_FOLLOWER"})
	for _, flags := range []string{"--exit --wait 200ms", "--exit --wait 200ms -g probe", "--wait 200ms", "--wait 200ms -g probe"} {
		o.expectRun("consume probe --from-beginning "+flags, 1, "", "cannot read probe-0 from offset 0 on")
	}
	o.run(0, "kafka-console-consumer.sh", "--bootstrap-server", o.bootstrap, "--topic", name, "--from-beginning", "--timeout-ms", "200")
}

// Members join while others read. Together they print each record once, also those of the partitions that change their owner.
func checkSeveralMembers(o *operator, name string) {
	const partitions = 4
	o.run(0, "topic", "create", name, "-p", fmt.Sprint(partitions))
	var want []string
	for p := range partitions {
		want = append(want, fmt.Sprint(p))
		o.run(0, "produce", name, "-p", want[p], want[p])
	}
	o.brokers[0].AddRule(brokertest.Rule{API: "Fetch", ClientID: "first-member", Count: 1, Delay: 5 * time.Second})
	first := make(chan commandResult)
	go func() { first <- o.try("consume members -g members --from-beginning --exit -X client.id=first-member") }()
	testkit.Eventually(o.t, "the first member", func() bool { return strings.Contains(o.try("group describe members").stdout, "Stable") })
	second := o.try("consume members -g members --from-beginning --exit")
	both := []commandResult{<-first, second}
	got := strings.Fields(both[0].stdout + both[1].stdout)
	slices.Sort(got)
	if both[0].code != 0 || both[1].code != 0 || !slices.Equal(got, want) {
		o.t.Errorf("the members end with %+v", both)
	}
}
