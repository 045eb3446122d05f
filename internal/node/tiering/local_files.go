package tiering

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
)

// A local segment below the start offset of the remote log has expired, and goes without a proof; see retention.go.
// Any other is deleted only if all of this holds, and was seen within the same pass:
//
//  1. Local retention has expired it.
//  2. Its records are settled: their remote segments are older than VerifyDelay, and a metadata snapshot has their
//     offsets. That snapshot may name other objects for them, from before a merge or a repair.
//  3. The store has just served those remote segments and their manifests, with the right checksums.
//  4. After that, the cluster owns the store, its metadata is the newest, and this broker leads the partition.
//
// If a pass ends inside a local segment, the next pass reads only the indexes of the objects that are verified already.
// Nothing of the proof is stored, so a crash or an election before the deletion only means that it is made again.
// Followers make the same proof for what their leader has deleted; see replicas.go.

const (
	partitionsPerProof = 200                            // so that little time passes between the reads and the deletion
	segmentsPerProof   = 256                            // of one partition, unless its oldest local segment needs more
	bytesPerProof      = objectsPerTurn * maxObjectSize // likewise
)

// remoteEnds says how far the remote logs of tiered partitions reached in one image. It is kept for minutes, and the
// image would hold all objects that have been replaced since. It never changes.
type remoteEnds struct {
	generation int32
	version    int64 // of the image
	// The results of EndOffset and NextOffset of each [metadata.RemoteLog].
	end, next map[metadata.PartitionID]int64
}

func remoteEndsOf(image *metadata.Image) *remoteEnds {
	e := &remoteEnds{generation: image.BucketOwnership().Generation, version: image.Version(),
		end: map[metadata.PartitionID]int64{}, next: map[metadata.PartitionID]int64{}}
	for l := range image.RemoteLogs() {
		if l.Backup == nil {
			e.end[l.PartitionID], e.next[l.PartitionID] = l.EndOffset(), l.NextOffset()
		}
	}
	return e
}

// settling delays the ends of the remote logs. It needs no clock but that of this process, so a wrong clock cannot
// shorten the delay.
//
// The present ends become the candidate. The candidate settles when it has waited for VerifyDelay and a snapshot has
// caught up with it, and the next candidate is taken then. So records settle after one to two delays. A restart of the
// broker or a new generation begins with nothing settled.
//
// Each task that needs one has its own, so it needs no lock.
type settling struct {
	candidate *remoteEnds
	since     time.Time   // when the candidate was taken
	settled   *remoteEnds // nil at first
}

// settledEnds returns the ends in an image of the present generation that this broker had at least VerifyDelay ago, and
// that is not newer than the newest metadata snapshot. They are empty if there is none.
func (m *Manager) settledEnds(s *settling) *remoteEnds {
	image := m.image.Load()
	b := image.BucketOwnership()
	switch {
	case s.candidate == nil || s.candidate.generation != b.Generation:
		*s = settling{candidate: remoteEndsOf(image), since: m.opts.Now(), settled: &remoteEnds{}}
	case m.opts.Now().Before(s.since): // the clock was set back, which hasPassed would take for the end of the wait
		s.since = m.opts.Now()
	case m.hasPassed(m.opts.Settings().VerifyDelay, s.since) && b.Newest.Version >= s.candidate.version:
		*s = settling{candidate: remoteEndsOf(image), since: m.opts.Now(), settled: s.candidate}
	}
	return s.settled
}

// snapshotIfDeletionWaits writes a metadata snapshot if local files wait for nothing else. With the default intervals, the
// regular snapshots come first. Any broker may do this, not only the keeper. freesMore reports whether more files could
// go if other ends were the settled ones.
func (m *Manager) snapshotIfDeletionWaits(ctx context.Context, s *settling, freesMore func(*remoteEnds) bool) error {
	image := m.image.Load()
	b := image.BucketOwnership()
	lacksOnlySnapshot := m.hasPassed(m.opts.Settings().VerifyDelay, s.since) && b.Newest.Version < s.candidate.version
	if !lacksOnlySnapshot || !freesMore(remoteEndsOf(image)) {
		return nil
	}
	if err := m.checkOwnership(ctx); err != nil {
		return err
	}
	return m.writeSnapshot(ctx, ownerOf(b), false)
}

// readBackSettled reads new remote segments once more, because most small stores do not sync. So a loss is repaired
// within minutes, although the local files may stay for days.
// It proves nothing for a deletion, which reads the segments again.
func (m *Manager) readBackSettled(ctx context.Context, p ledPartition, settled *remoteEnds) error {
	seen, err := m.verifyRemoteSegments(ctx, p.id, p.readBack, settled.end[p.id], verifyLastFrame, func(int64) bool { return true })
	p.readBack = max(p.readBack, seen)
	if isLoss(err) {
		p.readBack = settled.end[p.id] // the check takes over
	}
	return err
}

// verifyRemoteSegments calls verify for the remote segments from one offset to another, and returns the offset up to which
// it has seen all. It stops at an error, at a gap, and at an object that is too young to be trusted. After
// segmentsPerProof or bytesPerProof it also stops at the first offset for which isEnough is true.
//
// It walks the present remote log and uses no cache. Offsets below the start offset and accepted losses count as seen.
// The result is also valid together with an error.
func (m *Manager) verifyRemoteSegments(ctx context.Context, id metadata.PartitionID, from, to int64,
	verify func(context.Context, partitionStore, *metadata.RemoteLog, *metadata.RemoteObject) error,
	isEnough func(seen int64) bool) (seen int64, _ error) {
	image := m.image.Load()
	remote := image.RemoteLog(id)
	s, err := m.partitionStore(image, id)
	if err != nil || remote.Backup != nil {
		return from, err
	}
	seen = remote.SkipAccepted(max(from, remote.StartOffset))
	c := newCursor(&remote, seen)
	var count, size int64 // of the remote segments that were read
	hasDoneEnough := func() bool { return (count >= segmentsPerProof || size >= bytesPerProof) && isEnough(seen) }
	for seen < to && !hasDoneEnough() {
		o := c.next()
		if o == nil {
			break
		}
		if o.BaseOffset > seen {
			return seen, fmt.Errorf("no object has the offsets from %d to %d: %w", seen, o.BaseOffset, errDamaged)
		}
		// The settled ends may be from before tiering was turned off and on again.
		if age := m.opts.Now().Sub(time.UnixMilli(o.TimeMs)); age.Abs() < m.opts.Settings().VerifyDelay {
			break
		}
		if o.IsManifest() {
			if err := c.enter(ctx, s, o); err != nil {
				return seen, err
			}
			continue
		}
		// Damage below seen must keep no local file, because the disk cannot repair it. What lies above to is read when it is due.
		if err := verify(ctx, s, &remote, o.Cut(seen, to)); err != nil {
			return seen, err
		}
		seen = remote.SkipAccepted(min(o.EndOffset, to))
		count++
		size += o.ObjectSize
	}
	return seen, nil
}

// downloadMark says how far earlier passes have verified records that they could not yet delete.
type downloadMark struct {
	generation int32
	offset     int64
}

// offsetIn returns 0 after a takeover, because the store may be another one.
func (d downloadMark) offsetIn(generation int32) int64 {
	if d.generation != generation {
		return 0
	}
	return d.offset
}

// TrimLeadersOnce makes one pass over the tiered partitions that this broker leads, and deletes local files. It is a task of its
// own, so that no upload waits for its downloads. It reports whether more is due at once.
func (m *Manager) TrimLeadersOnce(ctx context.Context) (more bool, err error) {
	settled := m.settledEnds(&m.leaderSettling)
	led := m.ledPartitions(tieredTopics)
	more, err = m.deleteLocalFiles(ctx, led, settled)
	snapshotErr := m.snapshotIfDeletionWaits(ctx, &m.leaderSettling, func(present *remoteEnds) bool {
		return slices.ContainsFunc(led, func(p ledPartition) bool {
			return deletableOffset(p, present) > max(p.log.LocalStartOffset(), deletableOffset(p, settled))
		})
	})
	return more, unlessIntended(cmp.Or(err, snapshotErr))
}

// deleteLocalFiles applies local.retention.ms and local.retention.bytes. It reports whether more is due at once.
func (m *Manager) deleteLocalFiles(ctx context.Context, led []ledPartition, settled *remoteEnds) (
	more bool, err error) {
	// Steps 1 and 2 need no request, and leave only the partitions that have something to delete.
	wanted := map[metadata.PartitionID]int64{}
	led = slices.DeleteFunc(slices.Clone(led), func(p ledPartition) bool {
		wanted[p.id] = deletableOffset(p, settled)
		return wanted[p.id] <= p.log.LocalStartOffset()
	})
	if len(led) == 0 {
		return false, nil
	}
	if err := m.checkOwnership(ctx); err != nil { // otherwise each pass would download in vain
		return false, err
	}
	// A long backlog takes several passes, so that the deletion soon follows the reads.
	began := m.opts.Now()
	isTimeUp := func() bool { return m.hasPassed(maxUploadTime, began) }
	shuffle(led, m.opts.Rand())
	for some := range slices.Chunk(led, partitionsPerProof) {
		// Step 3. A partition whose reads fail keeps the proof up to the failure. One that is not reached has none.
		var mu sync.Mutex
		proven := map[metadata.PartitionID]int64{}
		readErr := m.forEach(some, forSmallRequests(m.opts.Settings().CopyThreads), func(p ledPartition) error {
			if isTimeUp() {
				return nil
			}
			start := p.log.LocalStartOffset()
			_, firstEnd := p.log.SegmentAround(start)
			verify := func(ctx context.Context, s partitionStore, remote *metadata.RemoteLog, o *metadata.RemoteObject) error {
				if o.EndOffset <= p.downloaded.offsetIn(settled.generation) {
					return verifyLastFrame(ctx, s, remote, o)
				}
				return m.verifyObject(ctx, s, remote, o)
			}
			seen, err := m.verifyRemoteSegments(ctx, p.id, start, wanted[p.id], verify, func(seen int64) bool { return seen >= firstEnd })
			if err != nil {
				p.needsCheck.Store(true) // some stores report damage only by a request that fails
			}
			mu.Lock()
			defer mu.Unlock()
			proven[p.id] = min(seen, wanted[p.id])
			return err
		})
		// Step 4 comes after the reads. It shows that they went to the cluster's own store, and that no other
		// owner had claimed it by then, whose garbage collection could delete the objects.
		if err := m.checkOwnership(ctx); err != nil {
			return false, err
		}
		image := m.image.Load()
		// After a takeover the store may be another one, so what had settled before does not count.
		if image.BucketOwnership().Generation != settled.generation {
			return false, nil
		}
		for _, p := range some {
			present := image.TopicByID(p.id.TopicID).Partition(p.id.Partition)
			if present == nil || present.LeaderEpoch != p.leaderEpoch {
				continue
			}
			if offset, isReached := proven[p.id]; isReached {
				p.downloaded = downloadMark{settled.generation, offset}
			}
			deleted, _ := p.log.DeleteLocalSegments(proven[p.id], p.leaderEpoch) // the log reports a disk that fails
			// Only progress makes more due at once, so a proof that keeps failing does not spin.
			if deleted > 0 && proven[p.id] < wanted[p.id] {
				more = true
			}
		}
		err = cmp.Or(err, readErr)
		if isTimeUp() {
			return true, err
		}
	}
	return more, err
}

// deletableOffset returns the end of the local segments that have expired, and whose records are settled.
func deletableOffset(p ledPartition, settled *remoteEnds) int64 {
	cfg, end := p.log.Config(), settled.end[p.id]
	expired, err := p.log.LocallyExpiredOffset(cfg.LocalRetentionAge, cfg.LocalRetentionSize)
	if err != nil {
		return 0
	}
	if cfg.Mirror { // it compares its last batch with the source's, also while the store is offline
		last, _ := p.log.SegmentAround(p.log.LogEndOffset() - 1)
		expired = min(expired, last)
	}
	if expired <= end {
		return expired
	}
	// The settled records may end inside a local segment, which then stays as a whole.
	base, _ := p.log.SegmentAround(end)
	return min(base, end)
}
