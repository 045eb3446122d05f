package coordinator

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// maxAppends bounds the batches of one partition that wait for replication. Further writes stay in the queue, and share the
// next batch.
const maxAppends = 16

// appendedBatch is a batch that the storage has got, and whose outcome the machine has not. Partition.mu guards it.
type appendedBatch[W Write] struct {
	writes     []W
	hasOutcome bool
	offset     int64 // of the first record
	err        error
}

// mayAppendLocked reports whether the next batch may be appended. After a failure the machine has to get the outcome first,
// because queued writes may rely on the failed one.
func (p *Partition[M, W]) mayAppendLocked() bool {
	if len(p.queue) == 0 || len(p.inFlight) == maxAppends {
		return false
	}
	return !slices.ContainsFunc(p.inFlight, func(b *appendedBatch[W]) bool { return b.err != nil })
}

// appendLocked appends writes from the front of the queue, as many as fit into one batch. It reports false if nothing may be
// appended now. It releases the lock during the append.
func (p *Partition[M, W]) appendLocked() bool {
	if !p.mayAppendLocked() {
		return false
	}
	r := p.runtime
	p.mu.Unlock()
	maxBytes := r.opts.Storage.MaxBatchBytes(p.id)
	p.mu.Lock()
	if !p.mayAppendLocked() { // a failure or a resignation came while the lock was released
		return true
	}
	b := &appendedBatch[W]{writes: p.takeWritesLocked(maxBytes)}
	p.inFlight = append(p.inFlight, b)
	a, err := p.encodeLocked(b.writes)
	p.mu.Unlock()
	defer p.mu.Lock()
	if err == nil && p.builder.Count() > 0 {
		r.stats.appends.Add(1)
		a.Batch, err = p.builder.Finish()
		p.batch = a.Batch
	}
	if err != nil {
		p.onAppended(b, -1, err)
		return true
	}
	r.opts.Storage.Append(a, func(offset int64, err error) { p.onAppended(b, offset, err) })
	return true
}

// takeWritesLocked removes the writes for the next batch from p.queue.
func (p *Partition[M, W]) takeWritesLocked(maxBytes int) []W {
	size, n := protocol.BatchOverhead, 0
	for _, w := range p.queue {
		_, bytes := w.Size()
		alone := w.Transaction() != nil
		size += bytes
		if n > 0 && (alone || size > maxBytes) {
			break
		}
		n++
		if alone {
			break
		}
	}
	writes := slices.Clone(p.queue[:n])
	p.queue = slices.Delete(p.queue, 0, n)
	return writes
}

// encodeLocked adds the records of the writes to p.builder, and returns the append without its batch.
func (p *Partition[M, W]) encodeLocked(writes []W) (Append, error) {
	opts := p.runtime.opts
	a := Append{Partition: p.id, LeaderEpoch: p.LeaderEpoch(), Timeout: opts.Timeout}
	batch := protocol.BatchOptions{LeaderEpoch: a.LeaderEpoch, Codec: opts.Codec}
	if t := writes[0].Transaction(); t != nil {
		a.Verification, batch.Transactional, batch.Producer = t.Verification, true, &t.Producer
	}
	if cap(p.batch) > 1<<20 {
		p.batch = nil // do not keep the memory of a very large batch
	}
	p.builder.Reset(p.batch[:0], batch)
	for _, w := range writes {
		if err := w.AppendTo(&p.builder); err != nil {
			return a, err
		}
	}
	return a, nil
}

// onAppended records the outcome of an append. Outcomes may arrive in any order.
func (p *Partition[M, W]) onAppended(b *appendedBatch[W], offset int64, err error) {
	p.mu.Lock()
	b.hasOutcome, b.offset, b.err = true, offset, err
	p.mu.Unlock()
	p.drainQueues()
}

// deliverOutcomesLocked notifies the machine of the outcomes that have arrived, in the order of the writes. Only the goroutine
// that appends calls it, so a reload never begins during an append and misses its records. It may release the lock.
func (p *Partition[M, W]) deliverOutcomesLocked() {
	for len(p.inFlight) > 0 && p.inFlight[0].hasOutcome {
		b := p.inFlight[0]
		p.inFlight = slices.Delete(p.inFlight, 0, 1)
		// The writes of one batch share its outcome. Their records are consecutive, which gives the offset of each write.
		reload, records := false, 0
		for _, w := range b.writes {
			n, _ := w.Size()
			a := p.machine.Written(w, b.offset+int64(records), b.err)
			p.queueActionsLocked(a)
			records += n
			reload = reload || a.Reload
		}
		if reload {
			// The later writes were decided on state that differs from the log, so they fail too.
			p.replies = append(p.replies, p.failWritesLocked(b.err)...)
			p.restoreStateLocked(b)
		}
		if b.err != nil && records > 0 {
			transactional := b.writes[0].Transaction() != nil
			p.callUnlocked(func() { p.reportFailure(b.err, transactional) })
		}
	}
}

// restoreStateLocked makes the state equal to the log again, after a batch and all later writes have failed. It may release the lock.
func (p *Partition[M, W]) restoreStateLocked(failed *appendedBatch[W]) {
	reverter, canRevert := any(p.machine).(Reverter[W])
	mayBeInLog := failed.offset >= 0 || len(p.inFlight) > 0
	if mayBeInLog || !canRevert {
		p.dropMachineLocked(loading)
		p.callUnlocked(p.startReload)
		return
	}
	for _, w := range slices.Backward(slices.Concat(failed.writes, p.queue)) {
		reverter.Revert(w)
	}
	p.queue = nil
}

// reportFailure counts and logs a failed append. It does not warn about a leader change, or about a write that belongs to a
// client's transaction. Both can fail in normal operation.
func (p *Partition[M, W]) reportFailure(err error, transactional bool) {
	r := p.runtime
	r.stats.appendsFailed.Add(1)
	if !transactional && CodeOf(err) != protocol.ErrNotLeaderOrFollower && r.failures.Allow() {
		r.opts.Logger.Warn("cannot write the state of a coordinator", "topic", r.opts.Topic, "partition", p.id, "err", err)
	}
}

func (p *Partition[M, W]) startReload() {
	r := p.runtime
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.closed {
		r.beginLoadLocked()
		r.running.Go(p.load)
	}
}
