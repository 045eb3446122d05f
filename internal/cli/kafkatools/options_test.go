package kafkatools_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// mustRun runs a command of ours against the broker, and returns its standard output.
func mustRun(t *testing.T, b *brokertest.Broker, command, stdin string) string {
	t.Helper()
	words := strings.Fields(command)
	r := runOurs(words[0], append(words[1:], "--bootstrap-server", b.Address()), stdin)
	if r.Code != 0 {
		t.Fatalf("%s: %+v", command, r)
	}
	return r.Stdout
}

func TestEveryToolRejectsUnsupportedPropertiesInItsFile(t *testing.T) {
	file := writeFile(t, "ssl.engine.factory.class=com.example.Pinned\n")
	required := map[string]string{"kafka-console-producer": "--topic t", "kafka-consumer-perf-test": "--num-records 1"}
	for _, tool := range kafkatools.Names() {
		r := runOurs(tool, append(strings.Fields(required[tool]), "--bootstrap-server", "127.0.0.1:1", "--command-config", file), "")
		if tool != "kafka-dump-log" && (r.Code != 1 || !strings.Contains(r.Stderr, "ssl.engine.factory.class=com.example.Pinned: not supported")) {
			t.Errorf("%s: %+v", tool, r)
		}
	}
}

func TestConsumerCommitsItsStartOnlyIfItMayCommit(t *testing.T) {
	b := brokertest.Start(t, "group.initial.rebalance.delay.ms=0")
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 2, Records: []brokertest.Record{
		{Value: []byte("old"), Timestamp: time.Now().Add(-48 * time.Hour)},
		{Value: []byte("new"), Partition: new(int32(1))},
	}})
	for _, protocol := range []string{"classic", "consumer"} {
		for commits, want := range map[string]string{"true": "t,0,1\nt,1,1\n\n", "false": "\n"} {
			group := " --group " + protocol + commits
			got := mustRun(t, b, "kafka-console-consumer --topic t --max-messages 1 --consumer-property auto.offset.reset=by_duration:P1D"+group+
				" --consumer-property group.protocol="+protocol+" --consumer-property enable.auto.commit="+commits, "")
			got += mustRun(t, b, "kafka-consumer-groups --reset-offsets --all-topics --to-current --export"+group, "")
			if got != "new\n"+want {
				t.Errorf("%s: got %q, want the new record and %q", group, got, want)
			}
		}
	}
}

func TestConsoleProducerKeepsOrderAndBatchSize(t *testing.T) {
	b := brokertest.Start(t, "message.max.bytes=2000")
	lines := strings.Repeat(strings.Repeat("short line\r\n", 300)+strings.Repeat("long", 300)+"\n", 2)
	mustRun(t, b, "kafka-console-producer --topic t --batch-size 1000 --timeout 1000", lines)
	if got := mustRun(t, b, "kafka-console-consumer --topic t --from-beginning --max-messages 602", ""); got != strings.ReplaceAll(lines, "\r", "") {
		t.Errorf("got %q", got)
	}
}

func TestTopicIsDescribedByID(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "a", Partitions: 1}, brokertest.Topic{Name: "b", Partitions: 1})
	want := mustRun(t, b, "kafka-topics --describe --topic b", "")
	if got := mustRun(t, b, "kafka-topics --describe --topic-id "+strings.Fields(want)[3], ""); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReassignmentCanKeepTheReplicationFactor(t *testing.T) {
	b := brokertest.Start(t)
	b.CreateTopics(brokertest.Topic{Name: "t", Partitions: 1})
	plan := writeFile(t, `{"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}`)
	r := runOurs("kafka-reassign-partitions", []string{"--bootstrap-server", b.Address(), "--execute", "--reassignment-json-file", plan,
		"--disallow-replication-factor-change"}, "")
	if r.Code != 1 || !strings.Contains(r.Stdout, "changed from 1 to 2") {
		t.Errorf("%+v", r)
	}
}

func TestListNamesRunningReassignments(t *testing.T) {
	b := brokertest.StartCluster(t, 2, "min.insync.replicas=1")[0]
	mustRun(t, b, "kafka-topics --create --topic t --replica-assignment 1", "")
	b.Cause(brokertest.Event{Kind: brokertest.ReplicasOutOfSync, Broker: 2}) // so that the move does not end
	plan := writeFile(t, `{"partitions":[{"topic":"t","partition":0,"replicas":[2]}]}`)
	mustRun(t, b, "kafka-reassign-partitions --execute --reassignment-json-file "+plan, "")
	const want = "Current partition reassignments:\nt-0: replicas: 2,1. adding: 2. removing: 1.\n"
	testkit.Eventually(t, "the reassignment in the list", func() error {
		if got := mustRun(t, b, "kafka-reassign-partitions --list", ""); got != want {
			return fmt.Errorf("the list is %q", got)
		}
		return nil
	})
}

func TestCancelEndsMoveBetweenLogDirs(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	b := brokertest.Start(t, "log.dirs="+strings.Join(dirs, ","))
	mustRun(t, b, "kafka-producer-perf-test --topic t --num-records 12 --record-size 500000 --throughput -1", "")
	target := dirs[0]
	if _, err := os.Stat(filepath.Join(target, "t-0")); err == nil {
		target = dirs[1]
	}
	plan := writeFile(t, fmt.Sprintf(`{"partitions":[{"topic":"t","partition":0,"replicas":[1],"log_dirs":[%q]}]}`, target))
	for _, step := range [][2]string{
		{"--execute --replica-alter-log-dirs-throttle 1", "Successfully started moving"},
		{"--verify", "still in progress"},
		{"--cancel --preserve-throttles", "Successfully started moving"},
		{"--verify", "is not being moved"},
	} {
		if got := mustRun(t, b, "kafka-reassign-partitions --reassignment-json-file "+plan+" "+step[0], ""); !strings.Contains(got, step[1]) {
			t.Fatalf("%s: %s", step[0], got)
		}
	}
}

func writeFile(t *testing.T, content string) (path string) {
	path = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}
