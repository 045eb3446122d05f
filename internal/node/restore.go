package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/base/platform"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
	"github.com/barnabas-broker/barnabas/protocol"
)

// restoreDirName holds the new metadata store until it is complete. Like [raftstore.DirName], it is not taken for a partition.
const restoreDirName = "__cluster_metadata-2"

// Restore makes a stopped controller with empty directories the first node of the cluster that its object store has.
type Restore struct {
	tiering.Restorer
	config *config.Config
}

// NewRestore reads the node's keys and checks its settings. It changes nothing.
func NewRestore(ctx context.Context, c *config.Config, openBucket objectstore.BucketOpener) (r *Restore, err error) {
	b := c.Broker()
	switch {
	case b.RemoteStorageURL == "":
		return nil, errors.New("the configuration names no object store: set " + config.RemoteURLKey)
	case b.ZooKeeper.Connect != "", b.Metadata.NoController:
		return nil, errors.New("this node does not keep the metadata: restore on a controller")
	}
	r = &Restore{config: c, Restorer: tiering.Restorer{Rand: rand.Uint64, Threads: b.RemoteReaderThreads}}
	if !b.Metadata.NoBroker && len(b.Metadata.Controllers) <= 1 {
		r.OnlyBroker = new(nodeID(env.OS{}, b))
	}
	r.ObjectStore, r.OperatorKeys, err = OpenStoreForCommand(ctx, c, openBucket)
	return r, err
}

// OpenStoreForCommand returns the object store that a node's settings name, and its keys, which are nil if it has none. The store
// waits for a server that is busy.
func OpenStoreForCommand(ctx context.Context, c *config.Config, openBucket objectstore.BucketOpener) (objectstore.Store, *keys.Source, error) {
	operatorKeys, err := readOperatorKeys(ctx, c, metadata.StoreEmbedded)
	if err != nil {
		return nil, nil, err
	}
	options := objectstore.OptionsOf(c)
	options.IsPatient = true
	store, err := objectstore.Open(options, openBucket)
	return store, operatorKeys, err
}

// FindExpiryByFile returns the records that the retention in this node's file would drop, although the old cluster has kept them.
// The store has the settings of topics and of the cluster, but not the files.
func (r *Restore) FindExpiryByFile(ctx context.Context, contents *tiering.Contents) ([]ops.Dropped, error) {
	ofCluster := contents.Image.Config(metadata.BrokerResource, "")
	settings, _ := r.config.WithDynamic(nil, ofCluster)
	return r.FindExpiry(ctx, contents, func(topic string) *log.Config {
		own := contents.Image.Config(metadata.TopicResource, topic)
		cfg := *settings.Topic(own)
		if own["retention.ms"] != "" || ofCluster["log.retention.ms"] != "" {
			cfg.RetentionAge = log.Forever
		}
		if own["retention.bytes"] != "" || ofCluster["log.retention.bytes"] != "" {
			cfg.RetentionSize = -1
		}
		return &cfg
	})
}

// CheckEmpty returns an error if a node has run in one of the data directories, or a restore has filled it.
func (r *Restore) CheckEmpty() error {
	b := r.config.Broker()
	for _, dir := range append([]string{b.MetadataLogDir}, b.LogDirs...) {
		entries, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		for _, e := range entries {
			if name := e.Name(); name == log.MetaPropertiesName || (e.IsDir() && name != restoreDirName && name != "lost+found") {
				return fmt.Errorf("%s is not empty, it has %s: a restore overwrites nothing. "+
					"Stop all nodes and move their data away, or start this node if it is restored already", dir, name)
			}
		}
	}
	return nil
}

// Execute takes the object store over, and creates the node's metadata store with the node as its only voter. The other nodes join
// it with empty directories. After an error Execute can be called again.
func (r *Restore) Execute(ctx context.Context) (*tiering.Contents, error) {
	return r.create(ctx, r.TakeOver)
}

// ExecuteReadOnly is Execute for a drill: the new cluster begins with the result of Inspect, and never writes to the store.
func (r *Restore) ExecuteReadOnly(ctx context.Context, inspected *tiering.Contents) (*tiering.Contents, error) {
	return r.create(ctx, func(ctx context.Context) (*tiering.Contents, error) { return r.ForDrill(ctx, inspected) })
}

// create checks that the directory can be written before it calls restore.
func (r *Restore) create(ctx context.Context, restore func(context.Context) (*tiering.Contents, error)) (*tiering.Contents, error) {
	b := r.config.Broker()
	dir := filepath.Join(b.MetadataLogDir, restoreDirName)
	if err := r.CheckEmpty(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(b.MetadataLogDir, 0o750); err != nil {
		return nil, err
	}
	if err := os.RemoveAll(dir); err != nil {
		return nil, err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	contents, err := restore(ctx)
	if err != nil {
		return nil, err
	}
	store, err := raftstore.Open(ctx, raftstore.Options{
		Dir: dir, NodeID: nodeID(env.OS{}, b), DirectoryID: protocol.NewUUID(), ClusterID: contents.Image.ClusterID(),
		Controller: controller.Options{OperatorKeys: r.OperatorKeys},
		Initial:    func() ([]metadata.Record, error) { return slices.Collect(contents.Image.Records()), nil },
	})
	if err != nil {
		return nil, err
	}
	if err := store.Close(); err != nil {
		return nil, err
	}
	if err := os.Rename(dir, filepath.Join(b.MetadataLogDir, raftstore.DirName)); err != nil {
		return nil, err
	}
	return contents, platform.SyncDir(b.MetadataLogDir)
}
