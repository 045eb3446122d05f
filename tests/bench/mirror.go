package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// mirrorBench copies the load "orders" from a Barnabas to one target: a Barnabas with its mirror, or Apache Kafka with MirrorMaker 2.
type mirrorBench struct {
	load
	kind           peers.Kind
	table          *table
	source, target *peers.Broker
	pids           []int // the processes that are charged
}

func runMirrors(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, kind := range o.kindsInRound(round) {
			if kind != peers.Barnabas && !kind.IsApache() {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d: a mirror into %s\n", round+1, kind)
			b := &mirrorBench{kind: kind, table: t, load: load{application: applications[0], cache: cache, topic: "orders",
				dir: filepath.Join(o.dir, fmt.Sprint("mirror-", kind, "-", round)), warm: o.warm, measure: o.measure}}
			if err := b.run(); err != nil {
				t.fail(string(kind), "mirror", err)
			}
		}
	}
}

func (b *mirrorBench) run() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute+b.warm+2*b.measure)
	defer cancel()
	if b.source, err = b.cache.StartBroker(peers.Barnabas, peers.BrokerOptions{Dir: filepath.Join(b.dir, "source")}); err != nil {
		return err
	}
	defer b.source.Close()
	if b.target, err = b.cache.StartBroker(b.kind, peers.BrokerOptions{Dir: filepath.Join(b.dir, "target")}); err != nil {
		return err
	}
	defer b.target.Close()
	b.addr, b.pids = b.source.Addr, []int{b.target.Pid}
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.ProducerLinger(0), kgo.DefaultProduceTopic("orders-probe"), kgo.RequestTimeoutOverhead(time.Minute))
	if err != nil {
		return err
	}
	defer client.Close()
	if _, err := kadm.NewClient(client).CreateTopics(ctx, int32(b.partitions), 1, nil, b.topic, "orders-probe"); err != nil {
		return err
	}
	if b.kind.IsApache() {
		maker, err := b.cache.StartMirrorMaker(b.dir, b.makerSettings(), peers.ApacheJVM...)
		if err != nil {
			return err
		}
		defer maker.Kill()
		b.pids = append(b.pids, maker.Pid)
		return b.measureLoad(ctx, client)
	}
	if err := b.createMirror(); err != nil {
		return err
	}
	if err := b.measureLoad(ctx, client); err != nil {
		return err
	}
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 3000, 1, nil, "orders-idle"); err != nil {
		return err
	}
	if err := b.createMirror(); err != nil {
		return err
	}
	time.Sleep(10 * time.Second)
	before := b.processorTime()
	time.Sleep(b.measure)
	b.table.add(string(b.kind), "mirror: 3,000 idle partitions", "% of a core", 100*float64(b.processorTime()-before)/float64(b.measure))
	return nil
}

func (b *mirrorBench) createMirror() error {
	program, err := b.cache.Barnabas()
	if err != nil {
		return err
	}
	if out, err := exec.Command(program, "mirror", "create", "m", "orders*", "--from", b.addr,
		"-b", b.target.Addr, "--replace", "-x").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
}

// makerSettings make MirrorMaker 2 do the same work: equal names, the same codec, and the offsets of groups.
func (b *mirrorBench) makerSettings() map[string]string {
	settings := map[string]string{"clusters": "a,b", "a.bootstrap.servers": b.addr, "b.bootstrap.servers": b.target.Addr, "a->b.enabled": "true",
		"a->b.topics": "orders.*", "emit.heartbeats.enabled": "false", "sync.group.offsets.enabled": "true", "sync.topic.acls.enabled": "false",
		"b.producer.compression.type": b.codec, "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy"}
	for _, prefix := range []string{"", "checkpoints.topic.", "heartbeats.topic.",
		"offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."} {
		settings[prefix+"replication.factor"] = "1"
	}
	return settings
}

func (b *mirrorBench) processorTime() (total time.Duration) {
	for _, pid := range b.pids {
		sample, err := procfs.Read(pid)
		if err != nil {
			b.table.fail(string(b.kind), "mirror", err)
		}
		total += sample.CPU
	}
	return total
}

// measureLoad sends probes beside the load, one at a time. It times each from its acknowledgement until a consumer of the target has it.
func (b *mirrorBench) measureLoad(ctx context.Context, producer *kgo.Client) error {
	consumer, err := kgo.NewClient(kgo.SeedBrokers(b.target.Addr), kgo.ConsumeTopics("orders-probe"), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return err
	}
	defer consumer.Close()
	probe := func() (time.Duration, error) {
		err := producer.ProduceSync(ctx, kgo.StringRecord("probe")).FirstErr()
		acknowledged := time.Now()
		for err == nil && consumer.PollFetches(ctx).NumRecords() == 0 {
			err = ctx.Err()
		}
		return time.Since(acknowledged), err
	}
	if _, err := probe(); err != nil {
		return err
	}
	var used time.Duration
	var delays []time.Duration
	var probing sync.WaitGroup
	var copied int64
	var probeErr error
	count := func() (records int64) {
		ends, _ := kadm.NewClient(consumer).ListEndOffsets(ctx, b.topic)
		ends.Each(func(o kadm.ListedOffset) { records += o.Offset })
		return records
	}
	_, err = runFranzGo(ctx, b.load, func() {
		copied, used = count(), b.processorTime()
		probing.Go(func() {
			for began := time.Now(); time.Since(began) < b.measure && probeErr == nil; time.Sleep(rand.N(30 * time.Millisecond)) {
				var delay time.Duration
				delay, probeErr = probe()
				delays = append(delays, delay)
			}
		})
	}, func() { copied, used = count()-copied, b.processorTime()-used })
	probing.Wait()
	if err != nil || probeErr != nil || copied <= 0 {
		return cmp.Or(err, probeErr, errors.New("no record was copied"))
	}
	slices.Sort(delays)
	b.table.add(string(b.kind), "mirror", "µs/record", float64(used.Microseconds())/float64(copied))
	b.table.add(string(b.kind), "mirror: copied", "records/s", float64(copied)/b.measure.Seconds())
	b.table.add(string(b.kind), "mirror: p50", "ms", ms(delays[len(delays)/2]))
	b.table.add(string(b.kind), "mirror: p99", "ms", ms(delays[len(delays)*99/100]))
	return nil
}
