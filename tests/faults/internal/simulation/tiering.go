package simulation

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// tiered is the tiered storage of a history, and what is checked about it.
type tiered struct {
	cluster *Cluster
	store   *objectStore
	ctx     context.Context // ends with the history
	cancel  context.CancelFunc
	deleted map[string]bool
	// inherited has the copies of a cluster that has taken the store over. It is nil before.
	inherited map[string]bool
}

var tieringSettings = tiering.Settings{
	TaskInterval: 300 * time.Millisecond, CopyInterval: 200 * time.Millisecond, VerifyDelay: time.Second,
	CheckpointInterval: time.Second, DeleteDelay: 2 * time.Second, CopyThreads: 1, ReaderThreads: 1, CacheBytes: 1 << 30,
}

func newTiered(c *Cluster) *tiered {
	c.logConfig.Compact, c.logConfig.RemoteStorage = false, true
	c.logConfig.LocalRetentionAge, c.logConfig.LocalRetentionSize = -1, c.world.rand.Int64N(3)*1000
	t := &tiered{cluster: c, store: &objectStore{cluster: c, objects: map[string]storedObject{}, isFaulty: true}, deleted: map[string]bool{}}
	t.ctx, t.cancel = context.WithCancel(context.Background())
	if c.world.chance(3) {
		c.world.after(c.world.between(faultTime/8, faultTime/2), t.takeOver)
	}
	return t
}

// takeOver restores the cluster elsewhere while it still runs. It tries until it has succeeded.
func (t *tiered) takeOver() {
	w := t.cluster.world
	restorer := tiering.Restorer{ObjectStore: t.store, Rand: rand.NewPCG(w.rand.Uint64(), 0).Uint64}
	var contents *tiering.Contents
	t.inherited = map[string]bool{}
	(&host{world: w, index: -1, life: 1, up: true}).startTask(t.ctx, func(ctx context.Context) (err error) {
		contents, err = restorer.TakeOver(ctx)
		return err
	}, func(err error) {
		if err != nil {
			w.logf("the takeover fails: %v", err)
			w.after(100*time.Millisecond, t.takeOver)
			return
		}
		t.inherited = copiesOf(contents.Image)
		t.cluster.faults.made["takeover"]++
		for _, key := range append(slices.Sorted(maps.Keys(t.inherited)), contents.Missing[topicName]...) {
			if t.deleted[key] {
				w.fail("the old cluster has deleted %s, which the new one needs", key)
			}
		}
	})
}

// startTiering is Node.openTiering and Manager.Start.
func (b *broker) startTiering() {
	t := b.cluster.tiered
	m := tiering.New(tiering.Options{NodeID: b.id, Store: t.store, Metadata: tieringStore{b}, Logs: b.logs, Logger: b.cluster.logger(b.id), Now: b.clock,
		Settings: func() tiering.Settings { return tieringSettings }, Rand: rand.NewPCG(b.world.rand.Uint64(), 0).Uint64})
	b.tiering = m
	b.every(time.Second, b.logs.RunRetention)
	b.repeat(tieringSettings.TaskInterval, m.CopyOnce)
	b.repeat(tieringSettings.CheckpointInterval, m.WriteMetadataSnapshot)
	b.repeat(tieringSettings.TaskInterval, m.CollectGarbage)
}

func (b *broker) repeat(interval time.Duration, step func(context.Context) (bool, error)) {
	b.after(interval, func() {
		if !b.serving {
			b.repeat(interval, step)
			return
		}
		b.startTask(b.cluster.tiered.ctx, func(ctx context.Context) error {
			_, err := step(ctx)
			return err
		}, func(err error) {
			if err != nil {
				b.world.logf("broker %d: %v", b.id, err)
			}
			b.repeat(interval, step)
		})
	})
}

// tieringStore sends the commands of a broker's tasks to the controller.
type tieringStore struct{ b *broker }

// CatchUp is called only by a node that starts, and not by the tasks that are simulated.
func (tieringStore) CatchUp(context.Context) error { return nil }

// taskCommand is command for a task. Some commands time out, and reach the controller much later.
func taskCommand[T any](ctx context.Context, b *broker, decide func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, T, error)) (T, error) {
	return callOutside(ctx, "command", func(_ *host, answer func(T, error)) {
		if !b.cluster.tiered.store.fails("is told late to the controller") {
			command(b, 2*time.Second, decide, answer)
			return
		}
		b.after(b.world.between(0, 10*time.Second), func() {
			command(b, 2*time.Second, decide, func(r T, _ error) { answer(r, protocol.ErrRequestTimedOut) })
		})
	})
}

func (s tieringStore) ChangeRemoteLogs(ctx context.Context, changes []metadata.RemoteLogChange) ([]error, error) {
	return taskCommand(ctx, s.b, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []error, error) {
		records, results := c.ChangeRemoteLogs(m, changes)
		return records, results, nil
	})
}

func (s tieringStore) ChangeBucketOwnership(ctx context.Context, next metadata.BucketOwnership) error {
	_, err := taskCommand(ctx, s.b, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, bool, error) {
		records, err := c.ChangeBucketOwnership(m, next)
		return records, false, err
	})
	return err
}

func (tieringStore) CreateObjectKey(context.Context, protocol.UUID) error { return metadata.ErrNoKey }

// deleteRemoteRecords is the first step of DeleteRecords. The next pass of the leader does the rest.
func (b *broker) deleteRemoteRecords(p *replication.Partition, offset int64) {
	change := metadata.RemoteLogChange{LeaderEpoch: p.Role().LeaderEpoch}
	change.TopicID, change.Partition, change.StartOffset = p.TopicID, p.Partition, offset
	b.startTask(b.cluster.tiered.ctx, func(ctx context.Context) error {
		_, err := tieringStore{b}.ChangeRemoteLogs(ctx, []metadata.RemoteLogChange{change})
		return err
	}, func(err error) { b.world.logf("broker %d deletes %+v: %v", b.id, change, err) })
}

// readForClient reads, and waits for the downloads.
func (c *Cluster) readForClient(l *log.Log, offset int64, upTo log.UpTo) (log.FetchData, error) {
	for {
		data, err := l.ReadForClient(offset, 4000, upTo, true, "")
		_, isPending := errors.AsType[*log.PendingError](err)
		if isPending || data.IsRemote {
			synctest.Wait()
		}
		if data.IsRemote {
			c.faults.made["read from the store"]++
		}
		if !isPending {
			return data, err
		}
	}
}

// copiesOf returns the keys of the copies that an image lists.
func copiesOf(image *metadata.Image) map[string]bool {
	keys := map[string]bool{}
	for l := range image.RemoteLogs() {
		for _, c := range l.Segments {
			keys[tiering.ObjectName(l.PartitionID, c)] = true
		}
	}
	return keys
}

func (t *tiered) noteDeletion(key string) {
	t.deleted[key] = true
	t.cluster.faults.made["deleted object"]++
	if copiesOf(t.cluster.quorum.newest())[key] {
		t.cluster.world.fail("the copy %s is deleted", key)
	}
	if t.inherited[key] {
		t.cluster.world.fail("the old cluster deletes %s, which the new one needs", key)
	}
}

// checkCopies checks the newest metadata: the copies have no gaps, and the store has those for which local files may go.
func (t *tiered) checkCopies(h *history) {
	k := t.cluster.checker
	l := t.cluster.quorum.newest().RemoteLog(metadata.PartitionID{TopicID: k.topic, Partition: h.partition})
	h.offloaded = max(h.offloaded, l.VerifiedOffset)
	if l.StartOffset > h.deletable || l.EndOffset() > int64(len(h.committed)) {
		k.fail("partition %d has copies from %d to %d, and records from %d to %d", h.partition, l.StartOffset, l.EndOffset(), h.deletable, len(h.committed))
	}
	for i, c := range l.Segments {
		key := tiering.ObjectName(l.PartitionID, c)
		switch {
		case i > 0 && c.BaseOffset != l.Segments[i-1].EndOffset:
			k.fail("the copies of partition %d have a gap before offset %d", h.partition, c.BaseOffset)
		case t.deleted[key]:
			k.fail("the deleted object %s has become a copy", key)
		case c.EndOffset <= l.VerifiedOffset && int64(len(t.store.objects[key].body)) != c.ObjectSize:
			k.fail("the copy %s counts as verified, and the store lacks it", key)
		}
	}
}

// finish checks that all records have a copy, and that all objects are copies.
func (t *tiered) finish() {
	k, image := t.cluster.checker, t.cluster.quorum.newest()
	if t.inherited != nil {
		return
	}
	for _, h := range k.histories {
		if l := image.RemoteLog(metadata.PartitionID{TopicID: k.topic, Partition: h.partition}); l.VerifiedOffset != int64(len(h.committed)) {
			k.fail("partition %d has verified copies up to offset %d of %d", h.partition, l.VerifiedOffset, len(h.committed))
		}
	}
	copies := copiesOf(image)
	for _, key := range slices.Sorted(maps.Keys(t.store.objects)) {
		if strings.HasPrefix(key, "v1/data/") && !copies[key] {
			k.fail("the object %s is left behind", key)
		}
	}
}
