//go:build unix

// Package testbroker measures package brokertest beside franz-go's kfake, in one process: make bench-test-broker.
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
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/brokertest"
)

const (
	brokers     = 100
	records     = 100_000
	recordBytes = 100
	rounds      = 11 // of the many records
	sliceRounds = 5  // of each size in measureSlices
)

// broker is a running broker of either kind. Its topics have one partition, and are created at their first use.
type broker struct {
	address     string
	reset, stop func()
}

func startOurs(b *testing.B) broker {
	started := brokertest.Start(b)
	return broker{started.Address(), started.Reset, started.Stop}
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
	return broker{address, func() { c.Close(); c = start(netip.MustParseAddrPort(address).Port()) }, func() { c.Close() }}
}

// startSink starts a kfake that acknowledges records without checking or keeping them. The time that it takes is
// nearly all the client's own.
func startSink(b *testing.B) broker {
	c, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	if err != nil {
		b.Fatal(err)
	}
	c.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		asked, response := request.(*kmsg.ProduceRequest).Topics[0], request.ResponseKind().(*kmsg.ProduceResponse)
		partitions := []kmsg.ProduceResponseTopicPartition{kmsg.NewProduceResponseTopicPartition()}
		response.Topics = []kmsg.ProduceResponseTopic{{Topic: asked.Topic, TopicID: asked.TopicID, Partitions: partitions}}
		return response, nil, true
	})
	return broker{address: c.ListenAddrs()[0], stop: c.Close}
}

// samples are the times of one step. Those of the processor are of the whole process, with the client.
type samples struct {
	wall      []time.Duration
	processor time.Duration
}

func (s *samples) measure(f func()) {
	used, began := processorTime(), time.Now()
	f()
	s.wall = append(s.wall, time.Since(began))
	s.processor += processorTime() - used
}

func (s *samples) median() time.Duration { return slices.Sorted(slices.Values(s.wall))[len(s.wall)/2] }

func (s *samples) String() string {
	return fmt.Sprintf("%.2f ms (%.2f)", s.median().Seconds()*1000, s.processor.Seconds()*1000/float64(len(s.wall)))
}

func processorTime() time.Duration {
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
	client, err := kgo.NewClient(append(options, kgo.SeedBrokers(to.address), kgo.DisableClientMetrics(), kgo.AllowAutoTopicCreation(), kgo.DefaultProduceTopic("orders"))...)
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

// measureSlices measures one call of ProduceSync with all records, for new brokers of both kinds in turn. The client does not
// compress, as with the defaults of Apache Kafka's client and librdkafka. So it does less work, and the brokers get more bytes.
func measureSlices(b *testing.B, size int) (ours, fake *samples) {
	values := orders(size)
	round := func(s *samples, to broker) {
		defer to.stop()
		client := connect(b, to, kgo.ProducerBatchCompression(kgo.NoCompression()))
		defer client.Close()
		produce(b, client, values[:1])
		all := make([]*kgo.Record, len(values))
		for i, value := range values {
			all[i] = kgo.SliceRecord(value)
		}
		runtime.GC()
		s.measure(func() {
			if err := client.ProduceSync(b.Context(), all...).FirstErr(); err != nil {
				b.Fatal(err)
			}
		})
		to.reset() // frees the records
	}
	ours, fake = new(samples), new(samples)
	for range sliceRounds {
		round(ours, startOurs(b))
		round(fake, startFake(b))
	}
	return ours, fake
}

type side struct {
	begin                      func(*testing.B) broker
	running                    []broker
	start, first, many, resets samples
	heapMB                     float64 // of each broker
}

// BenchmarkSideBySide prints a table; it is run once. After the starts, the two sides take turns.
func BenchmarkSideBySide(b *testing.B) {
	values := orders(recordBytes)
	ours, fake := &side{begin: startOurs}, &side{begin: startFake}
	sides := []*side{ours, fake}
	for _, s := range sides {
		s.begin(b).stop() // what a process does only once
		before := heapBytes()
		for range brokers {
			s.start.measure(func() { s.running = append(s.running, s.begin(b)) })
		}
		s.heapMB = (heapBytes() - before) / brokers / 1e6
	}
	var alone samples
	sink := startSink(b)
	defer sink.stop()
	for i := range brokers {
		if i < rounds {
			client := connect(b, sink)
			produce(b, client, values[:1])
			runtime.GC()
			alone.measure(func() { produce(b, client, values) })
			client.Close()
		}
		for _, s := range sides {
			client := connect(b, s.running[i])
			s.first.measure(func() { produce(b, client, values[:1]) })
			if i < rounds {
				runtime.GC()
				s.many.measure(func() { produce(b, client, values) })
			}
			s.resets.measure(s.running[i].reset) // while the client is connected
			client.Close()
		}
	}
	for _, running := range slices.Concat(ours.running, fake.running) {
		running.stop()
	}

	table := tabwriter.NewWriter(os.Stdout, 0, 0, 3, ' ', 0)
	row := func(what string, ours, fake any, goal string, holds bool) {
		fmt.Fprintf(table, "%s\t%v\t%v\t%s\t%s\n", what, ours, fake, goal, map[bool]string{true: "holds", false: "MISSED"}[holds])
	}
	fmt.Fprintln(table, "\nmedian time (mean processor time of the process)\tbrokertest\tkfake\tgoal\t")
	row(fmt.Sprintf("Start, %d brokers", brokers), &ours.start, &fake.start, "5 ms", ours.start.median() <= 5*time.Millisecond)
	row("heap of each", fmt.Sprintf("%.2f MB", ours.heapMB), fmt.Sprintf("%.2f MB", fake.heapMB), "0.5 MB", ours.heapMB <= 0.5)
	row("first acknowledged produce", &ours.first, &fake.first, "kfake's", ours.first.median() <= fake.first.median())
	row(fmt.Sprintf("%d records of %d bytes", records, recordBytes), &ours.many, &fake.many, "half of kfake's", ours.many.median() <= fake.many.median()/2)
	for _, size := range []int{recordBytes, 10 * recordBytes} {
		ours, fake := measureSlices(b, size)
		row(fmt.Sprintf("%d of %d bytes, one uncompressed slice", records, size), ours, fake, "half of kfake's", ours.median() <= fake.median()/2)
	}
	row("Reset", &ours.resets, &fake.resets, "5 ms", ours.resets.median() <= 5*time.Millisecond)
	table.Flush()
	fmt.Printf("The client alone, with a broker that only acknowledges, takes %v for the %d records.\n", &alone, records)
}
