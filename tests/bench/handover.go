package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	joinFigure  = "no reader after a join"
	leaveFigure = "no reader after a leave"

	heartbeatInterval = 5 * time.Second // the default of group.consumer.heartbeat.interval.ms
	// settleTime passes before each change of a group. Barnabas asks for frequent heartbeats during one interval after an assignment.
	settleTime = heartbeatInterval + time.Second
)

// handover measures how long partitions have no owner when a second member joins a KIP-848 group, and when it leaves. That depends
// on when the next heartbeat is due. So the changes of several groups are spread over one heartbeat interval, and the figure is the mean.
func (b *bench) handover(ctx context.Context) error {
	const groups, partitions = 11, 12
	if err := b.open(); err != nil {
		return err
	}
	b.loads++
	topic := fmt.Sprint("handover-", b.loads)
	done, err := b.topic(topic, partitions)
	if err != nil {
		return err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	var joins, leaves [groups]time.Duration
	var errs [groups]error
	var wg sync.WaitGroup
	b.table.idle.begin()
	for i := range groups {
		phase := heartbeatInterval * time.Duration(2*i+1) / (2 * groups)
		wg.Go(func() { joins[i], leaves[i], errs[i] = b.changeGroup(ctx, fmt.Sprint(topic, "-", i), topic, phase) })
	}
	wg.Wait()
	if err := errors.Join(errs[:]...); err != nil {
		return err
	}
	b.add(joinFigure, "s", mean(joins[:]).Seconds())
	b.add(leaveFigure, "s", mean(leaves[:]).Seconds())
	return nil
}

// changeGroup returns the times from the revocation of partitions at one member to their assignment at the other.
func (b *bench) changeGroup(ctx context.Context, group, topic string, phase time.Duration) (join, leave time.Duration, err error) {
	var mu sync.Mutex
	var revoked time.Time
	gaps := make(chan time.Duration, 1)
	options := []kgo.Opt{
		kgo.SeedBrokers(b.addr), kgo.ConsumerGroup(group), kgo.ConsumeTopics(topic), kgo.ServerSideBalancer(),
		kgo.OnPartitionsRevoked(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			mu.Lock()
			defer mu.Unlock()
			if len(partitions[topic]) > 0 {
				revoked = time.Now()
			}
		}),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
			mu.Lock()
			defer mu.Unlock()
			if len(partitions[topic]) > 0 && len(gaps) == 0 {
				gaps <- time.Since(revoked)
			}
		}),
	}
	awaitAssignment := func() (time.Duration, error) {
		select {
		case gap := <-gaps:
			return gap, nil
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for an assignment in %s: %w", group, ctx.Err())
		}
	}
	first, err := kgo.NewClient(options...)
	if err != nil {
		return 0, 0, err
	}
	defer first.Close()
	if _, err := awaitAssignment(); err != nil {
		return 0, 0, err
	}
	time.Sleep(settleTime + phase)
	joined := time.Now()
	second, err := kgo.NewClient(options...)
	if err != nil {
		return 0, 0, err
	}
	defer second.Close()
	if join, err = awaitAssignment(); err != nil {
		return 0, 0, err
	}
	// The first member's heartbeats count from its own join or from that of the second. With an odd number of groups, the leaves
	// are spread evenly in both cases.
	time.Sleep(time.Until(joined.Add(2*settleTime + phase)))
	second.LeaveGroup()
	leave, err = awaitAssignment()
	return join, leave, err
}

func mean(values []time.Duration) time.Duration {
	var sum time.Duration
	for _, v := range values {
		sum += v
	}
	return sum / time.Duration(len(values))
}
