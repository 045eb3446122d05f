//go:build peers

package overload

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// timedProducers are the clients that a load must not disturb. Each writes one record after the other to a partition of its own,
// and notes how long that takes.
type timedProducers struct {
	mu    sync.Mutex
	took  []time.Duration
	since time.Time
	err   error
}

// startTimedProducers creates the topic, and starts a producer on each connection. They run until the test ends.
func startTimedProducers(t *testing.T, connections []*peers.Conn, valueBytes int, pause time.Duration) *timedProducers {
	asked := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: int32(len(connections)), ReplicationFactor: 1}
	create := &kmsg.CreateTopicsRequest{Version: 2, TimeoutMillis: 30_000, Topics: []kmsg.CreateTopicsRequestTopic{asked}}
	if err := connections[0].Call(create, new(kmsg.CreateTopicsResponse)); err != nil {
		t.Fatal(err)
	}
	p := &timedProducers{since: time.Now()}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i, c := range connections {
		req := produceToPartition(topic, batchOf(1, valueBytes, nil), i)
		testkit.Eventually(t, "the new topic", func() error { return callProduce(c, req) }) // Apache Kafka serves it a moment later
		running.Go(func() { p.produce(t.Context(), c, req, pause) })
	}
	return p
}

func callProduce(c *peers.Conn, req *kmsg.ProduceRequest) error {
	code, err := produceTo(c, req)
	if code != 0 {
		return protocol.ErrorCode(code)
	}
	return err
}

func (p *timedProducers) produce(ctx context.Context, c *peers.Conn, req *kmsg.ProduceRequest, pause time.Duration) {
	defer c.Close()
	for err := error(nil); err == nil && ctx.Err() == nil; time.Sleep(pause) {
		began := time.Now()
		err = callProduce(c, req)
		p.mu.Lock()
		p.took, p.err = append(p.took, time.Since(began)), cmp.Or(p.err, err)
		p.mu.Unlock()
	}
}

// failure returns the first error of any producer.
func (p *timedProducers) failure() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// latencies are those of the requests in one period.
type latencies struct {
	took []time.Duration // sorted
	over time.Duration
}

// take returns the latencies since the last call.
func (p *timedProducers) take() latencies {
	p.mu.Lock()
	l := latencies{p.took, time.Since(p.since)}
	p.took, p.since = nil, time.Now()
	p.mu.Unlock()
	slices.Sort(l.took)
	return l
}

func (l latencies) perSecond() float64 { return float64(len(l.took)) / l.over.Seconds() }

func (l latencies) quantile(q float64) time.Duration {
	if len(l.took) == 0 {
		return 0
	}
	return l.took[min(len(l.took)-1, int(float64(len(l.took))*q))].Round(10 * time.Microsecond)
}
