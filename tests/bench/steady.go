package main

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/tests/internal/replay"
	"github.com/twmb/franz-go/pkg/kgo"
)

// steadyInterval is the time between two records of a steadyLoad.
const steadyInterval = time.Millisecond

// steadyLoad writes records of 1 KB with acks=all to all partitions of some topics in turn. It keeps its pace however
// slow the responses are, and follows leaders that change.
type steadyLoad struct {
	before *period      // of the cluster before the change
	stop   func() error // ends the load and returns the first error of a record; it may be called again

	mu      sync.Mutex
	current *period // nil: latencies are not counted
	err     error
}

// period has the latencies of the records that were sent during some time.
type period struct {
	began        time.Time
	took         time.Duration
	large, small replay.Histogram // guarded by steadyLoad.mu until waiting is done
	waiting      sync.WaitGroup   // records without a response
}

func (p *period) all() *replay.Histogram {
	h := p.large
	h.Merge(&p.small)
	return &h
}

// startSteady starts a load. The last of topics is the small one.
func (b *clusterBench) startSteady(topics []string) (*steadyLoad, error) {
	// The small topic has a producer of its own. In one request with the others, it would wait for them.
	var clients [2]*kgo.Client
	for i := range clients {
		var err error
		clients[i], err = b.client(kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.RetryBackoffFn(func(int) time.Duration { return 100 * time.Millisecond }), kgo.RecordDeliveryTimeout(time.Minute), kgo.MaxBufferedRecords(100_000))
		if err != nil {
			return nil, err
		}
	}
	l := &steadyLoad{}
	ctx, cancel := context.WithCancel(context.Background())
	var sending sync.WaitGroup
	sending.Go(func() {
		value, began := make([]byte, 1024), time.Now()
		for n := 0; ctx.Err() == nil; n++ {
			time.Sleep(time.Until(began.Add(time.Duration(n) * steadyInterval)))
			topic := n % len(topics)
			client, small := clients[0], topic == len(topics)-1
			if small {
				client = clients[1]
			}
			l.send(client, &kgo.Record{Topic: topics[topic], Partition: int32(n / len(topics) % changePartitions), Value: value}, small)
		}
	})
	l.stop = sync.OnceValue(func() error {
		cancel()
		sending.Wait()
		defer clients[0].Close()
		defer clients[1].Close()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		firstErr := clients[0].Flush(ctx)
		secondErr := clients[1].Flush(ctx)
		err := cmp.Or(firstErr, secondErr)
		l.mu.Lock()
		defer l.mu.Unlock()
		if err = cmp.Or(l.err, err); err != nil {
			return fmt.Errorf("a record was not written: %w", err)
		}
		return nil
	})
	return l, nil
}

func (l *steadyLoad) send(client *kgo.Client, r *kgo.Record, small bool) {
	l.mu.Lock()
	p := l.current
	if p != nil {
		p.waiting.Add(1)
	}
	l.mu.Unlock()
	sent := time.Now()
	client.Produce(context.Background(), r, func(_ *kgo.Record, err error) {
		took := time.Since(sent)
		l.mu.Lock()
		defer l.mu.Unlock()
		l.err = cmp.Or(l.err, err)
		if p == nil {
			return
		}
		if small {
			p.small.Add(took)
		} else {
			p.large.Add(took)
		}
		p.waiting.Done()
	})
}

// during measures the records that are sent while do runs, and waits for their responses if it has succeeded.
func (l *steadyLoad) during(do func() error) (*period, error) {
	p := &period{began: time.Now()}
	count := func(in *period) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.current = in
	}
	count(p)
	err := do()
	p.took = time.Since(p.began)
	count(nil)
	if err == nil {
		p.waiting.Wait()
	}
	return p, err
}
