package main

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/auth/tlsconf"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// clusterSize is how many brokers a cluster has. Each is a controller too.
const clusterSize = 3

// sessionTimeout is broker.session.timeout.ms, as both have it by default.
const sessionTimeout = 9 * time.Second

// clusterBench measures three brokers of one kind, each topic with three replicas.
type clusterBench struct {
	cache   *peers.Cache
	kind    peers.Kind
	size    int    // of the cluster; only -applications, -tiering and -scale have another than clusterSize
	other   string // program of otherBarnabas
	dir     string
	warm    time.Duration
	measure time.Duration
	led     int // partitions that the killed broker leads
	idle    int // partitions of the idle cluster, and of the scenarios on ZooKeeper
	table   *table

	fillBytes int64             // on each broker, in changeScenarios; 0 in the others, whose partitions keep only retentionBytes
	rate      string            // --rate of `barnabas cluster balance`; "" for none
	syncDelay time.Duration     // is added to each sync
	settings  map[string]string // of all brokers, from -set

	// configure, if not nil, changes the settings of a node, which has one spare port.
	configure func(n *cluster.Node, config map[string]string)
	// wrap, if not nil, returns the command under which a node runs.
	wrap func(n *cluster.Node) []string

	onZooKeeper bool // the metadata is there

	forApplications bool   // the brokers check retention at their default interval, and a single one also listens with TLS
	tlsAddr         string // of that listener
	authority       []byte // certificate in PEM that has signed that of the listener

	cluster  *cluster.Cluster // nil for floors
	brokers  []*peers.Broker  // the measured processes
	floors   []*exec.Cmd      // the processes, if they are what is measured
	metadata *kgo.Client
	admin    *kadm.Client // of metadata
	topics   int
}

type clusterScenario struct {
	name, about string
	run         func(context.Context, *clusterBench) error
}

// clusterScenarios are those of -cluster.
var clusterScenarios = []clusterScenario{
	{"produce", "acks=all to partitions that all brokers lead: CPU time of all three, latency",
		func(ctx context.Context, b *clusterBench) error { return b.produce(ctx) }},
	{"latency", "from the producer to a consumer at a fixed rate", func(ctx context.Context, b *clusterBench) error { return b.latency(ctx) }},
	writeScenario("write", 0),
	{"memory", "of all three brokers after these loads", func(ctx context.Context, b *clusterBench) error { return b.memory(ctx) }},
	{"failover", "kill -9 of a broker that leads many partitions: when each takes a write with acks=all again",
		func(ctx context.Context, b *clusterBench) error { return b.failover(ctx) }},
	{"idle", "CPU time of a cluster with many unused partitions", func(ctx context.Context, b *clusterBench) error { return b.idleCost(ctx) }},
}

func (b *clusterBench) add(name, unit string, value float64) {
	b.table.add(string(b.kind), name, unit, value)
}

// replicationFactor returns that of all topics.
func (b *clusterBench) replicationFactor() int { return min(b.size, clusterSize) }

func (b *clusterBench) open(ctx context.Context) error {
	if isFloor(b.kind) {
		return b.openFloors()
	}
	options := cluster.Options{Dir: b.dir, Kinds: []peers.Kind{programOf(b.kind)}, Brokers: b.size, Voters: min(b.size, clusterSize),
		ZooKeeper: b.onZooKeeper, SparePorts: 1, Configure: b.configureNode, Log: os.Stderr}
	if b.kind == closedBarnabas {
		options.ZooKeeper, options.ZooKeeperServers, options.Closed = true, 3, true
	}
	if b.kind == otherBarnabas {
		options.Program = b.other
	}
	var err error
	if b.cluster, err = cluster.New(options); err != nil {
		return err
	}
	if err := b.cluster.StartAll(); err != nil {
		return err
	}
	for _, n := range b.cluster.Nodes() {
		b.brokers = append(b.brokers, n.Broker)
	}
	if b.metadata, err = b.client(); err != nil {
		return err
	}
	b.admin = kadm.NewClient(b.metadata)
	return b.awaitBrokers(ctx)
}

// awaitBrokers waits until the metadata lists all brokers.
func (b *clusterBench) awaitBrokers(ctx context.Context) error {
	return testkit.Poll(ctx, "all brokers", func() bool {
		m, err := b.admin.ListBrokers(ctx)
		return err == nil && len(m) == len(b.brokers)
	}, clusterWait...)
}

// addTLSListener adds a listener to config, with a certificate of a new authority.
func (b *clusterBench) addTLSListener(config map[string]string, port int) error {
	ca, err := tlsconf.NewDevCA("bench", time.Now)
	if err != nil {
		return err
	}
	pair, err := ca.Issue(tlsconf.DevCertificate{CommonName: "broker", Hosts: []string{"127.0.0.1"}, Server: true})
	if err != nil {
		return err
	}
	path := filepath.Join(b.dir, "broker.pem")
	b.tlsAddr, b.authority = fmt.Sprint("127.0.0.1:", port), ca.Certificate()
	config["listeners"] += ",SSL://" + b.tlsAddr
	config["advertised.listeners"] += ",SSL://" + b.tlsAddr
	config["listener.security.protocol.map"] += ",SSL:SSL"
	config["ssl.keystore.type"], config["ssl.keystore.location"] = "PEM", path
	return os.WriteFile(path, pair.Joined(), 0o600)
}

// encryptedBarnabas encrypts all topics. Only -applications, -cluster and -tiering know it.
const encryptedBarnabas peers.Kind = "barnabas-encrypted"

// configureNode adds the settings of the benchmark.
func (b *clusterBench) configureNode(n *cluster.Node, options *peers.BrokerOptions) error {
	config := options.Config
	if !b.onZooKeeper {
		delete(config, "barnabas.admin.listener") // its default is measured
	}
	if b.configure != nil {
		b.configure(n, config)
	}
	if b.wrap != nil {
		options.Wrap = b.wrap(n)
	}
	var err error
	if options.Wrap, err = b.withSyncDelay(options.Wrap...); err != nil {
		return err
	}
	if b.size == 1 && n.ID == 1 && !b.onZooKeeper {
		if err := b.addTLSListener(config, n.SparePorts[0]); err != nil {
			return err
		}
	}
	config["offsets.topic.replication.factor"] = strconv.Itoa(b.replicationFactor())
	config["log.segment.bytes"] = strconv.Itoa(segmentBytes)
	if !b.forApplications {
		config["log.retention.check.interval.ms"] = strconv.FormatInt(retentionCheck.Milliseconds(), 10)
	}
	config["log.segment.delete.delay.ms"] = strconv.FormatInt(deleteDelay.Milliseconds(), 10)
	config["barnabas.undelete.window.ms"] = "0"
	config["auto.leader.rebalance.enable"] = "false"
	config["broker.session.timeout.ms"] = strconv.FormatInt(sessionTimeout.Milliseconds(), 10)
	if b.fillBytes == 0 {
		config["log.retention.bytes"] = strconv.Itoa(retentionBytes)
	}
	if b.kind == encryptedBarnabas {
		config["barnabas.encryption"] = "true"
		config["barnabas.encryption.key.command"] = "echo " + base64.StdEncoding.EncodeToString(make([]byte, 32))
	}
	maps.Copy(config, b.settings)
	return nil
}

func (b *clusterBench) client(options ...kgo.Opt) (*kgo.Client, error) {
	var seeds []string
	for _, broker := range b.brokers {
		seeds = append(seeds, broker.Addr)
	}
	return kgo.NewClient(append(options, kgo.SeedBrokers(seeds...), kgo.MetadataMinAge(50*time.Millisecond))...)
}

func (b *clusterBench) close() {
	if isFloor(b.kind) {
		closeFloors(b.floors)
		return
	}
	if b.admin != nil {
		b.admin.Close()
	}
	if b.cluster != nil {
		b.cluster.Close()
	}
}

// clusterWait is the schedule of waits for the cluster. The pause is fixed, because some of these waits are measured.
var clusterWait = []testkit.Option{testkit.Within(3 * time.Minute), testkit.Every(50 * time.Millisecond)}

// topic creates a topic whose partitions are all led by one broker, counted from 0, and waits until they are.
func (b *clusterBench) topic(ctx context.Context, leader, partitions int) (string, error) {
	b.topics++
	name := fmt.Sprint("load-", b.topics)
	if isFloor(b.kind) {
		return name, nil
	}
	const perRequest = 1000 // of more, Apache's controller would make too many records at once
	replicas := make([]int32, clusterSize)
	for i := range replicas {
		replicas[i] = int32((leader+i)%clusterSize) + 1
	}
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, -1, -1
	for p := range min(partitions, perRequest) {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = int32(p), replicas
		t.ReplicaAssignment = append(t.ReplicaAssignment, a)
	}
	if err := b.createTopic(ctx, t); err != nil {
		return "", err
	}
	for have := perRequest; have < partitions; {
		have = min(have+perRequest, partitions)
		r, err := b.admin.UpdatePartitions(ctx, have, name)
		if err = errors.Join(err, r[name].Err); err != nil {
			return "", fmt.Errorf("add partitions: %w", err)
		}
	}
	if err := b.awaitInSync(ctx, name, partitions); err != nil {
		return "", err
	}
	return name, b.awaitLed(leader, name, partitions)
}

func (b *clusterBench) createTopic(ctx context.Context, t kmsg.CreateTopicsRequestTopic) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.TimeoutMillis = 60_000
	request.Topics = append(request.Topics, t)
	response, err := request.RequestWith(ctx, b.metadata)
	if err != nil {
		return err
	}
	if m := response.Topics[0]; m.ErrorCode != 0 {
		return fmt.Errorf("create a topic: error %d", m.ErrorCode)
	}
	return nil
}

// awaitLed waits until a broker, counted from 0, knows the leaders of a topic. Others may know of the topic first.
func (b *clusterBench) awaitLed(broker int, name string, partitions int) error {
	c, err := replay.Dial(b.brokers[broker].Addr, waitTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.WaitLed(name, partitions, waitTimeout)
}

func (b *clusterBench) awaitInSync(ctx context.Context, name string, partitions int) error {
	return testkit.Poll(ctx, "replicas in sync", func() bool {
		topics, err := b.admin.ListTopics(ctx, name)
		if err != nil || len(topics[name].Partitions) != partitions {
			return false
		}
		for _, p := range topics[name].Partitions {
			if p.Leader < 0 || len(p.ISR) != b.replicationFactor() {
				return false
			}
		}
		return true
	}, clusterWait...)
}

// quorumLeader returns the id of the node that leads the metadata.
func (b *clusterBench) quorumLeader(ctx context.Context) (int, error) {
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = []kmsg.DescribeQuorumRequestTopic{{Topic: "__cluster_metadata", Partitions: make([]kmsg.DescribeQuorumRequestTopicPartition, 1)}}
	response, err := request.RequestWith(ctx, b.metadata)
	if err != nil {
		return 0, err
	}
	if len(response.Topics) != 1 || response.Topics[0].Partitions[0].LeaderID < 1 {
		return 0, fmt.Errorf("the quorum has no leader: %+v", response)
	}
	return int(response.Topics[0].Partitions[0].LeaderID), nil
}

// sample returns the CPU time and the anonymous memory of all brokers together.
func (b *clusterBench) sample() (procfs.Sample, error) {
	var sum procfs.Sample
	for _, broker := range b.brokers {
		s, err := procfs.Read(broker.Pid)
		if err != nil {
			return sum, err
		}
		sum.CPU += s.CPU
		sum.RSSAnon += s.RSSAnon
	}
	return sum, nil
}

// used is the CPU time of all brokers during a load.
func (b *clusterBench) used(load func() error) (time.Duration, error) {
	b.table.idle.begin()
	first, err := b.sample()
	if err != nil {
		return 0, err
	}
	if err := load(); err != nil {
		return 0, err
	}
	last, err := b.sample()
	return last.CPU - first.CPU, err
}

func (b *clusterBench) produce(ctx context.Context) error {
	for _, load := range []replay.Load{
		{Partitions: 4, Connections: 4, InFlight: 2, Records: 16, RecordSize: 1024},
		{Partitions: 4, Connections: 4, InFlight: 2, Records: 992, RecordSize: 1024},
	} {
		var topics []string
		for leader := range clusterSize {
			name, err := b.topic(ctx, leader, load.Partitions)
			if err != nil {
				return err
			}
			topics = append(topics, name)
		}
		load.Acks = -1
		stats := make([]replay.Stats, clusterSize)
		run := func() error {
			errs := make([]error, clusterSize)
			var wg sync.WaitGroup
			for i, name := range topics {
				load := load
				load.Addr, load.Topic = b.brokers[i].Addr, name
				wg.Go(func() { stats[i], errs[i] = replay.Produce(ctx, load) })
			}
			wg.Wait()
			return errors.Join(errs...)
		}
		load.Duration = b.warm
		if err := run(); err != nil {
			return err
		}
		load.Duration = b.measure
		cpu, err := b.used(run)
		if err != nil {
			return err
		}
		var all replay.Stats
		for _, s := range stats {
			all.Bytes += s.Bytes
			all.Latency.Merge(&s.Latency)
		}
		name := fmt.Sprintf("produce %d KB, acks=all", load.Records*load.RecordSize>>10)
		b.add(name, "cpu-s/GB", cpu.Seconds()/(float64(all.Bytes)/1e9))
		b.add(name+": rate", "MB/s", float64(all.Bytes)/1e6/stats[0].Elapsed.Seconds())
		b.add(name+": p99", "ms", ms(all.Latency.Quantile(.99)))
		for _, name := range topics {
			if isFloor(b.kind) {
				break // there is one more load at most
			}
			if _, err := b.admin.DeleteTopic(ctx, name); err != nil {
				return err
			}
		}
		time.Sleep(topicGone)
	}
	return nil
}

func (b *clusterBench) latency(ctx context.Context) error {
	name, err := b.topic(ctx, 0, 1)
	if err != nil {
		return err
	}
	const rate = 500
	if _, err := replay.EndToEnd(ctx, b.brokers[0].Addr, name, rate, 100, b.warm/2); err != nil {
		return err
	}
	b.table.idle.begin()
	stats, err := replay.EndToEnd(ctx, b.brokers[0].Addr, name, rate, 100, 2*b.measure)
	if err != nil {
		return err
	}
	b.add("end to end at 500/s: p50", "ms", ms(stats.Latency.Quantile(.5)))
	b.add("end to end at 500/s: p99", "ms", ms(stats.Latency.Quantile(.99)))
	return nil
}

func (b *clusterBench) memory(context.Context) error {
	sum, err := b.sample()
	if err == nil {
		b.add("anonymous memory, three brokers", "MB", mb(sum.RSSAnon))
	}
	return err
}

// failover kills a broker and counts until the first and the last of its partitions has taken a write.
func (b *clusterBench) failover(ctx context.Context) error {
	const victim = 1
	name, err := b.topic(ctx, victim, b.led)
	if err != nil {
		return err
	}
	write, done, err := b.writer(ctx, name, b.led)
	if err != nil {
		return err
	}
	defer done()
	if _, _, err := write(); err != nil {
		return err
	}
	b.table.idle.begin()
	b.brokers[victim].Kill()
	first, last, err := write()
	if err != nil {
		return err
	}
	b.add(fmt.Sprintf("kill -9, %d partitions led: first write", b.led), "s", first.Seconds())
	b.add(fmt.Sprintf("kill -9, %d partitions led: last write", b.led), "s", last.Seconds())
	return b.brokers[victim].Start()
}

// writer returns a function that writes a record with acks=all to each partition of a topic, and returns when the first and the last were acknowledged.
func (b *clusterBench) writer(ctx context.Context, name string, partitions int) (write func() (first, last time.Duration, err error), done func(), err error) {
	client, err := b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.DefaultProduceTopic(name), kgo.ProducerLinger(0),
		kgo.MetadataMaxAge(time.Second), kgo.RetryBackoffFn(func(int) time.Duration { return 50 * time.Millisecond }),
		kgo.ProduceRequestTimeout(5*time.Second), kgo.UnknownTopicRetries(-1), kgo.RecordRetries(1<<30))
	if err != nil {
		return nil, nil, err
	}
	write = func() (first, last time.Duration, err error) {
		start := time.Now()
		var mu sync.Mutex
		var wg sync.WaitGroup
		for p := range partitions {
			wg.Add(1)
			client.Produce(ctx, &kgo.Record{Partition: int32(p), Value: []byte("a record")}, func(_ *kgo.Record, e error) {
				defer wg.Done()
				mu.Lock()
				defer mu.Unlock()
				took := time.Since(start)
				err = errors.Join(err, e)
				if first == 0 {
					first = took
				}
				last = max(last, took)
			})
		}
		wg.Wait()
		return first, last, err
	}
	return write, client.Close, nil
}

func (b *clusterBench) idleCost(ctx context.Context) error {
	if b.idle == 0 {
		return nil
	}
	if _, err := b.topic(ctx, 0, b.idle); err != nil {
		return err
	}
	time.Sleep(10 * time.Second)
	const idle = 20 * time.Second
	cpu, err := b.used(func() error { time.Sleep(idle); return nil })
	if err != nil {
		return err
	}
	b.add(fmt.Sprintf("idle, %d partitions × 3", b.idle), "% of a core", 100*cpu.Seconds()/idle.Seconds())
	return nil
}

func (o options) newCluster(cache *peers.Cache, kind peers.Kind, round int, t *table) *clusterBench {
	b := &clusterBench{cache: cache, kind: kind, size: clusterSize, other: o.other, dir: filepath.Join(o.dir, fmt.Sprintf("%s-%d", kind, round)),
		warm: o.warm, measure: o.measure, led: 1000, idle: o.partitions, onZooKeeper: o.zookeeper, table: t, rate: o.rate,
		settings: o.settings, syncDelay: o.syncDelay}
	if !kind.IsApache() {
		b.warm /= 5
	}
	return b
}

// runClusters measures clusters of each kind, one after the other.
func runClusters(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		for _, kind := range o.kindsInRound(round) {
			// run runs scenarios on a new cluster.
			run := func(scenarios []clusterScenario, fillBytes int64) {
				scenarios = slices.DeleteFunc(slices.Clone(scenarios), func(s clusterScenario) bool {
					return !o.wants(s.name) || (isFloor(kind) && (s.name != "produce" || o.zookeeper))
				})
				if len(scenarios) == 0 {
					return
				}
				b := o.newCluster(cache, kind, round, t)
				b.fillBytes = fillBytes
				fmt.Fprintf(os.Stderr, "round %d: three brokers of %s\n", round+1, kind)
				b.run(context.Background(), scenarios)
			}
			if o.zookeeper {
				run(zooKeeperScenarios, 0)
				continue
			}
			run(clusterScenarios, 0)
			for i := 0; o.only != "" && i < len(changeScenarios); i++ {
				run(changeScenarios[i:i+1], o.fillBytes())
			}
		}
	}
}

// run starts the cluster, runs scenarios on it, and removes it.
func (b *clusterBench) run(ctx context.Context, scenarios []clusterScenario) {
	defer os.RemoveAll(b.dir)
	defer b.close()
	if err := b.open(ctx); err != nil {
		b.table.fail(string(b.kind), "start", err)
		return
	}
	if b.syncDelay > 0 {
		if _, err := b.measureDisk("the disk alone"); err != nil {
			b.table.fail(string(b.kind), "disk", err)
		}
	}
	for _, s := range scenarios {
		b.table.idle.begin()
		start := time.Now()
		if err := s.run(ctx, b); err != nil {
			b.table.fail(string(b.kind), s.name, err)
		}
		fmt.Fprintf(os.Stderr, "  %-16s %5.1f s\n", s.name, time.Since(start).Seconds())
	}
}
