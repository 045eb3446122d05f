package producer

import "github.com/barnabas-broker/barnabas/protocol"

// MirroredRange describes the part of a log that a mirror has copied from another cluster, the source. When producers switch from
// the source to this cluster, their first batches here are checked against copied batches, which needs special rules. The zero
// value means that nothing was copied.
type MirroredRange struct {
	End   int64 // the offset after the last copied batch
	Lossy bool  // the failover was not planned, so the source may have had batches that were never copied
}

// mayBeOtherProducer reports whether the new batch h may come from a different producer than the copied batch b, although both
// have the same producer id and sequences. That can happen if this cluster gave out the same id before it had a mirror. So h
// counts as a retry of a copied batch only if both have the same timestamp, and the client has set it.
func (c MirroredRange) mayBeOtherProducer(b batchMetadata, h *protocol.RecordBatch) bool {
	return b.lastOffset < c.End && (h.TimestampType() == protocol.LogAppendTime || b.timestamp != h.MaxTimestamp)
}

// allowsRepeat reports whether a producer's first batch in this cluster may have the same sequences as a copied batch. That is allowed only
// with LogAppendTime, where the timestamps cannot show whether the batch is a retry or comes from another producer. If the batch is stored,
// it may be a duplicate. But the alternatives are worse: treating it as a retry may lose its records, and rejecting it with
// OUT_OF_ORDER_SEQUENCE_NUMBER stops some clients.
func (c MirroredRange) allowsRepeat(h *protocol.RecordBatch, p *pendingProducer) bool {
	if h.TimestampType() != protocol.LogAppendTime || p.known == nil || h.ProducerEpoch != p.knownEpoch || p.next.batchCount > 0 {
		return false
	}
	if last, ok := p.known.lastBatch(); !ok || last.lastOffset >= c.End {
		return false
	}
	for i := range int(p.known.batchCount) {
		if p.known.batch(i).hasSequencesOf(h) {
			return true
		}
	}
	return false
}

// allowsGap reports whether a producer's first batch in this cluster may skip sequences. After a failover, the source may have
// acknowledged batches that the mirror never copied. The producer then continues after those batches.
func (c MirroredRange) allowsGap(h *protocol.RecordBatch, p *pendingProducer) bool {
	if !c.Lossy || p.known == nil || h.IsTransactional() || p.next.batchCount > 0 {
		return false
	}
	last, ok := p.known.lastBatch()
	return ok && last.lastOffset < c.End && (h.ProducerEpoch > p.knownEpoch || IsLaterSequence(h.BaseSequence, last.lastSequence))
}

// SetMirrored sets the range that the checks of later batches take into account.
func (m *StateManager) SetMirrored(r MirroredRange) { m.mirrored = r }
