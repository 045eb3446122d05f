//go:build long

package interop

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var clientsFlag = flag.String("clients", "", "a pattern for the clients of TestRacksByNetwork")

// redirected matches the clients that must read from the follower.
var redirected = regexp.MustCompile(`^(kcat|librdkafka|kafka-python-3.*|franz-go|sarama|kafkajs|java-(2\.8|3|4).*)$`)

// All clients are in the rack of broker 2, which only follows. It fails while they read, and does not come back.
func TestRacksByNetwork(t *testing.T) {
	t.Run("killed", func(t *testing.T) { testRacksByNetwork(t, syscall.SIGKILL) })
	t.Run("paused", func(t *testing.T) { testRacksByNetwork(t, syscall.SIGSTOP) })
	t.Run("stopped", func(t *testing.T) { testRacksByNetwork(t, syscall.SIGTERM) })
}

func testRacksByNetwork(t *testing.T, fault syscall.Signal) {
	const count, timeout = 40, 8 * time.Minute // some clients stay with a follower for five minutes
	c := cluster.Start(t, cluster.Options{Brokers: 3, SparePorts: 1, Configure: func(n *cluster.Node, o *peers.BrokerOptions) error {
		o.Config["broker.rack"] = fmt.Sprint("zone", n.ID)
		o.Config["replica.selector.class"] = config.RackAwareSelector
		o.Config["barnabas.client.racks"] = "127.0.0.0/8=zone2"
		o.Config["barnabas.client.racks.consumers"] = "User:*"
		o.Config["barnabas.admin.listener"] = n.SpareAddress(0)
		return nil
	}})
	first, follower, third := c.Nodes()[0], c.Nodes()[1], c.Nodes()[2]
	defer follower.Kill()
	producer, err := kgo.NewClient(c.ClientOptions("producer", kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := first.CreateTopic("__consumer_offsets", []*cluster.Node{first, third}); err != nil {
		t.Fatal(err)
	}
	clients := slices.DeleteFunc(append(peers.All(), peers.LeaderReaders()...), func(p *peers.Peer) bool {
		return p.NoConsume || !regexp.MustCompile(*clientsFlag).MatchString(p.Name)
	})
	writer := &peers.Peer{NoEmpty: true, NoNullValue: true}
	writeHalf := func(from int) {
		var all []*kgo.Record
		for _, p := range clients {
			for _, r := range makeRecords(writer, p.Name, from, count/2, 2) {
				all = append(all, &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value})
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		if err := producer.ProduceSync(ctx, all...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	opened := make([]peers.Client, len(clients))
	for i, p := range clients {
		if err := first.CreateTopic(p.Name, c.Nodes(), []*cluster.Node{third, follower, first}); err != nil {
			t.Fatal(err)
		}
		opened[i], err = p.Open(peers.CacheFor(t), first.Addr, filepath.Join(c.Dir, p.Name+".log"))
		if err != nil {
			t.Fatal(err)
		}
		defer opened[i].Close()
	}
	writeHalf(0)

	type result struct {
		client string
		at     time.Time
		err    error
	}
	results := make(chan result, len(clients))
	for i, p := range clients {
		go func() {
			group := map[string]string{"kcat": "kcat", "kafka-go": "kafka-go"}[p.Name] // without a group, these stop at the end
			got, err := opened[i].Consume(group, []string{p.Name}, count, timeout)
			if err == nil {
				err = compare(writer, p, makeRecords(writer, p.Name, 0, count, 2), got)
			}
			results <- result{p.Name, time.Now(), err}
		}()
		source := first
		if redirected.MatchString(p.Name) {
			source = follower
		}
		testkit.Eventually(t, fmt.Sprint(p.Name, " to read from broker ", source.ID), func() bool { return hasServed(source, p.Name) },
			testkit.Within(waitTimeout), testkit.Every(300*time.Millisecond))
	}
	if err := follower.Signal(fault); err != nil {
		t.Fatal(err)
	}
	failed := time.Now()
	if fault != syscall.SIGSTOP {
		<-follower.Done()
	}
	writeHalf(count / 2)
	t.Logf("the second half was written %.1f s after the fault", time.Since(failed).Seconds())
	for range clients {
		r := <-results
		t.Logf("%s has finished after %.1f s", r.client, r.at.Sub(failed).Seconds())
		if r.err != nil {
			t.Errorf("%s: %v", r.client, r.err)
		}
	}
}

// hasServed reports whether a broker has sent records of a topic to a consumer.
func hasServed(n *cluster.Node, topic string) bool {
	resp, err := http.Get("http://" + n.SpareAddress(0) + "/metrics")
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return regexp.MustCompile(`_bytesout_total\{topic="` + regexp.QuoteMeta(topic) + `"\} [1-9]`).Match(text)
}
