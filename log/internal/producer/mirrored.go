package producer

import "github.com/barnabas-broker/barnabas/protocol"

// MirroredRange describes the part of a log that a mirror has copied from another cluster. The zero value means none.
type MirroredRange struct {
	End   int64 // the offset after the last copied batch
	Lossy bool  // the source may have had later batches
}

// mayBeOtherProducer reports whether a batch with the producer id and the sequences of the copied batch b may be no retry of it.
// This cluster may have handed out the same id before it had a mirror. Only an equal timestamp of the client shows a retry.
func (c MirroredRange) mayBeOtherProducer(b batchMetadata, h *protocol.RecordBatch) bool {
	return b.lastOffset < c.End && (h.TimestampType() == protocol.LogAppendTime || b.timestamp != h.MaxTimestamp)
}

// allowsRepeat reports whether a producer's first batch after a switch is stored although it has the sequences of a copied batch.
// With LogAppendTime it may be a retry or another producer's batch. A duplicate is better than a lost record, and better than
// OUT_OF_ORDER_SEQUENCE_NUMBER, which stops some clients.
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

// allowsGap reports whether a producer's first batch after a failover skips only sequences that the source may have had.
func (c MirroredRange) allowsGap(h *protocol.RecordBatch, p *pendingProducer) bool {
	if !c.Lossy || p.known == nil || h.IsTransactional() || p.next.batchCount > 0 {
		return false
	}
	last, ok := p.known.lastBatch()
	return ok && last.lastOffset < c.End && (h.ProducerEpoch > p.knownEpoch || IsLaterSequence(h.BaseSequence, last.lastSequence))
}

// SetMirrored sets the range that the checks of later batches take into account.
func (m *StateManager) SetMirrored(r MirroredRange) { m.mirrored = r }
