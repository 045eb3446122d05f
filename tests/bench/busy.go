package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// busyBench measures a light application beside busy work. The broker has one core, and all other processes share a second one.
type busyBench struct {
	*clusterBench
	cores      corePair
	lightTopic string // "" before the warm-up
	previous   string // name of the last scenario
}

// busyScenario is one kind of work beside the light application.
type busyScenario struct {
	name, label string
	prepare     func(context.Context, *busyBench) (busyWork, error)
}

// busyWork keeps the broker busy for one measurement.
type busyWork struct {
	topic string // "" if it has none
	// run returns the bytes a second that it has handled. Work of a fixed size ignores the duration.
	run func(time.Duration) (rate float64, err error)
}

// lightResult is what the process of the light application has measured.
type lightResult struct {
	loadResult
	echoP99 time.Duration // of the round trips to an echo server on the broker's core
}

const aloneScenario = "light-alone"

var busyScenarios = []busyScenario{
	{aloneScenario, "alone", func(context.Context, *busyBench) (busyWork, error) {
		return busyWork{run: func(d time.Duration) (float64, error) { time.Sleep(d); return 0, nil }}, nil
	}},
	{"light-bulk-4", "beside 4 bulk producers", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.bulkProducers(ctx, 4) }},
	{"light-bulk-16", "beside 16 bulk producers", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.bulkProducers(ctx, 16) }},
	{"light-tls", "beside 4 consumers that replay over TLS", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.replayOverTLS(ctx) }},
	{"light-compaction", "beside compaction", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.compaction(ctx) }},
	{"light-copy-out", "at the leader of a new replica", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.newReplica(ctx, 0) }},
	{"light-copy-in", "at the broker of a new replica", func(ctx context.Context, b *busyBench) (busyWork, error) { return b.newReplica(ctx, 1) }},
}

// runBusy measures a broker of each kind, one after the other.
func runBusy(cache *peers.Cache, o options, t *table) {
	wanted := slices.DeleteFunc(slices.Clone(busyScenarios), func(s busyScenario) bool { return !o.wants(s.name) })
	if len(wanted) == 0 {
		return
	}
	cores, err := findCorePair()
	if err != nil {
		fmt.Fprintln(os.Stderr, "skipping the light application beside busy work:", err)
		return
	}
	for round := range o.rounds {
		for _, kind := range o.kindsInRound(round) {
			b := &busyBench{clusterBench: o.newCluster(cache, kind, round, t), cores: cores}
			b.size, b.wrap = 1, b.placeNode
			b.configure = func(_ *cluster.Node, config map[string]string) { config["log.cleaner.backoff.ms"] = "100" }
			var scenarios []clusterScenario
			for _, s := range repeatEach(wanted, o.repeats(kind, round)) {
				scenarios = append(scenarios, clusterScenario{name: s.name, run: func(ctx context.Context, _ *clusterBench) error { return b.measureBeside(ctx, s) }})
			}
			if len(scenarios) == 0 || isFloor(kind) {
				continue
			}
			fmt.Fprintf(os.Stderr, "round %d: %s on one core\n", round+1, kind)
			b.run(context.Background(), scenarios)
		}
	}
}

// placeNode gives the first broker its core. Any other runs in the background of the clients.
func (b *busyBench) placeNode(n *cluster.Node) []string {
	if n.ID == 1 {
		return pinnedTo(b.cores.broker)
	}
	return inBackgroundOf(b.cores.clients)
}

func (b *busyBench) measureBeside(ctx context.Context, s busyScenario) error {
	if err := b.warmUp(ctx); err != nil {
		return fmt.Errorf("warm-up: %w", err)
	}
	if b.kind.IsApache() && s.name != b.previous { // its compiler has not seen this work
		if _, _, err := b.runScenario(ctx, s); err != nil {
			return fmt.Errorf("warm-up: %w", err)
		}
	}
	b.previous = s.name
	light, rate, err := b.runScenario(ctx, s)
	if err != nil {
		return err
	}
	b.add(s.name+": p50", "ms", ms(light.p50))
	b.add(s.name+": p99", "ms", ms(light.p99))
	b.add(s.name+": p99 of an echo server", "ms", ms(light.echoP99))
	b.add(s.name+": p99 above the echo server's", "ms", ms(light.p99-light.echoP99))
	if s.name != aloneScenario {
		b.add(s.name+": rate of the work", "MB/s", rate/1e6)
	}
	return nil
}

func (b *busyBench) runScenario(ctx context.Context, s busyScenario) (light lightResult, rate float64, err error) {
	work, err := s.prepare(ctx, b)
	if err != nil {
		return light, 0, err
	}
	return b.runBeside(ctx, work, b.measure)
}

// warmUp runs the light application beside bulk producers, once for each start of the broker.
func (b *busyBench) warmUp(ctx context.Context) (err error) {
	if b.lightTopic != "" {
		return nil
	}
	if b.lightTopic, err = b.topicOn(ctx, 0, 1, nil); err != nil {
		return err
	}
	work, err := b.bulkProducers(ctx, 4)
	if err != nil {
		return err
	}
	// The second half leaves the core to the compiler of the JVM.
	bulk := work.run
	work.run = func(d time.Duration) (float64, error) {
		defer time.Sleep(d)
		return bulk(d)
	}
	_, _, err = b.runBeside(ctx, work, b.warm/2)
	return err
}

// runBeside measures the light application for as long as the work runs. Then it deletes the topic of the work.
func (b *busyBench) runBeside(ctx context.Context, work busyWork, duration time.Duration) (light lightResult, rate float64, err error) {
	echoAddr, stopEcho, err := startEchoServer(ctx, b.cores.broker)
	if err != nil {
		return light, 0, err
	}
	defer stopEcho()
	job := clientJob{Light: &lightJob{Addr: b.brokers[0].Addr, Topic: b.lightTopic, EchoAddr: echoAddr}}
	cmd, err := clientCommand(ctx, pinnedTo(b.cores.clients), job)
	if err != nil {
		return light, 0, err
	}
	input, err := cmd.StdinPipe()
	if err != nil {
		return light, 0, err
	}
	var workErr error
	begin := func() {
		defer input.Close()
		b.table.idle.begin()
		rate, workErr = work.run(duration)
	}
	err = runMeasuringProgram(cmd, begin, b.table.idle.end, &light.read, &light.p50, &light.p99, &light.echoP99)
	if err := errors.Join(err, workErr); err != nil {
		return light, 0, err
	}
	if light.read == 0 {
		return light, 0, errors.New("the light application has read no record")
	}
	if work.topic == "" {
		return light, rate, nil
	}
	return light, rate, b.deleteTopic(ctx, work.topic)
}

// busyPartitions is how many partitions bulk producers write to.
const busyPartitions = 4

// topicOn creates a topic with one replica of each partition, on a broker that is counted from 0.
func (b *busyBench) topicOn(ctx context.Context, broker, partitions int, settings map[string]string) (string, error) {
	b.topics++
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = fmt.Sprint("load-", b.topics), -1, -1
	for p := range int32(partitions) {
		t.ReplicaAssignment = append(t.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: p, Replicas: []int32{int32(broker + 1)}})
	}
	for key, value := range settings {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: key, Value: &value})
	}
	if err := b.createTopic(ctx, t); err != nil {
		return "", err
	}
	return t.Topic, b.awaitLed(broker, t.Topic, partitions)
}

// bulkProducers send prepared requests of 16 KB as fast as they can, five at a time on each connection.
func (b *busyBench) bulkProducers(ctx context.Context, connections int) (busyWork, error) {
	topic, err := b.topicOn(ctx, 0, busyPartitions, nil)
	load := replay.Load{Addr: b.brokers[0].Addr, Topic: topic, Acks: 1, Partitions: busyPartitions, Connections: connections,
		InFlight: 5, Records: 16, RecordSize: 1024}
	return busyWork{topic: topic, run: func(d time.Duration) (float64, error) {
		load.Duration = d
		return runInBackground(ctx, b.cores.clients, clientJob{Produce: &load})
	}}, err
}

// filledTopic creates a topic of one partition on a broker that is counted from 0, and writes at least so many bytes to it.
func (b *busyBench) filledTopic(ctx context.Context, broker int, bytes int64) (string, replay.Stats, error) {
	topic, err := b.topicOn(ctx, broker, 1, map[string]string{"retention.bytes": "-1"})
	if err != nil {
		return "", replay.Stats{}, err
	}
	defer syscall.Sync() // the disk is to be idle when the measurement begins
	written, err := replay.Produce(ctx, replay.Load{Addr: b.brokers[broker].Addr, Topic: topic, Acks: 1, Partitions: 1, Connections: 1,
		InFlight: 5, Records: filledBatchRecords, RecordSize: 1024, MaxBytes: bytes, Duration: waitTimeout})
	return topic, written, err
}

const filledBatchRecords = 16

// replayOverTLS has four consumers read a partition from the page cache again and again, 1 MB at a time.
func (b *busyBench) replayOverTLS(ctx context.Context) (busyWork, error) {
	topic, written, err := b.filledTopic(ctx, 0, 128<<20)
	load := replay.FetchLoad{Addr: b.tlsAddr, Topic: topic, Partitions: 1, Connections: 4, MaxBytes: 1 << 20, Step: 992,
		End: written.Requests * filledBatchRecords}
	return busyWork{topic: topic, run: func(d time.Duration) (float64, error) {
		load.Duration = d
		return runInBackground(ctx, b.cores.clients, clientJob{Fetch: &load, Authority: b.authority})
	}}, err
}

// The sizes of the work that ends by itself, for each second of -measure.
const (
	copiedBytesPerSecond    = 500e6
	compactedBytesPerSecond = 200e6
)

// compaction compacts a partition of small records to a quarter.
func (b *busyBench) compaction(ctx context.Context) (busyWork, error) {
	const perRequest, recordSize = 5000, 100
	topic, err := b.topicOn(ctx, 0, 1, compactionSettings)
	if err != nil {
		return busyWork{}, err
	}
	requests := int(compactedBytesPerSecond * max(1, b.measure.Seconds()) / (perRequest * recordSize))
	load := compactionLoad{topic: topic, requests: requests, perRequest: perRequest, recordSize: recordSize}
	withConn := func(use func(*replay.Conn) error) error {
		c, err := replay.Dial(b.brokers[0].Addr, waitTimeout)
		if err != nil {
			return err
		}
		defer c.Close()
		return use(c)
	}
	return busyWork{topic: topic, run: func(time.Duration) (float64, error) {
		began := time.Now()
		err := withConn(func(c *replay.Conn) error { return load.compact(ctx, c, b.brokers[0].DataDir) })
		return float64(requests*perRequest*recordSize) / time.Since(began).Seconds(), err
	}}, withConn(load.fill)
}

// newReplica copies a large partition from one of two brokers, counted from 0, to the other. It lasts until the replica is in sync.
func (b *busyBench) newReplica(ctx context.Context, leader int) (busyWork, error) {
	if err := b.startSecondBroker(ctx); err != nil {
		return busyWork{}, err
	}
	topic, written, err := b.filledTopic(ctx, leader, int64(copiedBytesPerSecond*b.measure.Seconds()))
	return busyWork{topic: topic, run: func(time.Duration) (float64, error) {
		began := time.Now()
		var assignment kadm.AlterPartitionAssignmentsReq
		assignment.Assign(topic, 0, []int32{int32(1 + leader), int32(2 - leader)})
		responses, err := b.admin.AlterPartitionAssignments(ctx, assignment)
		if err := errors.Join(err, responses.Error()); err != nil {
			return 0, err
		}
		err = testkit.Poll(ctx, "the new replica to be in sync", func() bool {
			topics, err := b.admin.ListTopics(ctx, topic)
			return err == nil && len(topics[topic].Partitions[0].ISR) == 2
		}, clusterWait...)
		return float64(written.Bytes) / time.Since(began).Seconds(), err
	}}, err
}

// startSecondBroker does nothing if that broker runs. It keeps running, so its scenarios are the last ones.
func (b *busyBench) startSecondBroker(ctx context.Context) error {
	if len(b.brokers) > 1 {
		return nil
	}
	second, err := b.cluster.AddBroker()
	if err != nil {
		return err
	}
	b.brokers = append(b.brokers, second.Broker)
	return b.awaitBrokers(ctx)
}
