//go:build peers && unix

// Package testbroker measures package brokertest beside franz-go's kfake, in one process.
// tests/bench/README.md has the command.
package testbroker

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"syscall"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
)

const (
	brokers = 100
	records = 100_000
	rounds  = 9 // of each way to produce the records
)

// broker is a running broker of either kind. Its topics have one partition, and are created at their first use.
type broker struct {
	address     string
	reset, stop func()
	create      func() // creates the topic orders before its first use
}

func startOurs(b *testing.B) broker {
	started := brokertest.Start(b)
	return broker{address: started.Address(), reset: started.Reset, stop: started.Stop, create: func() { started.CreateTopics(brokertest.Topic{Name: "orders"}) }}
}

// startFake starts kfake. It has no reset, so that is a new cluster on the same port.
func startFake(b *testing.B) broker {
	start := func(port uint16) *kfake.Cluster {
		c, err := kfake.NewCluster(kfake.Ports(int(port)), kfake.AllowAutoTopicCreation(), kfake.DefaultNumPartitions(1))
		if err != nil {
			b.Fatal(err)
		}
		return c
	}
	c := start(0)
	address := c.ListenAddrs()[0]
	create := func() {
		if err := c.CreateTopic("orders", 1, nil); err != nil {
			b.Fatal(err)
		}
	}
	return broker{address: address, reset: func() { c.Close(); c = start(netip.MustParseAddrPort(address).Port()) }, stop: func() { c.Close() }, create: create}
}

// samples are the times of one step. The CPU time is that of the whole process, including the client.
type samples struct {
	wall []time.Duration
	cpu  time.Duration
}

func (s *samples) measure(f func()) {
	used, began := cpuTime(), time.Now()
	f()
	s.wall = append(s.wall, time.Since(began))
	s.cpu += cpuTime() - used
}

func (s *samples) median() time.Duration { return slices.Sorted(slices.Values(s.wall))[len(s.wall)/2] }

func (s *samples) String() string {
	return fmt.Sprintf("%.2f ms (%.2f)", s.median().Seconds()*1000, s.cpu.Seconds()*1000/float64(len(s.wall)))
}

// above returns what each round took more than the same round of floor.
func (s *samples) above(floor *samples) *samples {
	more := &samples{cpu: s.cpu - floor.cpu}
	for i, wall := range s.wall {
		more.wall = append(more.wall, wall-floor.wall[i])
	}
	return more
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func heapBytes() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc)
}

// connect returns a client with franz-go's defaults, but without the push of metrics, for which Close would wait.
func connect(b *testing.B, to broker, options ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(to.address), kgo.DisableClientMetrics(),
		kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))...)
	if err != nil {
		b.Fatal(err)
	}
	return client
}

// produce writes a record for each value, and waits until all are acknowledged.
func produce(b *testing.B, client *kgo.Client, values [][]byte) {
	for _, value := range values {
		client.Produce(b.Context(), kgo.SliceRecord(value), func(_ *kgo.Record, err error) {
			if err != nil {
				b.Error(err)
			}
		})
	}
	if err := client.Flush(b.Context()); err != nil {
		b.Fatal(err)
	}
}

// orders returns a value of size bytes for each record.
func orders(size int) [][]byte {
	values, random := make([][]byte, records), rand.New(rand.NewPCG(1, 1))
	for i := range values {
		values[i] = fmt.Appendf(nil, `{"order":%d,"amount":%d,"customer":"%x","note":"%*s"}`, i, random.IntN(1000), random.Uint64(), size, "")[:size]
	}
	return values
}

// The sides of the comparison.
const (
	ours = iota
	fake
	floor
	sides
)

var starts = [sides]func(*testing.B) broker{ours: startOurs, fake: startFake, floor: startFloor}

// turns returns the order of the sides in a round. All six orders are used in turn, because a side finds the CPU's
// caches as the one before it has left them.
func turns(round int) [sides]int {
	first, step := round%sides, 1+round/sides%2
	return [sides]int{first, (first + step) % sides, (first + 2*step) % sides}
}

// way is one way to produce the many records. It is the same for all sides.
type way struct {
	name      string
	valueSize int
	// slice means that the records are allocated before the clock starts, and are given to one call of ProduceSync.
	slice   bool
	options []kgo.Opt
}

var (
	// Apache Kafka's client and librdkafka do not compress by default. The client then does less work, and the brokers get
	// more bytes.
	uncompressed = kgo.ProducerBatchCompression(kgo.NoCompression())

	ways = []way{
		{"100 bytes, franz-go's defaults", 100, false, nil},
		{"100 bytes, one uncompressed slice", 100, true, []kgo.Opt{uncompressed}},
		{"1000 bytes, one uncompressed slice", 1000, true, []kgo.Opt{uncompressed}},
	}
)

// measure produces the records to a new broker of each side in each round.
func (w way) measure(b *testing.B) (took [sides]samples) {
	values := orders(w.valueSize)
	for round := range rounds {
		for _, side := range turns(round) {
			to := starts[side](b)
			client := connect(b, to, w.options...)
			produce(b, client, values[:1])
			run := func() { produce(b, client, values) }
			if w.slice {
				all := make([]*kgo.Record, len(values))
				for i, value := range values {
					all[i] = kgo.SliceRecord(value)
				}
				run = func() {
					if err := client.ProduceSync(b.Context(), all...).FirstErr(); err != nil {
						b.Fatal(err)
					}
				}
			}
			runtime.GC()
			took[side].measure(run)
			client.Close()
			to.reset() // frees the records
			to.stop()
		}
	}
	return took
}

// BenchmarkSideBySide prints a table; it is run once. After the starts, the sides take turns.
func BenchmarkSideBySide(b *testing.B) {
	var (
		running              [sides][]broker
		start, first, resets [sides]samples
		firstToTopic         [sides]samples
		heapMB               [sides]float64 // of each broker
	)
	for side, begin := range starts {
		begin(b).stop() // what a process does only once
		before := heapBytes()
		for range brokers {
			start[side].measure(func() { running[side] = append(running[side], begin(b)) })
		}
		heapMB[side] = (heapBytes() - before) / brokers / 1e6
	}
	one := orders(100)[:1]
	for round := range brokers {
		for _, side := range turns(round) {
			to := running[side][round]
			client := connect(b, to)
			first[side].measure(func() { produce(b, client, one) })
			resets[side].measure(to.reset) // while the client is connected
			client.Close()
		}
	}
	for round := range brokers {
		for _, side := range turns(round) {
			running[side][round].create()
		}
	}
	for round := range brokers {
		for _, side := range turns(round) {
			client := connect(b, running[side][round])
			firstToTopic[side].measure(func() { produce(b, client, one) })
			client.Close()
		}
	}
	for _, each := range slices.Concat(running[:]...) {
		each.stop()
	}

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	row := func(what string, ours, fake, floor any, goal string, holds bool) {
		fmt.Fprintf(table, "%s\t%v\t%v\t%v\t%s\t%s\n", what, ours, fake, floor, goal, map[bool]string{true: "holds", false: "MISSED"}[holds])
	}
	// The goals are for the whole time. The second row shows how much of it a broker can change.
	rowsWithFloor := func(what string, s [sides]samples, goal string, most time.Duration) {
		row(what, &s[ours], &s[fake], &s[floor], goal, s[ours].median() <= most)
		fmt.Fprintf(table, "    above the floor\t%v\t%v\t\t\t\n", s[ours].above(&s[floor]), s[fake].above(&s[floor]))
	}
	fmt.Fprintln(table, "\nmedian time (mean CPU time of the process)\tbrokertest\tkfake\tfloor\tgoal\t")
	row(fmt.Sprintf("Start, %d brokers", brokers), &start[ours], &start[fake], "", "5 ms", start[ours].median() <= 5*time.Millisecond)
	row("heap of each", fmt.Sprintf("%.2f MB", heapMB[ours]), fmt.Sprintf("%.2f MB", heapMB[fake]), "", "0.5 MB", heapMB[ours] <= 0.5)
	row("Reset", &resets[ours], &resets[fake], "", "5 ms", resets[ours].median() <= 5*time.Millisecond)
	rowsWithFloor("first acknowledged produce, which creates the topic", first, "kfake's", first[fake].median())
	rowsWithFloor("first acknowledged produce to a topic that exists", firstToTopic, "kfake's", firstToTopic[fake].median())
	for _, w := range ways {
		took := w.measure(b)
		rowsWithFloor(fmt.Sprintf("%d records of %s", records, w.name), took, "half of kfake's", took[fake].median()/2)
	}
	table.Flush()
	fmt.Println("The floor is the same client with a server that only reads requests and acknowledges them.")
}
