package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// durabilityBench is one server of -durability. It runs from the first round to the last.
type durabilityBench struct {
	*clusterBench
	adminAddr string
	profile   string // the file for a CPU profile of the next load; "" for none

	fill       float64 // GB in oldTopic
	oldTopic   string  // see fillOldTopic
	oldRecords int64
}

// durabilityScenario is one load of -durability.
type durabilityScenario struct {
	name, about string
	takes       func(peers.Kind) bool // nil: every server
	run         func(ctx context.Context, b *durabilityBench, name string) error
}

func isBroker(kind peers.Kind) bool { return !isFloor(kind) }

var lightApplication = application{partitions: 1, codec: "none", rate: lightRate, producers: 1, groups: 1, client: runFranzGo}

var durabilityScenarios = []durabilityScenario{
	{"durable-16k", "requests of 16 KB: 4 connections, 5 in flight", nil, highestRateOf(load16K)},
	{"durable-1m", "requests of 1 MB: 2 connections, 3 in flight", nil, highestRateOf(load1M)},
	{"durable-256", "single records on 256 connections", nil,
		highestRateOf(replay.Load{Partitions: 4, Connections: 256, InFlight: 1, Records: 1, RecordSize: 100})},
	{"durable-single", "single records, one at a time", nil,
		highestRateOf(replay.Load{Partitions: 1, Connections: 1, InFlight: 1, Records: 1, RecordSize: 100})},
	{"durable-orders", "the application orders, and the bytes that the device gets", isBroker, costOf(findApplication("orders"))},
	{"durable-wide", "the application wide", isBroker, costOf(findApplication("wide"))},
	{"durable-light", "a light application, from producer to consumer", isBroker, costOf(lightApplication)},
	{"durable-disk", "synced writes of the floor without a network", isFloor,
		func(_ context.Context, b *durabilityBench, name string) error {
			_, err := b.measureDisk(name)
			return err
		}},
}

func findApplication(name string) application {
	return applications[slices.IndexFunc(applications, func(a application) bool { return a.name == name })]
}

// runDurability starts all servers, and gives each load to one after the other. The speed of a virtual disk changes from
// minute to minute, so the figures of a ratio are taken seconds apart. The JVM of Apache Kafka stays warm between them.
func runDurability(cache *peers.Cache, o options, t *table) {
	wanted := slices.Clone(durabilityScenarios)
	if o.only != "" {
		wanted = append(wanted, verificationScenarios...)
	}
	wanted = slices.DeleteFunc(wanted, func(s durabilityScenario) bool { return !o.wants(s.name) })
	if len(wanted) == 0 {
		return
	}
	ctx := context.Background()
	servers := map[peers.Kind]*durabilityBench{}
	for _, kind := range o.kindsInRound(0) {
		b := &durabilityBench{clusterBench: o.newCluster(cache, kind, 0, &table{}), fill: o.fill}
		defer os.RemoveAll(b.dir)
		defer b.close()
		fmt.Fprintf(os.Stderr, "warm-up: %s\n", kind)
		if err := b.start(ctx, wanted); err != nil {
			t.fail(string(kind), "warm-up", err)
			return
		}
		b.table, b.measure, servers[kind] = t, o.measure, b
	}
	for round := range o.rounds {
		for _, s := range wanted {
			for _, kind := range o.kindsInRound(round) {
				b := servers[kind]
				if o.profiles != "" && b.adminAddr != "" {
					b.profile = filepath.Join(o.profiles, fmt.Sprintf("%s-%s-round%d.pprof", kind, s.name, round+1))
				}
				if err := b.runScenario(ctx, s, fmt.Sprint("round ", round+1)); err != nil {
					t.fail(string(kind), s.name, err)
					return // its topic is left, and would disturb the next load
				}
			}
		}
	}
}

// start starts the server, and runs each load once as a warm-up.
func (b *durabilityBench) start(ctx context.Context, scenarios []durabilityScenario) error {
	// The first two are the defaults, which the other benchmarks change. The third only shortens the pauses between loads.
	settings := map[string]string{"log.segment.bytes": "1073741824", "log.retention.bytes": "-1", "log.segment.delete.delay.ms": "100"}
	if isBroker(b.kind) && !b.kind.IsApache() {
		ports, err := peers.FreePorts(1)
		if err != nil {
			return err
		}
		b.adminAddr = fmt.Sprint("127.0.0.1:", ports[0])
		settings["barnabas.admin.listener"] = b.adminAddr
	}
	maps.Copy(settings, b.settings)
	b.size, b.forApplications, b.settings, b.measure = 1, true, settings, b.warm/4
	if err := b.open(ctx); err != nil {
		return err
	}
	for _, s := range scenarios {
		if err := b.runScenario(ctx, s, "warm-up"); err != nil {
			return err
		}
	}
	return nil
}

func (b *durabilityBench) runScenario(ctx context.Context, s durabilityScenario, phase string) error {
	if s.takes != nil && !s.takes(b.kind) {
		return nil
	}
	fmt.Fprintf(os.Stderr, "%s %s: %s on %s\n", time.Now().Format(time.TimeOnly), phase, s.name, b.kind)
	return s.run(ctx, b, s.name)
}

// onNewTopic runs a load on a topic, and deletes that. Before the load, the kernel writes back what any server has left in
// the page cache. Otherwise one server would wait for the disk behind the data of another.
func (b *durabilityBench) onNewTopic(ctx context.Context, partitions int, load func(topic string) error) error {
	if isFloor(b.kind) {
		syscall.Sync()
		return load("load")
	}
	topic, err := b.spreadTopic(ctx, partitions)
	if err != nil {
		return err
	}
	syscall.Sync()
	if err := load(topic); err != nil {
		return err
	}
	return b.deleteTopic(ctx, topic)
}

// profileDuring runs a load. If -profiles is set, it profiles the broker for a part of that time.
func (b *durabilityBench) profileDuring(after, length time.Duration, load func() error) error {
	if b.profile == "" {
		return load()
	}
	saved := make(chan error, 1)
	time.AfterFunc(after, func() {
		data, err := takeProfile(b.adminAddr, length)
		saved <- errors.Join(err, os.MkdirAll(filepath.Dir(b.profile), 0o755), os.WriteFile(b.profile, data, 0o644))
	})
	err := load()
	return errors.Join(err, <-saved)
}

// highestRateOf returns a scenario that sends prepared requests as fast as the server responds.
func highestRateOf(load replay.Load) func(context.Context, *durabilityBench, string) error {
	return func(ctx context.Context, b *durabilityBench, name string) error {
		return b.onNewTopic(ctx, load.Partitions, func(topic string) error {
			load.Addr, load.Topic, load.Acks, load.Duration = b.brokers[0].Addr, topic, 1, b.measure/4
			if _, err := replay.Produce(ctx, load); err != nil { // this very topic has to be warm too
				return err
			}
			load.Duration = b.measure
			return b.profileDuring(0, b.measure, func() error {
				var stats replay.Stats
				cpu, err := b.used(func() (err error) {
					stats, err = replay.Produce(ctx, load)
					return err
				})
				if err != nil {
					return err
				}
				b.add(name+": rate", "requests/s", stats.PerSecond())
				b.add(name+": CPU time", "µs/request", float64(cpu.Microseconds())/float64(stats.Requests))
				return nil
			})
		})
	}
}

// costOf returns a scenario that runs an application, and counts the bytes that the device gets.
func costOf(a application) func(context.Context, *durabilityBench, string) error {
	const warm = 2 * time.Second // the broker is warm, and the clients also wait until each group reads
	return func(ctx context.Context, b *durabilityBench, name string) error {
		a.name = name
		return b.onNewTopic(ctx, a.partitions, func(topic string) error {
			first, deviceErr := procfs.DeviceWrites(b.dir)
			if err := b.profileDuring(warm, 2*b.measure, func() error { return a.runOn(ctx, b.clusterBench, topic, warm) }); err != nil {
				return err
			}
			if deviceErr != nil { // for example on a tmpfs
				fmt.Fprintln(os.Stderr, "    the bytes of the device are not counted:", deviceErr)
				return nil
			}
			syscall.Sync()
			last, err := procfs.DeviceWrites(b.dir)
			size, sizeErr := b.segmentBytesOf(topic)
			if err := errors.Join(err, sizeErr); err != nil {
				return err
			}
			b.add(name+": device", "bytes/byte", float64(last-first)/float64(size))
			return nil
		})
	}
}

func (b *durabilityBench) segmentBytesOf(topic string) (total int64, err error) {
	paths, _ := filepath.Glob(filepath.Join(b.dir, "node-*", "data", topic+"-*", "*.log"))
	for _, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return 0, err
		}
		total += info.Size()
	}
	if total == 0 {
		return 0, fmt.Errorf("%s has no segment with records", topic)
	}
	return total, nil
}

var durabilityRows = []row{
	{"requests of 16 KB", "durable-16k: rate", "requests/s", higher},
	{"requests of 1 MB", "durable-1m: rate", "requests/s", higher},
	{"single records, 256 connections", "durable-256: rate", "requests/s", higher},
	{"single records, one at a time", "durable-single: rate", "requests/s", higher},
	{"a light application: producer to consumer, p50", "durable-light: p50", "ms", lower},
	{"orders at 20,000 records/s: producer to consumer, p99", "durable-orders: p99", "ms", lower},
	{"orders: written to the device for a byte of log", "durable-orders: device", "bytes", notComparable},
	{"500 partitions at 10,000 records/s: producer to consumer, p99", "durable-wide: p99", "ms", lower},
}

// durabilitySection returns a table that also has a column for the floor, and a line on the disk alone.
func (r results) durabilitySection() (string, error) {
	small, large := r.find(string(floorKind), "durable-disk: 4 KB, p50"), r.find(string(floorKind), "durable-disk: 4 MB")
	if small == nil || large == nil {
		return "", errors.New("the disk alone was not measured")
	}
	var b strings.Builder
	fmt.Fprintf(&b, "| | unit | Barnabas | Apache Kafka %s | ratio | floor | ratio to the floor | idle, %% |\n", r.Apache)
	b.WriteString("|---|---|--:|--:|--:|--:|--:|--:|\n")
	for _, row := range durabilityRows {
		c, err := r.compare(row.figure)
		if err != nil {
			return "", err
		}
		floor, toFloor := r.find(string(floorKind), row.figure), "-"
		if floor != nil {
			toFloor = number(c.ours.median() / floor.median())
		}
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s | %s | %s |\n", row.label, row.unit, c.ours.cell(), c.apache.cell(),
			c.ratio(row.better), floor.cell(), toFloor, idleCell(c.ours, c.apache))
	}
	fmt.Fprintf(&b, "\nOn the disk alone, a synced write of 4 KB takes %s ms,\nand synced writes of 4 MB reach %s MB/s.\n", small.cell(), large.cell())
	fmt.Fprintf(&b, "\nThe worst result on this page is %q.\n", r.weakestRow().label)
	return b.String(), nil
}
