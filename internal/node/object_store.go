package node

import (
	"errors"
	"fmt"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// openObjectStore returns the store for tiered storage, or nil if the node has none. It does not contact the store.
func openObjectStore(opts Options, kind metadata.StoreKind) (objectstore.Store, error) {
	c := opts.Config
	switch {
	case c.Broker().RemoteStorageURL == "":
		return nil, nil
	case kind.Supports(metadata.TieredStorage) != nil:
		return nil, errors.New("a cluster with ZooKeeper or with Apache Kafka's controllers cannot have tiered storage, " +
			"because brokers of Apache Kafka cannot read its objects: set " + config.RemoteURLKey + " after the migration")
	}
	storeOptions := objectstore.OptionsOf(c)
	storeOptions.Scheduler, storeOptions.Logger = opts.scheduler, opts.Logger
	return objectstore.Open(storeOptions, opts.extensions().OpenBucket)
}

// checkNoTieredTopics rejects the metadata of Apache Kafka if a topic would lose its remote records by the conversion.
func checkNoTieredTopics(records []metadata.Record) error {
	for _, r := range records {
		c, ok := r.(*metadata.ConfigRecord)
		if ok && c.Resource.Type == metadata.TopicResource && c.Value != nil && config.IsTiered(map[string]string{c.Name: *c.Value}) {
			return fmt.Errorf("topic %s has remote records of Apache Kafka, which Barnabas cannot read. Nothing is converted; "+
				"docs/reference/object-stores.md has the steps", c.Resource.Name)
		}
	}
	return nil
}
