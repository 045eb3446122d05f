package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
)

// application is a load as applications make it: keyed JSON records of about 400 bytes, which real clients compress and spread over
// the partitions at a fixed rate. Groups of one member each read them at the tail, and commit.
type application struct {
	name, label string
	brokers     int // each has a replica of each partition
	partitions  int
	codec       string
	rate        int // records a second, of all producers together
	producers   int
	groups      int
	linger      time.Duration
	share, tls  bool
	client      clientLibrary
	values      func() [][]byte // for runFranzGo, in place of orderEvents
}

// clientLibrary runs the producers and consumers of an application. It calls begin when the warm-up has passed, and end when the
// measurement has.
type clientLibrary func(ctx context.Context, l load, begin, end func()) (loadResult, error)

// load is one run of an application.
type load struct {
	application
	cache            *peers.Cache
	dir, addr, topic string
	spread           []string // for runFranzGo: the topics over which the records are spread, in place of topic
	authority        []byte   // certificate in PEM that has signed the broker's
	warm, measure    time.Duration

	// For runFranzGo.
	members int                                         // of each group; 0 is 1
	options func(client int, isConsumer bool) []kgo.Opt // may be nil
}

// loadResult is what the clients have seen during the measurement.
type loadResult struct {
	acknowledged, read int64
	p50, p99           time.Duration // from the call of the producer to the consumer
}

var applications = func() []application {
	orders := application{name: "orders", label: "orders: 12 partitions, zstd, 20,000 records a second", brokers: 1,
		partitions: 12, codec: "zstd", rate: 20_000, producers: 4, groups: 2, linger: 5 * time.Millisecond, share: false, tls: false, client: runFranzGo}
	variant := func(base application, name, label string, change func(*application)) application {
		base.name, base.label = name, label
		change(&base)
		return base
	}
	wide := variant(orders, "wide", "wide: 500 partitions, lz4, 10,000 records a second", func(a *application) {
		a.partitions, a.codec, a.rate = 500, "lz4", 10_000
	})
	sparse := variant(orders, "sparse-12", "three brokers: 12 partitions, 200 records a second", func(a *application) {
		a.brokers, a.codec, a.rate = clusterSize, "lz4", 200
	})
	return []application{
		orders,
		variant(orders, "orders-tls", "orders with TLS", func(a *application) { a.tls = true }),
		variant(orders, "orders-share", "orders for one share group", func(a *application) { a.share, a.groups = true, 1 }),
		variant(orders, "orders-java", "orders with Java's clients", func(a *application) { a.client = runJava }),
		variant(orders, "orders-librdkafka", "orders with librdkafka", func(a *application) { a.client = runLibrdkafka }),
		wide,
		variant(wide, "wide-java", "wide with Java's clients", func(a *application) { a.client = runJava }),
		variant(wide, "wide-librdkafka", "wide with librdkafka", func(a *application) { a.client = runLibrdkafka }),
		variant(orders, "bulk", "bulk: 2 partitions, lz4, 100,000 records a second, no consumer", func(a *application) {
			a.partitions, a.codec, a.rate = 2, "lz4", 100_000
			a.producers, a.groups, a.linger = 1, 0, 50*time.Millisecond
		}),
		variant(sparse, "replicated", "three brokers: 500 partitions, 2,000 records a second", func(a *application) { a.partitions, a.rate = 500, 2000 }),
		sparse,
		variant(sparse, "sparse-3000", "three brokers: 3,000 partitions, 200 records a second", func(a *application) { a.partitions = 3000 }),
	}
}()

// applicationScenarios returns what -applications runs on a cluster of so many brokers.
func applicationScenarios(brokers int) []clusterScenario {
	var list []clusterScenario
	for _, a := range applications {
		if a.brokers == brokers {
			list = append(list, clusterScenario{name: a.name, about: a.label, run: a.run})
		}
	}
	if brokers > 1 {
		list = append(list, crashScenarios...)
	}
	return list
}

// runApplications measures each kind of broker alone, and then three of it.
func runApplications(cache *peers.Cache, o options, t *table) {
	for round := range o.rounds {
		kinds := o.kindsInRound(round)
		for _, size := range []int{1, clusterSize} {
			scenarios := slices.DeleteFunc(applicationScenarios(size), func(s clusterScenario) bool { return !o.wants(s.name) })
			for _, kind := range kinds {
				scenarios := repeatEach(scenarios, o.repeats(kind, round))
				if len(scenarios) == 0 || isFloor(kind) {
					continue
				}
				fmt.Fprintf(os.Stderr, "round %d: applications on %d of %s\n", round+1, size, kind)
				b := o.newCluster(cache, kind, round, t)
				b.size, b.forApplications = size, true
				b.run(context.Background(), scenarios)
			}
		}
	}
}

// clientWarmUp is the least warm-up of a load. Its groups form in this time.
const clientWarmUp = 8 * time.Second

func (a application) run(ctx context.Context, b *clusterBench) error {
	topic, err := b.spreadTopic(ctx, a.partitions)
	if err != nil {
		return err
	}
	if err := a.runOn(ctx, b, topic, max(b.warm, clientWarmUp)); err != nil {
		return err
	}
	return b.deleteTopic(ctx, topic)
}

// runOn runs the load on a topic, and adds its figures.
func (a application) runOn(ctx context.Context, b *clusterBench, topic string, warm time.Duration) error {
	l := load{application: a, cache: b.cache, dir: b.dir, addr: b.brokers[0].Addr, topic: topic, authority: b.authority, warm: warm, measure: 2 * b.measure}
	if a.tls {
		l.addr = b.tlsAddr
	}
	var first, last procfs.Sample
	var firstErr, lastErr error
	begin := func() {
		b.table.idle.begin()
		first, firstErr = b.sample()
	}
	end := func() {
		b.table.idle.end()
		last, lastErr = b.sample()
	}
	r, err := a.client(ctx, l, begin, end)
	if err = errors.Join(err, firstErr, lastErr); err != nil {
		return err
	}
	if r.acknowledged == 0 || (a.groups > 0 && r.read == 0) {
		return fmt.Errorf("%d records were acknowledged and %d read", r.acknowledged, r.read)
	}
	if due := float64(a.rate) * l.measure.Seconds(); float64(r.acknowledged) < 0.9*due {
		fmt.Fprintf(os.Stderr, "    %s: the machine does not keep up with the rate, so batches are larger than they should be\n", a.name)
	}
	b.add(a.name, "µs/record", float64((last.CPU-first.CPU).Microseconds())/float64(r.acknowledged))
	b.add(a.name+": written", "records/s", float64(r.acknowledged)/l.measure.Seconds())
	if a.groups > 0 {
		b.add(a.name+": read", "records/s", float64(r.read)/l.measure.Seconds())
		b.add(a.name+": p50", "ms", ms(r.p50))
		b.add(a.name+": p99", "ms", ms(r.p99))
	}
	b.add(a.name+": anonymous memory", "MB", mb(last.RSSAnon))
	return nil
}

// spreadTopic creates a topic whose replicas the controller places, and waits until all are in sync.
func (b *clusterBench) spreadTopic(ctx context.Context, partitions int) (string, error) {
	b.topics++
	name := fmt.Sprint("load-", b.topics)
	if _, err := b.admin.CreateTopic(ctx, int32(partitions), int16(b.size), nil, name); err != nil {
		return "", err
	}
	if err := b.awaitInSync(ctx, name, partitions); err != nil {
		return "", err
	}
	write, done, err := b.writer(ctx, name, partitions) // it returns when each replica has opened its files
	if err != nil {
		return "", err
	}
	defer done()
	_, _, err = write()
	return name, err
}

// deleteTopic deletes a topic, and waits until its files are gone, so that the next load is not charged for that.
func (b *clusterBench) deleteTopic(ctx context.Context, name string) error {
	if _, err := b.admin.DeleteTopic(ctx, name); err != nil {
		return err
	}
	return testkit.Poll(ctx, "the deletion of "+name, func() bool {
		left, _ := filepath.Glob(filepath.Join(b.dir, "node-*", "data", name+"-*"))
		return len(left) == 0
	}, clusterWait...)
}

// crashScenarios kill one of three nodes, each of which leads a third of a topic.
var crashScenarios = []clusterScenario{
	{"crash", "kill -9 of a node: when all partitions take writes again",
		func(ctx context.Context, b *clusterBench) error { return b.crash(ctx, "crash", false) }},
	{"crash-leader", "the same for the node that also leads the quorum",
		func(ctx context.Context, b *clusterBench) error { return b.crash(ctx, "crash-leader", true) }},
}

func (b *clusterBench) crash(ctx context.Context, figure string, leadsQuorum bool) error {
	const partitions = 300
	name, err := b.spreadTopic(ctx, partitions)
	if err != nil {
		return err
	}
	write, done, err := b.writer(ctx, name, partitions)
	if err != nil {
		return err
	}
	defer done()
	if _, _, err := write(); err != nil {
		return err
	}
	victim, err := b.quorumLeader(ctx)
	if err != nil {
		return err
	}
	if !leadsQuorum {
		victim = victim%b.size + 1
	}
	b.table.idle.begin()
	b.brokers[victim-1].Kill()
	_, last, err := write()
	if err != nil {
		return err
	}
	b.add(figure, "s", last.Seconds())
	if err := b.brokers[victim-1].Start(); err != nil {
		return err
	}
	if err := b.awaitInSync(ctx, name, partitions); err != nil {
		return err
	}
	return b.deleteTopic(ctx, name)
}
