package log

import "github.com/barnabas-broker/barnabas/protocol"

// Loss is a range of offsets that a log had stored safely, and that the start did not find. No kill or power cut explains it:
// files were removed or damaged. The exception is a follower, which fetches the records again: a truncation into a batch, or an
// interrupted one of the whole log, looks the same.
type Loss struct {
	Partition protocol.TopicPartition
	From, To  int64 // To is the offset after the last. With several holes, the range covers them all
}

// Losses returns what the start has found missing in the present logs.
func (m *Manager) Losses() (losses []Loss) {
	for _, l := range m.currentLogs() {
		if l.loss != nil {
			losses = append(losses, *l.loss)
		}
	}
	return losses
}

// safeEnd returns the offset up to which the log must have survived the last process. The high watermark does not count, because
// its checkpoint can be ahead of what was synced.
func (r *logLoad) safeEnd() int64 {
	if r.note == nil || r.lostMemory || r.failed {
		return r.recoveryPoint
	}
	return max(r.recoveryPoint, r.note.logEndOffset)
}

// findLoss returns what the loaded log lacks, or nil. Before the log's end, the only traces of a segment are its index and,
// for the oldest ones, the leader epochs. They count only after a clean stop, because a crash can interrupt a deletion.
func (r *logLoad) findLoss(safeEnd int64) (loss *Loss) {
	add := func(from, to int64) {
		from = max(from, r.logStart)
		switch {
		case from >= to:
		case loss == nil:
			loss = &Loss{Partition: r.log.partition, From: from, To: to}
		default:
			loss.From, loss.To = min(loss.From, from), max(loss.To, to)
		}
	}
	add(r.log.LogEndOffset(), safeEnd)
	if first := r.segments[0].baseOffset; r.clean && first < r.log.LogEndOffset() { // a stop may not write the epochs of an empty log
		add(r.lastStart, first)
	}
	for _, base := range r.orphans {
		if next := r.segments.floor(base) + 1; r.clean && next < len(r.segments) {
			add(base, r.segments[next].baseOffset)
		}
	}
	return loss
}
