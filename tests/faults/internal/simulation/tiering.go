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
	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// tiered is the tiered storage of a history, and what is checked about it.
type tiered struct {
	cluster  *Cluster
	store    *objectStore
	ctx      context.Context // ends with the history
	cancel   context.CancelFunc
	written  *memorystore.Store // all that was ever put
	deleted  map[string]bool
	needed   map[string]bool // the keys of the objects in neededIn
	neededIn *metadata.Image
	// inherited has the objects of a cluster that has taken the store over. It is nil before.
	inherited map[string]bool
}

var tieringSettings = tiering.Settings{
	TaskInterval: 300 * time.Millisecond, CopyInterval: 200 * time.Millisecond, VerifyDelay: time.Second,
	CheckInterval: 3 * time.Second, CheckpointInterval: time.Second, DeleteDelay: 2 * time.Second, CopyThreads: 1, ReaderThreads: 1, CacheBytes: 1 << 30,
}

func newTiered(c *Cluster) *tiered {
	c.logConfig.RemoteStorage = true
	c.logConfig.LocalRetentionAge, c.logConfig.LocalRetentionSize = -1, c.world.rand.Int64N(3)*1000
	if c.world.chance(2) { // it deletes nothing here, but keeps merged segments small, so that manifests are written
		c.logConfig.RetentionAge = 0
		c.logConfig.Delete = false
	}
	t := &tiered{cluster: c, store: &objectStore{cluster: c, objects: map[string]storedObject{}, isFaulty: true}, deleted: map[string]bool{}}
	t.written = memorystore.New()
	t.ctx, t.cancel = context.WithCancel(context.Background())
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
		t.inherited = t.objectsOf(contents.Image)
		t.cluster.faults.made["takeover"]++
		for _, key := range append(slices.Sorted(maps.Keys(t.inherited)), contents.Missing[topicName]...) {
			if t.deleted[key] {
				w.fail("the old cluster has deleted %s, which the new one needs", key)
			}
		}
	})
}

// newTieringManager is Node.openTiering. The logs read through the new manager from now on.
func (b *broker) newTieringManager() *tiering.Manager {
	t := b.cluster.tiered
	return tiering.New(tiering.Options{NodeID: b.id, Store: t.store, Metadata: tieringStore{b}, Logs: b.logs, Logger: b.cluster.logger(b.id), Now: b.clock,
		Compresses: compression{b.world}.ofSegments,
		Settings:   func() tiering.Settings { return tieringSettings }, Rand: rand.NewPCG(b.world.rand.Uint64(), 0).Uint64, OperatorKeys: b.cluster.operatorKeys})
}

// startTiering is Manager.Run.
func (b *broker) startTiering() {
	m := b.newTieringManager()
	b.tiering = m
	b.every(time.Second, b.logs.RunRetention)
	b.repeat(tieringSettings.TaskInterval, m.UploadOnce)
	b.repeat(tieringSettings.TaskInterval, m.TrimLeadersOnce)
	b.repeat(tieringSettings.TaskInterval, m.FreeDiskOnce)
	b.repeat(tieringSettings.TaskInterval, m.MaintainOnce)
	b.repeat(tieringSettings.CheckpointInterval, m.WriteMetadataSnapshot)
	b.repeat(tieringSettings.TaskInterval, m.CollectGarbage)
	if b.cluster.losses != nil {
		b.repeat(time.Second, b.deletePurgedObjects)
	}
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

func (s tieringStore) CatchUp(ctx context.Context) error {
	_, err := callOutside(ctx, "catch up", func(_ *host, reply func(bool, error)) {
		command(s.b, 2*time.Second, func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, bool, error) {
			return nil, false, nil
		}, reply)
	})
	return err
}

// taskCommand is command for a task. Some commands time out, and reach the controller much later.
func taskCommand[T any](ctx context.Context, b *broker, decide func(*controller.Controller, *metadata.Image, int64) ([]metadata.Record, T, error)) (T, error) {
	return callOutside(ctx, "command", func(_ *host, reply func(T, error)) {
		if !b.cluster.tiered.store.fails("is reported late to the controller") {
			command(b, 2*time.Second, decide, reply)
			return
		}
		b.after(b.world.between(0, 10*time.Second), func() {
			command(b, 2*time.Second, decide, func(r T, _ error) { reply(r, protocol.ErrRequestTimedOut) })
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

func (s tieringStore) CreateObjectKey(ctx context.Context, topic protocol.UUID) error {
	_, err := taskCommand(ctx, s.b, func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, bool, error) {
		records, err := c.CreateObjectKey(m, topic)
		return records, false, err
	})
	return err
}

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
func (c *Cluster) readForClient(l *log.Log, offset int64) (log.FetchData, error) {
	for {
		data, err := l.ReadForClient(offset, 4000, log.UpToHighWatermark, true, "")
		if c.tiered != nil { // a read can begin downloads although it fails, or returns no record
			synctest.Wait()
		}
		if data.IsRemote {
			c.faults.made["read from the store"]++
		}
		if _, isPending := errors.AsType[*log.PendingError](err); !isPending {
			return data, err
		}
	}
}

// walk calls visit for each object that a remote log needs. It reads the manifests as they were written, even if the store has lost
// them since.
func (t *tiered) walk(image *metadata.Image, l *metadata.RemoteLog, visit func(key string, o *metadata.RemoteObject)) {
	err := tiering.Walk(context.Background(), t.written, image, l, func(o *metadata.RemoteObject) error {
		visit(tiering.ObjectKey(l.PartitionID, o), o)
		return nil
	})
	if err != nil {
		t.cluster.world.fail("a manifest of partition %d cannot be read: %v", l.Partition, err)
	}
}

// objectsOf returns the keys of the objects that an image needs.
func (t *tiered) objectsOf(image *metadata.Image) map[string]bool {
	keys := map[string]bool{}
	for l := range image.RemoteLogs() {
		t.walk(image, l, func(key string, _ *metadata.RemoteObject) { keys[key] = true })
	}
	return keys
}

func (t *tiered) noteDeletion(key string) {
	t.deleted[key] = true
	t.cluster.faults.made["deleted object"]++
	if image := t.cluster.quorum.newest(); image != t.neededIn {
		t.needed, t.neededIn = t.objectsOf(image), image
	}
	if t.needed[key] {
		t.cluster.world.fail("the needed object %s is deleted", key)
	}
	if t.inherited[key] {
		t.cluster.world.fail("the old cluster deletes %s, which the new one needs", key)
	}
}

// checkRemoteLog checks the newest metadata: the remote segments have no gaps, and none has been deleted.
func (t *tiered) checkRemoteLog(h *history) {
	k, image := t.cluster.checker, t.cluster.quorum.newest()
	l := image.RemoteLog(metadata.PartitionID{TopicID: k.topic, Partition: h.partition})
	if l.StartOffset > h.deletable || l.EndOffset() > int64(len(h.committed)) || len(l.Lost) > 0 {
		k.fail("partition %d has remote segments from %d to %d, of which %v are lost, and records from %d to %d", h.partition,
			l.StartOffset, l.EndOffset(), l.Lost, h.deletable, len(h.committed))
	}
	if slices.Equal(l.Objects, h.checkedObjects) {
		return
	}
	h.checkedObjects = l.Objects
	end := l.StartOffset
	t.walk(image, &l, func(key string, o *metadata.RemoteObject) {
		if o.BaseOffset > end {
			k.fail("the remote segments of partition %d have a gap before offset %d", h.partition, o.BaseOffset)
		}
		if t.deleted[key] {
			k.fail("the deleted object %s is needed again", key)
		}
		if o.IsManifest() {
			t.cluster.faults.made["manifest"]++
		} else {
			end = o.EndOffset
		}
	})
}

// noteOffloaded raises h.offloaded to the end of the records that the store has now. It is called when a log begins above it.
func (t *tiered) noteOffloaded(h *history, localStart int64) {
	l := t.remoteLogOf(h)
	end := l.NextOffset() // an accident can come between a broker's look at the store and its deletion
	if t.cluster.losses == nil {
		end = t.storedEnd(t.cluster.quorum.newest(), l)
	}
	h.offloaded = max(h.offloaded, min(end, localStart))
}

// remoteLogOf returns the remote log of a partition in the newest metadata.
func (t *tiered) remoteLogOf(h *history) *metadata.RemoteLog {
	return new(t.cluster.quorum.newest().RemoteLog(metadata.PartitionID{TopicID: t.cluster.checker.topic, Partition: h.partition}))
}

// storedEnd returns the offset up to which the store has all objects of a remote log.
func (t *tiered) storedEnd(image *metadata.Image, l *metadata.RemoteLog) int64 {
	end := l.EndOffset()
	t.walk(image, l, func(key string, o *metadata.RemoteObject) {
		if int64(len(t.store.objects[key].body)) != o.ObjectSize {
			end = min(end, o.BaseOffset)
		}
	})
	return end
}

// finish checks that the store has all records, and no other objects.
func (t *tiered) finish() {
	k, image := t.cluster.checker, t.cluster.quorum.newest()
	if t.inherited != nil {
		return
	}
	for _, h := range k.histories {
		l := image.RemoteLog(metadata.PartitionID{TopicID: k.topic, Partition: h.partition})
		if end := t.storedEnd(image, &l); end != int64(len(h.committed)) {
			k.fail("the store has partition %d up to offset %d of %d", h.partition, end, len(h.committed))
		}
	}
	needed := t.objectsOf(image)
	for _, key := range slices.Sorted(maps.Keys(t.store.objects)) {
		if strings.HasPrefix(key, "v1/data/") && !needed[key] {
			k.fail("the object %s is left behind", key)
		}
	}
}
