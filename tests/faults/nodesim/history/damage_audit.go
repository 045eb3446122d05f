//go:build nodesim

package history

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// replayTopics reads old records from any replica during the faults, as a new application would. The workloads read only new ones. A read
// may fail, but it must not get a changed record, an aborted one, or one twice, and must not pass one.
func (w *world) replayTopics() {
	for ; w.hasFaults(); time.Sleep(rand.N(3 * time.Second)) {
		if len(w.topics) == 0 {
			continue
		}
		t, partition := oneOf(w.topics...), rand.N(w.Partitions)
		state := t.site.image().Partition(protocol.TopicPartition{Topic: t.name, Partition: partition})
		if state == nil || len(t.writes) == 0 { // a dead letter topic has no writes of its own
			continue
		}
		m := t.site.machine(oneOf(state.Replicas...))
		records, _ := m.newProbe().readAll(t.name, partition, 0)
		has, last := map[position]bool{}, int64(-1)
		for _, r := range records {
			if r.Offset <= last {
				w.fail("%s sends %s %v after offset %d", m, t.name, positionOf(r), last)
			}
			t.observe(r)
			has[positionOf(r)], last = true, r.Offset
			w.count("damage: records replayed")
		}
		for at := range t.log {
			if at.partition == partition && at.offset < last && !has[at] && !t.site.isCompacted(t.name) {
				w.fail("%s passes over %s %v", m, t.name, at)
			}
		}
	}
}

// checkUndamaged reads the disks themselves. It returns nil if each replica has only intact batches, and the same ones as the others.
func (s *site) checkUndamaged() error {
	for _, tp := range s.partitions() {
		known, isCompacted := map[int64]storedBatch{}, s.isCompacted(tp.Topic)
		for _, id := range s.image().Partition(tp).Replicas {
			m := s.machine(id)
			l := m.logOf(tp)
			if l == nil || len(l.Damage()) > 0 {
				return fmt.Errorf("%s has no log of %v, or reports %+v", m, tp, m.node.broker.Replicas.Repairs())
			}
			segments, end := m.readSegments(tp), l.LocalStartOffset()
			if len(segments) > 0 && segments[0].base > end {
				return fmt.Errorf("%s lacks the first segment of %v", m, tp)
			}
			for _, segment := range segments {
				if !segment.isIntact && segment.next > l.LocalStartOffset() {
					return fmt.Errorf("%s has damage in %s, after %d intact batches", m, segment.file, len(segment.batches))
				}
				end = max(end, segment.base)
				for _, b := range segment.batches {
					other, isKnown := known[b.BaseOffset]
					if isKnown && (other.LeaderEpoch != b.LeaderEpoch || (!isCompacted && !bytes.Equal(other.bytes, b.bytes))) {
						return fmt.Errorf("the batch at offset %d in %s of %s differs from that of another replica", b.BaseOffset, segment.file, m)
					}
					known[b.BaseOffset], end = b, b.NextOffset()
				}
			}
			if end < l.HighWatermark() {
				return fmt.Errorf("the files of %v at %s end at offset %d, below the high watermark %d", tp, m, end, l.HighWatermark())
			}
		}
	}
	return nil
}
