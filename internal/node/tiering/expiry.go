package tiering

import (
	"context"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// expiryLag is how long a cluster may still have records after they have expired.
const expiryLag = time.Hour

// FindExpiry returns what the old cluster has kept, although the settings of the new one would have dropped it by the
// time of the snapshot. That shows a shorter retention, and not the time that has passed since. configOf returns the
// settings of a topic. The result is in the order of the topics.
func (r Restorer) FindExpiry(ctx context.Context, c *Contents, configOf func(topic string) *log.Config) (all []ops.Dropped, _ error) {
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
		d := describeRemote(s.topic.Name, remote.Partition, metadata.OffsetRange{From: remote.StartOffset, To: start}, remote.Objects)
		d.Bytes = size
		all = append(all, d)
	}
	return all, nil
}

// describeRemote adds the size and the age to offsets, from the entries of a remote log that have them. It reads no
// manifest, so an age is known only if the range begins or ends with an entry.
func describeRemote(topic string, partition int32, r metadata.OffsetRange, entries []*metadata.RemoteObject) ops.Dropped {
	d := ops.DroppedRange(topic, partition, r)
	d.Remote = r.To - r.From
	parts := sliceObjects(entries, r.From, r.To)
	if len(parts) == 0 {
		return d
	}
	d.Bytes = 0
	for _, o := range parts {
		d.Bytes += o.Size
		d.NewestMs = max(d.NewestMs, o.NewestMs)
	}
	if slices.ContainsFunc(entries, func(o *metadata.RemoteObject) bool { return o.BaseOffset == r.From }) {
		d.OldestMs = parts[0].OldestMs
	}
	if !slices.ContainsFunc(entries, func(o *metadata.RemoteObject) bool { return o.EndOffset == r.To }) {
		d.NewestMs = -1
	}
	return d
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
