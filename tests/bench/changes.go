package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// changeScenarios change a cluster that has -fill GB on each broker. They run only if -only names them, each on a new cluster.
var changeScenarios = []clusterScenario{
	{"grow", "a fourth broker joins and `barnabas cluster balance` runs, at -rate: its share of the bytes, producers' p99",
		func(ctx context.Context, b *clusterBench) error { return b.grow(ctx) }},
	{"refill", "a broker starts with an empty disk: the time until it is in sync, that of a plain copy, producers' p99",
		func(ctx context.Context, b *clusterBench) error { return b.refill(ctx) }},
}

// changePartitions is how many partitions each topic of these scenarios has.
const changePartitions = 8

// fill writes fillBytes to three topics of different sizes, and starts a steady load on them and on a fourth, small
// topic. It returns when the load is warm and its latency on the unchanged cluster has been measured.
func (b *clusterBench) fill(ctx context.Context) (*steadyLoad, error) {
	var topics []string
	for i := range clusterSize + 1 {
		name, err := b.topic(ctx, i%clusterSize, changePartitions)
		if err != nil {
			return nil, err
		}
		topics = append(topics, name)
	}
	errs := make([]error, clusterSize)
	var wg sync.WaitGroup
	for i := range clusterSize {
		load := replay.Load{Addr: b.brokers[i].Addr, Topic: topics[i], Acks: -1, Partitions: changePartitions, Connections: changePartitions,
			InFlight: 1, Records: 64, RecordSize: 1024, MaxBytes: b.fillBytes * int64(i+1) / 6, Duration: waitTimeout}
		wg.Go(func() { _, errs[i] = replay.Produce(ctx, load) })
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, fmt.Errorf("fill: %w", err)
	}
	syscall.Sync() // the disk is to be idle when the measurement begins
	load, err := b.startSteady(topics)
	if err != nil {
		return nil, err
	}
	time.Sleep(b.warm)
	before, _ := load.during(func() error { time.Sleep(2 * b.measure); return nil })
	load.before = before
	return load, nil
}

// replicas calls visit for each partition of the load. It asks the first broker, which these scenarios never stop.
func (b *clusterBench) replicas(ctx context.Context, visit func(topic string, p *kmsg.MetadataResponseTopicPartition)) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	m, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, b.metadata.SeedBrokers()[0])
	if err != nil {
		return err
	}
	found := 0
	for _, t := range m.Topics {
		for i := 0; !t.IsInternal && i < len(t.Partitions); i++ {
			visit(*t.Topic, &t.Partitions[i])
			found++
		}
	}
	if found != b.topics*changePartitions {
		return fmt.Errorf("the cluster has %d partitions, not %d", found, b.topics*changePartitions)
	}
	return nil
}

// waitForAll waits until something holds for every partition of the load.
func (b *clusterBench) waitForAll(ctx context.Context, what string, holds func(*kmsg.MetadataResponseTopicPartition) bool) error {
	return testkit.Poll(ctx, what, func() bool {
		all := true
		return b.replicas(ctx, func(_ string, p *kmsg.MetadataResponseTopicPartition) { all = all && holds(p) }) == nil && all
	}, clusterWait...)
}

// stored returns the bytes of the segments of the replicas that each broker has, by its place in brokers.
func (b *clusterBench) stored(ctx context.Context) ([]int64, error) {
	bytes := make([]int64, len(b.brokers))
	return bytes, b.replicas(ctx, func(topic string, p *kmsg.MetadataResponseTopicPartition) {
		for _, id := range p.Replicas {
			files, _ := filepath.Glob(filepath.Join(b.brokers[id-1].DataDir, fmt.Sprint(topic, "-", p.Partition), "*.log"))
			for _, f := range files {
				if info, err := os.Stat(f); err == nil {
					bytes[id-1] += info.Size()
				}
			}
		}
	})
}

func (b *clusterBench) grow(ctx context.Context) error {
	program, err := b.cache.Barnabas() // it may have to be built, which is not to be measured
	if err != nil {
		return err
	}
	load, err := b.fill(ctx)
	if err != nil {
		return err
	}
	defer load.stop()
	const id = clusterSize + 1
	fourth, err := b.cluster.AddBroker()
	if err != nil {
		return err
	}
	b.brokers = append(b.brokers, fourth.Broker)
	cluster := func(args ...string) error {
		out, err := exec.CommandContext(ctx, program,
			slices.Concat([]string{"cluster"}, args, []string{"--wait", "3m", "--bootstrap-server", b.brokers[0].Addr})...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("barnabas cluster %s: %w\n%s", args[0], err, out)
		}
		return nil
	}
	if err := cluster("status", "--brokers", strconv.Itoa(id)); err != nil {
		return err
	}
	balance := []string{"balance", "--execute"}
	if b.rate != "" {
		balance = append(balance, "--rate", b.rate)
	}
	during, err := load.during(func() error { return cluster(balance...) })
	if err != nil {
		return err
	}
	bytes, err := b.stored(ctx)
	if err != nil {
		return err
	}
	var total int64
	for _, n := range bytes {
		total += n
	}
	b.add("grow: on the fourth broker", "MB", mb(bytes[id-1]))
	b.add("grow: its share of all bytes", "%", 100*float64(bytes[id-1])/float64(total))
	b.add("grow: cluster balance takes", "s", during.took.Seconds())
	return b.addLatency("grow", load, during)
}

func (b *clusterBench) refill(ctx context.Context) error {
	const victim, id = clusterSize - 1, clusterSize
	load, err := b.fill(ctx)
	if err != nil {
		return err
	}
	defer load.stop()
	had, err := b.stored(ctx)
	if err != nil {
		return err
	}
	emptied := b.brokers[victim]
	if err := emptied.Close(); err != nil {
		return err
	}
	if err := b.waitForAll(ctx, "the stopped broker to leave the ISRs",
		func(p *kmsg.MetadataResponseTopicPartition) bool { return !slices.Contains(p.ISR, id) }); err != nil {
		return err
	}

	// Both the copy and the broker write right after as much has been deleted, read from the page cache, and do not
	// wait for the disk. The broker that is copied is the stopped one, whose files do not change.
	copies := filepath.Join(b.dir, "copy")
	remove := func(dir string) error {
		defer syscall.Sync()
		return os.RemoveAll(dir)
	}
	plainCopy := func() error {
		if out, err := exec.CommandContext(ctx, "cp", "-r", "--reflink=never", emptied.DataDir, copies).CombinedOutput(); err != nil {
			return fmt.Errorf("cp: %w: %s", err, out)
		}
		return nil
	}
	if err := errors.Join(plainCopy(), remove(copies)); err != nil {
		return err
	}
	copying, err := load.during(plainCopy)
	if err := errors.Join(err, os.RemoveAll(copies), remove(emptied.DataDir)); err != nil {
		return err
	}

	// The start formats the directory of Apache's broker first. The time counts from the broker's own process on.
	node := b.cluster.Nodes()[victim]
	if err := node.Replace(node.Kind, false); err != nil {
		return err
	}
	b.brokers[victim] = node.Broker
	during, err := load.during(func() error {
		return b.waitForAll(ctx, "the emptied broker to be in sync", func(p *kmsg.MetadataResponseTopicPartition) bool { return slices.Contains(p.ISR, id) })
	})
	if err != nil {
		return err
	}
	took := during.began.Add(during.took).Sub(b.brokers[victim].Started)
	has, err := b.stored(ctx)
	if err != nil {
		return err
	}
	if has[victim] < had[victim] {
		return fmt.Errorf("the broker is in sync with %d bytes, and had %d", has[victim], had[victim])
	}
	b.add("refill: on the emptied broker", "MB", mb(has[victim]))
	b.add("refill: exec to in sync", "s", took.Seconds())
	b.add("refill: open port to in sync", "s", during.took.Seconds())
	b.add("refill: cp -r of its files", "s", copying.took.Seconds())
	b.add("refill: exec to in sync / cp -r", "times", took.Seconds()/copying.took.Seconds())
	b.add("refill: p99 during cp -r", "ms", ms(copying.all().Quantile(.99)))
	return b.addLatency("refill", load, during)
}

// addLatency adds what producers saw before and during a change, and ends the load.
func (b *clusterBench) addLatency(scenario string, load *steadyLoad, during *period) error {
	if err := load.stop(); err != nil {
		return err
	}
	before, now := load.before.all().Quantile(.99), during.all().Quantile(.99)
	b.add(scenario+": p99 before", "ms", ms(before))
	b.add(scenario+": p99 during", "ms", ms(now))
	b.add(scenario+": p99 during / before", "times", now.Seconds()/before.Seconds())
	b.add(scenario+": p99 during, large topics alone", "ms", ms(during.large.Quantile(.99)))
	b.add(scenario+": p99 during, small topic alone", "ms", ms(during.small.Quantile(.99)))
	b.add(scenario+": longest wait during", "ms", ms(during.all().Max()))
	b.add(scenario+": written during", "records", float64(during.all().Count()))
	return nil
}
