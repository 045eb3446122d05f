package tiering

import (
	"context"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// expiryLag is how long a cluster may still have records after they have expired.
const expiryLag = time.Hour

// Expiry is the remote records of a topic that a retention drops.
type Expiry struct {
	Topic          string
	Offsets, Bytes int64
}

// FindExpiry returns what the old cluster has kept, although the settings of the new one would have dropped it by the
// time of the snapshot. That shows a shorter retention, and not the time that has passed since. configOf returns the
// settings of a topic. The result is in the order of the topics.
func (r Restorer) FindExpiry(ctx context.Context, c *Contents, configOf func(topic string) *log.Config) (all []Expiry, _ error) {
	for _, remote := range sortedRemoteLogs(c.Image) {
		if remote.Backup != nil {
			continue
		}
		s, err := newPartitionStore(r.ObjectStore, c.Image, remote.PartitionID)
		if err != nil {
			return nil, err
		}
		limits := newRetention(configOf(s.topic.Name), remote.Size(), c.Time.Add(-expiryLag))
		if limits.maxSize >= 0 {
			limits.maxSize += limits.maxSize/8 + maxObjectSize // the uploads since the last pass of retention
		}
		start, size, err := limits.findExpired(ctx, s, remote)
		if err != nil {
			return nil, err
		}
		if start <= remote.StartOffset {
			continue
		}
		if len(all) == 0 || all[len(all)-1].Topic != s.topic.Name {
			all = append(all, Expiry{Topic: s.topic.Name})
		}
		all[len(all)-1].Offsets += start - remote.StartOffset
		all[len(all)-1].Bytes += size
	}
	return all, nil
}

// findExpired returns the first offset of a remote log that retention keeps, and the size of the batches before it.
func (r retention) findExpired(ctx context.Context, s partitionStore, remote *metadata.RemoteLog) (start, size int64, _ error) {
	if r.keepsAll() {
		return remote.StartOffset, 0, nil
	}
	start, kept, err := r.findKept(ctx, s, remote.Objects...)
	size = remote.Size()
	for _, o := range kept {
		size -= o.Size
	}
	return start, max(0, size), err
}
