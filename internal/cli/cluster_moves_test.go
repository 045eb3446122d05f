package cli_test

import (
	"encoding/json"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
)

// An interrupted command is called again, and waits for what the first call began. A script that stops the
// broker after "done" would otherwise take partitions offline that were not copied yet.
func TestRepeatedMovesWaitForWhatIsUnderWay(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "single", "--assignment", "3")
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(o.bootstrap, ",")...),
		kgo.DefaultProduceTopic("single"), kgo.ProducerBatchCompression(kgo.NoCompression()))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for range 4 {
		if err := client.ProduceSync(t.Context(), kgo.SliceRecord(make([]byte, 900_000))).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	// So slow that the copy does not end during the test.
	o.run(0, "config", "set", "topic", "single", "leader.replication.throttled.replicas=*")
	o.run(0, "config", "set", "broker", "3", "leader.replication.throttled.rate=1")

	for range 2 {
		o.expect("1 partition of 1 still being copied", o.run(4, "cluster", "drain", "3", "--execute", "--wait", "1ms"))
	}
	o.expect("1 partition of 1 still being copied", o.run(4, "cluster", "balance", "--execute", "--wait", "1ms"))
	o.expect("1 partition of 1 still being copied", o.run(4, "cluster", "reassign", "single", "--brokers", "1,2", "--execute", "--wait", "1ms"))
	o.expect("1 partition being copied already", o.run(0, "cluster", "drain", "3"))
	if out := o.run(4, "cluster", "drain", "3", "--execute", "--wait", "1ms", "--rate", "50MB"); strings.Contains(out, "nothing to change") {
		t.Errorf("the command waits for a move, and says:\n%s", out)
	}
	o.expect("1 being reassigned", o.run(0, "top", "--times", "1"))
	o.expect("1 partition, 0 B to copy", o.run(0, "cluster", "reassign", "--cancel"))
	o.expect("copies at most 50.0 MiB per second", o.run(0, "cluster", "status"))
	o.await(`(?m)^ +3 .* 1 +1 +1$`, "cluster", "status") // the leaving replica counts

	o.run(0, "config", "delete", "broker", "3", "leader.replication.throttled.rate")
	// Without the throttle the copy can end before the command looks. Either way, nothing is under way when it returns.
	o.run(0, "cluster", "drain", "3", "--execute", "--wait", "1m")
	if out := o.run(0, "cluster", "drain", "3"); !strings.Contains(out, "nothing to change") || strings.Contains(out, "being copied") {
		t.Errorf("the command has not waited:\n%s", out)
	}
}

// Two brokers are drained, one after the other. The first is empty by then, and must not get the replicas of the second or any
// others until a command asks for that. All brokers remember this, also after a restart.
func TestDrainedBrokersGetNothingNew(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "-p", "6", "-r", "1")
	hasReplicas := func(broker string, want bool) {
		t.Helper()
		out := o.run(0, "cluster", "brokers")
		if got := !regexp.MustCompile(`(?m)^ +` + broker + ` .* 0 +0$`).MatchString(out); got != want {
			t.Errorf("broker %s has replicas: %v\n%s", broker, got, out)
		}
	}
	drained := func(want string) {
		t.Helper()
		var status struct {
			Brokers []struct {
				ID      int
				Drained bool
			}
		}
		if err := json.Unmarshal([]byte(o.run(0, "cluster", "status", "-o", "json")), &status); err != nil {
			t.Fatal(err)
		}
		got := ""
		for _, b := range status.Brokers {
			if b.Drained {
				got += strconv.Itoa(b.ID)
			}
		}
		if got != want {
			t.Errorf("drained: %q, not %q", got, want)
		}
	}

	o.run(0, "cluster", "drain", "2", "-x", "-w", "1m")
	o.run(0, "cluster", "drain", "3", "-x", "-w", "1m")
	drained("23")
	o.expect("serving, drained", o.run(0, "cluster", "status"))
	brokers[2].Restart()
	drained("23")

	o.run(0, "topic", "create", "payments", "-p", "6", "-r", "1")
	o.expect("(drained: 2,3). \"barnabas cluster balance --drained --execute\" gives", o.run(1, "topic", "create", "invoices", "-r", "2"))
	o.expect("skipping the drained brokers 2,3", o.run(0, "cluster", "balance", "-x", "-w", "1m"))
	o.run(0, "cluster", "reassign", "payments", "-r", "1", "-x", "-w", "1m")
	o.expect("not counting the drained brokers 2,3", o.run(1, "cluster", "reassign", "payments", "-r", "2"))
	o.expect("broker 1 cannot be drained: no other broker is available", o.run(1, "cluster", "drain", "1"))
	hasReplicas("2", false)
	hasReplicas("3", false)

	o.expect("no longer drained: 3", o.run(0, "cluster", "reassign", "payments:0", "--assignment", "3", "-x", "-w", "1m"))
	drained("2")
	o.expect("no longer drained: 2", o.run(0, "cluster", "balance", "--drained", "-x", "-w", "1m"))
	drained("")
	hasReplicas("2", true)

	o.run(0, "cluster", "drain", "2", "3", "-x", "-w", "1m")
	drained("23")
	hasReplicas("2", false)
	hasReplicas("3", false)
	dir := inspect.Broker(brokers[2]).Config().Broker().LogDirs[0]
	brokers[2].Stop()
	o.run(0, "cluster", "remove", "3", "-x")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	brokers[2].Restart() // a new broker with the id of an old one
	drained("2")
}

// After a restart the preferred leaders are balanced, but the leaders are not.
func TestLeaderCommandsActOnPresentLeaders(t *testing.T) {
	t.Parallel()
	brokers := brokertest.StartCluster(t, 3)
	o := newOperator(t, brokers)
	o.run(0, "topic", "create", "orders", "--assignment", "1:2:3,2:3:1,3:1:2")
	restart := func() {
		o.run(0, "cluster", "status", "--wait", "1m")
		brokers[2].Restart()
		o.run(0, "cluster", "status", "--wait", "1m")
		o.await(`(?m)^ 3 .* 0 +3 +3$`, "cluster", "brokers")
	}
	restart()
	o.expect("1 partition to go back to the preferred leader\nnothing was changed", o.run(0, "cluster", "balance", "--leaders"))
	o.run(0, "cluster", "balance", "--leaders", "--execute")
	o.await(`(?m)^ 3 .* 1 +3 +3$`, "cluster", "brokers")

	restart()
	o.run(0, "cluster", "drain", "1", "--leaders", "--execute", "--wait", "1m")
	o.await(`(?m)^ 1 .* 0 +3 +3$`, "cluster", "brokers")
}
