package tiering

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// The old cluster may have gone on after its last checkpoint, and clients remember its leader epochs and producer ids.
const (
	epochMargin      = 10_000
	producerIDMargin = 1 << 32
)

// Restorer brings the metadata of a cluster back from its object store. All fields but OperatorKeys are required.
type Restorer struct {
	ObjectStore  objectstore.Store
	OperatorKeys *keys.Source
	Rand         func() uint64
}

// Contents is what an object store has of a cluster.
type Contents struct {
	Image *metadata.Image // of the newest checkpoint that can be read, without the copies in Missing
	Time  time.Time       // when that was the cluster's metadata
	// Missing has the keys of the copies that the store lacks, by the names of their topics.
	Missing map[string][]string
}

// Inspect returns what a restore would bring back. It changes nothing.
func (r Restorer) Inspect(ctx context.Context) (*Contents, error) {
	names, err := listCheckpoints(ctx, r.ObjectStore)
	if err != nil {
		return nil, err
	}
	for _, n := range slices.Backward(names) {
		switch c, err := readCheckpoint(ctx, r.ObjectStore, r.OperatorKeys, n, r.OperatorKeys != nil); {
		case isLoss(err):
		case errors.Is(err, errInClear):
			return nil, fmt.Errorf("%w. If the cluster had a key, remove that object. Only if it had none, restore it without one", err)
		case err != nil:
			return nil, err
		default:
			return r.withoutMissing(ctx, c)
		}
	}
	return nil, errors.New("the object store has no checkpoint of a cluster: check barnabas.remote.storage.url")
}

// withoutMissing drops the copies that the store lacks. A partition ends before the first one that was not yet verified.
func (r Restorer) withoutMissing(ctx context.Context, c checkpoint) (*Contents, error) {
	listed, err := r.ObjectStore.List(ctx, dataPrefix)
	if err != nil {
		return nil, err
	}
	sizes := make(map[string]int64, len(listed))
	for _, o := range listed {
		sizes[o.Key] = o.Size
	}
	contents, draft := &Contents{Time: c.time, Missing: map[string][]string{}}, metadata.NewDraft(c.image)
	for t := range c.image.Topics() {
		for n := range t.Partitions {
			l := c.image.RemoteLog(metadata.PartitionID{TopicID: t.ID, Partition: int32(n)})
			kept, missing, err := r.findCopies(ctx, &l, sizes)
			if err == nil && len(missing) > 0 {
				contents.Missing[t.Name] = append(contents.Missing[t.Name], missing...)
				err = draft.Apply(keepOnly(&l, kept))
			}
			if err != nil {
				return nil, err
			}
		}
	}
	contents.Image, _ = draft.Finish(c.image.Version())
	return contents, nil
}

func (r Restorer) findCopies(ctx context.Context, l *metadata.RemoteLog, sizes map[string]int64) (kept []*metadata.RemoteSegment, missing []string, err error) {
	for _, c := range l.Segments {
		key := ObjectName(l.PartitionID, c)
		size, isListed := sizes[key]
		if !isListed { // the list may be late
			if err := r.ObjectStore.Read(ctx, key, c.ObjectSize-1, make([]byte, 1)); err == nil {
				size = c.ObjectSize
			} else if !isLoss(err) {
				return nil, nil, err
			}
		}
		if size == c.ObjectSize {
			kept = append(kept, c)
		} else if missing = append(missing, key); l.IsWhole || c.EndOffset > l.VerifiedOffset {
			break
		}
	}
	return kept, missing, nil
}

func keepOnly(l *metadata.RemoteLog, kept []*metadata.RemoteSegment) *metadata.RemoteLogRecord {
	epochs := slices.DeleteFunc(slices.Clone(l.Epochs), func(e metadata.EpochStart) bool {
		return len(kept) == 0 || e.StartOffset >= kept[len(kept)-1].EndOffset
	})
	return &metadata.RemoteLogRecord{PartitionID: l.PartitionID, Replaces: int32(len(l.Segments)), Segments: kept, Epochs: epochs, VerifiedOffset: l.VerifiedOffset}
}

// TakeOver claims the store for a new cluster, and returns the metadata with which that begins. The old cluster copies and deletes
// nothing once it has seen the claim. After an error TakeOver can be called again.
//
// It writes its claim before it looks for the checkpoint; see [Manager.CollectGarbage].
func (r Restorer) TakeOver(ctx context.Context) (*Contents, error) {
	b, err := r.nextGeneration(ctx)
	if err == nil {
		err = writeClaim(ctx, r.ObjectStore, b, metadata.EmptyImage(), r.Rand())
	}
	if err != nil {
		return nil, err
	}
	contents, err := r.Inspect(ctx)
	if err != nil {
		return nil, err
	}
	b.MetadataSnapshotMs = contents.Time.UnixMilli()
	image, err := r.restoredImage(contents.Image, b)
	if err == nil {
		err = writeClaim(ctx, r.ObjectStore, b, image, r.Rand())
	}
	if err == nil {
		b.Restored, err = checkpoint{image, contents.Time}.write(ctx, r.ObjectStore, r.OperatorKeys, r.Rand())
	}
	if err != nil {
		return nil, err
	}
	draft := metadata.NewDraft(image)
	err = draft.Apply(&metadata.BucketOwnershipRecord{BucketOwnership: b})
	contents.Image, _ = draft.Finish(0)
	return contents, err
}

func (r Restorer) nextGeneration(ctx context.Context) (metadata.BucketOwnership, error) {
	claims, err := listClaims(ctx, r.ObjectStore)
	checkpoints, listErr := listCheckpoints(ctx, r.ObjectStore)
	for _, n := range checkpoints {
		claims = append(claims, n.claim)
	}
	b := metadata.BucketOwnership{Generation: 2, Claim: int64(r.Rand() >> 1), IsClaimed: true}
	for _, c := range claims {
		b.Generation = max(b.Generation, c.generation+1)
	}
	return b, errors.Join(err, listErr)
}

// restoredImage returns the metadata of a new cluster without brokers. It has another id, so the old nodes cannot join it. Each
// partition waits for its first replica.
func (r Restorer) restoredImage(old *metadata.Image, b metadata.BucketOwnership) (*metadata.Image, error) {
	draft := metadata.NewDraft(metadata.EmptyImageWith(r.OperatorKeys))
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
				replicas := slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.Removing, id) })
				record.Partitions[i] = &metadata.Partition{Replicas: replicas, ISR: replicas[:min(1, len(replicas))], Leader: metadata.NoLeader,
					LeaderEpoch: p.LeaderEpoch + epochMargin, PartitionEpoch: p.PartitionEpoch + epochMargin}
			}
		}
		if err := draft.Apply(record); err != nil {
			return nil, err
		}
	}
	err := errors.Join(
		draft.Apply(&metadata.ClusterIDRecord{ClusterID: protocol.NewUUID().String()}),
		draft.Apply(&metadata.ProducerIDsRecord{Broker: metadata.NoLeader, Epoch: -1, Next: old.NextProducerID() + producerIDMargin}),
		draft.Apply(&metadata.BucketOwnershipRecord{BucketOwnership: b}))
	image, _ := draft.Finish(0)
	return image, err
}
