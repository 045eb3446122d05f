package tiering

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Move counts the objects that [CopyStore] has to copy, or has copied.
type Move struct{ Objects, Bytes atomic.Int64 }

// CopyStore copies the objects that one store has and another lacks. It deletes nothing in the source, and its cluster
// may run. The target then has a complete metadata snapshot from before the call, and the same owner. Without execute
// it only counts.
func CopyStore(ctx context.Context, source, target objectstore.Store, threads int, execute bool) (*Move, error) {
	// The snapshots are listed first and copied last, so each one in the target has its objects.
	from, err := readStoreView(ctx, source, allSnapshots)
	if err != nil {
		return nil, err
	}
	to, err := readStoreView(ctx, target, allSnapshots)
	if err != nil {
		return nil, err
	}
	owners := from.owners()
	if len(owners) == 0 {
		return nil, errors.New("no cluster has used the old store")
	}
	if slices.ContainsFunc(to.owners(), func(o owner) bool { return !slices.Contains(owners, o) }) {
		return nil, errors.New("another cluster has used the new store")
	}
	c := &storeCopier{source: source, target: target, threads: threads, execute: execute}
	err = scanPartitions(ctx, source, dataPrefix, func(id metadata.PartitionID, listed listing) error {
		objects := make([]objectstore.Object, len(listed))
		for i, o := range listed {
			objects[i] = objectstore.Object{Key: o.key(id), Size: o.size}
		}
		return c.copyFolder(ctx, partitionPrefix(id), objects)
	})
	if err != nil {
		return &c.done, err
	}
	var claims, snapshots []objectstore.Object
	for _, claim := range from.claims {
		claims = append(claims, claim.Object)
	}
	for _, n := range from.snapshots {
		snapshots = append(snapshots, n.Object)
	}
	if err := c.copyFolder(ctx, ownerPrefix, claims); err != nil {
		return &c.done, err
	}
	return &c.done, c.copyFolder(ctx, statePrefix, snapshots)
}

type storeCopier struct {
	source, target objectstore.Store
	threads        int
	execute        bool
	done           Move
}

// copyFolder copies those of the objects under prefix that the target lacks, or has only in part.
func (c *storeCopier) copyFolder(ctx context.Context, prefix string, objects []objectstore.Object) error {
	sizes := map[string]int64{}
	err := c.target.Scan(ctx, prefix, func(o objectstore.Object) error {
		sizes[o.Key] = o.Size
		return nil
	})
	if err != nil {
		return err
	}
	objects = slices.DeleteFunc(objects, func(o objectstore.Object) bool { return sizes[o.Key] == o.Size })
	return inParallel(objects, c.threads, func(o objectstore.Object) error {
		if c.execute {
			body, err := readWhole(ctx, c.source, o)
			if errors.Is(err, objectstore.ErrNotFound) {
				return nil // it was garbage
			}
			if err != nil {
				return err
			}
			if err := putAndReadBack(ctx, c.target, o.Key, body); err != nil {
				return err
			}
		}
		c.done.Objects.Add(1)
		c.done.Bytes.Add(o.Size)
		return nil
	})
}
