package producer

// LoadSnapshot loads the snapshot at offset into an empty state. It changes no file.
func (m *StateManager) LoadSnapshot(offset int64, limit HistoryLimit) error {
	entries, err := m.ReadSnapshot(offset)
	if err == nil {
		m.load(offset, entries, limit)
		m.endOffset = offset
	}
	return err
}

// ConfirmsSnapshot is like [StateManager.Confirms], for the snapshot file at the end offset of m.
func (m *StateManager) ConfirmsSnapshot(nowMs int64, isComplete bool) bool {
	entries, err := m.ReadSnapshot(m.endOffset)
	return err == nil && m.confirms(entries, nowMs, isComplete)
}

// Confirms reports whether other has missed nothing that m, a replay of the same batches, has found. The two need not be equal: other may
// have forgotten expired producers, and unless isComplete is set, m may lack batches that compaction or retention has removed.
func (m *StateManager) Confirms(other *StateManager, nowMs int64, isComplete bool) bool {
	return m.confirms(other.snapshotEntries(), nowMs, isComplete)
}

func (m *StateManager) confirms(entries []SnapshotEntry, nowMs int64, isComplete bool) bool {
	others := make(map[int64]SnapshotEntry, len(entries))
	for _, e := range entries {
		others[e.ProducerID] = e
	}
	for _, own := range m.snapshotEntries() {
		other, isKnown := others[own.ProducerID]
		delete(others, own.ProducerID)
		if !isKnown {
			if own.TxnFirstOffset >= 0 || nowMs-own.Timestamp < m.config.ExpirationMs.Load() {
				return false
			}
			continue
		}
		hasMissedBatch := other.LastOffset < own.LastOffset || (other.LastOffset == own.LastOffset && other.LastSequence != own.LastSequence)
		if other.TxnFirstOffset != own.TxnFirstOffset || other.ProducerEpoch < own.ProducerEpoch || hasMissedBatch || (isComplete && other != own) {
			return false
		}
	}
	for _, other := range others {
		// A damaged producer id makes a producer that has never existed.
		if other.TxnFirstOffset >= 0 || (isComplete && nowMs-other.Timestamp < m.config.ExpirationMs.Load()) {
			return false
		}
	}
	return true
}
