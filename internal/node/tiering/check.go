package tiering

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/objectstore"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

const (
	// maxLostRanges bounds [metadata.RemoteLog.Lost]. Later ranges follow when the first ones are accepted or back.
	maxLostRanges = 64
	// segmentsPerRepair bounds the uploads of one repair, which hold back the merges of other partitions.
	segmentsPerRepair = 256
)

// listedObject is an entry of a list of the store. A partition can have a million, so it holds no string.
// The marks are only ever set, so an object stays if either of two remote logs needs it.
type listedObject struct {
	objectName
	size int64
	// Set by the comparison with remote logs.
	isNeeded  bool
	isEntered bool // if it is a manifest, all that it reaches is marked as needed
}

// listing has the objects that the store lists for one partition.
// Its entries carry the marks of one comparison, so it belongs to one goroutine.
type listing []listedObject

// sort prepares the listing for find.
// It drops an object that the store has listed twice, because only one of the two entries would get the mark that keeps
// it.
func (l listing) sort() listing {
	slices.SortFunc(l, func(a, b listedObject) int { return compareNames(a.objectName, b.objectName) })
	return slices.CompactFunc(l, func(a, b listedObject) bool { return a.objectName == b.objectName })
}

func compareNames(a, b objectName) int {
	if a.base != b.base {
		return cmp.Compare(a.base, b.base)
	}
	return cmp.Or(cmp.Compare(a.id.Random, b.id.Random), cmp.Compare(a.id.Round, b.id.Round),
		cmp.Compare(a.id.Generation, b.id.Generation), cmp.Compare(a.end, b.end))
}

// find returns nil if the store does not list the object.
func (l listing) find(o *metadata.RemoteObject) *listedObject {
	compare := func(e listedObject, name objectName) int { return compareNames(e.objectName, name) }
	if i, isListed := slices.BinarySearchFunc(l, nameOf(o), compare); isListed {
		return &l[i]
	}
	return nil
}

// scanPartitions calls visit with the objects of each partition under prefix. The listing is valid during that call.
// It relies on the store to list the objects of a folder together. Keys of another form are left out, so the garbage
// collection never deletes them.
func scanPartitions(ctx context.Context, store objectstore.Store, prefix string,
	visit func(metadata.PartitionID, listing) error) error {
	var current metadata.PartitionID
	var listed listing
	err := store.Scan(ctx, prefix, func(o objectstore.Object) error {
		id, name, isOurs := parseObjectKey(o.Key)
		if !isOurs {
			return nil
		}
		if id != current && len(listed) > 0 {
			if err := visit(current, listed.sort()); err != nil {
				return err
			}
			listed = listed[:0]
		}
		current = id
		listed = append(listed, listedObject{objectName: name, size: o.Size})
		return nil
	})
	if err != nil || len(listed) == 0 {
		return err
	}
	return visit(current, listed.sort())
}

// list returns the objects of the partition.
func (s partitionStore) list(ctx context.Context) (listed listing, err error) {
	err = scanPartitions(ctx, s.store, partitionPrefix(s.id), func(_ metadata.PartitionID, l listing) error {
		listed = l // no other partition follows
		return nil
	})
	return listed, err
}

// loss is a range of offsets that a remote log needs, and that the store cannot serve.
// Losses are found anew by each comparison. Only the part that the disk cannot repair goes into the metadata.
type loss struct {
	metadata.OffsetRange
	object  *metadata.RemoteObject   // the first one that is missing; nil if the range begins with a gap between objects
	missing []*metadata.RemoteObject // all of them
}

// within returns the part of the loss from one offset to below another.
func (l loss) within(from, to int64) loss {
	l.From, l.To = max(l.From, from), min(l.To, to)
	return l
}

// isKnownTo reports whether a remote log has noted all of the loss.
func (l loss) isKnownTo(remote *metadata.RemoteLog) bool {
	contains := func(known metadata.OffsetRange) bool { return known.From <= l.From && l.To <= known.To }
	return slices.ContainsFunc(remote.Lost, contains)
}

// findLosses compares a remote log with a listing, and marks the objects that it needs. It returns the losses in the
// order of their offsets, without those that an operator has accepted.
//
// It reads each manifest, but a remote segment only if the list lacks it or a read has found damage in it. A lost
// manifest makes all of its offsets a loss, and its children get no mark. After an error the marks are incomplete.
func (s partitionStore) findLosses(ctx context.Context, remote *metadata.RemoteLog, listed listing) ([]loss, error) {
	var losses []loss
	note := func(from, to int64, o *metadata.RemoteObject) {
		last := len(losses) - 1
		next := loss{OffsetRange: metadata.OffsetRange{From: from, To: to}, object: o}
		if o != nil {
			next.missing = append(next.missing, o)
		}
		followsLast := last >= 0 && losses[last].To == from
		switch {
		case from >= to:
		// A restore treats known losses otherwise than new ones, so they stay apart.
		case followsLast && losses[last].isKnownTo(remote) == next.isKnownTo(remote):
			losses[last].To = to
			losses[last].missing = append(losses[last].missing, next.missing...)
		default:
			losses = append(losses, next)
		}
	}
	// Invariant: each offset below seen is in the store, noted, or accepted.
	seen := remote.SkipAccepted(remote.StartOffset)
	c := newCursor(remote, seen)
	for o := c.next(); o != nil; o = c.next() {
		note(seen, o.BaseOffset, nil)
		seen = remote.SkipAccepted(max(seen, o.BaseOffset))
		entry := listed.find(o)
		err := s.checkListed(ctx, o, entry)
		if err == nil && o.IsManifest() {
			err = c.enter(ctx, s, o)
		}
		hasItsSize := entry == nil || entry.size == o.ObjectSize
		if errors.Is(err, errDamaged) && hasItsSize && !o.IsManifest() {
			var damaged []metadata.OffsetRange
			damaged, err = s.findDamagedOffsets(ctx, remote, o)
			for _, r := range damaged {
				note(r.From, r.To, o)
			}
		}
		if entry != nil {
			entry.isNeeded = true // also if it is damaged: a part of it may still be readable
			// In any other case the cursor may pass over children that an earlier remote log still needs.
			isWhole := !o.IsCut() && o.BaseOffset >= remote.StartOffset && len(remote.Accepted) == 0
			if err == nil && isWhole {
				entry.isEntered = true
			}
		}
		switch {
		case isLoss(err):
			note(seen, o.EndOffset, o)
		case err != nil:
			return nil, err
		case o.IsManifest():
			continue
		}
		seen = remote.SkipAccepted(o.EndOffset)
	}
	note(seen, remote.EndOffset(), nil)
	return losses, nil
}

// checkListed returns a loss if the store lacks an object. entry is nil if the list lacks it, which proves nothing: a
// list may be late, or end early.
func (s partitionStore) checkListed(ctx context.Context, o *metadata.RemoteObject, entry *listedObject) error {
	switch {
	case s.failed.isLasting(s.refOf(o)):
		return errUnreadable
	case entry == nil:
		// The last byte shows that the object exists and is long enough.
		if err := s.read(ctx, o, o.ObjectSize-1, make([]byte, 1)); err != nil {
			return err
		}
	case entry.size != o.ObjectSize:
		return errDamaged
	}
	if place, wasDamaged := s.damaged.get(s.refOf(o)); wasDamaged {
		_, err := s.readFrame(ctx, o, place.pos, make([]byte, place.size))
		return err
	}
	return nil
}

// maxDamagedFrames bounds the memory for a store that damages everything.
const maxDamagedFrames = 10_000

// damagedFrames has a frame of each object in which a read has found wrong bytes. A list does not show such damage, so
// the check reads these frames again. Any goroutine may use it. Nil is empty, and stays so.
//
// It is only in the memory of the broker that has read the frame. It is emptied when it is full.
type damagedFrames struct {
	mu     sync.Mutex
	places map[objectRef]framePlace
}

type framePlace struct{ pos, size int64 }

func (d *damagedFrames) add(id objectRef, place framePlace) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.places == nil || len(d.places) >= maxDamagedFrames {
		d.places = map[objectRef]framePlace{}
	}
	d.places[id] = place
}

func (d *damagedFrames) get(id objectRef) (framePlace, bool) {
	if d == nil {
		return framePlace{}, false
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	place, isKnown := d.places[id]
	return place, isKnown
}

// isCheckDue reports whether the leader should compare a partition with the store now.
// After a takeover it does so at once, because the metadata may be older than the store. Checks that a loss asks for
// keep a pause, so that a consumer that retries does not cause a list each time.
func (m *Manager) isCheckDue(p ledPartition, remote *metadata.RemoteLog, b metadata.BucketOwnership) bool {
	isInherited := func(o *metadata.RemoteObject) bool { return o.ID.Generation < b.Generation }
	followsTakeover := b.Predecessor.Key != "" || slices.ContainsFunc(remote.Objects, isInherited)
	s := m.opts.Settings()
	switch {
	case followsTakeover && p.checkedGeneration.Load() != b.Generation:
		return true
	case p.needsCheck.Load(), len(remote.Lost) > 0: // the operator may have put the objects back
		return m.hasPassed(max(s.VerifyDelay, s.TaskInterval), p.checkedAt)
	default:
		return len(remote.Objects) > 0 && m.hasPassed(s.CheckInterval, p.checkedAt)
	}
}

// checker compares partitions with the store, during one pass.
// It reads snapshots once for all of them, because a snapshot has the metadata of the whole cluster.
type checker struct {
	m           *Manager
	predecessor *metadata.Image // nil until a partition needs it
	history     *history        // likewise
}

// check finds what the store has lost of a partition, and repairs it in the first way that works:
//
//  1. After a takeover, it adopts objects that the metadata had forgotten.
//  2. It uploads again what the disk still has.
//  3. It takes the objects that an earlier metadata snapshot has for the offsets, or remote segments that none names.
//  4. It notes the rest as lost, which opens an incident.
func (c *checker) check(ctx context.Context, p ledPartition) error {
	m := c.m
	// This is read first, so that a takeover during the check makes another one due.
	generation := m.image.Load().BucketOwnership().Generation
	if err := c.adopt(ctx, p); err != nil {
		return err
	}
	isSuspect, err := m.scrub(ctx, p)
	if err != nil {
		return err
	}
	remote, losses, localStart, err := m.compareWithStore(ctx, p)
	if err != nil {
		return err
	}
	hasMore := false
	if remote.Backup == nil {
		hasMore, err = c.repair(ctx, p, remote, losses, localStart)
	} else if len(losses) > 0 { // the log has all that a backup needs, so a backup never has lost ranges
		m.opts.Logger.Warn("the object store has lost a part of a backup, which will be made again",
			"partition", p.log.Partition())
		p.needsFullBackup.Store(true)
	}
	// The check counts even if its repair has failed, so that merges go on until the next try.
	p.checkedAt = m.opts.Now()
	p.checkedGeneration.Store(generation)
	p.needsCheck.Store(isSuspect || hasMore || p.pending != nil || err != nil) // one repair may not be enough
	return err
}

// repair handles the losses of a tiered partition. It notes none as lost before the search of the store has ended,
// because an operator could then give up records that the store has. It reports whether that search goes on.
func (c *checker) repair(ctx context.Context, p ledPartition, remote *metadata.RemoteLog, losses []loss, localStart int64) (bool, error) {
	m := c.m
	gone, onDisk := splitLosses(p.log, losses, localStart)
	isRebuilt, hasMore, err := c.rebuild(ctx, p, remote, gone)
	if isRebuilt {
		if remote, losses, localStart, err = m.compareWithStore(ctx, p); err != nil {
			return hasMore, err
		}
		searched := gone
		gone, onDisk = splitLosses(p.log, losses, localStart)
		if hasOtherMissing(gone, searched) { // the store has lost more during the search
			hasMore, p.rebuiltAt = true, time.Time{}
		}
	}
	if err == nil && !hasMore {
		err = m.noteLost(ctx, p, remote, gone)
	}
	repairErr := m.beginRepair(ctx, p, remote, onDisk)
	return hasMore, cmp.Or(err, repairErr)
}

// hasOtherMissing reports whether losses need an object that earlier losses did not.
func hasOtherMissing(losses, earlier []loss) bool {
	known := map[objectName]bool{}
	for _, s := range searchesFor(earlier, 0) {
		known[nameOf(s.object)] = true
	}
	return slices.ContainsFunc(searchesFor(losses, 0), func(s search) bool { return !known[nameOf(s.object)] })
}

// compareWithStore returns a partition's remote log, its losses, and the local start offset.
// For a tiered partition, a gap between the remote log and the local one is a loss too.
func (m *Manager) compareWithStore(ctx context.Context, p ledPartition) (
	_ *metadata.RemoteLog, _ []loss, localStart int64, _ error) {
	localStart = p.log.LocalStartOffset() // first: records are in the remote log before they leave the disk
	image := m.image.Load()
	remote := image.RemoteLog(p.id)
	s, err := m.partitionStore(image, p.id)
	if err != nil || !remote.Exists {
		return &remote, nil, localStart, err
	}
	listed, err := s.list(ctx)
	if err != nil {
		return nil, nil, 0, err
	}
	losses, err := s.findLosses(ctx, &remote, listed)
	if end := remote.NextOffset(); remote.Backup == nil && end < localStart {
		losses = append(losses, loss{OffsetRange: metadata.OffsetRange{From: end, To: localStart}})
	}
	return &remote, losses, localStart, err
}

// splitLosses returns the parts of the losses that a log lacks, and those that it can upload again.
func splitLosses(l *log.Log, losses []loss, localStart int64) (gone, onDisk []loss) {
	for _, whole := range losses {
		border := min(max(whole.From, localStart), whole.To)
		if border < whole.To && isRemovedByCleaner(l, border, whole.To) {
			border = whole.To
		}
		if whole.From < border {
			gone = append(gone, whole.within(whole.From, border))
		}
		if border < whole.To {
			onDisk = append(onDisk, whole.within(border, whole.To))
		}
	}
	return gone, onDisk
}

// isRemovedByCleaner reports whether the next stable batch of a log comes after a range. Another replica may have uploaded
// records there, if the topic was once compacted. No object can stand for a range without a batch.
func isRemovedByCleaner(l *log.Log, from, to int64) bool {
	data, err := l.ReadLocal(from, 1, log.UpToLastStable, true)
	if err != nil {
		return false // the repair reports it
	}
	defer data.Region.Release()
	return data.Region.Size() > 0 && data.NextOffset > to
}

// noteLost puts the losses that cannot be repaired from the disk into the metadata.
// It replaces the whole list, so a range whose objects are back is no longer lost. The list opens the incident, and
// bounds what an operator can accept. Consumers do not need it: their own reads fail at a loss.
func (m *Manager) noteLost(ctx context.Context, p ledPartition, remote *metadata.RemoteLog, losses []loss) error {
	var lost []metadata.OffsetRange
	firstKey := "none"
	for _, l := range losses {
		last := len(lost) - 1
		switch {
		case last >= 0 && lost[last].To == l.From:
			lost[last].To = l.To
		case len(lost) < maxLostRanges:
			lost = append(lost, l.OffsetRange)
		}
		if last < 0 && l.object != nil {
			firstKey = ObjectKey(p.id, l.object)
		}
	}
	if slices.Equal(lost, remote.Lost) {
		return nil
	}
	if len(lost) > 0 {
		m.opts.Logger.Error("records are neither in the object store nor on the disk, and consumers stop before them",
			"partition", p.log.Partition(), "offset", lost[0].From, "end", lost[0].To, "object", firstKey)
	}
	return m.commit(ctx, p.newChange(remote, metadata.RemoteLogRecord{Lost: &lost}))
}

// beginRepair uploads losses that the disk has, as a pending rewrite.
// The local segments of a missing object stay until that is committed, because verifyRemoteSegments stops at the object.
func (m *Manager) beginRepair(ctx context.Context, p ledPartition, remote *metadata.RemoteLog, losses []loss) error {
	if len(losses) == 0 {
		return nil
	}
	u, err := m.newUploader(ctx, p.id)
	if err != nil {
		return err
	}
	next := remote.Objects
	for _, l := range losses {
		patch, err := u.uploadAgain(ctx, p.log, l.From, l.To, segmentsPerRepair-len(u.written))
		if err != nil {
			return err
		}
		next = replaceRange(next, patch)
	}
	m.opts.Logger.Warn("the object store has lost records, which were uploaded again", "partition", p.log.Partition(),
		"offset", u.written[0].BaseOffset, "objects", len(u.written))
	m.holdRewrite(p, remote, next, u)
	return nil
}

// adopt fills the losses of a tiered partition with objects that the predecessor names. That is a later state of this
// same cluster, so it has the same records at the offsets that had left this disk before the takeover.
//
// It commits at once and uploads nothing. The comparison that follows finds an adopted object that the store lacks.
// Adoption ends with the generation's first garbage collection, which clears the predecessor.
func (c *checker) adopt(ctx context.Context, p ledPartition) error {
	m := c.m
	b := m.image.Load().BucketOwnership()
	isFirstAfterTakeover := b.Predecessor.Key != "" && p.checkedGeneration.Load() != b.Generation
	if !isFirstAfterTakeover || !p.log.Config().RemoteStorage {
		return nil
	}
	if c.predecessor == nil {
		snapshot, err := m.readOwnSnapshot(ctx, b.Predecessor)
		if isUnusable(err) {
			snapshot.image = metadata.EmptyImage()
		} else if err != nil {
			return err
		}
		c.predecessor = snapshot.image
	}
	donor := c.predecessor.RemoteLog(p.id)
	canOpen := haveSameObjectKey(c.predecessor.TopicByID(p.id.TopicID), m.image.Load().TopicByID(p.id.TopicID))
	if donor.Backup != nil || !canOpen {
		return nil
	}
	remote, losses, localStart, err := m.compareWithStore(ctx, p)
	if err != nil {
		return err
	}
	// What a later generation has uploaded may have been written after the takeover, and differ from the predecessor's.
	limit := localStart
	for _, o := range remote.Objects {
		if o.ID.Generation > c.predecessor.BucketOwnership().Generation {
			limit = min(limit, o.BaseOffset)
		}
	}
	next, end := remote.Objects, int64(0)
	for _, l := range losses {
		if patch := sliceObjects(donor.Objects, max(l.From, donor.StartOffset), min(l.To, limit)); len(patch) > 0 {
			next = replaceRange(next, patch)
			end = patch[len(patch)-1].EndOffset
		}
	}
	change := p.changeTo(remote, next)
	if len(change.Objects) == 0 {
		return nil
	}
	for _, e := range donor.Epochs {
		isForgotten := remote.EndOffset() <= e.StartOffset || len(remote.Epochs) == 0
		if e.StartOffset < end && isForgotten {
			change.Epochs = append(change.Epochs, e)
		}
	}
	m.opts.Logger.Info("adopting objects from the newest checkpoint before the takeover",
		"partition", p.log.Partition())
	return m.commit(ctx, change)
}

// haveSameObjectKey reports whether own can open the objects of donor. Either may be nil.
// Metadata from before the topic's first sealed upload lacks the key, or has made another one since.
func haveSameObjectKey(donor, own *metadata.Topic) bool {
	if donor == nil || own == nil {
		return false
	}
	return donor.ObjectKey == nil || (own.ObjectKey != nil && own.ObjectKey.ID() == donor.ObjectKey.ID())
}
