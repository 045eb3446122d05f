package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// floorKind is the program in tests/bench/floor.
const floorKind peers.Kind = "floor"

func isFloor(kind peers.Kind) bool { return kind == floorKind }

// bench is the measuring of one broker in one round. The broker of the load scenarios
// runs on from one to the next.
type bench struct {
	cache      *peers.Cache
	kind       peers.Kind
	dir        string
	other      string // program of otherBarnabas
	image      string // archive of the image that the scenario start runs; "" for none
	warm       time.Duration
	measure    time.Duration
	rate       int // requests a second of the scenario equal-rate
	partitions int
	fillBytes  int64
	table      *table

	broker *peers.Broker // nil for the floor, and before the first load
	toy    *exec.Cmd     // the floor
	addr   string
	pid    int
	warmed bool
	loads  int
}

// otherBarnabas is a second Barnabas, of another tree, that is measured beside this one.
const otherBarnabas peers.Kind = "barnabas-other"

// scenario is one part of the table.
type scenario struct {
	name  string
	about string
	floor bool // the floor can do it too
	once  bool // takes minutes, and therefore runs only in the first round
	run   func(ctx context.Context, b *bench) error
}

var scenarios = []scenario{
	{name: "start", about: "exec to the first acknowledged produce, on no data", run: func(ctx context.Context, b *bench) error { return b.start(ctx) }},
	{name: "idle", about: "memory and CPU time of an idle broker", run: func(ctx context.Context, b *bench) error { return b.idle(ctx) }},
	{name: "produce-16k", about: "16 records of 1 KB per request, 4 connections, 5 in flight", floor: true,
		run: func(ctx context.Context, b *bench) error { return b.perByte(ctx, produce16KFigure, load16K) }},
	{name: "produce-1m", about: "1000 records of 1 KB per request, 2 connections, 3 in flight", floor: true,
		run: func(ctx context.Context, b *bench) error { return b.perByte(ctx, produce1MFigure, load1M) }},
	{name: "produce-one", about: "one record of 100 B per request: 16 × 5, 1 × 5, 256 × 1", floor: true,
		run: func(ctx context.Context, b *bench) error { return b.produceOne(ctx) }},
	{name: "storm", about: "256 connections at once, one request each", run: func(ctx context.Context, b *bench) error { return b.storm(ctx) }},
	{name: "fetch", about: "fetch from the page cache, 1 MB and 16 KB per request, 4 connections",
		run: func(ctx context.Context, b *bench) error { return b.fetch(ctx) }},
	{name: "e2e", about: "end to end latency at 1,000 records a second", run: func(ctx context.Context, b *bench) error { return b.endToEnd(ctx) }},
	{name: "fan-out", about: "50 consumers at the end of one partition, 200 records a second",
		run: func(ctx context.Context, b *bench) error { return b.fanOut(ctx) }},
	{name: "equal-rate", about: "latency of 16 KB requests at the rate of -equal-rate, whatever the broker could take",
		run: func(ctx context.Context, b *bench) error { return b.equalRate(ctx) }},
	{name: "compaction", about: "580 MB with four records of each key", run: func(ctx context.Context, b *bench) error { return b.compaction(ctx) }},
	{name: "transactions", about: "one producer, 10 records on 3 partitions in each",
		run: func(ctx context.Context, b *bench) error { return b.transactions(ctx) }},
	{name: "groups", about: "500 members and 1,000 partitions, classic and consumer protocol",
		once: true, run: func(ctx context.Context, b *bench) error { return b.groups(ctx) }},
	{name: "loaded", about: "memory after all of the loads", run: func(ctx context.Context, b *bench) error { return b.loaded(ctx) }},
	{name: "handover", about: "how long partitions have no reader when a member joins or leaves a KIP-848 group",
		run: func(ctx context.Context, b *bench) error { return b.handover(ctx) }},
	{name: "partitions", about: "many partitions: create, restart, kill -9 restart", once: true,
		run: func(ctx context.Context, b *bench) error { return b.manyPartitions(ctx) }},
	{name: "size", about: "small requests beside 10 topics, and beside 50,000 partitions, 5,000 groups and 10,000 connections",
		once: true, run: func(ctx context.Context, b *bench) error { return b.size(ctx) }},
	{name: "kill", about: "kill -9 under load with data on disk, and start again", once: true,
		run: func(ctx context.Context, b *bench) error { return b.kill(ctx) }},
}

const waitTimeout = 5 * time.Minute

func (b *bench) add(name, unit string, value float64) { b.table.add(string(b.kind), name, unit, value) }

// What every broker keeps of a load. Small segments and little retention let a
// run of many loads fit on the disk; a faster broker rolls and removes segments more often.
const (
	segmentBytes   = 256 << 20
	retentionBytes = 512 << 20
	retentionCheck = time.Second
	deleteDelay    = time.Second
)

// options are the same for all brokers. Deleted topics leave the disk at once.
func (b *bench) options(name string) peers.BrokerOptions {
	program := ""
	if b.kind == otherBarnabas {
		program = b.other
	}
	return peers.BrokerOptions{Dir: filepath.Join(b.dir, name), Program: program, Config: map[string]string{
		"num.partitions":                  "1",
		"barnabas.undelete.window.ms":     "0",
		"log.segment.bytes":               strconv.Itoa(segmentBytes),
		"log.segment.delete.delay.ms":     strconv.FormatInt(deleteDelay.Milliseconds(), 10),
		"log.retention.check.interval.ms": strconv.FormatInt(retentionCheck.Milliseconds(), 10),
	}}
}

// loadOptions are those of the broker that gets the loads.
func (b *bench) loadOptions() peers.BrokerOptions {
	o := b.options("load")
	o.Config["log.retention.bytes"] = strconv.Itoa(retentionBytes)
	return o
}

func (b *bench) open() error {
	if b.addr != "" {
		return nil
	}
	if isFloor(b.kind) {
		return b.openFloor()
	}
	broker, err := b.cache.StartBroker(b.kind, b.loadOptions())
	if err != nil {
		return err
	}
	b.broker, b.addr, b.pid = broker, broker.Addr, broker.Pid
	return nil
}

// prepare makes all brokers find the same: nothing of an earlier one in the page cache,
// and nothing that the kernel still has to write. Only root may empty the page cache.
func (b *bench) prepare() {
	syscall.Sync()
	os.WriteFile("/proc/sys/vm/drop_caches", []byte("3\n"), 0)
}

func (b *bench) close() {
	if b.broker != nil {
		b.broker.Close()
	}
	if b.toy != nil {
		b.toy.Process.Kill()
		b.toy.Wait()
	}
	os.RemoveAll(b.dir)
}

// topic makes a topic for one load; done deletes it.
func (b *bench) topic(name string, partitions int) (done func(), err error) {
	if isFloor(b.kind) {
		return func() {}, waitForPort(b.addr)
	}
	c, err := replay.Dial(b.addr, waitTimeout)
	if err != nil {
		return nil, err
	}
	if err := c.CreateTopic(name, int32(partitions), nil, waitTimeout); err != nil {
		c.Close()
		return nil, err
	}
	if err := c.WaitLed(name, partitions, waitTimeout); err != nil {
		c.Close()
		return nil, err
	}
	return func() {
		defer c.Close()
		if err := c.DeleteTopic(name, waitTimeout); err == nil {
			time.Sleep(topicGone)
		}
	}, nil
}

// topicGone is how long a deleted topic's files are waited for.
const topicGone = 2500 * time.Millisecond

func waitForPort(addr string) error {
	return testkit.Poll(context.Background(), "a listener on "+addr, func() error {
		c, err := replay.Dial(addr, time.Second)
		if err != nil {
			return err
		}
		return c.Close()
	})
}

const startFigure = "exec to first acknowledged produce"

// start measures from just before exec. It asks every two milliseconds, as no client
// does, so that the broker's time is what shows.
func (b *bench) start(ctx context.Context) error {
	if b.image != "" && !b.kind.IsApache() {
		return b.startInContainer()
	}
	broker, err := b.cache.StartBroker(b.kind, b.options("start"))
	if err != nil {
		return err
	}
	defer os.RemoveAll(broker.Options.Dir) // -reuse-apache repeats the scenario
	defer func() { broker.Close() }()
	// The first start has formatted the directory and installed everything; what counts is
	// the start of a process on an empty directory, so take it away again where we may.
	if err := broker.Stop(waitTimeout); err != nil {
		return err
	}
	if !b.kind.IsApache() {
		if err := os.RemoveAll(broker.DataDir); err != nil {
			return err
		}
		if err := os.MkdirAll(broker.DataDir, 0o755); err != nil {
			return err
		}
	}
	b.table.idle.begin()
	if err := broker.StartOnly(); err != nil {
		return err
	}
	at, err := firstAck(broker.Addr, broker.Done(), "first", 0)
	if err != nil {
		return err
	}
	b.add(startFigure, "ms", ms(at.Sub(broker.Started)))
	b.table.idle.begin()
	begun := time.Now()
	if err := broker.Stop(waitTimeout); err != nil {
		return err
	}
	b.add("stop, idle", "ms", ms(time.Since(begun)))
	return nil
}

// firstAck asks until a produce to the partition is acknowledged, creating the topic on
// the way, and returns when that was. It gives up when the broker has ended.
func firstAck(addr string, ended <-chan struct{}, topic string, partition int32) (time.Time, error) {
	batch := replay.Batch(1, 100)
	err := testkit.Poll(context.Background(), "the first acknowledgement", func() error {
		select {
		case <-ended:
			return testkit.Permanent(errors.New("the broker exited"))
		default:
			return tryProduce(addr, topic, partition, batch)
		}
	}, testkit.Within(waitTimeout), testkit.Every(2*time.Millisecond))
	return time.Now(), err
}

func tryProduce(addr, topic string, partition int32, batch []byte) error {
	c, err := replay.Dial(addr, time.Second)
	if err != nil {
		return err
	}
	defer c.Close()
	return testkit.Poll(context.Background(), "a produce to "+topic, func() error {
		led, err := c.Led(topic, 30*time.Second)
		if err != nil {
			return testkit.Permanent(err)
		}
		if led <= int(partition) {
			return errors.New("the partition has no leader")
		}
		return testkit.Permanent(c.ProduceOnce(topic, partition, batch, 30*time.Second))
	}, testkit.Within(waitTimeout), testkit.Every(2*time.Millisecond))
}

func (b *bench) idle(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	time.Sleep(3 * time.Second)
	b.table.idle.begin()
	before, err := procfs.Read(b.pid)
	if err != nil {
		return err
	}
	time.Sleep(5 * time.Second)
	after, err := procfs.Read(b.pid)
	if err != nil {
		return err
	}
	b.add("idle anonymous memory", "MB", mb(after.RSSAnon))
	b.add("idle RSS", "MB", mb(after.RSS))
	b.add("idle CPU", "% of a core", 100*(after.CPU-before.CPU).Seconds()/after.At.Sub(before.At).Seconds())
	return nil
}

// load warms the broker up once and then runs one load, and returns what the broker used.
func (b *bench) load(ctx context.Context, load replay.Load) (replay.Stats, usage, error) {
	if err := b.open(); err != nil {
		return replay.Stats{}, usage{}, err
	}
	if err := b.warmUp(ctx); err != nil {
		return replay.Stats{}, usage{}, fmt.Errorf("warm-up: %w", err)
	}
	b.loads++ // a new topic each time: a deleted name may not be free at once
	load.Addr, load.Topic, load.Acks = b.addr, fmt.Sprintf("load-%d", b.loads), 1
	done, err := b.topic(load.Topic, load.Partitions)
	if err != nil {
		return replay.Stats{}, usage{}, err
	}
	defer done()
	load.Duration = b.measure / 4
	load.MaxBytes = maxLoadBytes / 4
	if _, err := replay.Produce(ctx, load); err != nil { // this very load has to be warm too
		return replay.Stats{}, usage{}, err
	}
	load.Duration = b.measure
	load.MaxBytes = maxLoadBytes
	return b.used(func() (replay.Stats, error) { return replay.Produce(ctx, load) })
}

// maxLoadBytes ends a load early on a fast broker, before the disk's own speed shows.
const maxLoadBytes = 4 << 30

// warmUp runs once for each start of the broker.
func (b *bench) warmUp(ctx context.Context) error {
	if b.warmed {
		return nil
	}
	done, err := b.topic("warm", 4)
	if err != nil {
		return err
	}
	defer done()
	for _, load := range []replay.Load{
		{Partitions: 4, Connections: 4, InFlight: 5, Records: 16, RecordSize: 1024, MaxBytes: maxLoadBytes},
		{Partitions: 4, Connections: 16, InFlight: 5, Records: 1, RecordSize: 100},
	} {
		load.Addr, load.Topic, load.Acks, load.Duration = b.addr, "warm", 1, b.warm/2
		if _, err := replay.Produce(ctx, load); err != nil {
			return err
		}
	}
	b.warmed = true
	return nil
}

// fetchWarmUp is how long a load with fetches runs before it is measured. [bench.warmUp] only produces.
func (b *bench) fetchWarmUp() time.Duration { return max(b.measure/2, b.warm/5) }

// usage is what the broker's CPU time in a load was spent on. What the kernel takes
// to write into memory that it has not had before is large on a virtual machine, and as
// random as the machine; user time is the broker's own.
type usage struct {
	total time.Duration
	user  time.Duration
}

// used samples the broker around a load.
func (b *bench) used(load func() (replay.Stats, error)) (replay.Stats, usage, error) {
	b.table.idle.begin()
	before, err := procfs.Read(b.pid)
	if err != nil {
		return replay.Stats{}, usage{}, err
	}
	stats, err := load()
	b.table.idle.end()
	if err != nil {
		return stats, usage{}, err
	}
	after, err := procfs.Read(b.pid)
	return stats, usage{after.CPU - before.CPU, after.User - before.User}, err
}

var (
	load16K = replay.Load{Partitions: 4, Connections: 4, InFlight: 5, Records: 16, RecordSize: 1024}
	load1M  = replay.Load{Partitions: 2, Connections: 2, InFlight: 3, Records: 1000, RecordSize: 1024}
)

func (b *bench) perByte(ctx context.Context, name string, load replay.Load) error {
	stats, cpu, err := b.load(ctx, load)
	if err != nil {
		return err
	}
	b.add(name, "cpu-s/GB", cpu.total.Seconds()/(float64(stats.Bytes)/1e9))
	b.add(name+": user time alone", "cpu-s/GB", cpu.user.Seconds()/(float64(stats.Bytes)/1e9))
	b.add(name+": rate", "MB/s", stats.BytesPerSecond()/1e6)
	b.add(name+": p99", "ms", ms(stats.Latency.Quantile(.99)))
	return nil
}

func (b *bench) produceOne(ctx context.Context) error {
	for _, load := range []replay.Load{
		{Partitions: 4, Connections: 16, InFlight: 5},
		{Partitions: 1, Connections: 1, InFlight: 5},
		{Partitions: 4, Connections: 256, InFlight: 1},
	} {
		load.Records, load.RecordSize = 1, 100
		stats, cpu, err := b.load(ctx, load)
		if err != nil {
			return err
		}
		name := produceOneFigure + fmt.Sprintf("%d×%d", load.Connections, load.InFlight)
		b.add(name, "cpu µs/req", cpu.total.Seconds()*1e6/float64(stats.Requests))
		b.add(name+": user time alone", "cpu µs/req", cpu.user.Seconds()*1e6/float64(stats.Requests))
		b.add(name+": rate", "req/s", stats.PerSecond())
		b.add(name+": p99", "ms", ms(stats.Latency.Quantile(.99)))
	}
	return nil
}

func (b *bench) storm(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("storm", 4)
	if err != nil {
		return err
	}
	defer done()
	stats := replay.Storm(ctx, replay.Load{Addr: b.addr, Topic: "storm", Partitions: 4, Connections: 256, Records: 1, RecordSize: 100})
	b.add("256 connections at once: dropped", "connections", float64(stats.Dropped))
	b.add("256 connections at once: all served", "ms", ms(stats.Elapsed))
	return nil
}

func (b *bench) fetch(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("fetch", 4)
	if err != nil {
		return err
	}
	defer done()
	// Fill 4 partitions with 128 MB each: they stay in the page cache.
	if _, err := replay.Produce(ctx, replay.Load{Addr: b.addr, Topic: "fetch", Acks: 1, Partitions: 4, Connections: 4, InFlight: 5,
		Records: 16, RecordSize: 1024, MaxBytes: 512 << 20, Duration: waitTimeout}); err != nil {
		return err
	}
	c, err := replay.Dial(b.addr, waitTimeout)
	if err != nil {
		return err
	}
	ends, err := c.EndOffsets("fetch", 4, waitTimeout)
	c.Close()
	if err != nil {
		return err
	}
	end := min(ends[0], ends[1], ends[2], ends[3])
	for _, f := range []replay.FetchLoad{{MaxBytes: 1 << 20, Step: 992}, {MaxBytes: 16 << 10, Step: 16}} {
		f.Addr, f.Topic, f.Partitions, f.Connections, f.End, f.Duration = b.addr, "fetch", 4, 4, end, b.fetchWarmUp()
		if _, err := replay.Fetch(ctx, f); err != nil { // warm
			return err
		}
		f.Duration = b.measure
		stats, cpu, err := b.used(func() (replay.Stats, error) { return replay.Fetch(ctx, f) })
		if err != nil {
			return err
		}
		name := fmt.Sprintf("fetch %d KB, 4 connections", f.MaxBytes>>10)
		b.add(name, "cpu-s/GB", cpu.total.Seconds()/(float64(stats.Bytes)/1e9))
		b.add(name+": per request", "cpu µs/req", cpu.total.Seconds()*1e6/float64(stats.Requests))
		b.add(name+": rate", "MB/s", stats.BytesPerSecond()/1e6)
	}
	return nil
}

func (b *bench) endToEnd(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	if err := b.warmUp(ctx); err != nil {
		return err
	}
	b.loads++
	topic := fmt.Sprint("e2e-", b.loads)
	done, err := b.topic(topic, 1)
	if err != nil {
		return err
	}
	defer done()
	// A compiler that is still at work takes a core, so the warm-up is repeated while half of the machine is busy.
	for range 8 {
		b.table.idle.begin()
		if _, err := replay.EndToEnd(ctx, b.addr, topic, 1000, 100, b.fetchWarmUp()); err != nil {
			return err
		}
		if idle, _ := b.table.idle.percent(); idle > 50 {
			break
		}
	}
	b.table.idle.begin()
	stats, err := replay.EndToEnd(ctx, b.addr, topic, 1000, 100, 2*b.measure)
	if err != nil {
		return err
	}
	b.add(endToEndFigure+": p50", "ms", ms(stats.Latency.Quantile(.5)))
	b.add(endToEndFigure+": p99", "ms", ms(stats.Latency.Quantile(.99)))
	b.add(endToEndFigure+": p99.9", "ms", ms(stats.Latency.Quantile(.999)))
	return nil
}

func (b *bench) fanOut(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("fan-out", 1)
	if err != nil {
		return err
	}
	defer done()
	const consumers, rate = 50, 200
	if _, err := replay.FanOut(ctx, b.addr, "fan-out", consumers, rate, 100, b.fetchWarmUp()); err != nil { // warm
		return err
	}
	stats, cpu, err := b.used(func() (replay.Stats, error) {
		return replay.FanOut(ctx, b.addr, "fan-out", consumers, rate, 100, b.measure)
	})
	if err != nil {
		return err
	}
	b.add(fanOutFigure, "cpu µs/rec", cpu.total.Seconds()*1e6/float64(stats.Requests))
	b.add(fanOutFigure+": p50", "ms", ms(stats.Latency.Quantile(.5)))
	b.add(fanOutFigure+": p99", "ms", ms(stats.Latency.Quantile(.99)))
	return nil
}

func (b *bench) equalRate(ctx context.Context) error {
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("equal-rate", 4)
	if err != nil {
		return err
	}
	defer done()
	load := replay.Load{Addr: b.addr, Topic: "equal-rate", Acks: 1, Partitions: 4, Connections: 4,
		Records: 16, RecordSize: 1024, Rate: b.rate, Duration: b.measure / 2}
	if _, err := replay.Paced(ctx, load); err != nil { // warm
		return err
	}
	load.Duration = b.measure
	b.table.idle.begin()
	stats, err := replay.Paced(ctx, load)
	if err != nil {
		return err
	}
	b.add(equalRateFigure(b.rate)+": p50", "ms", ms(stats.Latency.Quantile(.5)))
	b.add(equalRateFigure(b.rate)+": p99", "ms", ms(stats.Latency.Quantile(.99)))
	return nil
}

func equalRateFigure(rate int) string { return fmt.Sprintf("16 KB at %d/s", rate) }

// compaction fills a topic, which is compacted only then, and measures until the old records are gone.
func (b *bench) compaction(ctx context.Context) error {
	o := b.options("compaction")
	o.Config["log.cleaner.backoff.ms"] = "200"
	broker, err := b.cache.StartBroker(b.kind, o)
	if err != nil {
		return err
	}
	defer broker.Close()
	c, err := replay.Dial(broker.Addr, waitTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	load := compactionLoad{topic: "compacted", requests: 580, perRequest: 1000, recordSize: 1000}
	if err := c.CreateTopic(load.topic, 1, compactionSettings, waitTimeout); err != nil {
		return err
	}
	if err := c.WaitLed(load.topic, 1, waitTimeout); err != nil {
		return err
	}
	if err := load.fill(c); err != nil {
		return err
	}
	b.table.idle.begin()
	before, err := procfs.Read(broker.Pid)
	if err != nil {
		return err
	}
	if err := load.compact(ctx, c, broker.DataDir); err != nil {
		return err
	}
	after, err := procfs.Read(broker.Pid)
	if err != nil {
		return err
	}
	b.add("compaction of 580 MB to a quarter", "s", after.At.Sub(before.At).Seconds())
	b.add("compaction of 580 MB to a quarter: CPU time", "cpu-s", (after.CPU - before.CPU).Seconds())
	return nil
}

func (b *bench) loaded(ctx context.Context) error {
	if b.addr == "" {
		return errors.New("no load was run")
	}
	s, err := procfs.Read(b.pid)
	if err != nil {
		return err
	}
	b.add("anonymous memory after load", "MB", mb(s.RSSAnon))
	b.add("peak RSS", "MB", mb(s.PeakRSS))
	return nil
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }
func mb(bytes int64) float64     { return float64(bytes) / 1e6 }
