//go:build long

package workswith

import (
	"encoding/json"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// A file source writes lines to a topic in transactions, and a file sink writes them to another file. The worker is killed after
// the first 1,000 lines. The next worker finds the connectors and their offsets in the broker: it loses and repeats no line.
func TestConnectResumesAfterKill(t *testing.T) {
	cache := peers.CacheFor(t)
	b := startBroker(t, cache, peers.BrokerOptions{})
	dir, port := t.TempDir(), peers.HoldPort(t)
	input, err := os.Create(filepath.Join(dir, "input.txt"))
	check(t, err)
	defer input.Close()
	output := filepath.Join(dir, "output.txt")

	var lines []string
	appendLines := func() {
		for range 1000 {
			lines = append(lines, fmt.Sprintf("line %d\n", len(lines)))
		}
		_, err := input.WriteString(strings.Join(lines[len(lines)-1000:], ""))
		check(t, err)
	}
	startWorker := func() peer {
		p, err := cache.StartConnectWorker(t.TempDir(), workerConfig(b.addr, port))
		check(t, err)
		return watch(t, p)
	}
	// awaitTopic returns the offset of the last line.
	awaitTopic := func(worker peer) (lastOffset int64) {
		testkit.Eventually(t, "the source's records", worker.whileRunning(func() error {
			records, err := b.read(t, "lines", 0, len(lines))
			if err != nil {
				return err
			}
			for i, r := range records {
				if i >= len(lines) || string(r.Value)+"\n" != lines[i] || !r.Attrs.IsTransactional() {
					t.Fatalf("record %d is %q, transactional: %t", i, r.Value, r.Attrs.IsTransactional())
				}
				lastOffset = r.Offset
			}
			return nil
		}), slowly...)
		return lastOffset
	}
	// The sink flushes its file before it commits.
	awaitSink := func(worker peer, lastOffset int64) {
		testkit.Eventually(t, "the sink's offset", worker.whileRunning(func() error {
			return b.committed(t, "connect-sink", "lines", 0, lastOffset+1, math.MaxInt64)
		}), slowly...)
		got, err := os.ReadFile(output)
		check(t, err)
		if string(got) != strings.Join(lines, "") {
			t.Fatalf("the sink's file differs from the source's: %d lines, want %d", strings.Count(string(got), "\n"), len(lines))
		}
	}

	appendLines()
	worker := startWorker()
	putConnector(t, worker, port, "source", map[string]string{
		"connector.class": "FileStreamSource", "file": input.Name(), "topic": "lines", "batch.size": "100", "exactly.once.support": "required",
		"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
	})
	lastOffset := awaitTopic(worker)
	putConnector(t, worker, port, "sink", map[string]string{
		"connector.class": "FileStreamSink", "file": output, "topics": "lines", "consumer.override.isolation.level": "read_committed",
	})
	awaitSink(worker, lastOffset)

	worker.Kill()
	appendLines()
	worker = startWorker()
	awaitSink(worker, awaitTopic(worker))
}

func workerConfig(addr string, port int) map[string]string {
	return map[string]string{
		"bootstrap.servers":                 addr,
		"listeners":                         fmt.Sprint("http://127.0.0.1:", port),
		"group.id":                          "workers",
		"exactly.once.source.support":       "enabled",
		"key.converter":                     "org.apache.kafka.connect.storage.StringConverter",
		"value.converter":                   "org.apache.kafka.connect.storage.StringConverter",
		"config.storage.topic":              "connect-configs",
		"offset.storage.topic":              "connect-offsets",
		"status.storage.topic":              "connect-status",
		"config.storage.replication.factor": "1",
		"offset.storage.replication.factor": "1",
		"status.storage.replication.factor": "1",
		"offset.flush.interval.ms":          "1000",
		"session.timeout.ms":                "30000",
		"scheduled.rebalance.max.delay.ms":  "0",            // tasks of the killed worker are assigned without a delay
		"plugin.discovery":                  "service_load", // saves a scan of all jars
	}
}

func putConnector(t *testing.T, worker peer, port int, name string, config map[string]string) {
	body, err := json.Marshal(config)
	check(t, err)
	testkit.Eventually(t, "the connector", worker.whileRunning(func() error {
		_, err := call(t, "PUT", port, "/connectors/"+name+"/config", body)
		return err
	}), slowly...)
}
