//go:build peers

package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// moveSteps are the last step of docs/guides/migrate-from-kraft.md: once undone, once done, and faults of the new cluster.
func moveSteps() []fault {
	steps := []fault{{name: "move undone", start: undoMove}, {name: "controllers moved", start: moveControllers}}
	for _, f := range faults {
		if f.name == "kill" || f.name == "killController" {
			steps = append(steps, f)
		}
	}
	return append(steps, fault{name: "Apache Kafka started again", start: startApacheAgain})
}

// undoMove replaces all controllers but one, and goes back.
func undoMove(r *run, _ *cluster.Node) (func() error, error) {
	all := r.c.ControllerNodes()
	return nil, r.whileMoving(func() error {
		if err := r.c.StopNodes(all...); err != nil {
			return err
		}
		if len(all) > 1 {
			if err := r.c.StartAs(peers.Barnabas, all[1:]...); err != nil {
				return err
			}
			if err := r.waitForLogs("waits for the other controllers"); err != nil {
				return err
			}
		}
		return r.c.StartAs(r.ControllerKind, all...)
	})
}

// moveControllers replaces all controllers.
func moveControllers(r *run, _ *cluster.Node) (func() error, error) {
	if err := errors.Join(r.apacheTool("MetadataQuorumCommand", "LeaderId", "describe", "--status"),
		r.apacheTool("FeatureCommand", "metadata.version", "describe")); err != nil {
		return nil, err
	}
	all := r.c.ControllerNodes()
	return nil, r.whileMoving(func() error {
		began := time.Now()
		if err := r.c.StopNodes(all...); err != nil {
			return err
		}
		stopped := time.Now()
		if err := r.c.StartAs(peers.Barnabas, all...); err != nil {
			return err
		}
		err := r.waitForLogs("the metadata has moved")
		r.c.Logf("   Apache Kafka stopped in %v, and all brokers had moved %v later",
			stopped.Sub(began).Round(time.Millisecond), time.Since(stopped).Round(time.Millisecond))
		return err
	})
}

// startApacheAgain checks that Apache Kafka rejects the directory of a controller that has moved.
func startApacheAgain(r *run, _ *cluster.Node) (func() error, error) {
	n := r.c.ControllerNodes()[0]
	err := r.c.StartAs(r.ControllerKind, n) // it may listen for a moment
	if err == nil && !n.EndsWithin(cluster.WaitTimeout) {
		return nil, errors.New("a controller of Apache Kafka runs on a directory whose metadata has moved")
	}
	if n.Broker == nil || n.Process == nil { // it was never started
		return nil, err
	}
	r.c.Logf("   Apache Kafka has rejected the directory: %v", n.Err())
	return nil, r.c.StartAs(peers.Barnabas, n)
}

// whileMoving runs a step during which no leader may change and `barnabas cluster status` must work. It reports the longest
// pause of metadata changes, and the longest wait of a producer.
func (r *run) whileMoving(step func() error) error {
	const topic = "moving" // its configuration changes all the time
	if err := r.c.CreateTopic(topic, 1, nil); err != nil {
		return err
	}
	if err := r.c.WaitForReplicas(); err != nil {
		return err
	}
	before, err := r.c.Admin.ListTopicsWithInternal(context.Background())
	if err != nil {
		return err
	}
	if r.probes != nil {
		r.probes.ResetGap()
	}
	ctx, stop := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	var statusErr error
	watching.Go(func() { statusErr = r.pollStatus(ctx) })
	paused := make(chan time.Duration, 1)
	watching.Go(func() { paused <- r.changeMetadata(ctx, topic) })
	if err = step(); err == nil {
		_, err = r.c.Controller()
		time.Sleep(12 * time.Second) // longer than a session: a broker whose heartbeats do not arrive is fenced by then
	}
	stop()
	watching.Wait()
	if err = errors.Join(err, statusErr); err != nil {
		return err
	}
	r.c.Logf("   the longest pause of metadata changes: %v", (<-paused).Round(time.Millisecond))
	if r.probes != nil {
		r.c.Logf("   the longest time between two acknowledgements of a producer, which sends every 50ms: %v", r.probes.ResetGap().Round(time.Millisecond))
	}
	after, err := r.c.Admin.ListTopicsWithInternal(context.Background())
	if err != nil {
		return err
	}
	before.EachPartition(func(p kadm.PartitionDetail) {
		if now := after[p.Topic].Partitions[p.Partition]; now.Leader != p.Leader || now.LeaderEpoch != p.LeaderEpoch {
			err = fmt.Errorf("%s-%d had leader %d in epoch %d, and has %d in epoch %d", p.Topic, p.Partition, p.Leader, p.LeaderEpoch, now.Leader, now.LeaderEpoch)
		}
	})
	return err
}

// changeMetadata changes a setting of a topic until ctx ends. It returns the longest time between two changes.
func (r *run) changeMetadata(ctx context.Context, topic string) (longest time.Duration) {
	last := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		results, err := r.c.Admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "retention.ms", Value: kadm.StringPtr(fmt.Sprint(3_600_000 + n))}}, topic)
		if err == nil && len(results) == 1 && results[0].Err == nil {
			longest, last = max(longest, time.Since(last)), time.Now()
		}
		time.Sleep(100 * time.Millisecond)
	}
	return max(longest, time.Since(last))
}

// pollStatus runs `barnabas cluster status` at one broker after the other until ctx ends, and returns the first failure.
func (r *run) pollStatus(ctx context.Context) error {
	runs, leaderless, longest := 0, 0, time.Duration(0)
	for addresses := r.c.Addresses(); ctx.Err() == nil; runs++ {
		began := time.Now()
		out, err := exec.Command(r.c.Program, "cluster", "status", "--bootstrap-server", addresses[runs%len(addresses)]).CombinedOutput()
		if err != nil || strings.Count(string(out), " serving ") != r.Brokers {
			return fmt.Errorf("barnabas cluster status: %v\n%s", err, out)
		}
		if strings.Contains(string(out), "the metadata quorum has no leader") {
			leaderless++
		}
		longest = max(longest, time.Since(began))
		time.Sleep(300 * time.Millisecond)
	}
	r.c.Logf("   barnabas cluster status worked %d times, %d of them without a controller, and took %v at most",
		runs, leaderless, longest.Round(time.Millisecond))
	return nil
}

// waitForLogs waits until the log of each broker has a text.
func (r *run) waitForLogs(text string) error {
	return r.c.WaitFor(fmt.Sprintf("%q in the logs of the brokers", text), func(context.Context) error {
		for _, n := range r.c.Nodes() {
			if log, err := os.ReadFile(n.LogPath); err != nil || !strings.Contains(string(log), text) {
				return errors.Join(fmt.Errorf("it is not in %s", n.LogPath), err)
			}
		}
		return nil
	})
}

// apacheTool runs a tool of Apache Kafka against the first broker, and prints the line of its output that has a text.
func (r *run) apacheTool(class, text string, args ...string) error {
	cache, err := peers.OpenCache(nil)
	if err != nil {
		return err
	}
	libs, err := cache.Jars(r.ControllerKind.Version())
	if err != nil {
		return err
	}
	classPath, err := cache.ToolClassPath(libs)
	if err != nil {
		return err
	}
	command := slices.Concat(peers.ToolJVM, []string{"-cp", classPath, "org.apache.kafka.tools." + class, "--bootstrap-server", r.c.Addresses()[0]}, args)
	out, err := exec.Command("java", command...).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		if err == nil && strings.Contains(line, text) {
			r.c.Logf("   %s: %s", class, strings.Join(strings.Fields(line), " "))
			return nil
		}
	}
	return fmt.Errorf("%s: %v\n%s", class, err, out)
}
