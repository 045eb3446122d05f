package log

import "github.com/barnabas-broker/barnabas/protocol"

// HasBatch reports whether an append would treat a producer's batch as a duplicate, and so would write nothing.
func (l *Log) HasBatch(h *protocol.RecordBatch) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	producers, err := l.producersLocked()
	if err != nil {
		return false
	}
	_, found := producers.FindDuplicate(h)
	return found
}
