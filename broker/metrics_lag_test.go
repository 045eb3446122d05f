package broker_test

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/exposition"
	"github.com/barnabas-broker/barnabas/internal/base/exposition/prom"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A scrape with the committed offsets of 1,000 groups in 100 partitions each. Prometheus scrapes every 15 s to every
// minute, so 150 ms of CPU time are at most one hundredth of a core.
func BenchmarkScrapeOfConsumerLag(b *testing.B) {
	broker, _ := startWithOffsets(b, 1000, 100)
	size, began := 0, cpuTime(b)
	for b.Loop() {
		var out prom.Samples
		inspect.Broker(broker).WriteMetrics(out.Writer(), true)
		size = len(out.Bytes())
	}
	b.ReportMetric((cpuTime(b)-began)/1e6/float64(b.N), "cpu-ms/op")
	b.ReportMetric(float64(size)/1e6, "MB")
}

// startWithOffsets starts a broker whose groups have committed offset 0 in each partition. The function commit does that for a group.
func startWithOffsets(tb testing.TB, groups int, partitions int32) (_ *brokertest.Broker, commit func(group int)) {
	b := brokertest.Start(tb, "offsets.topic.num.partitions=1")
	cl, err := kgo.NewClient(kgo.SeedBrokers(b.Address()))
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(cl.Close)
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(tb.Context(), partitions, 1, nil, "orders"); err != nil {
		tb.Fatal(err)
	}
	offsets := kadm.Offsets{}
	for p := range partitions {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, At: 0, LeaderEpoch: -1})
	}
	commit = func(group int) {
		if err := adm.CommitAllOffsets(tb.Context(), fmt.Sprintf("billing-%d", group), offsets); err != nil {
			tb.Fatal(err)
		}
	}
	for group := range groups {
		commit(group)
	}
	return b, commit
}

// scraper passes each part of a response to a function.
type scraper struct {
	http.ResponseWriter
	read func([]byte)
}

func (s scraper) Write(b []byte) (int, error) {
	s.read(b)
	return len(b), nil
}

// Each observer gets all offsets. While it stalls, it holds little memory, and groups can commit.
func TestObserversHoldNeitherAllOffsetsNorALock(t *testing.T) {
	// One batch of the watch takes 4 MiB, and the node's own watch may hold another at the same time. All offsets would take over 20 MiB.
	const groups, partitions, offsets, maxHeldBytes = 500, 100, 500 * 100, 12 << 20
	started, commit := startWithOffsets(t, groups, partitions)
	b := inspect.Broker(started)
	liveHeap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	check := func(name string, want int, observe func(got func())) {
		count, before := 0, liveHeap()
		observe(func() {
			count++
			if count%offsets != offsets*4/5 {
				return
			}
			commit(0)
			if held := liveHeap() - before; held > maxHeldBytes {
				t.Errorf("%s holds %d KiB", name, held>>10)
			}
		})
		if count != want {
			t.Errorf("%s gets %d figures, want %d", name, count, want)
		}
	}
	check("a scrape", 3*offsets+groups, func(got func()) {
		h := prom.NewHandler(func(w *exposition.Writer, _ *http.Request) { b.WriteMetrics(w, true) })
		h.ServeHTTP(scraper{httptest.NewRecorder(), func(text []byte) {
			for range bytes.Count(text, []byte(`{consumergroup="billing-`)) {
				got()
			}
		}}, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	})
	check("the console", offsets, func(got func()) {
		b.EachLag(func(string, protocol.TopicPartition, int64, int64) { got() })
	})
	check("the watch", offsets, func(got func()) {
		for range b.ObserveGroups() {
			got()
		}
	})
}

// Each partition with a committed offset has a lag, which comes from the high watermark of its leader. This also holds if
// the broker that coordinates the group has no replica of the partition.
func TestConsumerLagComesFromLeaders(t *testing.T) {
	brokers := brokertest.StartCluster(t, 3, "share.coordinator.state.topic.num.partitions=3")
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers[0].Address()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	if _, err := adm.CreateTopic(t.Context(), 6, 1, nil, "orders"); err != nil {
		t.Fatal(err)
	}
	brokertest.AwaitMetadata(t, brokers...)
	offsets := kadm.Offsets{}
	for p := range int32(6) {
		offsets.Add(kadm.Offset{Topic: "orders", Partition: p, At: 1, LeaderEpoch: -1})
		for range p + 1 {
			if err := cl.ProduceSync(t.Context(), &kgo.Record{Topic: "orders", Partition: p, Value: []byte("v")}).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := adm.CommitAllOffsets(t.Context(), "billing", offsets); err != nil {
		t.Fatal(err)
	}
	checkLagOfShareGroup(t, brokers, cl)
	var out prom.Samples
	for _, b := range brokers {
		inspect.Broker(b).WriteMetrics(out.Writer(), false)
	}
	for p := range 6 {
		want := fmt.Sprintf(`kafka_consumergroup_lag{consumergroup="billing",partition="%d",topic="orders"} %d`+"\n", p, p)
		if !strings.Contains(string(out.Bytes()), want) {
			t.Errorf("there is no %s", want)
		}
	}
}

// checkLagOfShareGroup sets a share group to offset 1 of each partition. Its states are spread over the brokers.
func checkLagOfShareGroup(t *testing.T, brokers []*brokertest.Broker, cl *kgo.Client) {
	set := &kmsg.AlterShareGroupOffsetsRequest{GroupID: "workers", Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: "orders"}}}
	for p := range int32(6) {
		set.Topics[0].Partitions = append(set.Topics[0].Partitions, kmsg.AlterShareGroupOffsetsRequestTopicPartition{Partition: p, StartOffset: 1})
	}
	testkit.Eventually(t, "the lag of the share group", func() error {
		if _, err := set.RequestWith(t.Context(), cl); err != nil {
			return err
		}
		var out prom.Samples
		for _, b := range brokers {
			inspect.Broker(b).WriteMetrics(out.Writer(), false)
		}
		text := string(out.Bytes())
		for p := range 6 {
			want := fmt.Sprintf(`kafka_consumergroup_lag{consumergroup="workers",partition="%d",topic="orders"} %d`+"\n", p, p)
			if !strings.Contains(text, want) {
				return fmt.Errorf("there is no %s", want)
			}
		}
		return nil
	}, testkit.Every(100*time.Millisecond))
}
