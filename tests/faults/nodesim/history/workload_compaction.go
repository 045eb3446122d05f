//go:build nodesim

package history

import (
	"fmt"
	"math/rand/v2"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"
)

// runCompaction: a table that is built from any replica has the last committed value of each key, and no deleted key.
func runCompaction(w *world) {
	var others sync.WaitGroup
	defer others.Wait()
	if w.aimsAtCopies() {
		others.Go(func() { runLedger(w) })
		if w.HasArchive {
			others.Go(func() { runArchive(w) })
		}
	}
	t := w.east.createTopic("table", "cleanup.policy=compact", "segment.ms=4000", "min.cleanable.dirty.ratio=0.01", "delete.retention.ms=2000")
	wr := t.startWriter(writer{isTransactional: oneIn(2), options: []kgo.Opt{t.forgetsBatches()}, prepare: func(next *write) {
		next.key = fmt.Append(nil, "key-", next.id/12+rand.N(4)) // old keys are not written again, so their errors stay
		if oneIn(3) {
			next.value = nil
		}
	}})
	t.startReader()
	w.await("compaction", wr.checkDone)
	t.readReplicas(func(m *machine, partition int32, records []*kgo.Record) {
		table := map[string]*write{}
		for _, r := range records {
			table[string(r.Key)] = t.observe(r)
		}
		last := map[string]*write{}
		mayBeDeleted := map[string]bool{} // by a tombstone without a result, which is gone by now
		for _, each := range t.writes {
			key := string(each.key)
			switch {
			case each.partition != partition:
			case each.copies > 0:
				last[key], mayBeDeleted[key] = each, each.value == nil
				w.count("compacted records")
			case each.value == nil && (each.transaction == nil || each.transaction.mayCommit):
				mayBeDeleted[key] = true
			}
		}
		w.counts["compacted records"] -= len(records)
		for key, want := range last {
			switch got := table[key]; {
			case got == nil && !mayBeDeleted[key]:
				w.fail("%s has lost %s in %s-%d, whose last write is %d", m, key, t.name, partition, want.id)
			case got != nil && got != want && (got.value != nil || want.value != nil):
				w.fail("%s has write %d for %s in %s-%d, whose last write is %d", m, got.id, key, t.name, partition, want.id)
			}
		}
	})
}
