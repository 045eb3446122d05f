package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"runtime"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

const (
	scaleTopicPartitions = 100

	// The CPU time of all brokers is sampled once in a window. So many quiet windows end a phase, and give the idle cost.
	scaleWindow  = 5 * time.Second
	quietWindows = 4
)

// scaleBench measures what a large cluster costs. Its first clusterSize brokers are controllers too.
type scaleBench struct {
	*clusterBench
	partitions int
	profiles   string         // the folder, or ""
	round      int            // counted from 1
	adminAddrs map[int]string // by node id
}

func runScale(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, kind := range o.kindsInRound(round) {
			if isFloor(kind) {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d: %d brokers of %s\n", round+1, o.nodes, kind)
			b := &scaleBench{clusterBench: o.newCluster(cache, kind, round, t), partitions: o.partitions, round: round + 1, adminAddrs: map[int]string{}}
			b.size, b.forApplications, b.configure = o.nodes, true, b.addAdminListener
			b.settings = map[string]string{"auto.leader.rebalance.enable": "true"} // the default, whose checks are part of the cost
			maps.Copy(b.settings, o.settings)
			if !kind.IsApache() {
				b.profiles = o.profiles
			}
			b.run(context.Background(), []clusterScenario{{name: "scale", run: func(ctx context.Context, _ *clusterBench) error { return b.measurePhases(ctx) }}})
		}
	}
}

func (b *scaleBench) addAdminListener(n *cluster.Node, config map[string]string) {
	if !b.kind.IsApache() {
		b.adminAddrs[int(n.ID)] = n.SpareAddress(0)
		config["barnabas.admin.listener"] = n.SpareAddress(0)
	}
}

func (b *scaleBench) measurePhases(ctx context.Context) error {
	before, after, err := b.awaitQuiet()
	if err != nil {
		return err
	}
	b.add(fmt.Sprintf("%d brokers, idle without topics", b.size), "cores", coresBetween(before, after))
	if err := b.profileIdle(ctx, "empty"); err != nil {
		return err
	}

	stopProfiles, err := b.startProfiles(ctx, "create")
	if err != nil {
		return err
	}
	began, err := b.sampleNow()
	if err == nil {
		err = b.createTopics(ctx)
	}
	inSyncAt := time.Now()
	if err == nil {
		before, after, err = b.awaitQuiet()
	}
	if err := errors.Join(err, stopProfiles(before.At)); err != nil {
		return err
	}
	name := fmt.Sprintf("%d brokers, %d partitions", b.size, b.partitions)
	b.add(name+": create", "cpu-s", (before.CPU - began.CPU).Seconds())
	b.add(name+": until in sync", "s", inSyncAt.Sub(began.At).Seconds())
	b.add(name+": until quiet", "s", before.At.Sub(began.At).Seconds())
	b.add(name+": idle", "cores", coresBetween(before, after))
	b.add(name+": anonymous memory", "MB", mb(after.RSSAnon))
	return b.profileIdle(ctx, "idle")
}

// createTopics creates one topic after the other, and waits until all replicas are in sync. It asks for little metadata,
// because the responses count as the brokers' time.
func (b *scaleBench) createTopics(ctx context.Context) error {
	b.admin.SetTimeoutMillis(int32(waitTimeout.Milliseconds())) // the brokers can keep all cores busy
	var sizes []int
	for left := b.partitions; left > 0; left -= scaleTopicPartitions {
		sizes = append(sizes, min(left, scaleTopicPartitions))
	}
	for i, partitions := range sizes {
		if _, err := b.admin.CreateTopic(ctx, int32(partitions), clusterSize, nil, fmt.Sprint("topic-", i)); err != nil {
			return fmt.Errorf("create topic %d of %d: %w", i+1, len(sizes), err)
		}
	}
	for i, partitions := range sizes {
		if err := b.awaitInSync(ctx, fmt.Sprint("topic-", i), partitions); err != nil {
			return err
		}
	}
	return nil
}

// awaitQuiet waits for quietWindows in which the cluster is quiet, and returns the samples before and after them.
func (b *scaleBench) awaitQuiet() (before, after procfs.Sample, err error) {
	var samples []procfs.Sample
	var cores []float64 // between each two samples
	for deadline := time.Now().Add(2 * waitTimeout); time.Now().Before(deadline); time.Sleep(scaleWindow) {
		if after, err = b.sampleNow(); err != nil {
			return before, after, err
		}
		if len(samples) > 0 {
			cores = append(cores, coresBetween(samples[len(samples)-1], after))
		}
		samples = append(samples, after)
		if first := len(cores) - quietWindows; first >= 0 && isQuiet(cores[first:], runtime.NumCPU()) {
			return samples[first], after, nil
		}
	}
	return before, after, fmt.Errorf("the cluster does not become quiet; its last windows took %.2f cores", cores[max(0, len(cores)-quietWindows):])
}

// isQuiet reports whether the cores that were used in some windows are those of an idle cluster: the use has stopped to
// fall, and the machine is not what limits it.
func isQuiet(cores []float64, machineCores int) bool {
	const noise = 0.02 // the kernel counts in ticks
	later := 0.0
	for _, c := range cores[1:] {
		later += c / float64(len(cores)-1)
	}
	hasSettled := cores[0] <= 1.2*later+noise && later <= 1.2*cores[len(cores)-1]+noise
	return hasSettled && later < 0.8*float64(machineCores)
}

func (b *scaleBench) sampleNow() (procfs.Sample, error) {
	s, err := b.sample()
	s.At = time.Now()
	return s, err
}

func coresBetween(before, after procfs.Sample) float64 {
	return (after.CPU - before.CPU).Seconds() / after.At.Sub(before.At).Seconds()
}
