//go:build long

package console_test

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// large is the number of topics of TestLargeCluster, each with ten partitions.
var large = flag.Int("large", 5000, "topics of the test of a large cluster")

// overviewRefresh is how often the browser loads an open overview again.
const overviewRefresh = 15 * time.Second

// TestLargeCluster measures what the console costs in a cluster with many topics and a fifth as many groups, and fails above
// the limits of docs/guides/console.md. CPU time is that of the whole process: the broker, its garbage collector and the client.
func TestLargeCluster(t *testing.T) {
	b := brokertest.Start(t, "barnabas.console.listener=HTTP://127.0.0.1:0", "offsets.topic.num.partitions=10", "log.segment.bytes=1048576")
	c := client(t, b, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.MetadataMaxAge(time.Hour), kgo.ProduceRequestTimeout(5*time.Minute))
	admin, groups := kadm.NewClient(c), *large/5
	var names []string
	for n := range *large {
		names = append(names, fmt.Sprintf("topic-%05d", n))
	}
	for part := range slices.Chunk(names, 100) {
		if _, err := admin.CreateTopics(t.Context(), 10, 1, nil, part...); err != nil {
			t.Fatal(err)
		}
	}
	var records []*kgo.Record
	for n := range groups * 10 {
		records = append(records, &kgo.Record{Topic: names[n/10], Partition: int32(n % 10), Value: []byte("x")})
	}
	produce(t, c, records...)
	c.Close() // what its connections hold must not count as the memory before
	commitAll(t, b, names[:groups], 1)
	heapBefore, totalBefore := memory()

	// Every group falls behind in all its partitions, so that the history has a curve for each.
	commitAll(t, b, names[:groups], 0)
	p := visitor(t, b)
	lag := fmt.Sprintf("Lag <strong>%d<", len(records))
	testkit.Eventually(t, "the lag in the history", func() error {
		p.get("/")
		if !strings.Contains(strings.ReplaceAll(p.page, "\u202f", ""), lag) {
			return fmt.Errorf("the page is:\n%s", p.page)
		}
		return nil
	}, testkit.Within(5*time.Minute), testkit.Every(5*time.Second))
	var slowest, overview time.Duration
	for _, path := range []string{"/", "/topics", "/topics?find=4999", "/topics?only=trouble", "/topics/topic-00001", "/topics/topic-00001/records",
		"/topics/topic-00001/settings", "/groups", "/group?id=topic-00001", "/brokers", "/brokers/all/settings", "/security", "/security/denials",
		"/topics?sort=-size", "/topics?sort=-rate", "/topics?sort=-replicas", "/groups?sort=-lag", "/schemas", "/quotas", "/reassignments"} {
		used := measure(p, path)
		slowest = max(slowest, used)
		if path == "/" {
			overview = used
		}
	}
	heap, total := memory()
	began, start := time.Now(), processorTime(t)
	for range time.Minute / overviewRefresh { // one sample of the history falls into this time
		p.get("/")
		time.Sleep(overviewRefresh)
	}
	whole := 100 * (processorTime(t) - start).Seconds() / time.Since(began).Seconds()

	grown, share := float64(heap-heapBefore)/1e6, 100*overview.Seconds()/overviewRefresh.Seconds()
	t.Logf("%d topics, %d partitions, %d groups", *large, *large*10, groups)
	t.Logf("slowest page:  %.0f ms of CPU time (limit 300)", ms(slowest))
	t.Logf("memory:        %+.1f MB in use after a collection (limit 20), of %.0f MB; %+.1f MB with what the collector keeps free",
		grown, float64(heap)/1e6, float64(total-totalBefore)/1e6)
	t.Logf("open overview: %.2f %% of a core (limit 1); the whole broker with it and the history takes %.2f %%", share, whole)
	if slowest > 300*time.Millisecond || grown > 20 || share >= 1 {
		t.Error("a figure is above its limit")
	}
}

// commitAll commits an offset in the ten partitions of each topic, for a group with the topic's name.
func commitAll(t *testing.T, b *brokertest.Broker, topics []string, at int64) {
	t.Helper()
	admin := kadm.NewClient(client(t, b))
	defer admin.Close()
	var all sync.WaitGroup
	for part := range slices.Chunk(topics, 100) {
		all.Go(func() {
			for _, name := range part {
				offsets := kadm.Offsets{}
				for p := range int32(10) {
					offsets.AddOffset(name, p, at, -1)
				}
				if err := admin.CommitAllOffsets(t.Context(), name, offsets); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// measure prints what a page takes, and returns its mean CPU time.
func measure(p *person, path string) time.Duration {
	p.t.Helper()
	const loads = 20
	var times []time.Duration
	start := processorTime(p.t)
	for range loads {
		began := time.Now()
		p.get(path)
		times = append(times, time.Since(began))
	}
	used := (processorTime(p.t) - start) / loads
	p.wants(path, 200)
	slices.Sort(times)
	p.t.Logf("%-30s %6.1f ms of CPU time; by the clock %6.1f ms median, %6.1f ms longest; %3d KiB",
		path, ms(used), ms(times[loads/2]), ms(times[loads-1]), len(p.page)>>10)
	return used
}

func ms(d time.Duration) float64 { return d.Seconds() * 1000 }

// memory returns the bytes of the heap that are in use after a collection, and those that the process has of the system.
func memory() (heap, total int64) {
	runtime.GC()
	runtime.GC() // pools are emptied by the second one
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc), int64(m.Sys - m.HeapReleased)
}

func processorTime(t *testing.T) time.Duration {
	t.Helper()
	used, err := platform.ProcessorTime()
	if err != nil {
		t.Fatal(err)
	}
	return used
}
