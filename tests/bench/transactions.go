package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"
)

// transactionLoad is a number of exactly-once jobs, each with a topic of its own. A transaction writes one record to each partition,
// waits for the acknowledgements, and commits with one offset. The first transactionReaders topics have a read_committed consumer.
type transactionLoad struct {
	name, label      string
	jobs, partitions int
	pause            time.Duration // between two transactions of a job
}

const (
	transactionReaders = 3
	transactionsSource = "tests/bench/clients/Transactions.java"
)

var (
	backToBackTransactions = transactionLoad{name: "txn", label: "transactions back to back", jobs: 3, partitions: 3}
	pausedTransactions     = transactionLoad{name: "txn-paused", label: "transactions with pauses", jobs: 3, partitions: 3, pause: 300 * time.Millisecond}
	singleTransactions     = transactionLoad{name: "txn-single", label: "transactions of one job with pauses",
		jobs: 1, partitions: 3, pause: 300 * time.Millisecond}
	wideTransactions = transactionLoad{name: "txn-wide", label: "transactions of 12 partitions", jobs: 3, partitions: 12}
	manyTransactions = transactionLoad{name: "txn-many", label: "transactions of 50 jobs", jobs: 50, partitions: 3}
)

// internalTopicDefaults restores the defaults of both brokers, which package peers lowers for tests with one broker.
var internalTopicDefaults = map[string]string{
	"offsets.topic.num.partitions":             "50",
	"transaction.state.log.num.partitions":     "50",
	"transaction.state.log.replication.factor": "3",
	"transaction.state.log.min.isr":            "2",
}

// transactionResult has the number of commits, and medians of the time since the begin of a transaction.
type transactionResult struct {
	commits                     int
	written, committed, visible time.Duration
}

func (l transactionLoad) nameAt(roundTrip time.Duration) string {
	return fmt.Sprint(l.name, "-", roundTrip)
}

func (l transactionLoad) scenario(roundTrip time.Duration) clusterScenario {
	name := l.nameAt(roundTrip)
	return clusterScenario{name, l.label + ", with Java's clients", func(ctx context.Context, b *clusterBench) error {
		r, err := l.run(ctx, b, b.measure)
		if err != nil {
			return err
		}
		if min(r.written, r.committed, r.visible) == 0 {
			return fmt.Errorf("no transaction was written, committed and read in %v", 2*b.measure)
		}
		b.add(name+": written", "ms", ms(r.written))
		b.add(name+": committed", "ms", ms(r.committed))
		b.add(name+": visible", "ms", ms(r.visible))
		b.add(name+": rate", "per second", float64(r.commits)/(2*b.measure).Seconds())
		return nil
	}}
}

// run measures for twice -measure. The warm-up begins when each job has committed once.
func (l transactionLoad) run(ctx context.Context, b *clusterBench, warm time.Duration) (r transactionResult, err error) {
	classPath, err := b.cache.JavaStreams(publishedApache.Version(), transactionsSource)
	if err != nil {
		return r, err
	}
	ctx, cancel := context.WithTimeout(ctx, warm+2*b.measure+waitTimeout)
	defer cancel()
	topics := make([]string, l.jobs)
	for i := range topics {
		b.topics++
		topics[i] = fmt.Sprint("load-", b.topics)
	}
	created, err := b.admin.CreateTopics(ctx, int32(l.partitions), clusterSize, nil, topics...)
	if err != nil {
		return r, err
	}
	if err := created.Error(); err != nil {
		return r, err
	}
	cmd := exec.CommandContext(ctx, "java", "-XX:TieredStopAtLevel=1", "-cp", classPath, "Transactions")
	addArguments(cmd, b.brokers[0].Addr, strings.Join(topics, ","), l.partitions, min(l.jobs, transactionReaders),
		l.pause.Milliseconds(), warm.Milliseconds(), 2*b.measure.Milliseconds())
	if err := runMeasuringProgram(cmd, b.table.idle.begin, b.table.idle.end, &r.commits, &r.written, &r.committed, &r.visible); err != nil {
		return r, err
	}
	deleted, err := b.admin.DeleteTopics(ctx, topics...)
	if err != nil {
		return r, err
	}
	return r, deleted.Error()
}
