package node

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/base/env"
	"github.com/barnabas-broker/barnabas/internal/base/stall/overload"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/metadata/kraftimport"
	"github.com/barnabas-broker/barnabas/metadata/raftstore"
)

// store is a metadata store that can report a fatal error, which ends the broker.
type store interface {
	metadata.Store
	Failed() <-chan error
}

// embeddedOptions returns the options of an embedded store in dir, apart from its cluster and its first records.
func (n *Node) embeddedOptions(b *config.Broker, dir string, decisions controller.Options, logger *slog.Logger) raftstore.Options {
	decisions.KeepsDeletedTopics, decisions.UndeleteWindow, decisions.RemoteDeleteDelay = true, b.Topics.UndeleteWindow, b.RemoteDeleteDelay
	options := raftstore.Options{
		Dir: dir, NodeID: n.logs.NodeID(), DirectoryID: n.directoryID(),
		Controller:        decisions,
		RebalanceInterval: b.Replication.LeaderImbalanceCheckInterval,
		NoRebalance:       !b.Replication.AutoLeaderRebalanceEnable,
		HeartbeatTimeout:  b.Metadata.QuorumElectionTimeout,
		RequestTimeout:    b.Metadata.QuorumRequestTimeout,
		BrokerListener:    interBrokerListenerName(b),
		FS:                n.opts.Env.FS,
		NoSync:            n.opts.NoSync,
		Progress:          n.machineProgress,
		Logger:            logger,
	}
	if !n.opts.Env.IsSimulated() {
		options.IsOverloaded = new(overload.Detector).IsOverloaded
	}
	if b.Metadata.NoBroker {
		options.StartProblems = n.startProblems
	}
	return options
}

func interBrokerListenerName(b *config.Broker) string {
	if l := b.Listeners.InterBroker(); l != nil {
		return l.Name
	}
	return ""
}

// openEmbedded opens the embedded store, alone or as one node of a cluster.
func (n *Node) openEmbedded(ctx context.Context, c *config.Config, options raftstore.Options, authorizer acl.Authorizer) error {
	b, fsys, dir, logger := c.Broker(), options.FS, options.Dir, options.Logger
	// The function initial below returns the records that a new cluster starts with: those copied from ZooKeeper, those
	// imported from KRaft, or none. It may be needed even if the store's directory exists, because an earlier start may have
	// ended before it stored anything.
	apache := sync.OnceValues(func() (*kraftimport.Metadata, error) { return readKRaft(fsys, filepath.Dir(dir)) })
	copied, err := readZooKeeperSnapshot(fsys, append([]string{filepath.Dir(dir)}, b.LogDirs...))
	if err != nil {
		return err
	}
	clusterID := n.logs.ClusterID()
	if copied != nil {
		if !raftstore.Exists(fsys, dir) {
			if err := copied.checkNotStale(n.logs); err != nil {
				return err
			}
		}
		clusterID = copied.ClusterID
	}
	initial := sync.OnceValues(func() ([]metadata.Record, error) {
		if copied != nil {
			logger.Info("the cluster starts with the metadata that was copied from ZooKeeper", "file", copied.Path, "records", len(copied.Records))
			return copied.Records, nil
		}
		records, err := n.importKRaft(ctx, c, filepath.Dir(dir), apache)
		if count := n.logs.Count(); err == nil && count > 0 && len(records) == 0 {
			err = fmt.Errorf("the data directories hold partitions (%d), but there is no cluster in the metadata store %s: a new cluster would not know them; "+
				"restore the metadata store, or move the partitions away", count, dir)
		}
		return records, err
	})
	if !b.Metadata.NoController && !raftstore.Exists(fsys, dir) {
		if err := n.checkPortsOfImport(ctx, b, apache); err != nil {
			return err
		}
	}
	if n.cluster, err = n.openControllerListener(ctx, c, authorizer); err != nil {
		return err
	}
	if n.cluster != nil {
		n.cluster.configure(&options)
	}
	if err := setInitialVoters(&options, b, filepath.Dir(dir)); err != nil {
		return err
	}
	needsOthers := options.JoinOnly || len(options.InitialVoters) > 1
	if needsOthers && n.cluster != nil && n.cluster.door != nil {
		n.cluster.door.expectsOthers.Store(true)
	}
	isAlone := !needsOthers && (n.cluster == nil || n.cluster.onlyVoter)
	if isAlone && !raftstore.Exists(fsys, dir) && !hasLeftZooKeeper(fsys, c) {
		if _, err := initial(); err != nil {
			return err // fail before a new store is created
		}
	}
	options.ClusterID, options.Initial, options.ContinuesLog = clusterID, initial, copied == nil
	options.InitialFeatures = func() ([]metadata.Record, error) { return initialFeatures(fsys, filepath.Dir(dir)) }
	options.InitialSecrets = func() ([]metadata.Record, error) { return initialUsers(fsys, filepath.Dir(dir)) }
	options.NewClusterID = c.InitialClusterID()
	// A single node continues Apache Kafka's log too. Its store then has an origin, by which a later run of Apache Kafka is noticed.
	if options.Votes || (n.cluster == nil && copied == nil) {
		options.Inherited = func() (*raftstore.Inherited, error) {
			if copied != nil {
				return &raftstore.Inherited{Epoch: copied.ControllerEpoch, End: copied.TimeMs}, nil
			}
			m, err := apache()
			if m == nil || err != nil {
				return nil, err
			}
			return &raftstore.Inherited{Epoch: m.Epoch, End: m.NextOffset, Voters: m.Voters}, nil
		}
	}
	opened, err := openRaftStore(ctx, options)
	if err != nil {
		return fmt.Errorf("open the metadata store: %w", err)
	}
	n.store = opened
	if err := removeInitialUsers(fsys, filepath.Dir(dir)); err != nil {
		logger.Warn("cannot remove the credentials of --add-scram", "err", err)
	}
	if n.cluster != nil {
		n.cluster.onStoreOpened(opened)
		if err := finishMove(fsys, filepath.Dir(dir), opened); err != nil {
			return err
		}
	}
	if !b.Metadata.NoController && copied == nil {
		if err := checkApacheHasNotRunAgain(fsys, filepath.Dir(dir), opened, n.NodeID(), apache); err != nil {
			return err
		}
		// Other nodes may use the store from now on. A single node waits until startBroker has opened its listeners, so that the
		// operator can go back to Apache Kafka if that fails.
		isOther := func(other *metadata.Broker) bool { return other.ID != n.NodeID() }
		if !isAlone || b.Metadata.NoBroker || slices.ContainsFunc(opened.Image().Brokers(), isOther) {
			n.lockOutApache(filepath.Dir(dir))
		}
	}
	if copied != nil { // the snapshot is in the store now, and must not seed another cluster
		if err := fsys.Remove(copied.Path); err != nil {
			logger.Warn("the copy of the metadata in ZooKeeper cannot be removed", "err", err)
		}
	}
	return nil
}

// checkNoLocalMetadata is called when zookeeper.connect is set. It returns an error if this broker's metadata is in an embedded
// store or in Apache Kafka's metadata log, or is about to move to an embedded store. Using ZooKeeper would silently abandon
// that metadata.
func checkNoLocalMetadata(fsys env.FS, b *config.Broker) error {
	if copied, err := readZooKeeperSnapshot(fsys, append([]string{b.MetadataLogDir}, b.LogDirs...)); err != nil {
		return err
	} else if copied != nil {
		return fmt.Errorf("zookeeper.connect is set, but %s says that the cluster is leaving ZooKeeper: remove zookeeper.connect, "+
			"or go back with barnabas migrate cancel on all brokers", copied.Path)
	}
	for _, dir := range append(slices.Clone(b.LogDirs), b.MetadataLogDir) {
		p, err := log.ReadMetaProperties(fsys, dir)
		if hasStore(fsys, dir) || (err == nil && p.MetadataDir != "") {
			return fmt.Errorf("zookeeper.connect is set, but the metadata of this broker is in an embedded store, "+
				"as %s says: moving it to ZooKeeper is not supported yet", dir)
		}
		if err == nil && p.Version == 1 { // a KRaft directory; Apache Kafka rejects this too
			return fmt.Errorf("zookeeper.connect is set, but %s belongs to a cluster of Apache Kafka without ZooKeeper (KRaft): "+
				"the partition metadata in ZooKeeper is out of date or belongs to another cluster. "+
				"Remove zookeeper.connect, and start with --import to convert the directory", dir)
		}
	}
	return nil
}
