package node

import (
	"context"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
)

// openTiering connects the logs to the remote segments that the metadata lists. It comes before the broker subscribes to
// the metadata, so that a new leader knows all remote segments of the old one.
func (n *Node) openTiering(ctx context.Context, objects objectstore.Store) error {
	if objects != nil && n.operatorKeys == nil && n.store.Image().OperatorKey() == "" {
		n.logger.Warn("The cluster has no key, so the object store gets records in clear, and no users or other secrets", "do", "barnabas key create FILE")
	}
	n.tiering = tiering.New(tiering.Options{NodeID: n.NodeID(), Store: objects, Metadata: n.store, Logs: n.logs, Settings: n.tieringSettings,
		OperatorKeys: n.operatorKeys, Logger: n.namedLogger("tiering"), Now: n.opts.Clock.Now})
	n.store.Subscribe(n.tiering.Apply)
	image := n.store.Image()
	if image.BucketOwnership().Restored == "" || image.Broker(n.NodeID()) != nil {
		return nil
	}
	err := n.store.CatchUp(ctx)
	if err == nil {
		err = n.tiering.Refill(ctx)
	}
	if err != nil {
		return fmt.Errorf("restore the compacted topics from the object store: %w", err)
	}
	return nil
}

func (n *Node) tieringSettings() tiering.Settings {
	b := n.currentConfig().Broker()
	return tiering.Settings{
		TaskInterval: b.RemoteTaskInterval, CopyInterval: b.RemoteCopyInterval, VerifyDelay: b.RemoteVerifyDelay,
		CheckpointInterval: b.RemoteCheckpointInterval, SnapshotInterval: b.RemoteSnapshotInterval, DeleteDelay: b.RemoteDeleteDelay,
		CopyRate: b.RemoteCopyRate, FetchRate: b.RemoteFetchRate, CopyThreads: b.RemoteCopyThreads, ReaderThreads: b.RemoteReaderThreads,
		CacheBytes: b.RemoteCacheBytes, DeleteOlderGenerations: b.RemoteDeleteOlder,
	}
}

// currentConfig returns the configuration with the dynamic settings, or the file's until the broker serves.
func (n *Node) currentConfig() *config.Config {
	if b := n.serving.Load(); b != nil {
		return b.Config()
	}
	return n.opts.Config
}
