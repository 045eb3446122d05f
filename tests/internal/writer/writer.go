// Package writer measures when a cluster takes writes, and checks that it keeps them.
//
// A [Writer] is the best possible client: it asks all brokers for the leaders, and abandons a request as soon as one of them
// names a new leader. So its waits are those of the cluster, and not the timeouts of a client library.
package writer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// Topic is the topic that a [Writer] creates.
const Topic = "orders"

const (
	writeInterval    = 100 * time.Millisecond
	metadataInterval = 250 * time.Millisecond
	requestTimeout   = 5 * time.Second
	// outage is the shortest time without an acknowledgement that counts as an outage. A broker that is only slow stays below it.
	outage = 3 * time.Second
)

// Writer writes numbered records with acks=all, one at a time to each partition. It is safe for concurrent use.
type Writer struct {
	c       *cluster.Cluster
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu         sync.Mutex
	partitions []partition
	failures   []error
}

type partition struct {
	state   kmsg.MetadataResponseTopicPartition // with the highest leader epoch that a broker has named
	abandon context.CancelFunc                  // ends the request that is under way
	acks    []ack
}

type ack struct {
	at      time.Time
	latency time.Duration // including the attempts that failed before
	offset  int64
	value   string
}

// Start creates the topic with a partition for each of the brokers, which is its preferred leader. Each broker has a replica of
// each partition. Start returns when all partitions take writes. The writer runs until Stop, or until the cluster is closed.
func Start(c *cluster.Cluster, brokers ...*cluster.Node) (*Writer, error) {
	var assignment [][]*cluster.Node
	for i := range brokers {
		assignment = append(assignment, slices.Concat(brokers[i:], brokers[:i]))
	}
	if err := brokers[0].CreateTopic(Topic, assignment...); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(c.Context())
	w := &Writer{c: c, cancel: cancel, partitions: make([]partition, len(brokers))}
	for _, n := range c.Nodes() {
		w.running.Go(func() { w.watchLeaders(ctx, n) })
	}
	for i := range brokers {
		w.running.Go(func() { w.write(ctx, int32(i)) })
	}
	if err := w.WaitForPreferredLeaders(); err != nil {
		return nil, err
	}
	_, err := w.WaitForWrites(time.Now())
	return w, err
}

// Stop ends the writes.
func (w *Writer) Stop() {
	w.cancel()
	w.running.Wait()
}

// Partitions returns the newest state of each partition.
func (w *Writer) Partitions() (states []kmsg.MetadataResponseTopicPartition) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, p := range w.partitions {
		states = append(states, p.state)
	}
	return states
}

// Failures returns an error for each write that was not acknowledged so far.
func (w *Writer) Failures() []error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.failures)
}

// P99 returns the 99th percentile of the latency of the writes that were acknowledged after a moment. There must be one.
func (w *Writer) P99(since time.Time) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	var latencies []time.Duration
	for _, p := range w.partitions {
		for _, a := range p.acks {
			if a.at.After(since) {
				latencies = append(latencies, a.latency)
			}
		}
	}
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}

// WaitForWrites waits until each partition has acknowledged another write. It returns how long after a moment the last outage of
// any partition ended, or 0 if there was none.
func (w *Writer) WaitForWrites(since time.Time) (resumedAfter time.Duration, err error) {
	called := time.Now()
	err = w.c.WaitFor("all partitions to take writes", func(context.Context) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		for i, p := range w.partitions {
			if len(p.acks) == 0 || p.acks[len(p.acks)-1].at.Before(called) {
				return fmt.Errorf("partition %d takes none, with leader %d and ISR %v", i, p.state.Leader, p.state.ISR)
			}
			for _, a := range p.acks {
				if a.latency >= outage {
					resumedAfter = max(resumedAfter, a.at.Sub(since))
				}
			}
		}
		return nil
	})
	return resumedAfter, err
}

// WaitForPreferredLeaders waits until each partition has its preferred leader, and all replicas in sync. It causes no election.
func (w *Writer) WaitForPreferredLeaders() error {
	return w.c.WaitFor("the preferred leaders and full ISRs", func(context.Context) error {
		for i, p := range w.Partitions() {
			if len(p.Replicas) == 0 || p.Leader != p.Replicas[0] || len(p.ISR) < len(p.Replicas) {
				return fmt.Errorf("partition %d has leader %d and ISR %v of %v", i, p.Leader, p.ISR, p.Replicas)
			}
		}
		return nil
	})
}

// Verify ends the writes, and checks that each replica has each acknowledged record at its offset. All replicas must run.
func (w *Writer) Verify() error {
	w.Stop()
	return w.c.WaitFor("all acknowledged records on all replicas", func(context.Context) error {
		for i, p := range w.partitions {
			for _, id := range p.state.Replicas {
				values, err := Read(w.c.Nodes()[id-1], Topic, int32(i))
				if err != nil {
					return err
				}
				for _, a := range p.acks {
					if a.offset >= int64(len(values)) || values[a.offset] != a.value {
						return fmt.Errorf("broker %d lacks record %s at offset %d of partition %d", id, a.value, a.offset, i)
					}
				}
			}
		}
		return nil
	})
}

// watchLeaders asks one broker for the state of the partitions, until ctx ends.
func (w *Writer) watchLeaders(ctx context.Context, n *cluster.Node) {
	for ; ctx.Err() == nil; time.Sleep(metadataInterval) {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		states, _ := n.DescribeTopic(attempt, Topic) // another broker will respond
		cancel()
		w.mu.Lock()
		for _, state := range states {
			p := &w.partitions[state.Partition]
			if state.LeaderEpoch < p.state.LeaderEpoch {
				continue
			}
			if state.Leader != p.state.Leader && p.abandon != nil {
				p.abandon()
			}
			p.state = state
		}
		w.mu.Unlock()
	}
}

// write writes to one partition until ctx ends.
func (w *Writer) write(ctx context.Context, index int32) {
	p, due := &w.partitions[index], time.Now()
	for number := 0; ctx.Err() == nil; number++ {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		w.mu.Lock()
		p.abandon = cancel
		leader := p.state.Leader
		w.mu.Unlock()

		value, offset, err := strconv.Itoa(number), int64(0), errors.New("no leader is known")
		if leader > 0 {
			offset, err = Produce(attempt, w.c.Nodes()[leader-1], Topic, index, []byte(value))
		}
		cancel()

		now := time.Now()
		w.mu.Lock()
		if err == nil {
			p.acks = append(p.acks, ack{at: now, latency: now.Sub(due), offset: offset, value: value})
			due = now.Add(writeInterval)
		} else {
			w.failures = append(w.failures, fmt.Errorf("%s: partition %d at broker %d: %w", now.Format(time.StampMilli), index, leader, err))
		}
		w.mu.Unlock()
		time.Sleep(writeInterval)
	}
}

// Produce sends one record with acks=all to a broker, and returns its offset.
func Produce(ctx context.Context, n *cluster.Node, topic string, partition int32, value []byte) (offset int64, err error) {
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: time.Now().UnixMilli(), Value: value})
	if err != nil {
		return 0, err
	}
	req, resp := kmsg.NewPtrProduceRequest(), kmsg.NewPtrProduceResponse()
	req.Version, req.Acks, req.TimeoutMillis = 7, -1, int32(requestTimeout.Milliseconds())
	req.Topics = []kmsg.ProduceRequestTopic{{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: partition, Records: batch}}}}
	if err := n.Call(ctx, req, resp); err != nil {
		return 0, err
	}
	result := resp.Topics[0].Partitions[0]
	if result.ErrorCode != 0 {
		return 0, protocol.ErrorCode(result.ErrorCode)
	}
	return result.BaseOffset, nil
}

// Read returns the values of the replica on one broker, from offset 0 up to its high watermark. The index is the offset.
func Read(n *cluster.Node, topic string, partition int32) (values []string, err error) {
	conn, err := peers.Dial(n.Address(n.Port), "reader")
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	for {
		batches, code, err := conn.Fetch(protocol.TopicPartition{Topic: topic, Partition: partition}, int64(len(values)))
		if code != 0 {
			return nil, code
		}
		if err != nil || len(batches) == 0 {
			return values, err
		}
		for {
			header, err := protocol.ParseRecordBatch(batches)
			if err != nil || header.Size() > len(batches) {
				break // a response may end inside a batch
			}
			records, err := protocol.ReadRecords(batches[:header.Size()])
			if err != nil {
				return nil, err
			}
			for _, r := range records {
				values = append(values, string(r.Value))
			}
			batches = batches[header.Size():]
		}
	}
}
