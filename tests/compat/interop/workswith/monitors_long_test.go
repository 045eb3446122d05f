//go:build long

package workswith

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
)

// The exporter decodes the records of __consumer_offsets itself, up to version 3. Barnabas writes that version on ZooKeeper,
// or by a setting. Otherwise it writes version 4, as Apache Kafka 4.3 does, and the exporter has only the offsets of partitions.
func TestGroupExporterHasOffsetsAndLag(t *testing.T) {
	cache := peers.CacheFor(t)
	if *kind != string(peers.Barnabas) {
		t.Skip("it tests how Barnabas stores offsets")
	}
	ofPartitions := []string{
		`kafka_topic_lowwater{partition="0",topic="orders"} 100.0`,
		`kafka_topic_lowwater{partition="1",topic="orders"} 0.0`,
		`kafka_topic_highwater{partition="0",topic="orders"} 500.0`,
		`kafka_topic_highwater{partition="1",topic="orders"} 300.0`,
	}
	ofGroup := []string{
		`kafka_consumer_group_offset{group="billing",partition="0",topic="orders"} 500.0`,
		`kafka_consumer_group_offset{group="billing",partition="1",topic="orders"} 230.0`,
		`kafka_consumer_group_lag{group="billing",partition="0",topic="orders"} 0.0`,
		`kafka_consumer_group_lag{group="billing",partition="1",topic="orders"} 70.0`,
	}
	export := func(t *testing.T, config map[string]string, samples []string) peer {
		b, port := startBroker(t, cache, peers.BrokerOptions{Config: config}), peers.HoldPort(t)
		b.createOrders(t, nil)
		p, err := cache.StartGroupExporter(t.TempDir(), b.addr, port)
		check(t, err)
		exporter := watch(t, p)
		testkit.Eventually(t, "the samples", exporter.whileRunning(func() error {
			page, err := call(t, "GET", port, "/metrics", nil)
			if err != nil {
				return err
			}
			for _, sample := range samples {
				if !bytes.Contains(page, []byte("\n"+sample+"\n")) {
					return fmt.Errorf("no %s in\n%s", sample, page)
				}
			}
			return nil
		}), slowly...)
		return exporter
	}

	t.Run("ZooKeeper", func(t *testing.T) {
		zookeeper, err := cache.StartZooKeeperWith(t.TempDir(), map[string]string{"clientPortAddress": "127.0.0.1"})
		check(t, err)
		t.Cleanup(zookeeper.Close)
		export(t, map[string]string{"zookeeper.connect": zookeeper.Addr, "zookeeper.connection.timeout.ms": "60000", "broker.id": "1"},
			append(ofGroup, ofPartitions...))
	})
	t.Run("RaftWithVersion3", func(t *testing.T) {
		export(t, map[string]string{"barnabas.offsets.max.record.version": "3"}, append(ofGroup, ofPartitions...))
	})
	t.Run("Raft", func(t *testing.T) {
		exporter := export(t, nil, ofPartitions)
		testkit.Eventually(t, "the exporter's error", exporter.whileRunning(func() error {
			log, err := os.ReadFile(exporter.LogPath)
			if err == nil && !bytes.Contains(log, []byte("value with unsupported version 4")) {
				return errors.New("the exporter does not reject version 4, which docs/reference/works-with.md says")
			}
			return err
		}), slowly...)
	})
}

func TestKaskadeListsRecordsAndLag(t *testing.T) {
	cache := peers.CacheFor(t)
	packages, err := cache.Kaskade()
	check(t, err)
	b := startBroker(t, cache, peers.BrokerOptions{})
	b.createOrders(t, nil)

	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "python3", "testdata/topic_row.py", b.addr, orders)
	dir := t.TempDir() // for its settings and its log
	cmd.Env = append(os.Environ(), "PYTHONPATH="+packages, "PYTHONUTF8=1", "XDG_CONFIG_HOME="+dir, "XDG_STATE_HOME="+dir)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	check(t, err)
	const want = "Name=orders Partitions=2 Replicas=1 In Sync=1 Groups=1 Members=0 Records=≈700 Lag=≈70"
	if got := strings.TrimSpace(string(out)); got != want {
		t.Errorf("the row is\n%s\nnot\n%s", got, want)
	}
}
