package tiering

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// The old cluster may have gone on after its last snapshot, and clients remember its leader epochs and producer
	// ids. The restored cluster begins so far above both.
	epochMargin      = 10_000
	producerIDMargin = 1 << 32

	// maxSnapshotsTried bounds the search for a complete snapshot. Each try lists all objects.
	maxSnapshotsTried = 10
)

// Restorer brings the metadata of a cluster back from its object store. The first three fields are required, except
// that OperatorKeys is nil on a node without a key.
type Restorer struct {
	ObjectStore  objectstore.Store
	OperatorKeys *keys.Source
	Rand         func() uint64

	Threads int // the setting for downloads; several times as many partitions are compared with the store at a time
	// Before chooses among the snapshots up to that time. Zero is no limit.
	Before time.Time
	// AcceptMissing takes the newest snapshot even if an older one is complete.
	AcceptMissing bool
	// OnlyBroker, if not nil, is the id of the one broker of a drill. It gets all partitions.
	OnlyBroker *int32
}

// Contents is what an object store has of a cluster.
type Contents struct {
	Image *metadata.Image // of the chosen snapshot, without the objects in Missing
	Time  time.Time       // when that was the cluster's metadata
	// Missing has the key of the first object of each range that the store lacks, by the names of their topics.
	Missing map[string][]string
	// Lost has the offsets that the image gives up for that reason, by topic and partition.
	Lost []ops.Dropped
	// Purged has the topics that were deleted later, and whose objects are gone. They are in Lost, and not in Missing.
	Purged map[string]bool

	// Incomplete is the key of an object that a newer snapshot needs and the store lacks, or "".
	Incomplete     string
	IncompleteTime time.Time // of the newest such snapshot
	// The times of the oldest and the newest snapshot that a restore can choose, of any owner.
	Oldest, Newest time.Time
	// IsDisputed says that two clusters from the same disks have written those snapshots.
	IsDisputed bool
	// IsUnstarted says that the store's last owner is a restored cluster that has never written a snapshot.
	IsUnstarted bool

	// missingSinceMs is the earliest time at which one of the missing objects was written.
	missingSinceMs int64
}

// Inspect returns what a restore would bring back: the newest snapshot whose objects are all in the store, or else the
// newest. It changes nothing. It fails if the metadata cannot be restored.
func (r Restorer) Inspect(ctx context.Context) (*Contents, error) {
	view, err := readStoreView(ctx, r.ObjectStore, allSnapshots)
	if err != nil {
		return nil, err
	}
	if len(view.snapshots) == 0 {
		return nil, errors.New("the object store has no checkpoint of a cluster: check barnabas.remote.storage.url")
	}
	contents, err := r.choose(ctx, view)
	if err != nil {
		return nil, err
	}
	// The comparison can take minutes, and the caller judges by the newest snapshot whether its cluster still runs.
	later, err := readStoreView(ctx, r.ObjectStore, allSnapshots)
	if err != nil {
		return nil, err
	}
	if len(later.snapshots) > 0 && later.snapshots[0].Key <= view.snapshots[0].Key {
		view = later
	}
	last, candidates := view.snapshots[0], view.restorable()
	contents.Oldest = time.UnixMilli(candidates[len(candidates)-1].timeMs)
	contents.Newest = time.UnixMilli(candidates[0].timeMs)
	contents.IsDisputed = view.isDisputed(last.owner)
	contents.IsUnstarted = last.revision == firstRevision
	return contents, nil
}

// isDisputed reports whether two clusters from the same disks have had a claim.
func (v storeView) isDisputed(o owner) bool {
	return slices.ContainsFunc(v.claims, func(c claim) bool { return c.isDispute && c.owner == o })
}

// restorable returns the snapshots among which a restore chooses, the newest first. A restore writes what it has taken
// as the newest snapshot, and a second one must be able to choose anew. So those count only if there is no other.
func (v storeView) restorable() []snapshotName {
	isOfRestore := func(n snapshotName) bool { return n.revision == firstRevision }
	if others := slices.DeleteFunc(slices.Clone(v.snapshots), isOfRestore); len(others) > 0 {
		return others
	}
	return v.snapshots
}

// firstRevision is that of a restored cluster. One that has claimed a store or written a snapshot has a higher one.
const firstRevision = 1

// choose returns the newest of the restorable snapshots whose records are all in the store. If it finds
// none, it returns the newest that can be read, with its Missing. The caller decides whether that is good enough.
func (r Restorer) choose(ctx context.Context, view storeView) (*Contents, error) {
	snapshots := view.restorable()
	// Of the incomplete snapshots, newest is the first that was tried, and last the latest try.
	var newest, last *Contents
	tried := 0
	for _, n := range snapshots {
		isTooNew := !r.Before.IsZero() && n.timeMs > r.Before.UnixMilli()
		// A snapshot from after the upload of a missing object needs that object too.
		needsMissing := last != nil && n.timeMs >= last.missingSinceMs
		if isTooNew || needsMissing {
			continue
		}
		contents, err := r.inspectSnapshot(ctx, view, n)
		// A key that is lacking for the newest snapshot is an error, so that it does not silently give an old state.
		isUnusableFallback := newest != nil && isUnusable(err)
		if isLoss(err) || isUnusableFallback {
			continue
		}
		if err != nil {
			return nil, err
		}
		if len(contents.Missing) == 0 || r.AcceptMissing {
			if newest != nil {
				contents.Incomplete, contents.IncompleteTime = newest.firstMissing(), newest.Time
			}
			return contents, nil
		}
		if newest == nil {
			newest = contents
		}
		last = contents
		tried++
		if tried == maxSnapshotsTried {
			break
		}
	}
	if newest == nil && !r.Before.IsZero() {
		oldest := time.UnixMilli(snapshots[len(snapshots)-1].timeMs).UTC().Format(time.RFC3339)
		return nil, fmt.Errorf("the object store has no checkpoint from before that time: the oldest is from %s",
			oldest)
	}
	if newest == nil {
		return nil, errors.New("all checkpoints in the object store are damaged")
	}
	return newest, nil
}

// firstMissing returns the lowest key in Missing, or "".
func (c *Contents) firstMissing() (first string) {
	for _, keys := range c.Missing {
		if first == "" || keys[0] < first {
			first = keys[0]
		}
	}
	return first
}

// inspectSnapshot compares one snapshot with the store, partition by partition.
// It compares names and sizes, and reads the manifests. It does not find wrong bytes inside a remote segment.
func (r Restorer) inspectSnapshot(ctx context.Context, view storeView, n snapshotName) (*Contents, error) {
	if n.Size > maxRestoreSize {
		return nil, fmt.Errorf("%s: %w", n.Key, errTooLarge)
	}
	s, err := readSnapshot(ctx, r.ObjectStore, r.OperatorKeys, n.ref(), r.OperatorKeys != nil)
	if errors.Is(err, errInClear) {
		err = fmt.Errorf("%w. If the cluster had a key, remove that object. "+
			"Only if it had none, restore it without one", err)
	}
	if err != nil {
		return nil, err
	}
	contents := &Contents{Image: s.image, Time: s.time, Missing: map[string][]string{}, Purged: map[string]bool{}, missingSinceMs: n.timeMs}
	earlier := r.historyOf(view, n, s.image)
	var mu sync.Mutex
	shortened := map[metadata.PartitionID]*metadata.RemoteLog{}
	err = inParallel(sortedRemoteLogs(s.image), forSmallRequests(r.Threads), func(remote *metadata.RemoteLog) error {
		losses, err := r.findNewLosses(ctx, s.image, remote)
		if err != nil || len(losses) == 0 {
			return err
		}
		isPurged, err := r.isPurged(ctx, earlier, view.restorable()[0], remote.PartitionID)
		if err != nil {
			return err
		}
		if remote.Backup == nil && !isPurged {
			if remote, losses, err = r.fillLosses(ctx, earlier, s.image, *remote, losses); err != nil {
				return err
			}
		}
		mu.Lock()
		defer mu.Unlock()
		shortened[remote.PartitionID] = withoutLosses(*remote, losses)
		topic := s.image.TopicByID(remote.TopicID).Name
		contents.Lost = append(contents.Lost, givenUp(topic, remote, losses)...)
		if isPurged {
			contents.Purged[topic] = true
			return nil
		}
		for _, l := range losses {
			contents.Missing[topic] = append(contents.Missing[topic], ObjectKey(remote.PartitionID, l.object))
			contents.missingSinceMs = min(contents.missingSinceMs, l.object.TimeMs)
		}
		return nil
	})
	if err != nil || len(shortened) == 0 {
		return contents, err
	}
	for _, keys := range contents.Missing {
		slices.Sort(keys)
	}
	slices.SortStableFunc(contents.Lost, func(a, b ops.Dropped) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
	// The image is built again with the shortened remote logs, because no change of the controller makes them.
	draft := metadata.NewDraft(metadata.EmptyImageWith(r.OperatorKeys))
	for record := range s.image.Records() {
		if l, isRemoteLog := record.(*metadata.RemoteLogRecord); isRemoteLog && shortened[l.PartitionID] != nil {
			record = shortened[l.PartitionID].Record()
		}
		if err := draft.Apply(record); err != nil {
			return nil, err
		}
	}
	contents.Image, _ = draft.Finish(0)
	return contents, nil
}

// isPurged reports whether the newest snapshot explains why a partition lacks objects: its topic is being purged, or is forgotten
// and has none left. An earlier snapshot would then bring back no more of it, and less of all other topics.
func (r Restorer) isPurged(ctx context.Context, h *history, newest snapshotName, id metadata.PartitionID) (bool, error) {
	if newest.Size > maxRestoreSize || newest.Key == h.witness {
		return false, nil
	}
	image, err := h.image(ctx, newest)
	switch topic := id.TopicID; {
	case image == nil:
		return false, err
	case slices.Contains(image.PurgedTopics(), topic):
		return true, nil
	case image.TopicByID(topic) != nil, image.DeletedTopic(topic) != nil, image.ExpiredTopic(topic) != nil:
		return false, nil
	}
	hasObjects, err := hasObjectsUnder(ctx, r.ObjectStore, partitionPrefix(id))
	return !hasObjects, err
}

// sortedRemoteLogs returns the remote logs that have objects, in the order of their topics.
func sortedRemoteLogs(image *metadata.Image) (all []*metadata.RemoteLog) {
	for t := range image.Topics() {
		for n := range t.Partitions {
			if l := image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: int32(n)}); len(l.Objects) > 0 {
				all = append(all, &l)
			}
		}
	}
	return all
}

// findNewLosses returns the missing objects of which the old cluster has not known. The others stay an incident.
// A gap between objects is not returned either, because no object is missing there. The first check of the new leader
// finds it.
func (r Restorer) findNewLosses(ctx context.Context, image *metadata.Image, remote *metadata.RemoteLog) (
	[]loss, error) {
	s, err := newPartitionStore(r.ObjectStore, image, remote.PartitionID)
	if err != nil {
		return nil, err
	}
	listed, err := s.list(ctx)
	if err != nil {
		return nil, err
	}
	losses, err := s.findLosses(ctx, remote, listed)
	return slices.DeleteFunc(losses, func(l loss) bool { return l.object == nil || l.isKnownTo(remote) }), err
}

// fillLosses returns a remote log that has other objects of the store in the place of its losses, and the losses that are left.
func (r Restorer) fillLosses(ctx context.Context, earlier *history, image *metadata.Image, remote metadata.RemoteLog,
	losses []loss) (*metadata.RemoteLog, []loss, error) {
	s, err := newPartitionStore(r.ObjectStore, image, remote.PartitionID)
	if err != nil {
		return nil, nil, err
	}
	patches, _, err := earlier.findPatches(ctx, s, &remote, losses, math.MaxInt)
	if err != nil || len(patches) == 0 {
		return &remote, losses, err
	}
	for _, entries := range patches {
		remote.Objects = replaceRange(remote.Objects, entries)
	}
	losses, err = r.findNewLosses(ctx, image, &remote)
	return &remote, losses, err
}

// givenUp returns the records that withoutLosses gives up.
func givenUp(topic string, remote *metadata.RemoteLog, losses []loss) (dropped []ops.Dropped) {
	if remote.Backup != nil {
		rest := metadata.OffsetRange{From: losses[0].From, To: remote.EndOffset()}
		return []ops.Dropped{describeRemote(topic, remote.Partition, rest, remote.Objects)}
	}
	for _, l := range losses {
		dropped = append(dropped, describeRemote(topic, remote.Partition, l.OffsetRange, l.missing))
	}
	return dropped
}

// withoutLosses returns a remote log that needs no missing object. A tiered partition gives up the lost ranges, and no
// new record gets their offsets. A backup ends before the first one, because its later records could bring back deleted
// keys.
func withoutLosses(remote metadata.RemoteLog, losses []loss) *metadata.RemoteLog {
	if remote.Backup != nil {
		end := losses[0].From
		remote.Objects, remote.CompleteMs = sliceObjects(remote.Objects, 0, end), 0
		remote.Epochs = slices.DeleteFunc(slices.Clone(remote.Epochs), func(e metadata.EpochStart) bool {
			return e.StartOffset >= end
		})
		return &remote
	}
	for _, l := range losses {
		if l.To == remote.EndOffset() {
			remote.CompleteMs = 0
		}
		remote.Accepted = append(slices.Clip(remote.Accepted), l.OffsetRange)
	}
	return &remote
}

// TakeOver claims the store for a new cluster, and returns the metadata with which that begins. The old cluster uploads
// and deletes nothing once it has seen the claim, so the caller runs Inspect first. After an error TakeOver can be
// called again.
//
// It writes its claim before it chooses the snapshot; see sweep.go.
func (r Restorer) TakeOver(ctx context.Context) (*Contents, error) {
	b, err := r.newGeneration(ctx, metadata.BucketClaimed)
	if err != nil {
		return nil, err
	}
	// The first claim only stops the old cluster. What is inherited is not known before the snapshot is chosen.
	if err := writeClaim(ctx, r.ObjectStore, b, metadata.EmptyImage(), r.random()); err != nil {
		return nil, err
	}
	contents, err := r.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	b.Ancestors = contents.Image.BucketOwnership().Lineage()
	image, err := r.restoredImage(contents.Image, b)
	if err != nil {
		return nil, err
	}
	// The second claim has the inherited offsets. A crash before or after it leaves a generation without a cluster,
	// which has deleted nothing. The next try claims the generation after it.
	if err := writeClaim(ctx, r.ObjectStore, b, image, r.random()); err != nil {
		return nil, err
	}
	// This snapshot keeps the ends of the remote logs for Refill, which may run after the leaders have uploaded more.
	b.Restored, err = snapshot{image, contents.Time}.write(ctx, r.ObjectStore, r.OperatorKeys, r.random())
	if err != nil {
		return nil, err
	}
	draft := metadata.NewDraft(image)
	err = draft.Apply(&metadata.BucketOwnershipRecord{BucketOwnership: b})
	contents.Image, _ = draft.Finish(0)
	return contents, err
}

// ForDrill turns the result of Inspect into the metadata of a new cluster that never writes to the store.
// It writes no claim, so the real cluster does not know of the drill, and goes on deleting objects that it no longer
// needs. A drill that runs for longer than DeleteDelay may find some missing.
func (r Restorer) ForDrill(ctx context.Context, inspected *Contents) (*Contents, error) {
	b, err := r.newGeneration(ctx, metadata.BucketReadOnly)
	if err != nil {
		return nil, err
	}
	contents := *inspected
	contents.Image, err = r.restoredImage(inspected.Image, b)
	return &contents, err
}

func (r Restorer) random() int64 { return int64(r.Rand() >> 1) }

// newGeneration returns the ownership with which a restored cluster begins. Its revision is firstRevision.
func (r Restorer) newGeneration(ctx context.Context, state metadata.BucketState) (metadata.BucketOwnership, error) {
	view, err := readStoreView(ctx, r.ObjectStore, newestSnapshots)
	if err == nil {
		err = view.checkGenerations()
	}
	// A late list may lack the first claim.
	b := metadata.BucketOwnership{State: state, Generation: view.nextGeneration(1), Claim: r.random()}
	return b.Next(r.random()), err
}

// restoredImage returns the metadata of a new cluster without brokers. It has another id, so the old nodes cannot join
// it.
// The remote logs stay as they are, and no object is copied: the new cluster reads those of the old one.
func (r Restorer) restoredImage(old *metadata.Image, b metadata.BucketOwnership) (*metadata.Image, error) {
	var records []metadata.Record
	for record := range old.Records() {
		if metadata.IsMirrorRecord(record) {
			continue // the copied records were not in the store
		}
		switch record := record.(type) {
		case *metadata.ClusterIDRecord, *metadata.ControllerRecord, *metadata.RecoveryRecord, *metadata.BrokerRecord:
			continue
		case *metadata.PartitionsRecord:
			record.Partitions = slices.Clone(record.Partitions)
			for i, p := range record.Partitions {
				if b.State == metadata.BucketReadOnly && r.OnlyBroker != nil {
					p = &metadata.Partition{Replicas: []int32{*r.OnlyBroker}, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch}
				}
				record.Partitions[i] = restoredPartition(p)
			}
		}
		records = append(records, record)
	}
	nextProducerID := old.NextProducerID() + producerIDMargin
	records = append(records,
		&metadata.ClusterIDRecord{ClusterID: protocol.NewUUID().String()},
		&metadata.ProducerIDsRecord{Broker: metadata.NoLeader, Epoch: -1, Next: nextProducerID},
		&metadata.BucketOwnershipRecord{BucketOwnership: b})
	draft := metadata.NewDraft(metadata.EmptyImageWith(r.OperatorKeys))
	for _, record := range records {
		if err := draft.Apply(record); err != nil {
			return nil, err
		}
	}
	image, _ := draft.Finish(0)
	return image, nil
}

// restoredPartition returns a partition that waits for its first replica.
// Only that one is in the ISR. If there is a backup, it refills its log before it registers, and the others then
// replicate from it.
func restoredPartition(p *metadata.Partition) *metadata.Partition {
	isRemoving := func(id int32) bool { return slices.Contains(p.Removing, id) }
	replicas := slices.DeleteFunc(slices.Clone(p.Replicas), isRemoving)
	return &metadata.Partition{Replicas: replicas, ISR: replicas[:min(1, len(replicas))], Leader: metadata.NoLeader,
		LeaderEpoch: p.LeaderEpoch + epochMargin, PartitionEpoch: p.PartitionEpoch + epochMargin}
}
