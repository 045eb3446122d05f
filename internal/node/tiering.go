package node

import (
	"context"
	"fmt"
	"maps"

	"github.com/barnabas-broker/barnabas/broker/interbroker/brokerclient"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// openTiering connects the logs to the remote segments that the metadata lists. It comes before the broker subscribes to
// the metadata, so that a new leader knows all remote segments of the old one.
func (n *Node) openTiering(ctx context.Context, objects objectstore.Store) error {
	cacheBytes := n.opts.Config.Broker().RemoteCacheBytes
	memory := n.memory.OpenFixed(cacheBytes)
	if objects != nil && !n.opts.Config.IsSet("barnabas.remote.storage.cache.bytes") {
		memory = n.memory.Open(mempool.Caches)
	}
	cacheBytes = min(cacheBytes, memory.Max())
	if objects != nil && n.operatorKeys == nil && n.store.Image().OperatorKey() == "" {
		n.logger.Warn("the cluster has no key, so the object store gets records in clear, and no users or other secrets", "do", "barnabas key create FILE")
	}
	n.objects = objects
	n.tiering = tiering.New(tiering.Options{NodeID: n.NodeID(), Store: objects, Metadata: n.store,
		Cluster: tieringCluster{n}, Logs: n.logs, Settings: func() tiering.Settings { return n.tieringSettings(cacheBytes) },
		Compresses: func(image *metadata.Image, topic protocol.UUID) bool {
			return n.currentConfig().CompressesRemoteSegments(image, topic)
		},
		OperatorKeys: n.operatorKeys, Scheduler: n.opts.scheduler, Memory: n.memory, Logger: n.namedLogger("tiering"), Now: n.opts.Clock.Now})
	n.memory.OnTick(func() {
		// Reads need this cache to make progress, so it keeps an eighth of its size.
		memory.Set(n.tiering.ResizeCaches(min(cacheBytes, max(memory.Limit(), cacheBytes/8))))
	})
	n.store.Subscribe(n.tiering.Apply)
	image := n.store.Image()
	if !image.BucketOwnership().IsRestored() {
		return nil
	}
	var err error
	if image.Broker(n.NodeID()) == nil {
		err = n.store.CatchUp(ctx)
	}
	if err == nil {
		err = n.tiering.Refill(ctx)
	}
	if err != nil {
		return fmt.Errorf("restore the compacted topics from the object store: %w", err)
	}
	return nil
}

func (n *Node) tieringSettings(cacheBytes int64) tiering.Settings {
	b := n.currentConfig().Broker()
	return tiering.Settings{
		TaskInterval: b.RemoteTaskInterval, CopyInterval: b.RemoteCopyInterval, VerifyDelay: b.RemoteVerifyDelay,
		CheckpointInterval: b.RemoteCheckpointInterval, BackupInterval: b.RemoteSnapshotInterval, DeleteDelay: b.RemoteDeleteDelay,
		CheckInterval: b.RemoteCheckInterval,
		CopyRate:      b.RemoteCopyRate, FetchRate: b.RemoteFetchRate, CopyThreads: b.RemoteCopyThreads, ReaderThreads: b.RemoteReaderThreads,
		CacheBytes: cacheBytes, DeleteOlderGenerations: b.RemoteDeleteOlder,
	}
}

// tieringCluster implements [tiering.Cluster] for a broker that serves.
type tieringCluster struct{ n *Node }

func (c tieringCluster) TopicConfig(overrides map[string]string) *log.Config {
	return c.n.currentConfig().Topic(overrides)
}

func (c tieringCluster) HighWatermarks(ctx context.Context, partitions []protocol.TopicPartition) (map[protocol.TopicPartition]int64, error) {
	ends, err := c.listOffsets(ctx, partitions, log.TimestampLatest)
	if err != nil {
		return nil, err
	}
	starts, err := c.listOffsets(ctx, partitions, log.TimestampEarliest)
	maps.DeleteFunc(ends, func(p protocol.TopicPartition, end int64) bool { return end <= starts[p] })
	return ends, err
}

// listOffsets asks the leaders for the offsets at a special timestamp. The first failure ends it.
func (c tieringCluster) listOffsets(ctx context.Context, partitions []protocol.TopicPartition, timestamp int64) (map[protocol.TopicPartition]int64, error) {
	type response struct {
		partition protocol.TopicPartition
		offset    int64
		err       error
	}
	responses := make(chan response, len(partitions))
	searcher := c.n.broker.Parts().Offsets
	for _, p := range partitions {
		done := func(offset int64, err error) { responses <- response{partition: p, offset: offset, err: err} }
		searcher.Search(brokerclient.OffsetSearch{Partition: p, Timestamp: timestamp, Done: done})
	}
	offsets := make(map[protocol.TopicPartition]int64, len(partitions))
	for range partitions {
		select {
		case a := <-responses:
			if a.err != nil {
				return nil, a.err
			}
			offsets[a.partition] = a.offset
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return offsets, nil
}

// currentConfig returns the configuration with the dynamic settings, or the file's until the broker serves.
func (n *Node) currentConfig() *config.Config {
	if b := n.serving.Load(); b != nil {
		return b.Config()
	}
	return n.opts.Config
}
