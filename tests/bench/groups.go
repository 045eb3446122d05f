package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/tests/internal/procfs"
	"github.com/twmb/franz-go/pkg/kgo"
)

// transactions has one producer write 10 records to 3 partitions in each transaction, one transaction after the other.
func (b *bench) transactions(ctx context.Context) error {
	const partitions, records = 3, 10
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("transactions", partitions)
	if err != nil {
		return err
	}
	defer done()
	client, err := kgo.NewClient(kgo.SeedBrokers(b.addr), kgo.TransactionalID("bench"), kgo.DefaultProduceTopic("transactions"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0))
	if err != nil {
		return err
	}
	defer client.Close()
	value := make([]byte, 100)
	run := func(d time.Duration) (count int, err error) {
		for end := time.Now().Add(d); time.Now().Before(end); count++ {
			if err := client.BeginTransaction(); err != nil {
				return count, err
			}
			var batch []*kgo.Record
			for i := range records {
				batch = append(batch, &kgo.Record{Partition: int32(i % partitions), Value: value})
			}
			if err := client.ProduceSync(ctx, batch...).FirstErr(); err != nil {
				return count, err
			}
			if err := client.EndTransaction(ctx, kgo.TryCommit); err != nil {
				return count, err
			}
		}
		return count, nil
	}
	if _, err := run(b.warm); err != nil {
		return err
	}
	b.table.idle.begin()
	before, err := procfs.Read(b.pid)
	if err != nil {
		return err
	}
	count, err := run(2 * b.measure)
	if err != nil {
		return err
	}
	after, err := procfs.Read(b.pid)
	if err != nil {
		return err
	}
	b.add("transactions of one producer", "per second", float64(count)/after.At.Sub(before.At).Seconds())
	b.add("transactions: CPU time", "cpu µs each", (after.CPU-before.CPU).Seconds()*1e6/float64(count))
	return nil
}

// groups has many members join a group at once, with each of the two protocols, and counts until each partition has an
// owner and nothing has changed for a while.
func (b *bench) groups(ctx context.Context) error {
	const members, partitions, quiet = 500, 1000, 6 * time.Second
	if err := b.open(); err != nil {
		return err
	}
	done, err := b.topic("groups", partitions)
	if err != nil {
		return err
	}
	defer done()
	for _, protocol := range []struct {
		name    string
		options []kgo.Opt
	}{{"classic", nil}, {"consumer", []kgo.Opt{kgo.ServerSideBalancer()}}} {
		var mu sync.Mutex
		owned, changed := 0, time.Now()
		note := func(sign int) func(context.Context, *kgo.Client, map[string][]int32) {
			return func(_ context.Context, _ *kgo.Client, of map[string][]int32) {
				mu.Lock()
				defer mu.Unlock()
				if n := len(of["groups"]); n > 0 {
					owned, changed = owned+sign*n, time.Now()
				}
			}
		}
		b.table.idle.begin()
		before, err := procfs.Read(b.pid)
		if err != nil {
			return err
		}
		var clients []*kgo.Client
		closeAll := func() {
			var wg sync.WaitGroup
			for _, c := range clients {
				wg.Go(c.CloseAllowingRebalance)
			}
			wg.Wait()
		}
		for range members {
			c, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(b.addr), kgo.ConsumerGroup("bench-" + protocol.name), kgo.ConsumeTopics("groups"),
				kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.OnPartitionsAssigned(note(1)), kgo.OnPartitionsRevoked(note(-1)),
				kgo.OnPartitionsLost(note(-1))}, protocol.options...)...)
			if err != nil {
				closeAll()
				return err
			}
			clients = append(clients, c)
		}
		err = testkit.Poll(context.Background(), "a stable group of the "+protocol.name+" protocol", func() error {
			mu.Lock()
			defer mu.Unlock()
			if owned != partitions || time.Since(changed) <= quiet {
				return fmt.Errorf("%d of %d partitions have an owner", owned, partitions)
			}
			return nil
		}, testkit.Within(waitTimeout), testkit.Every(100*time.Millisecond))
		if err != nil {
			closeAll()
			return err
		}
		after, err := procfs.Read(b.pid)
		took := changed.Sub(before.At)
		closeAll()
		if err != nil {
			return err
		}
		name := fmt.Sprintf("group of %d members, %s protocol", members, protocol.name)
		b.add(name, "s until stable", took.Seconds())
		b.add(name+": CPU time", "cpu-s", (after.CPU - before.CPU).Seconds())
	}
	return nil
}
