//go:build long

package interop

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

const failingPythonWorker = `
import sys, time
from confluent_kafka import AcknowledgeType, ShareConsumer
consumer = ShareConsumer({"bootstrap.servers": sys.argv[1], "group.id": "workers", "share.acknowledgement.mode": "explicit"})
consumer.subscribe(["jobs"])
failures = 0
while failures < 5:
    for job in consumer.poll(1):
        print(job.value().decode(), job.delivery_count(), time.monotonic_ns())
        fails = job.value() == b"bad"
        consumer.acknowledge(job, AcknowledgeType.RELEASE if fails else AcknowledgeType.ACCEPT)
        failures += fails
    consumer.commit_sync()
consumer.close()
`

// A worker releases the job "bad" five times, and accepts all others of the same partition. It prints the value, the delivery
// count and the time in nanoseconds of each delivery.
func TestShareConsumersSeeGrowingDelays(t *testing.T) {
	cache := peers.CacheFor(t)
	classPath, err := cache.JavaStreams(newestVersion, "tests/compat/interop/java/FailingWorker.java")
	if err != nil {
		t.Fatal(err)
	}
	pythonPath, err := cache.Librdkafka()
	if err != nil {
		t.Fatal(err)
	}
	for name, command := range map[string][]string{
		"java":       {"java", "-Xmx256m", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", classPath, "FailingWorker"},
		"librdkafka": {"python3", "-c", failingPythonWorker},
	} {
		t.Run(name, func(t *testing.T) {
			address := startQueue(t)
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
			defer cancel()
			worker := exec.CommandContext(ctx, command[0], append(command[1:], address)...)
			worker.Env, worker.Stderr = append(os.Environ(), "PYTHONPATH="+pythonPath), t.Output()
			out, err := worker.Output()
			if err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			checkDelays(t, string(out))
		})
	}
}

// startQueue starts a cluster whose topic jobs has the bad job, and gets a good one every 50 ms. It returns an address.
func startQueue(t *testing.T) string {
	b := brokertest.StartCluster(t, 3)[0]
	b.CreateTopics(brokertest.Topic{Name: "jobs", Partitions: 1, Records: []brokertest.Record{{Value: []byte("bad")}}})
	client, err := kgo.NewClient(kgo.SeedBrokers(b.Address()), kgo.DefaultProduceTopic("jobs"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	set := kmsg.NewPtrIncrementalAlterConfigsRequest()
	set.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "workers",
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: "share.auto.offset.reset", Value: new("earliest")}, {Name: "barnabas.share.retry.backoff.ms", Value: new("1000")}}}}
	if resp, err := set.RequestWith(t.Context(), client); err != nil || resp.Resources[0].ErrorCode != 0 {
		t.Fatal(resp, err)
	}
	brokertest.AwaitMetadata(t, b.Brokers()...)
	var producing sync.WaitGroup
	producing.Go(func() {
		for pace.Sleep(t.Context(), 50*time.Millisecond) == nil {
			client.Produce(t.Context(), kgo.StringRecord("good"), nil)
		}
	})
	t.Cleanup(producing.Wait)
	return b.Address()
}

func checkDelays(t *testing.T, out string) {
	var failedAt time.Duration
	failures, good := 0, 0
	for line := range strings.Lines(out) {
		var value string
		var deliveries int
		var at time.Duration
		if _, err := fmt.Sscan(line, &value, &deliveries, &at); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		if value == "good" && deliveries == 1 {
			good++
			continue
		}
		if value != "bad" || deliveries != failures+1 {
			t.Fatalf("after %d failures: %s", failures, line)
		}
		if failures > 0 {
			delay, want := at-failedAt, time.Second<<(failures-1)
			t.Logf("delivery %d after %v and %d good jobs", deliveries, delay.Round(time.Millisecond), good)
			// The broker counts whole milliseconds. A busy machine adds time.
			isOnTime := delay >= want-time.Millisecond && delay < want+3*time.Second
			if !isOnTime || good == 0 {
				t.Errorf("want a delay of %v, with good jobs", want)
			}
		}
		failures, failedAt, good = failures+1, at, 0
	}
	if failures != 5 {
		t.Errorf("%d deliveries of the bad job, want 5", failures)
	}
}
