package nodecmd

import (
	"errors"
	"fmt"
	"os"

	"github.com/barnabas-broker/barnabas/internal/cli/kafkatools/storage"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// withUserAdvice adds the usual fix to an error about the permissions of a container's file.
func withUserAdvice(err error) error {
	var ofFile *os.PathError
	if !errors.As(err, &ofFile) || !errors.Is(ofFile, os.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w. Run the container as the owner of its files: user 1001 for Bitnami's image, root for wurstmeister's", err)
}

// formatForContainer gives new data directories the cluster id from the environment. Directories that already have a cluster
// id keep it. If the metadata is in ZooKeeper, it gives none: ZooKeeper has the cluster id, and the node id may have to be
// allocated there first.
//
// With an object store it only checks the id, which the node uses if it creates a cluster. Empty directories may be meant for
// a restored cluster, which has an id of its own and would reject them.
func formatForContainer(c *config.Config) error {
	if err := c.SaveDormantSettings(); err != nil {
		return err
	}
	b := c.Broker()
	if b.ZooKeeper.Connect != "" || c.InitialClusterID() == "" {
		return nil
	}
	if b.RemoteStorageURL != "" {
		return storage.CheckClusterID(c.InitialClusterID())
	}
	_, _, err := storage.Format(b.LogDirs, c.InitialClusterID(), b.NodeID, storage.Initial{}, true)
	return err
}
