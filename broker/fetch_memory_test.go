package broker_test

import (
	"bytes"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/brokertest"
)

// A fetch that waits keeps the records that it has copied or converted, and so does an answer that the client does not
// read.
func TestWaitingFetchesOfAConnectionTakeBoundedMemory(t *testing.T) {
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for name, c := range map[string]struct {
		version                        int16
		fetches, partitions, valueSize int
	}{
		"one fetch that copies":     {11, 1, 6000, 7000},
		"many fetches that copy":    {11, 200, 30, 7000},
		"many fetches that convert": {3, 200, 1, 200_000},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t)
			w := dial(t, b)
			makeTopic(w, "t")
			w.produceBatch("t", oneRecord(t, "k", strings.Repeat("v", c.valueSize)))
			fetch := fetchRequest("t", 0)
			fetch.SetVersion(c.version)
			fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, 1<<30, 1<<30
			fetch.Topics[0].Partitions = slices.Repeat(fetch.Topics[0].Partitions, c.partitions)
			frames := bytes.Repeat(w.frame(fetch), c.fetches)
			before, metrics := liveBytes(), &b.Broker().Metrics
			go w.conn.Write(frames) // the broker may stop reading
			eventually(t, func() bool {
				return metrics.Fetches.Load() >= int64(c.fetches*c.partitions) || metrics.BytesOut.Load() > 0
			})
			if grown := liveBytes() - before; grown > 20<<20 {
				t.Errorf("%d KB of requests take %d MB", len(frames)>>10, grown>>20)
			}
			w.conn.Close()
		})
	}
}
