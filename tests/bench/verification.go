package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/replay"
)

// verificationScenarios measure what the checks for damage cost. They restart the broker, so -durability runs them only if -only names them.
var verificationScenarios = []durabilityScenario{
	{"old-cached", "a consumer replays -fill GB of old records from the page cache", isBroker, replayOfOld(readFile)},
	{"old-disk", "the same from the disk; needs root", isBroker, replayOfOld(dropCaches)},
	{"light-checked", "a light application while the background check reads -fill GB", isBarnabas, lightBesideCheck(nil)},
	{"light-unchecked", "the same without the check", isBarnabas, lightBesideCheck(kmsg.StringPtr("0"))},
}

func isBarnabas(kind peers.Kind) bool { return isBroker(kind) && !kind.IsApache() }

// fillOldTopic writes the topic that these scenarios read, unless it exists.
func (b *durabilityBench) fillOldTopic(ctx context.Context) (err error) {
	if b.oldTopic != "" {
		return nil
	}
	if b.oldTopic, err = b.spreadTopic(ctx, 1); err != nil {
		return err
	}
	defer syscall.Sync()
	written, err := replay.Produce(ctx, replay.Load{Addr: b.brokers[0].Addr, Topic: b.oldTopic, Acks: 1, Partitions: 1, Connections: 1,
		InFlight: 5, Records: filledBatchRecords, RecordSize: 1024, MaxBytes: int64(b.fill * 1e9), Duration: waitTimeout})
	b.oldRecords = written.Requests * filledBatchRecords
	return err
}

// forgetChecks restarts Barnabas, so that it trusts no batch. Apache Kafka verifies nothing, and keeps its JVM warm.
func (b *durabilityBench) forgetChecks() error {
	if b.kind.IsApache() {
		return nil
	}
	if err := b.brokers[0].Stop(waitTimeout); err != nil {
		return err
	}
	if err := b.brokers[0].Start(); err != nil {
		return err
	}
	return b.awaitLed(0, b.oldTopic, 1)
}

// replayOfOld returns a scenario that calls prepare for each segment, and then reads the topic once with franz-go on its defaults.
func replayOfOld(prepare func(path string) error) func(context.Context, *durabilityBench, string) error {
	return func(ctx context.Context, b *durabilityBench, name string) error {
		if err := errors.Join(b.fillOldTopic(ctx), b.forgetChecks()); err != nil {
			return err
		}
		paths, _ := filepath.Glob(filepath.Join(b.dir, "node-*", "data", b.oldTopic+"-*", "*.log"))
		for _, path := range paths {
			if err := prepare(path); err != nil {
				return err
			}
		}
		size, err := b.segmentBytesOf(b.oldTopic)
		if err != nil {
			return err
		}
		return b.profileDuring(0, time.Second, func() error {
			began := time.Now()
			cpu, err := b.used(func() error { return b.consumeOldTopic(ctx) })
			if err != nil {
				return err
			}
			b.add(name+": CPU time", "cpu-s/GB", cpu.Seconds()/(float64(size)/1e9))
			b.add(name+": rate", "MB/s", float64(size)/1e6/time.Since(began).Seconds())
			return nil
		})
	}
}

func (b *durabilityBench) consumeOldTopic(ctx context.Context) error {
	consumer, err := b.client(kgo.ConsumeTopics(b.oldTopic))
	if err != nil {
		return err
	}
	defer consumer.Close()
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for read := int64(0); read < b.oldRecords; {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("after %d of %d records: %w", read, b.oldRecords, err)
		}
		read += int64(fetches.NumRecords())
	}
	return nil
}

func readFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, f)
	return err
}

// dropCaches empties the whole page cache, and so also takes the file out of it.
func dropCaches(string) error { return os.WriteFile("/proc/sys/vm/drop_caches", []byte("1\n"), 0) }

// lightBesideCheck returns a scenario that runs the light application with a rate of the background check. nil is the default rate.
func lightBesideCheck(rate *string) func(context.Context, *durabilityBench, string) error {
	const checkStart = 11 * time.Second // the check begins 10 s after a start
	return func(ctx context.Context, b *durabilityBench, name string) error {
		if b.oldTopic == "" { // a round of the check that has begun before the topic was written would not read it
			if err := errors.Join(b.fillOldTopic(ctx), b.forgetChecks()); err != nil {
				return err
			}
		}
		if err := b.setCheckRate(ctx, rate); err != nil {
			return err
		}
		time.Sleep(checkStart - time.Since(b.brokers[0].Started))
		first, err := bytesReadBy(b.brokers[0].Pid)
		began := time.Now()
		if err := errors.Join(err, costOf(lightApplication)(ctx, b, name)); err != nil {
			return err
		}
		last, err := bytesReadBy(b.brokers[0].Pid)
		b.add(name+": read from the disk", "MB/s", float64(last-first)/1e6/time.Since(began).Seconds())
		return err
	}
}

func (b *durabilityBench) setCheckRate(ctx context.Context, rate *string) error {
	change := kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: "barnabas.log.check.bytes.per.second", Value: rate}
	if rate == nil {
		change.Op = kmsg.IncrementalAlterConfigOpDelete
	}
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeBroker, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{change}},
	}
	response, err := request.RequestWith(ctx, b.metadata)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(response.Resources[0].ErrorCode)
}

// bytesReadBy returns how many bytes a process has read from disks.
func bytesReadBy(pid int) (read int64, _ error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, err
	}
	var other int64
	_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d\nread_bytes: %d", &other, &other, &other, &other, &read)
	return read, err
}
