package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/node/tiering"
	"github.com/barnabas-broker/barnabas/internal/testkit/memorystore"
	"github.com/barnabas-broker/barnabas/metadata"
)

// At the end of a history, each replica must serve all committed records from the start offset on, apart from accepted losses
// (check.go). This file adds that a loss has no offset of a segment that the store still has, and that no such segment is deleted.

// remoteHistory is what the checker knows of the remote log of one partition.
type remoteHistory struct {
	metadata.RemoteLog // at the last check
	// segments has each remote segment that the log has ever reached, by its key. The parts of a merged one are among them.
	segments map[string]*metadata.RemoteObject
	returned map[string]bool // segments that a rollback has brought back
}

// noteSegment adds an entry of the remote log. A rebuilt manifest can list one segment in several parts, and all of them count.
func (p *remoteHistory) noteSegment(key string, o metadata.RemoteObject) {
	if known := p.segments[key]; known != nil {
		o.BaseOffset, o.EndOffset = min(o.BaseOffset, known.BaseOffset), max(o.EndOffset, known.EndOffset)
	}
	p.segments[key] = &o
}

// partitionOf returns nil unless key is that of a segment which was committed.
func (s *losses) partitionOf(key string) *remoteHistory {
	for _, p := range s.partitions {
		if p.segments[key] != nil {
			return p
		}
	}
	return nil
}

func (s *losses) noteReturn(key string) {
	p := s.partitionOf(key)
	if p == nil {
		return
	}
	p.returned[key] = true
	if p.TopicID != s.cluster.checker.topic {
		s.cluster.faults.made["returned segment of a deleted topic"]++
	} else if p.segments[key].BaseOffset < p.StartOffset {
		s.cluster.faults.made["returned segment of deleted records"]++
	}
}

// survivors returns the keys of the committed segments that the store has for an offset.
func (s *losses) survivors(p *remoteHistory, offset int64) (keys []string) {
	for key, o := range p.segments {
		if o.BaseOffset <= offset && offset < o.EndOffset && int64(len(s.store.objects[key].body)) == o.ObjectSize {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	return keys
}

// isAccepted reports whether the operator has given up an offset. s may be nil.
func (s *losses) isAccepted(h *history, offset int64) bool {
	return s != nil && s.remoteLogOf(h).SkipAccepted(offset) > offset
}

// checkChange checks the newest metadata of a partition.
func (s *losses) checkChange(h *history) {
	l := s.remoteLogOf(h)
	p := s.partitions[l.PartitionID]
	if p == nil {
		p = &remoteHistory{segments: map[string]*metadata.RemoteObject{}, returned: map[string]bool{}}
		s.partitions[l.PartitionID] = p
	}
	if l.StartOffset < p.StartOffset || l.StartOffset > h.deletable {
		s.world.fail("partition %d starts at offset %d after %d; records below %d are deleted", h.partition, l.StartOffset, p.StartOffset, h.deletable)
	}
	if !slices.Equal(l.Objects, p.Objects) {
		s.walk(s.cluster.quorum.newest(), l, func(key string, o *metadata.RemoteObject) {
			if !o.IsManifest() {
				p.noteSegment(key, *o)
			}
		})
	}
	for _, r := range l.Accepted {
		for offset := p.SkipAccepted(r.From); offset < r.To; offset = p.SkipAccepted(offset + 1) {
			s.checkGivenUp(p, offset)
		}
	}
	p.RemoteLog = *l
}

// checkGivenUp checks an offset whose loss has just been accepted. A hasty operator does not wait until the leader finds a segment
// that has come back.
func (s *losses) checkGivenUp(p *remoteHistory, offset int64) {
	s.cluster.faults.made["lost record"]++
	for _, key := range s.survivors(p, offset) {
		if !s.isHasty || !p.returned[key] {
			s.world.fail("offset %d of partition %d is reported as lost, although the store has %s", offset, p.Partition, key)
		}
	}
}

// checkDeletion checks an object that is about to be deleted by a pass that began at some time. No pass can allow for an accident
// between its look at the store and its deletions.
func (s *losses) checkDeletion(key string, passBegan time.Duration) {
	s.cluster.faults.made["deleted object"]++
	p := s.partitionOf(key)
	if p == nil || p.TopicID != s.cluster.checker.topic || passBegan <= s.lastAccident {
		return
	}
	o := p.segments[key]
	for offset := p.SkipAccepted(max(o.BaseOffset, p.StartOffset)); offset < o.EndOffset; offset = p.SkipAccepted(offset + 1) {
		if slices.Equal(s.survivors(p, offset), []string{key}) {
			s.world.fail("%s is deleted, which is the last segment with offset %d of partition %d", key, offset, p.Partition)
		}
	}
}

// settle lets the garbage collection follow the operator's last commands. It then empties the caches, which could hide a loss.
func (s *losses) settle() {
	s.world.run(cleanupTime)
	for _, b := range s.cluster.brokers {
		b.newTieringManager().Apply(nil, b.image())
	}
}

// checkRestore checks that the store alone has the present state again, without deleted records and purged topics.
func (s *losses) checkRestore() {
	c, store := s.cluster, memorystore.New()
	for key, o := range s.store.objects {
		store.Objects[key] = o.body
	}
	contents, err := tiering.Restorer{ObjectStore: store, OperatorKeys: c.operatorKeys}.Inspect(s.ctx)
	if err != nil {
		s.world.fail("the cluster cannot be restored: %v", err)
	}
	image := contents.Image
	if len(contents.Missing) > 0 || len(image.SortedDeletedTopics())+len(image.PurgedTopics()) > 0 {
		s.world.fail("a restore lacks %v, or has a purged topic", contents.Missing)
	}
	for _, h := range c.checker.histories {
		present := s.remoteLogOf(h)
		l := image.RemoteLog(present.PartitionID)
		if l.StartOffset != present.StartOffset || l.NextOffset() != int64(len(h.committed)) || len(l.Lost) > 0 {
			s.world.fail("a restore has partition %d from offset %d to %d without %v, instead of %d to %d", h.partition,
				l.StartOffset, l.NextOffset(), l.Lost, present.StartOffset, len(h.committed))
		}
	}
	// A later generation keeps the objects that it has not inherited.
	if image.BucketOwnership().Generation > 1 {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(store.Objects)) {
		if strings.HasPrefix(key, "v1/data/") && !strings.HasPrefix(key, fmt.Sprintf("v1/data/%x/", c.checker.topic[:])) {
			s.world.fail("the object %s of a purged topic is left behind", key)
		}
	}
}
