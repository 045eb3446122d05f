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

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Apart from a purge, garbage collection (GC) is the only deletion of objects. One broker writes a metadata snapshot as the GC snapshot,
// waits for DeleteDelay, and deletes the objects that neither that snapshot nor the present metadata reaches. Then it
// writes the next GC snapshot. This is safe for three reasons:
//
//   - An object's key has the GC round in which its upload began. The controller rejects the commit of an object from a
//     round below Floor. So such an object is garbage for ever unless the GC snapshot reaches it.
//   - For the same reason, each snapshot after the GC snapshot stays complete. The earlier ones are deleted first.
//     One that the store keeps may lack objects, which a restore finds out.
//   - The claims are listed well after the GC snapshot was written, and again before each batch of deletions. So a
//     cluster that takes the store over is either seen here, or has seen the snapshot.
//
// Each GC snapshot but the first of a generation begins a round, and raises Floor to the round before. So an upload
// that begins in round 5 can be committed during the rounds 5 and 6. The GC snapshot that begins round 7 is the first
// with a Floor above 5. If it does not reach the object, the collection at the end of round 7 deletes that.
//
// A collection keeps no progress. After a crash it begins again with the same GC snapshot, and finds less to delete.

// deletionsPerCheck is how many objects are deleted after one check of the ownership.
const deletionsPerCheck = 1000

var errShortList = errors.New("the object store does not list an object that it has, so old objects are not " +
	"deleted: its lists may end early")

// gcState is what CollectGarbage keeps between its calls.
type gcState struct {
	snapshot string    // the key of the GC snapshot
	seenAt   time.Time // when this broker first knew of it
	err      error     // why the last collection has left garbage
}

// CollectGarbage deletes garbage and writes the next GC snapshot, if this broker is the one to do so and the delay is
// over. If it has left garbage, it repeats that error until its next collection. The result more is always false.
//
// A sweep that ends with an error writes no new GC snapshot, so the next pass repeats it without another delay. One
// that has only left some garbage does write it, so that one locked object does not hold up all later rounds.
func (m *Manager) CollectGarbage(ctx context.Context) (more bool, err error) {
	b := m.image.Load().BucketOwnership()
	m.noteGCSnapshot()
	defer m.noteGCSnapshot()
	if !m.isKeeper() {
		m.gc.err = nil
		return false, nil
	}
	if b.GCSnapshot.Key != "" && !m.isDelayOver(b) {
		return false, m.gc.err
	}
	if err := m.checkOwnership(ctx); err != nil {
		return false, unlessIntended(err)
	}
	s := sweep{m: m, own: ownerOf(m.image.Load().BucketOwnership())}
	// b is from before the check. If the generation has changed since, the GC snapshot in b is not of this owner.
	// Without a GC snapshot nothing is deleted, and the delay begins with the one that is written below.
	if b.GCSnapshot.Key != "" && ownerOf(b) == s.own {
		if err := s.run(ctx, b.GCSnapshot); err != nil {
			return false, err
		}
		m.gc.err = s.leftErr
	}
	if err := m.writeSnapshot(ctx, s.own, true); err != nil {
		return false, err
	}
	return false, m.gc.err
}

// noteGCSnapshot starts this broker's own measure of the delay when the GC snapshot has changed. All brokers do so,
// because any of them may become the keeper.
func (m *Manager) noteGCSnapshot() {
	if key := m.image.Load().BucketOwnership().GCSnapshot.Key; key != m.gc.snapshot {
		m.gc.snapshot, m.gc.seenAt = key, m.opts.Now()
	}
}

// isDelayOver reports whether the GC snapshot is old enough. Its time is that of another broker's clock, so this broker
// also has to have known it for a while. Then a wrong clock neither ends the delay at once nor makes it endless.
func (m *Manager) isDelayOver(b metadata.BucketOwnership) bool {
	s, now := m.opts.Settings(), m.opts.Now()
	age, known := m.opts.Logs.ExpiryTime().Sub(time.UnixMilli(b.GCSnapshotMs)), now.Sub(m.gc.seenAt)
	// An upload must be committed within the delay, and rewrites and held backups wait for that long.
	delay := max(s.DeleteDelay, max(s.VerifyDelay, s.CopyInterval+s.BackupInterval)+3*s.TaskInterval)
	// The age counts too, so that brokers that restart more often than the delay still collect garbage.
	isOldByItsTime := age >= delay && known >= s.VerifyDelay
	return known >= delay || isOldByItsTime
}

// deletion is a result of decideDeletion.
type deletion int

const (
	isGarbage     deletion = iota
	isNeeded               // a remote log or the GC snapshot reaches it
	isRecent               // a leader may still commit it, or it is of a later owner
	isUnknown              // it has offsets that only an earlier owner has known
	mayBeLastCopy          // its partition has a loss
)

// deletionRules are the facts about a partition by which its objects are deleted.
type deletionRules struct {
	generation int32 // of the cluster that collects
	floor      int64 // the controller's at the time of the GC snapshot
	// inheritedEnds has an offset for each ancestor, by its generation. Its objects up to there have become ours.
	// A generation that is no ancestor has no entry, so all of its objects are unknown.
	inheritedEnds map[int32]int64
	takesUnknown  bool // the operator has given up the records that only earlier owners have known
	hasLoss       bool // the present remote log has one that no operator has accepted
}

// decideDeletion says whether an object may be deleted. Only isGarbage says yes.
//
// An object of this generation is judged by its round. One of an earlier generation is judged by its offsets: the
// metadata that took the store over may have been older than the store, and then has never listed the object. All objects
// stay while the partition has a loss, because each may be a part of a merged segment or manifest that is gone.
func decideDeletion(o listedObject, r deletionRules) deletion {
	mayBeCommitted := o.id.Generation == r.generation && o.id.Round >= r.floor
	isBeyondInherited := o.id.Generation < r.generation && o.end > r.inheritedEnds[o.id.Generation]
	switch {
	case o.isNeeded:
		return isNeeded
	case o.id.Generation > r.generation, mayBeCommitted:
		return isRecent
	case isBeyondInherited && !r.takesUnknown:
		return isUnknown
	case r.hasLoss:
		return mayBeLastCopy
	}
	return isGarbage
}

// sweep is one garbage collection. It holds the objects of one partition at a time.
type sweep struct {
	m   *Manager
	own owner // the sweep ends if the cluster gets another claim

	gcImage *metadata.Image // of the GC snapshot
	heirs   []heir          // the newest first
	garbage []string        // keys that wait for the next check of the ownership
	unknown int             // objects with the result isUnknown
	leftErr error           // the first failure that has left garbage, and has not stopped the sweep
	// listedToEnd has the partitions whose last object in gcImage was listed.
	listedToEnd map[metadata.PartitionID]bool
	// judged has the entries of each remote log at the time when its garbage was found.
	judged map[metadata.PartitionID][]*metadata.RemoteObject
}

// run returns an error if the sweep has to be repeated.
func (s *sweep) run(ctx context.Context, ref metadata.SnapshotRef) error {
	m := s.m
	gc, err := m.readOwnSnapshot(ctx, ref)
	if isUnusable(err) {
		return nil // the next GC snapshot does the work
	}
	if err != nil {
		return err
	}
	s.gcImage, s.listedToEnd = gc.image, map[metadata.PartitionID]bool{}
	s.judged = map[metadata.PartitionID][]*metadata.RemoteObject{}
	view, err := readStoreView(ctx, m.opts.Store, allSnapshots)
	if err != nil {
		return err
	}
	if s.heirs, err = readHeirs(ctx, m.opts.Store, view.claims, gc.image.BucketOwnership()); err != nil {
		return err
	}
	// From now on the controller rejects objects of earlier owners, so one that no remote log reaches stays garbage.
	if m.image.Load().BucketOwnership().Predecessor.Key != "" {
		forget := func(b *metadata.BucketOwnership) { b.Predecessor = metadata.SnapshotRef{} }
		if err := m.changeBucket(ctx, s.own, forget); err != nil {
			return err
		}
	}

	// The old snapshots go first, so that an interrupted sweep does not leave them without their objects.
	s.findOldSnapshots(view, ref)
	if err := s.deleteGarbage(ctx); err != nil {
		return err
	}
	err = scanPartitions(ctx, m.opts.Store, dataPrefix, func(id metadata.PartitionID, listed listing) error {
		return s.sweepPartition(ctx, id, listed)
	})
	if err != nil {
		return err
	}
	s.checkListEnds(ctx)
	if s.unknown > 0 {
		m.opts.Logger.Info("objects that only an earlier owner of the store has known are kept", "objects", s.unknown,
			"do", "set barnabas.remote.storage.delete.older.generations=true to delete them")
	}
	return s.deleteGarbage(ctx)
}

// checkListEnds notes an error if the store has an object that its list has left out, because that list hides garbage
// too. SeaweedFS with versioning ends the list of a folder after 1,002 names, deleted ones included.
func (s *sweep) checkListEnds(ctx context.Context) {
	for remote := range s.gcImage.RemoteLogs() {
		if s.leftErr != nil || len(remote.Objects) == 0 || s.listedToEnd[remote.PartitionID] {
			continue
		}
		last := remote.Objects[len(remote.Objects)-1]
		err := s.m.opts.Store.Read(ctx, ObjectKey(remote.PartitionID, last), 0, make([]byte, 1))
		if !isLoss(err) { // the leader reports a loss
			s.leftErr = cmp.Or(err, errShortList)
		}
	}
}

// heir is a generation that has taken over from an ancestor.
type heir struct {
	ancestor  int32                          // its generation
	ends      map[metadata.PartitionID]int64 // of the remote logs at that time
	keptClaim bool                           // see continuesHistory
}

// readHeirs follows the line of owners backwards. What an ancestor has passed on is in the claim of the generation
// after it, so each step reads the claim of the heir and notes it under the ancestor.
func readHeirs(ctx context.Context, store objectstore.Store, claims []claim, b metadata.BucketOwnership) (heirs []heir, _ error) {
	next := ownerOf(b)
	for _, ancestor := range slices.Backward(b.Ancestors) {
		ends, err := readInherited(ctx, store, claims, next)
		if err != nil {
			return nil, err
		}
		heirs = append(heirs, heir{ancestor: ancestor.Generation, ends: ends, keptClaim: ancestor.Claim == next.claim})
		next = owner{ancestor.Generation, ancestor.Claim}
	}
	return heirs, nil
}

// inheritedEnds returns the field of [deletionRules]. Offsets that one takeover has left out stay unknown after later
// ones, although the partition has used them again.
func (s *sweep) inheritedEnds(id metadata.PartitionID) map[int32]int64 {
	ends, end := map[int32]int64{}, int64(math.MaxInt64)
	for _, h := range s.heirs {
		end = min(end, h.ends[id])
		ends[h.ancestor] = end
	}
	return ends
}

// findOldSnapshots notes the snapshots before the GC snapshot as garbage.
// Those of earlier owners stay unless the operator has given them up. So do the newest one, and the one from which
// Refill learns where the partitions ended at the restore. While a loss is open, the first of each hour stays too: it
// names the segments of a lost manifest, if they are put back.
func (s *sweep) findOldSnapshots(view storeView, gc metadata.SnapshotRef) {
	b, takesOlder := s.m.image.Load().BucketOwnership(), s.m.opts.Settings().DeleteOlderGenerations
	i := slices.IndexFunc(view.snapshots, func(n snapshotName) bool { return n.Key == gc.Key })
	// The sweep has just read the GC snapshot, so the list is wrong.
	if i < 0 {
		s.leftErr = errShortList
		return
	}
	hasOpenLoss := false
	for l := range s.m.image.Load().RemoteLogs() {
		hasOpenLoss = hasOpenLoss || len(l.Lost) > 0
	}
	older := view.snapshots[i+1:]
	hourOf := func(n snapshotName) int64 { return n.timeMs / time.Hour.Milliseconds() }
	for j, n := range older {
		isFirstOfHour := j == len(older)-1 || hourOf(older[j+1]) != hourOf(n)
		isInUse := n.Key == b.Restored.Key || n.Key == b.Newest.Key || (hasOpenLoss && isFirstOfHour)
		isOursToDelete := n.owner == s.own || takesOlder
		if isOursToDelete && !isInUse {
			s.garbage = append(s.garbage, n.Key)
		}
	}
}

// sweepPartition finds the garbage among the objects of a partition, which may no longer exist.
//
// The listing may be older or newer than the image. An object that was uploaded in between is safe by its round.
func (s *sweep) sweepPartition(ctx context.Context, id metadata.PartitionID, listed listing) error {
	image := s.m.image.Load()
	// All objects stay while a topic can be undeleted, and until a GC snapshot has the undeleted topic.
	isUndeleted := s.gcImage.DeletedTopic(id.TopicID) != nil && image.TopicByID(id.TopicID) != nil
	if image.DeletedTopic(id.TopicID) != nil || isUndeleted {
		s.listedToEnd[id] = true
		return nil
	}
	rules := deletionRules{
		generation:    s.own.generation,
		floor:         min(s.gcImage.BucketOwnership().Floor, image.BucketOwnership().Floor),
		inheritedEnds: s.inheritedEnds(id),
		takesUnknown:  s.m.opts.Settings().DeleteOlderGenerations,
	}
	hasLoss, err := s.markPresent(ctx, image, id, listed)
	if err == nil {
		err = s.markEarlier(ctx, id, listed)
	}
	if err != nil {
		// The marks are incomplete, so all objects of this partition stay. The other partitions go on.
		s.leftErr = cmp.Or(s.leftErr, err)
		return ctx.Err()
	}
	rules.hasLoss = hasLoss
	s.judged[id] = image.RemoteLog(id).Objects
	for _, o := range listed {
		switch decideDeletion(o, rules) {
		case isGarbage:
			s.garbage = append(s.garbage, o.key(id))
		case isUnknown:
			s.unknown++
		}
		if len(s.garbage) < deletionsPerCheck {
			continue
		}
		if err := s.deleteGarbage(ctx); err != nil {
			return err
		}
	}
	return nil
}

// markPresent marks the objects that the present remote log needs, and reports whether it has a loss.
// That is one that the leader has noted, or that the listing shows now. The leader's next check may be hours away.
func (s *sweep) markPresent(ctx context.Context, image *metadata.Image, id metadata.PartitionID, listed listing) (
	hasLoss bool, _ error) {
	remote := image.RemoteLog(id)
	hasLoss = len(remote.Lost) > 0 // it may lie above the last object
	if len(remote.Objects) == 0 {
		return hasLoss, nil
	}
	store, err := s.m.partitionStore(image, id)
	if err != nil {
		return false, err
	}
	found, err := store.findLosses(ctx, &remote, listed)
	return hasLoss || len(found) > 0, err
}

// markEarlier marks the objects that the GC snapshot needs.
// It comes after markPresent, whose marks save it the manifests that both remote logs share.
func (s *sweep) markEarlier(ctx context.Context, id metadata.PartitionID, listed listing) error {
	remote := s.gcImage.RemoteLog(id)
	if len(remote.Objects) == 0 {
		return nil
	}
	if listed.find(remote.Objects[len(remote.Objects)-1]) != nil {
		s.listedToEnd[id] = true
	}
	store, err := s.m.partitionStore(s.gcImage, id)
	if err != nil {
		return err
	}
	c := newCursor(&remote, 0)
	for o := c.next(); o != nil; o = c.next() {
		entry := listed.find(o)
		if entry != nil {
			entry.isNeeded = true
		}
		// A manifest with another size is damaged, and cannot be entered.
		isDone := entry != nil && (entry.isEntered || entry.size != o.ObjectSize)
		if !o.IsManifest() || isDone {
			continue
		}
		if err := c.enter(ctx, store, o); err != nil && !isLoss(err) {
			return err
		}
	}
	return nil
}

// deleteGarbage deletes the keys that were found. One that cannot be deleted stops no other.
func (s *sweep) deleteGarbage(ctx context.Context) error {
	// inParallel gives up after some failures in a row. In a fixed order, the same locked objects would always stop it.
	shuffle(s.garbage, s.m.opts.Rand())
	for some := range slices.Chunk(s.garbage, deletionsPerCheck) {
		if err := s.deleteBatch(ctx, some); err != nil {
			return err
		}
	}
	s.garbage = s.garbage[:0]
	return nil
}

// mayFillLoss reports whether an object's partition has got a loss or a new manifest since it was judged. That manifest may
// list the object in the place of a lost one. The next collection judges it anew.
func (s *sweep) mayFillLoss(key string) bool {
	id, _, isData := parseObjectKey(key)
	if !isData {
		return false
	}
	remote := s.m.image.Load().RemoteLog(id)
	isNewManifest := func(o *metadata.RemoteObject) bool {
		return o.IsManifest() && !slices.ContainsFunc(s.judged[id], func(old *metadata.RemoteObject) bool { return old.ID == o.ID })
	}
	return len(remote.Lost) > 0 || slices.ContainsFunc(remote.Objects, isNewManifest)
}

// deletionTries is how often a batch is tried. Some of a million deletions fail by chance, and garbage that stays is an
// incident until the next collection.
const deletionTries = 2

// deleteBatch checks the ownership before each try. It fails only if the sweep must end.
func (s *sweep) deleteBatch(ctx context.Context, keys []string) error {
	m := s.m
	var deleteErr error
	for range deletionTries {
		if err := m.checkOwnership(ctx); err != nil {
			return err
		}
		// The cluster may own the store again in a later generation, whose leaders can adopt what this sweep has found.
		if ownerOf(m.image.Load().BucketOwnership()) != s.own {
			return awaitsClaim
		}
		keys = slices.DeleteFunc(keys, s.mayFillLoss)
		var deleted sync.Map
		deleteErr = inParallel(keys, forSmallRequests(m.opts.Settings().CopyThreads), func(key string) error {
			err := m.opts.Store.Delete(ctx, key)
			m.Deletes.count(0, err)
			if err == nil {
				deleted.Store(key, true)
			}
			return err
		})
		if deleteErr == nil {
			return nil
		}
		keys = slices.DeleteFunc(keys, func(key string) bool {
			_, isDeleted := deleted.Load(key)
			return isDeleted
		})
	}
	if s.leftErr == nil {
		s.leftErr = fmt.Errorf("garbage stays until the next collection: %w", deleteErr)
	}
	return nil
}
