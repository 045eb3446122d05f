package tiering

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// A manifest is only an index, and a merged segment has the records of its parts. If the store loses one, the objects
// that it replaced may still be there. An earlier metadata snapshot names them, and proves that they were committed.
// Without such a snapshot, salvage.go reads the segments themselves.

const (
	// maxEarlierStates bounds the snapshots with which the losses of one partition are compared. An object needs two as a rule.
	maxEarlierStates = 100
	// maxCachedImages bounds the memory of a history.
	maxCachedImages = 4
)

// history is the earlier states of one cluster's metadata that the store has. Any goroutine may use it.
type history struct {
	store        objectstore.Store
	operatorKeys *keys.Source
	needsSeal    bool
	witness      string         // the key of a snapshot that the store should serve
	names        []snapshotName // the newest first
	bucket       metadata.BucketOwnership
	disputed     map[int32]bool // the generations that two clusters have had
	claims       []claim

	mu     sync.Mutex
	images map[string]*metadata.Image // by key; nil for a snapshot that cannot be used
	heirs  []heir                     // nil until a salvage needs them
}

// earlierSnapshots returns those of the listed snapshots that the cluster with the ownership b has written itself, up to
// now. Another generation or a twin may have used the same offsets for other records.
func earlierSnapshots(listed []snapshotName, b metadata.BucketOwnership) []snapshotName {
	return slices.DeleteFunc(slices.Clone(listed), func(n snapshotName) bool {
		return n.owner != ownerOf(b) || n.isOfTwin(b) || n.Size > maxRestoreSize
	})
}

// image returns the metadata of a snapshot. It returns nil if the snapshot cannot be used, or keeps failing while the
// store serves another.
func (h *history) image(ctx context.Context, n snapshotName) (*metadata.Image, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	image, isCached := h.images[n.Key]
	if isCached {
		return image, nil
	}
	for range lastingFailures {
		s, err := readSnapshot(ctx, h.store, h.operatorKeys, n.ref(), h.needsSeal)
		if err == nil {
			image = s.image
		}
		if err == nil || isUnusable(err) {
			break
		}
		if !serves(ctx, h.store, h.witness) {
			return nil, err
		}
	}
	if h.images == nil || len(h.images) == maxCachedImages {
		h.images = map[string]*metadata.Image{}
	}
	h.images[n.Key] = image
	return image, nil
}

// patch is entries without a gap that can take the place of lost offsets. The store has all that they reach.
type patch []*metadata.RemoteObject

// search goes back in time for the offsets of one missing object.
type search struct {
	metadata.OffsetRange
	object *metadata.RemoteObject
	next   int // the snapshots before this index have been tried
}

// searchesFor returns a search for each missing object. Manifests come first, because they stand for the most records.
func searchesFor(losses []loss, next int) (all []search) {
	for _, l := range losses {
		for _, o := range l.missing {
			if part := l.within(o.BaseOffset, o.EndOffset); part.From < part.To {
				all = append(all, search{OffsetRange: part.OffsetRange, object: o, next: next})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b search) int { return compareHeights(b.object, a.object) })
	return all
}

// findPatches returns what the store has of the losses of a tiered partition, in the order of the offsets. It may stop when it has
// found limit segments that no snapshot names, and then reports that.
func (h *history) findPatches(ctx context.Context, s partitionStore, remote *metadata.RemoteLog, losses []loss, limit int) (
	_ []patch, hasMore bool, _ error) {
	listed, err := s.list(ctx)
	if err != nil {
		return nil, false, err
	}
	found, err := h.findInSnapshots(ctx, s, remote, losses, listed)
	if err == nil {
		found, hasMore, err = h.salvageRest(ctx, s, remote, losses, listed, found, limit)
	}
	return splitAtGaps(found), hasMore, err
}

// findInSnapshots returns the entries that earlier states have for losses, in no order.
func (h *history) findInSnapshots(ctx context.Context, s partitionStore, remote *metadata.RemoteLog, losses []loss, listed listing) (
	found []*metadata.RemoteObject, err error) {
	states := map[int]*metadata.RemoteLog{} // by the index of the snapshot; nil if that is of no use
	for open := searchesFor(losses, 0); len(open) > 0; {
		lost := open[0]
		open = open[1:]
		i := max(lost.next, h.firstAfter(lost.object.TimeMs))
		earlier, isRead := states[i]
		if i >= len(h.names) || (!isRead && len(states) == maxEarlierStates) {
			continue
		}
		if !isRead {
			if earlier, err = h.remoteLog(ctx, h.names[i], remote); err != nil {
				return nil, err
			}
			states[i] = earlier
		}
		if earlier == nil {
			lost.next = i + 1
			open = append(open, lost)
			continue
		}
		intact, left, err := s.findIntactParts(ctx, earlier, lost, listed)
		if err != nil {
			return nil, err
		}
		found = append(found, intact...)
		if len(left) > 0 {
			open = append(searchesFor(left, i+1), open...)
		}
	}
	return found, nil
}

// remoteLog returns an earlier state of a remote log, or nil if the snapshot has none.
func (h *history) remoteLog(ctx context.Context, n snapshotName, present *metadata.RemoteLog) (*metadata.RemoteLog, error) {
	image, err := h.image(ctx, n)
	if image == nil {
		return nil, err
	}
	earlier := image.RemoteLog(present.PartitionID)
	if !isEarlierStateOf(&earlier, present) {
		return nil, nil
	}
	return &earlier, nil
}

// splitAtGaps sorts entries that do not overlap.
func splitAtGaps(entries []*metadata.RemoteObject) (patches []patch) {
	slices.SortFunc(entries, func(a, b *metadata.RemoteObject) int { return cmp.Compare(a.BaseOffset, b.BaseOffset) })
	for i, o := range entries {
		if i == 0 || entries[i-1].EndOffset < o.BaseOffset {
			patches = append(patches, nil)
		}
		patches[len(patches)-1] = append(patches[len(patches)-1], o)
	}
	return patches
}

// firstAfter returns the index of the first snapshot that was written after a time, or 0 if there is none. A manifest or
// a merged segment is committed minutes after its upload, so that snapshot has all that the object has replaced.
func (h *history) firstAfter(timeMs int64) int {
	notAfter := slices.IndexFunc(h.names, func(n snapshotName) bool { return n.timeMs <= timeMs })
	if notAfter < 0 {
		notAfter = len(h.names)
	}
	return max(0, notAfter-1)
}

// isEarlierStateOf reports whether a remote log of an older snapshot has the records of the present one. It may have
// others if the topic was not tiered for a while, and had an unclean election then.
func isEarlierStateOf(earlier, present *metadata.RemoteLog) bool {
	last := earlier.EndOffset() - 1
	then, wasKnown := epochAt(earlier, last)
	now, isKnown := epochAt(present, last)
	hasOtherEpoch := wasKnown && isKnown && then != now
	return earlier.Backup == nil && !hasOtherEpoch
}

func epochAt(l *metadata.RemoteLog, offset int64) (epoch int32, isKnown bool) {
	for _, e := range l.Epochs {
		if e.StartOffset <= offset {
			epoch, isKnown = e.Epoch, true
		}
	}
	return epoch, isKnown
}

// findIntactParts compares the offsets of a search in a remote log with the store. It returns the entries for those that
// the store has, and the losses between them.
func (s partitionStore) findIntactParts(ctx context.Context, remote *metadata.RemoteLog, lost search, listed listing) (
	intact []*metadata.RemoteObject, losses []loss, err error) {
	from := max(lost.From, remote.StartOffset)
	part := metadata.RemoteLog{PartitionID: s.id, StartOffset: from, Objects: sliceObjects(remote.Objects, from, lost.To)}
	// A segment in clear may have been merged into a sealed one since. Any writer of the store could forge it.
	part.Objects = slices.DeleteFunc(part.Objects, func(o *metadata.RemoteObject) bool {
		return lost.object.IsSealed && !o.IsSealed && !o.IsManifest()
	})
	if losses, err = s.findLosses(ctx, &part, listed); err != nil {
		return nil, nil, err
	}
	for _, l := range losses {
		intact = append(intact, sliceObjects(part.Objects, from, l.From)...)
		from = l.To
	}
	return append(intact, sliceObjects(part.Objects, from, lost.To)...), losses, nil
}

// readHistory lists the earlier states of this cluster.
func (m *Manager) readHistory(ctx context.Context) (*history, error) {
	view, err := readStoreView(ctx, m.opts.Store, allSnapshots)
	image := m.image.Load()
	b := image.BucketOwnership()
	return &history{store: m.opts.Store, operatorKeys: m.opts.OperatorKeys, needsSeal: image.OperatorKey() != "",
		witness: b.Newest.Key, names: earlierSnapshots(view.snapshots, b), bucket: b, disputed: view.disputedGenerations(), claims: view.claims}, err
}

func (v storeView) disputedGenerations() map[int32]bool {
	disputed := map[int32]bool{}
	for _, c := range v.claims {
		disputed[c.generation] = disputed[c.generation] || c.isDispute
	}
	return disputed
}

// historyOf returns the states up to that of a snapshot. It has none if two clusters have had the snapshot's claim.
func (r Restorer) historyOf(view storeView, n snapshotName, image *metadata.Image) *history {
	h := &history{store: r.ObjectStore, operatorKeys: r.OperatorKeys, needsSeal: r.OperatorKeys != nil, witness: n.Key,
		bucket: image.BucketOwnership(), disputed: view.disputedGenerations(), claims: view.claims}
	if !view.isDisputed(n.owner) {
		h.names = earlierSnapshots(view.snapshots, image.BucketOwnership())
	}
	return h
}

// rebuild fills losses that the disk lacks with other objects of the store. It reports whether it has found any, and whether
// the next check has to go on.
//
// The controller accepts only new objects, so each patch gets a new manifest. A garbage collection deletes no object of
// a partition that has a loss, or that has got a new manifest since it was judged.
func (c *checker) rebuild(ctx context.Context, p ledPartition, remote *metadata.RemoteLog, losses []loss) (
	isChanged, hasMore bool, err error) {
	m := c.m
	noted := losses[:min(len(losses), maxLostRanges)]
	hasNewLoss := slices.ContainsFunc(noted, func(l loss) bool { return !l.isKnownTo(remote) })
	isDue := hasNewLoss || m.hasPassed(m.opts.Settings().CheckInterval, p.rebuiltAt)
	if len(losses) == 0 || !isDue {
		return false, false, nil
	}
	if c.history == nil {
		h, err := m.readHistory(ctx)
		if err != nil {
			return false, false, err
		}
		c.history = h
	}
	u, err := m.newUploader(ctx, p.id)
	if err != nil {
		return false, false, err
	}
	patches, hasMore, err := c.history.findPatches(ctx, u.partitionStore, remote, losses, segmentsPerRepair)
	if err != nil {
		return false, false, err
	}
	p.rebuiltAt = m.opts.Now()
	if hasMore {
		p.rebuiltAt = time.Time{}
	}
	if len(patches) == 0 {
		return false, false, nil
	}
	next := remote.Objects
	for _, entries := range patches {
		manifests, err := u.fold(ctx, nil, entries, slices.MaxFunc(entries, compareHeights).Height+1)
		if err != nil {
			return false, false, err
		}
		next = replaceRange(next, manifests)
	}
	if err := m.commit(ctx, p.changeTo(remote, next)); err != nil {
		return false, false, err
	}
	m.opts.Logger.Warn("the object store has lost objects, whose records were found in other objects",
		"partition", p.log.Partition(), "offset", patches[0][0].BaseOffset, "ranges", len(patches))
	return true, hasMore, nil
}
