//go:build nodesim

package history

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Random damage seldom hits a place where the copies differ, or leaves only the object store. So the histories with damage and compaction
// have two more topics, whose damage is aimed.

// cleanerPause returns the log.cleaner.backoff.ms of a broker in such a history. One cleaner is several passes ahead of the others.
func (m *machine) cleanerPause() time.Duration {
	s, w := m.site, m.site.world
	if m == s.brokers[w.FastCleaner%len(s.brokers)] {
		return 3 * time.Second
	}
	return w.SlowCleanerPause
}

// runLedger: no repair shows an aborted record that the replica's cleaner had removed. Each key is written once, so only aborts leave gaps.
// The segments are so small that many transactions end in a later one.
func runLedger(w *world) {
	t := w.east.createTopic("ledger", "cleanup.policy=compact", "segment.bytes=400", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=2000")
	wr := t.startWriter(writer{isTransactional: true, options: []kgo.Opt{t.forgetsBatches()}, prepare: func(next *write) {
		next.key, next.value = fmt.Append(nil, next.id), bytes.TrimRight(next.value, ".")
	}})
	t.aimDamage(t.damageBesideAbortedBatch)
	w.await("the ledger", wr.checkDone)
	t.readReplicas(func(m *machine, partition int32, records []*kgo.Record) {
		has := map[*write]bool{}
		for _, r := range records {
			has[t.observe(r)] = true
		}
		for _, each := range t.writes {
			if each.partition == partition && each.isAcknowledged && !has[each] {
				w.fail("%s has lost write %d in %s-%d", m, each.id, t.name, partition)
			}
		}
	})
}

// runArchive: records that are damaged on all replicas come back from the object store.
func runArchive(w *world) {
	t := w.east.createTopic("archive", "remote.storage.enable=true", "retention.ms=-1", "segment.ms=5000")
	t.isOrdered = true
	wr := t.startWriter(writer{isTransactional: oneIn(2), options: []kgo.Opt{t.forgetsBatches()}})
	t.aimDamage(t.damageUploadedBatch)
	w.await("the archive", wr.checkDone)
	t.audit()
}

// aimDamage tries to damage a partition about once a second, until the faults have ended.
func (t *topic) aimDamage(try func(tp protocol.TopicPartition, replicas []*machine)) {
	for ; t.world.hasFaults(); time.Sleep(rand.N(2 * time.Second)) {
		tp := protocol.TopicPartition{Topic: t.name, Partition: rand.N(t.world.Partitions)}
		state := t.site.image().Partition(tp)
		if state == nil || state.IsReassigning() {
			continue
		}
		var replicas []*machine
		for _, id := range state.Replicas {
			replicas = append(replicas, t.site.machine(id))
		}
		if !slices.ContainsFunc(replicas, func(m *machine) bool { return !m.node.isReady() || m.logOf(tp) == nil }) {
			try(tp, replicas)
		}
	}
}

// aimedFlip is a flip of the last byte of a batch.
type aimedFlip struct {
	wound
	segment *storedSegment
	batch   storedBatch
}

// aimAt returns the flip for the last batch at or below offset, if that is in an intact, closed segment and not in the page cache.
func (m *machine) aimAt(tp protocol.TopicPartition, segments []*storedSegment, offset int64) (_ aimedFlip, ok bool) {
	for _, s := range segments {
		for _, b := range slices.Backward(s.batches) {
			if b.BaseOffset <= offset && offset < s.next {
				end := b.pos + int64(len(b.bytes))
				ok = s.isIntact && s.next != math.MaxInt64 && !m.isCached(s.file, b.pos, end)
				return aimedFlip{wound{m, tp, s.offsetsOf(b.pos, end)}, s, b}, ok
			}
		}
	}
	return aimedFlip{}, false
}

func (f aimedFlip) inflict() {
	w, last := f.machine.site.world, len(f.batch.bytes)-1
	w.wounds = append(w.wounds, f.wound)
	w.note("FAULT aimed damage at %s: a flipped bit in %s, offsets %v", f.machine, f.segment.file, f.OffsetRange)
	f.machine.changeFile(f.segment.file, func(file crashfs.File) { file.WriteAt([]byte{f.batch.bytes[last] ^ 1}, f.batch.pos+int64(last)) })
}

// damageBesideAbortedBatch damages the batch before a gap in which another replica still has an aborted batch. The gap then counts as
// damaged too, so the copy brings that batch back.
func (t *topic) damageBesideAbortedBatch(tp protocol.TopicPartition, replicas []*machine) {
	m, other := t.site.brokers[t.world.FastCleaner%len(t.site.brokers)], oneOf(replicas...)
	if m == other || !slices.Contains(replicas, m) {
		return
	}
	own := m.readSegments(tp)
	for _, s := range other.readSegments(tp) {
		// The marker of a segment's last batch is in the next one.
		if len(s.batches) == 0 || s.batches[len(s.batches)-1].IsControl() {
			continue
		}
		offset := s.batches[len(s.batches)-1].BaseOffset
		flip, ok := m.aimAt(tp, own, offset)
		isHit := slices.ContainsFunc(t.world.wounds, func(earlier wound) bool { return earlier == flip.wound })
		if ok && flip.batch.LastOffset() < offset && !isHit && t.site.hasGoodCopy(flip.wound) && oneIn(3) {
			t.world.count("damage: beside aborted batches that only other replicas have")
			flip.inflict()
			return
		}
	}
}

// damageUploadedBatch damages the same batch on each replica.
func (t *topic) damageUploadedBatch(tp protocol.TopicPartition, replicas []*machine) {
	l := replicas[0].logOf(tp)
	offset := rand.N(l.HighWatermark() + 1)
	var flips []aimedFlip
	for _, m := range replicas {
		flip, ok := m.aimAt(tp, m.readSegments(tp), offset)
		if !ok || !l.IsRemote(flip.To-1) {
			return
		}
		flips = append(flips, flip)
	}
	t.world.count("damage: on all replicas, of uploaded records")
	for _, flip := range flips {
		flip.inflict()
	}
}
