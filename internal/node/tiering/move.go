package tiering

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Move counts the objects that [CopyStore] has to copy, or has copied.
type Move struct {
	Objects, Bytes atomic.Int64
	Lacking        atomic.Int64 // objects that the metadata needs, and that neither store has
	// LacksSnapshot says that the source has no intact metadata snapshot, so the target is compared with none.
	LacksSnapshot bool
}

// CopyStore copies the objects that one store has and another lacks. It deletes nothing in the source, and its cluster
// may run. The target then has a complete metadata snapshot from before the call, and the same owner. Without execute
// it only counts. The Move is nil if the copying has not begun.
//
// It can be repeated, and then copies only what is new. Objects that the cluster uploads during the call may be missing
// in the target until then. operatorKeys is nil on a node without a key.
func CopyStore(ctx context.Context, source, target objectstore.Store, operatorKeys *keys.Source, threads int, execute bool) (
	*Move, error) {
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
		return nil, errors.New("no cluster has used the old store: name the file with the present settings first")
	}
	if slices.ContainsFunc(to.owners(), func(o owner) bool { return !slices.Contains(owners, o) }) {
		return nil, errors.New("another cluster has used the new store: choose an empty one. If this cluster has " +
			"taken it over, copy the objects under " + dataPrefix + " with the store's own tools")
	}
	needed, err := readNewestImage(ctx, source, operatorKeys, from.snapshots)
	if err != nil {
		return nil, err
	}
	c := &storeCopier{source: source, target: target, threads: threads, execute: execute}
	c.done.LacksSnapshot = needed == nil
	err = scanPartitions(ctx, source, dataPrefix, func(id metadata.PartitionID, listed listing) error {
		objects := make([]objectstore.Object, len(listed))
		for i, o := range listed {
			objects[i] = objectstore.Object{Key: o.key(id), Size: o.size}
		}
		return c.add(ctx, &folder{partitionPrefix(id), objects})
	})
	if err == nil {
		err = c.copyFolders(ctx, c.waiting...)
	}
	if err == nil && execute && needed != nil {
		err = inParallel(sortedRemoteLogs(needed), forSmallRequests(threads), func(remote *metadata.RemoteLog) error {
			return c.copyUnlisted(ctx, needed, remote)
		})
	}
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
	if err := c.copyFolders(ctx, &folder{ownerPrefix, claims}); err != nil {
		return &c.done, err
	}
	return &c.done, c.copyFolders(ctx, &folder{statePrefix, snapshots})
}

// readNewestImage returns the metadata of the first snapshot that is not damaged. It is nil if there is none.
func readNewestImage(ctx context.Context, store objectstore.Store, operatorKeys *keys.Source, names []snapshotName) (
	*metadata.Image, error) {
	for _, n := range names {
		if s, err := readSnapshot(ctx, store, operatorKeys, n.ref(), operatorKeys != nil); !isLoss(err) {
			return s.image, err
		}
	}
	return nil, nil
}

type storeCopier struct {
	source, target objectstore.Store
	threads        int
	execute        bool
	done           Move
	oneAtATime     sync.Mutex // bounds the memory for the objects of copyUnlisted

	waiting []*folder // are copied together, because one partition has too few objects to keep all threads busy
}

// folder is the objects that the source has under a prefix.
type folder struct {
	prefix  string
	objects []objectstore.Object
}

// maxWaitingObjects bounds the memory for the keys of the folders that wait.
const maxWaitingObjects = 100_000

// add lets a folder wait for others, and copies all if they are enough.
func (c *storeCopier) add(ctx context.Context, f *folder) error {
	c.waiting = append(c.waiting, f)
	objects := 0
	for _, f := range c.waiting {
		objects += len(f.objects)
	}
	if len(c.waiting) < forSmallRequests(c.threads) && objects < maxWaitingObjects {
		return nil
	}
	folders := c.waiting
	c.waiting = nil
	return c.copyFolders(ctx, folders...)
}

// copyFolders copies those objects that the target lacks, or has only in part.
// Objects never change, so one with the same key and size counts as copied. If the target has more, the source is
// damaged.
func (c *storeCopier) copyFolders(ctx context.Context, folders ...*folder) error {
	err := inParallel(folders, forSmallRequests(c.threads), func(f *folder) error {
		sizes := map[string]int64{}
		err := c.target.Scan(ctx, f.prefix, func(o objectstore.Object) error {
			sizes[o.Key] = o.Size
			return nil
		})
		f.objects = slices.DeleteFunc(f.objects, func(o objectstore.Object) bool { return sizes[o.Key] >= o.Size })
		return err
	})
	if err != nil {
		return err
	}
	var small, large []objectstore.Object
	for _, f := range folders {
		for _, o := range f.objects {
			if o.Size <= blockSize {
				small = append(small, o)
			} else {
				large = append(large, o)
			}
		}
	}
	if err := c.copyObjects(ctx, small, forSmallRequests(c.threads)); err != nil {
		return err
	}
	return c.copyObjects(ctx, large, c.threads)
}

func (c *storeCopier) copyObjects(ctx context.Context, objects []objectstore.Object, threads int) error {
	return inParallel(objects, threads, func(o objectstore.Object) error {
		_, err := c.copyObject(ctx, o) // one that is gone was garbage
		return err
	})
}

// copyObject reports false if the source lacks the object.
func (c *storeCopier) copyObject(ctx context.Context, o objectstore.Object) (isCopied bool, _ error) {
	if c.execute {
		body, err := readWhole(ctx, c.source, o)
		if errors.Is(err, objectstore.ErrNotFound) || errors.Is(err, objectstore.ErrTooShort) {
			return false, nil
		}
		if err != nil {
			return false, err
		}
		if err := putAndReadBack(ctx, c.target, o.Key, body); err != nil {
			return false, err
		}
	}
	c.done.Objects.Add(1)
	c.done.Bytes.Add(o.Size)
	return true, nil
}

// copyUnlisted compares the target with a remote log, and copies what it lacks by name. A list of the source may end early.
func (c *storeCopier) copyUnlisted(ctx context.Context, image *metadata.Image, remote *metadata.RemoteLog) error {
	target, err := newPartitionStore(c.target, image, remote.PartitionID)
	if err != nil {
		return err
	}
	listed, err := target.list(ctx)
	if err != nil {
		return err
	}
	cursor := newCursor(remote, 0)
	for o := cursor.next(); o != nil; o = cursor.next() {
		err := target.checkListed(ctx, o, listed.find(o))
		if isLoss(err) {
			c.oneAtATime.Lock()
			isCopied, copyErr := c.copyObject(ctx, objectstore.Object{Key: ObjectKey(remote.PartitionID, o), Size: o.ObjectSize})
			c.oneAtATime.Unlock()
			if copyErr != nil {
				return copyErr
			}
			if isCopied {
				err = nil
			}
		}
		if err == nil && o.IsManifest() {
			err = cursor.enter(ctx, target, o)
		}
		if isLoss(err) {
			c.done.Lacking.Add(1)
		} else if err != nil {
			return err
		}
	}
	return nil
}
