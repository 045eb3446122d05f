//go:build long

package faults

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var orderGroups = []string{"java-classic", "java-consumer", "java-share", "python-classic", "python-consumer", "python-share"}

// TestUndeleteUnderApplications deletes a topic under producers and groups of each kind in Java and librdkafka, and an exactly-once
// Kafka Streams job. Then it follows docs/guides/undelete.md. The consumers would reset to the end, so a lost position shows.
func TestUndeleteUnderApplications(t *testing.T) {
	testkit.NeedRoomForDeletedTopics(t)
	for name, creates := range map[string]bool{"without automatic creation": false, "with automatic creation": true} {
		t.Run(name, func(t *testing.T) {
			c := cluster.Start(t, cluster.Options{Brokers: 3, Config: map[string]string{"auto.create.topics.enable": strconv.FormatBool(creates),
				"num.partitions": "1", "barnabas.undelete.window.ms": "3600000"}})
			a := &orderApplications{T: t, c: c, dir: t.TempDir(), seen: map[string]map[string]bool{}}
			a.run(creates)
		})
	}
}

type orderApplications struct {
	*testing.T
	c   *cluster.Cluster
	dir string

	mu   sync.Mutex
	seen map[string]map[string]bool // the values by group, and those that are "acknowledged"
}

func (a *orderApplications) run(creates bool) {
	a.must(a.command("topic create orders counts rebuilt -p 3 -r 3"))
	for _, group := range orderGroups {
		reset := "group reset-offsets " + group + " -t orders --to-earliest -x"
		if strings.HasSuffix(group, "share") {
			reset += " --share"
		}
		a.must(a.command(reset))
	}
	stop := a.start("before", "counts")
	for _, who := range append([]string{"job"}, orderGroups...) {
		a.await("the work of "+who, func() error { return a.checkSeen(who, "java-before-150", "python-before-150") })
	}
	if err := a.command("topic delete orders"); err == nil || strings.Count(err.Error(), "in use by group") != len(orderGroups)+1 {
		a.Fatalf("a deletion without a confirmation: %v", err)
	}
	a.must(a.command("topic delete orders --execute"))
	time.Sleep(15 * time.Second) // the clients notice it, and so does the operator

	stop()
	a.must(a.followGuide("topic list --deleted"))
	job := "counts"
	if creates {
		if err := a.followGuide("topic undelete orders"); err == nil || !strings.Contains(err.Error(), "created automatically") {
			a.Fatalf("the plan: %v", err)
		}
		// Kafka Streams stays in its group until its session ends.
		a.await("the merge", func() error {
			return a.followGuide("topic undelete orders --merge rescue --partitioner murmur2_random --execute")
		})
		job = "rebuilt"
	} else {
		a.must(a.followGuide("topic undelete orders"))
		a.must(a.followGuide("topic undelete orders --execute"))
	}
	defer a.start("after", job)()
	for i := range 30 {
		a.await("the last orders", func() error {
			return a.checkSeen("acknowledged", fmt.Sprint("java-after-", i), fmt.Sprint("python-after-", i))
		})
	}
	a.checkResults(job)
}

func (a *orderApplications) checkResults(job string) {
	a.mu.Lock()
	missing := maps.Clone(a.seen["acknowledged"])
	a.mu.Unlock()
	var values []string
	want, stored := map[string]int{}, map[string]bool{}
	for _, r := range a.read("orders") {
		values = append(values, string(r.Value))
		want[string(r.Key)]++
		stored[string(r.Value)] = true
		delete(missing, string(r.Value))
	}
	if len(missing) > 0 {
		a.Fatalf("acknowledged records are lost: %v", missing)
	}
	for _, group := range orderGroups {
		a.await("all records in "+group, func() error { return a.checkSeen(group, values...) })
	}
	a.await("the results of the job", func() error {
		got := map[string]int{}
		for _, r := range a.read(job) {
			got[string(r.Key)]++
			if count := got[string(r.Key)]; string(r.Value) != strconv.Itoa(count) {
				a.Fatalf("result %d of key %s is %s", count, r.Key, r.Value)
			}
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("the counts are %v, want %v", got, want)
		}
		return nil
	})
	a.Logf("%d records, %d of them distinct: each group has processed all, and the job has one exact result for each", len(values), len(stored))
}

func (a *orderApplications) must(err error) {
	a.Helper()
	if err != nil {
		a.Fatal(err)
	}
}

func (a *orderApplications) await(what string, check func() error) {
	a.Helper()
	testkit.Eventually(a.T, what, check, testkit.Within(3*time.Minute), testkit.Every(2*time.Second))
}

func (a *orderApplications) command(line string) error {
	cmd := exec.CommandContext(a.Context(), a.c.Program, append(strings.Fields(line), "-b", strings.Join(a.c.Addresses(), ","))...)
	cmd.Dir = a.dir
	out, err := cmd.CombinedOutput()
	a.Logf("barnabas %s\n%s", line, out)
	if err != nil {
		return errors.New(string(out))
	}
	return nil
}

func (a *orderApplications) followGuide(line string) error {
	guide, err := os.ReadFile("../../docs/guides/undelete.md")
	if !strings.Contains(string(guide), "barnabas "+line+"\n") {
		a.Fatalf("the guide lacks %q: %v", line, err)
	}
	return a.command(line)
}

// start starts the clients of both libraries. stop returns when they have ended.
func (a *orderApplications) start(run, job string) (stop func()) {
	cache, addresses := peers.CacheFor(a.T), strings.Join(a.c.Addresses(), ",")
	classPath, err := cache.JavaStreams("4.4.0", "tests/faults/testdata/OrderApplications.java")
	a.must(err)
	pythonPath, err := cache.Librdkafka()
	a.must(err)
	var inputs []io.Closer
	var running sync.WaitGroup
	for _, args := range [][]string{
		{"java", "-Xmx400m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", classPath, "OrderApplications", addresses, run, job, a.dir},
		{"python3", "testdata/order_applications.py", addresses, run},
	} {
		cmd := exec.CommandContext(a.Context(), args[0], args[1:]...)
		input, inputErr := cmd.StdinPipe()
		output, outputErr := cmd.StdoutPipe()
		log, logErr := os.Create(a.c.Dir + "/" + args[0] + "-" + run + ".log")
		cmd.Env, cmd.Stderr = append(os.Environ(), "PYTHONPATH="+pythonPath), log
		a.must(errors.Join(inputErr, outputErr, logErr, cmd.Start(), log.Close()))
		inputs = append(inputs, input)
		running.Go(func() {
			a.collect(output)
			cmd.Wait()
		})
	}
	a.Cleanup(running.Wait)
	return func() {
		for _, input := range inputs {
			input.Close()
		}
		running.Wait()
	}
}

func (a *orderApplications) collect(output io.Reader) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		who, value, _ := strings.Cut(lines.Text(), " ")
		a.mu.Lock()
		if a.seen[who] == nil {
			a.seen[who] = map[string]bool{}
		}
		a.seen[who][value] = true
		a.mu.Unlock()
	}
}

func (a *orderApplications) checkSeen(who string, values ...string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, value := range values {
		if !a.seen[who][value] {
			return fmt.Errorf("%s lacks %s", who, value)
		}
	}
	return nil
}

// read returns the committed records of a topic.
func (a *orderApplications) read(topic string) (all []*kgo.Record) {
	client, err := kgo.NewClient(kgo.SeedBrokers(a.c.Addresses()...))
	a.must(err)
	defer client.Close()
	ends, err := kadm.NewClient(client).ListCommittedOffsets(a.Context(), topic)
	a.must(errors.Join(err, ends.Error()))
	var ranges []records.Range
	for n, end := range ends[topic] {
		ranges = append(ranges, records.Range{Topic: topic, Partition: n, End: end.Offset})
	}
	a.must(records.Read(a.Context(), client, ranges, records.ReadOptions{Committed: true, Timeout: time.Minute}, func(batch []*kgo.Record) error {
		all = append(all, batch...)
		return nil
	}))
	return all
}
