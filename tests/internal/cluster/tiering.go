package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore/s3store"
	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/metadata"
)

// tieringConfig returns the settings of all nodes of a tiered cluster.
func (c *Cluster) tieringConfig() map[string]string {
	const key = "barnabas.remote.storage."
	config, ms := c.Store.proxy.Settings(storePrefix), c.Tiering.Milliseconds()
	for name, value := range map[string]int64{
		"remote.log.manager.task.interval.ms": ms / 2,
		key + "copy.interval.ms":              ms,
		key + "verify.delay.ms":               ms,
		key + "check.interval.ms":             20 * ms,
		key + "checkpoint.interval.ms":        2 * ms,
		key + "snapshot.interval.ms":          4 * ms,
		key + "delete.delay.ms":               4 * ms,
		key + "cache.bytes":                   16 << 20,
	} {
		config[name] = fmt.Sprint(value)
	}
	return config
}

// withTiering adds tiering to the settings of a topic, unless it is compacted. At 50 records a second, a segment lasts for about
// ten copies, so that small copies are merged too.
func (c *Cluster) withTiering(config map[string]*string) map[string]*string {
	if c.Store == nil || config["cleanup.policy"] != nil {
		return config
	}
	all := map[string]*string{
		"remote.storage.enable": new("true"),
		"segment.bytes":         new(fmt.Sprint(max(32<<10, 80*c.Tiering.Milliseconds()))),
		"local.retention.bytes": new("16384"),
	}
	maps.Copy(all, config)
	return all
}

// compareLocalParts is CompareReplicas for tiered topics, whose replicas begin at different offsets.
func (c *Cluster) compareLocalParts(topics map[string]int) error {
	compared, size := 0, 0
	for topic, partitions := range topics {
		for partition := range partitions {
			var longest []byte
			for _, n := range c.Nodes() {
				var content bytes.Buffer
				if _, err := n.copyReplica(&content, topic, partition); err != nil {
					return err
				}
				shorter := content.Bytes()
				if len(shorter) > len(longest) {
					shorter, longest = longest, shorter
				}
				if !bytes.HasSuffix(longest, shorter) {
					return fmt.Errorf("%s-%d: the last %d bytes of broker %d differ from those of another", topic, partition, len(shorter), n.ID)
				}
				size += len(shorter)
			}
			compared++
		}
	}
	c.Logf("   the replicas of %d partitions are equal in the %d bytes in which they overlap", compared, size)
	return nil
}

// WaitForObjects waits until the store has exactly the copies that the metadata lists, each with its size.
func (c *Cluster) WaitForObjects() error {
	s := c.Store.server
	store, err := objectstore.Open(objectstore.Options{URL: s.URL(storePrefix), Endpoint: s.Endpoint,
		Region: s.Region, CAFile: s.CAFile, CredentialsFile: s.CredentialsFile}, s3store.Open)
	if err != nil {
		return err
	}
	restorer := tiering.Restorer{ObjectStore: store, Threads: 4, AcceptMissing: true}
	if c.Encrypted {
		if restorer.OperatorKeys, err = keys.OpenSource(context.Background(), c.KeyFile(), ""); err != nil {
			return err
		}
	}
	return c.WaitFor("the store to match the metadata", func(context.Context) error {
		time.Sleep(c.Tiering)
		objects, err := objectstore.List(context.Background(), store, "") // it has its own deadlines, and a long list may need more than one try has
		if err != nil {
			return err
		}
		// The newest metadata snapshot has the keys of the manifests.
		contents, err := restorer.Inspect(context.Background())
		if err != nil {
			return err
		}
		if len(contents.Missing) > 0 {
			return fmt.Errorf("a restore would lack %v", contents.Missing)
		}
		return c.matchObjects(store, contents.Image, objects)
	})
}

// maxOtherObjects bounds the objects without records: the owner's claim and the checkpoints within the delay of deletions.
const maxOtherObjects = 20

func (c *Cluster) matchObjects(store objectstore.Store, image *metadata.Image, objects []objectstore.Object) error {
	sizes := map[string]int64{}
	for _, o := range objects {
		if strings.HasPrefix(o.Key, "v1/data/") {
			sizes[o.Key] = o.Size
		}
	}
	copies, others := len(sizes), len(objects)-len(sizes)
	var size, deleted int64
	isNeeded := map[string]bool{}
	for l := range image.RemoteLogs() {
		err := tiering.Walk(context.Background(), store, image, l, func(o *metadata.RemoteObject) error {
			key := tiering.ObjectKey(l.PartitionID, o)
			if sizes[key] != o.ObjectSize {
				return fmt.Errorf("the store has %d of the %d bytes of %s", sizes[key], o.ObjectSize, key)
			}
			isNeeded[key] = true
			size += o.ObjectSize
			return nil
		})
		if err != nil {
			return err
		}
		if l.Backup == nil {
			deleted += l.StartOffset
		}
	}
	maps.DeleteFunc(sizes, func(key string, _ int64) bool { return isNeeded[key] })
	for name := range sizes {
		return fmt.Errorf("%d objects have no owner, such as %s", len(sizes), name)
	}
	switch {
	case copies == 0:
		return errors.New("the store has no copies")
	case others > maxOtherObjects:
		return fmt.Errorf("the store has %d objects that are no copies", others)
	}
	c.Logf("   the store has the %d copies that the metadata lists, with %d bytes, none without an owner, and %d claims and checkpoints",
		copies, size, others)
	c.Logf("   retention and DeleteRecords have removed %d records of tiered topics", deleted)
	return nil
}
