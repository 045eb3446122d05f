//go:build peers

package kafkadisk

import (
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/workdir"
)

// left is what a broker leaves.
type left struct {
	dir     string // the data directory after the first clean stop
	records map[string]*partitionLeft
}

// Apache Kafka 3.9.2 and Barnabas get the same requests, byte for byte. After a clean stop, their segments, indexes, producer
// snapshots, leader epochs and checkpoints must be equal. So must the records that compaction and retention then leave, and the
// starts of the segments. A difference is a failure unless same_explained_test.go explains it.
func TestFilesAndRecordsMatchApache(t *testing.T) {
	cache := peers.CacheFor(t)
	dir := workdir.New(t)
	script := newScript(time.Now().UnixMilli())
	var sides [2]*left
	for i, kind := range []peers.Kind{peers.Apache39, peers.Barnabas} {
		var err error
		sides[i], err = runScript(cache, kind, filepath.Join(dir, string(kind)), script)
		if err != nil {
			t.Fatalf("%s: %v", kind, err)
		}
		t.Logf("%s: %d requests, %d topics", kind, script.count, len(script.topics))
	}
	d := &differ{apache: sides[0], ours: sides[1]}
	t.Run("files", d.files)
	t.Run("records", d.records)
	d.logCleaned(t, script)
}

// runScript runs the script on one broker, twice: with everything at rest, and with a cleaner.
func runScript(cache *peers.Cache, kind peers.Kind, dir string, script *script) (*left, error) {
	still := map[string]string{
		"log.cleaner.enable": "false", "log.retention.check.interval.ms": "3600000", "log.retention.hours": "-1",
		"log.segment.delete.delay.ms": "100", "auto.create.topics.enable": "false", "offsets.topic.num.partitions": "1",
		"log.index.interval.bytes": "1024", "barnabas.admin.listener": "", "log.roll.jitter.ms": "0",
		"log.initial.task.delay.ms": "3600000", // on a busy machine, the script outlasts the 30 seconds before the first retention
	}
	b, err := cache.StartBroker(kind, peers.BrokerOptions{Dir: dir, Config: still})
	if err != nil {
		return nil, err
	}
	defer b.Close()
	if err := script.send(b.Addr); err != nil {
		return nil, err
	}
	if err := b.Stop(waitTimeout); err != nil {
		return nil, err
	}
	l := &left{dir: filepath.Join(dir, "after-stop")}
	if err := os.CopyFS(l.dir, os.DirFS(b.DataDir)); err != nil {
		return nil, err
	}
	busy := maps.Clone(still)
	maps.Copy(busy, map[string]string{"log.cleaner.enable": "true", "log.cleaner.backoff.ms": "200",
		"log.cleaner.min.cleanable.ratio": "0.01", "log.retention.check.interval.ms": "500", "log.initial.task.delay.ms": "500"})
	if b, err = cache.StartBroker(kind, peers.BrokerOptions{Dir: dir, Config: busy}); err != nil {
		return nil, err
	}
	defer b.Close()
	l.records, err = script.settle(b.Addr, b.DataDir)
	return l, err
}
