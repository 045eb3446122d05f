//go:build long

package workswith

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

var kind = flag.String("broker", string(peers.Barnabas), "the broker to test, such as apache-4.4.0")

// waitTimeout is the limit of each wait. A JVM needs minutes to start on a loaded machine.
const waitTimeout = 5 * time.Minute

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// broker is a broker process with a client.
type broker struct {
	addr   string
	client *kgo.Client // writes each record to the partition that it names
	admin  *kadm.Client
}

func startBroker(t *testing.T, cache *peers.Cache, options peers.BrokerOptions) *broker {
	return startBrokerOf(t, cache, peers.Kind(*kind), options)
}

func startBrokerOf(t *testing.T, cache *peers.Cache, program peers.Kind, options peers.BrokerOptions) *broker {
	options.Dir, options.JVM = t.TempDir(), peers.ToolJVM
	b, err := cache.StartBroker(program, options)
	check(t, err)
	t.Cleanup(func() { b.Close() })
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Addr), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.RetryTimeout(waitTimeout))
	check(t, err)
	t.Cleanup(client.Close)
	return &broker{addr: b.Addr, client: client, admin: kadm.NewClient(client)}
}

// The topic and the group that createOrders makes.
const (
	orders  = "orders"
	billing = "billing"
)

// createOrders creates the topic orders with two partitions. Partition 0 has the offsets 100 to 499, and the group billing is
// at its end. Partition 1 has the offsets 0 to 299, and the group is at 230.
func (b *broker) createOrders(t *testing.T, settings map[string]*string) {
	_, err := b.admin.CreateTopic(t.Context(), 2, 1, settings, orders)
	check(t, err)
	b.produce(t, 0, 500)
	b.produce(t, 1, 300)
	deleted, err := b.admin.DeleteRecords(t.Context(), offsetOfOrders(0, 100))
	check(t, err)
	check(t, deleted.Error())
	b.commit(t, 0, 500)
	b.commit(t, 1, 230)
}

// produce appends records to a partition of orders. Each has its own key, value, header and timestamp; every tenth has no value.
func (b *broker) produce(t *testing.T, partition int32, count int) {
	start := time.Now().Add(-time.Minute)
	records := make([]*kgo.Record, count)
	for i := range records {
		id := fmt.Sprint(partition, "-", start.UnixMilli(), "-", i)
		records[i] = &kgo.Record{Topic: orders, Partition: partition, Key: []byte("key " + id),
			Headers: []kgo.RecordHeader{{Key: "id", Value: []byte(id)}}, Timestamp: start.Add(time.Duration(i) * time.Millisecond)}
		if i%10 != 0 {
			records[i].Value = []byte("value " + id)
		}
	}
	check(t, b.client.ProduceSync(t.Context(), records...).FirstErr())
}

// commit sets the offset of the group billing in a partition of orders.
func (b *broker) commit(t *testing.T, partition int32, offset int64) {
	check(t, b.admin.CommitAllOffsets(t.Context(), billing, offsetOfOrders(partition, offset)))
}

func offsetOfOrders(partition int32, offset int64) kadm.Offsets {
	return kadm.Offsets{orders: {partition: {Topic: orders, Partition: partition, At: offset, LeaderEpoch: -1}}}
}

// committed returns an error unless a group has committed an offset from lowest to highest in a partition.
func (b *broker) committed(t *testing.T, group, topic string, partition int32, lowest, highest int64) error {
	offsets, err := b.admin.FetchOffsets(t.Context(), group)
	if err != nil {
		return err
	}
	if o, ok := offsets.Lookup(topic, partition); !ok || o.Err != nil || o.At < lowest || o.At > highest {
		return fmt.Errorf("group %s in %s-%d: %+v, want an offset from %d to %d", group, topic, partition, o, lowest, highest)
	}
	return nil
}

// read returns the committed records of a partition from its start, once it has read count or more.
func (b *broker) read(t *testing.T, topic string, partition int32, count int) ([]*kgo.Record, error) {
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: {partition: kgo.NewOffset().AtStart()}}))
	check(t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second) // the callers try again
	defer cancel()
	var records []*kgo.Record
	for len(records) < count {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return nil, fmt.Errorf("%s-%d after %d of %d records: %w", topic, partition, len(records), count, err)
		}
		records = append(records, fetches.Records()...)
	}
	return records, nil
}

// peer is the process of the tool under test.
type peer struct{ *peers.Process }

// watch kills the process at the end of the test, and logs the end of its output.
func watch(t *testing.T, p *peers.Process) peer {
	t.Cleanup(func() {
		p.Kill()
		if log, _ := os.ReadFile(p.LogPath); len(log) > 0 {
			t.Logf("the end of the tool's log:\n%s", log[max(0, len(log)-6000):])
		}
	})
	return peer{p}
}

// slowly are the options of waits for a peer.
var slowly = []testkit.Option{testkit.Within(waitTimeout), testkit.Every(time.Second)}

// whileRunning returns a condition whose error is permanent once the process has exited.
func (p peer) whileRunning(condition func() error) func() error {
	return func() error {
		err := condition()
		if err == nil {
			return nil
		}
		select {
		case <-p.Done():
			return testkit.Permanent(fmt.Errorf("the process has exited: %w", errors.Join(p.Err(), err)))
		default:
			return err
		}
	}
}

// call sends an HTTP request to a port of 127.0.0.1, and returns the body of the response. A status other than 2xx is an error.
func call(t *testing.T, method string, port int, path string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprint("http://127.0.0.1:", port, path), bytes.NewReader(body))
	check(t, err)
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s: %s: %s", method, path, resp.Status, text)
	}
	return text, err
}
