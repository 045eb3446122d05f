package log

import (
	"cmp"
	"path/filepath"

	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/protocol"
)

// duplicateLogs are two logs of the same partition, found at startup. This happens if the broker is killed between the two
// renames of a move between data directories, or if a data directory was offline while its replica was moved. The log with
// the later leader epoch is kept or, if the epochs are equal, the longer one. The other is renamed with the suffix -stray,
// or deleted if it is known to hold the same records as the kept one.
type duplicateLogs struct{ first, second *Log }

// resolveDuplicates keeps one log of each pair in m.duplicates and retires the other. It runs at the end of startup,
// before the logs are used. It also deletes a future log that lies in the directory of its current log: that one could not be
// deleted when its move was cancelled, and a later move has completed.
func (m *Manager) resolveDuplicates() {
	for _, d := range m.duplicates {
		kept, other, suffix := d.resolve()
		m.mu.Lock()
		m.logMapFor(kept)[kept.Partition()] = kept
		m.mu.Unlock()
		m.opts.Logger.Warn("a partition has two logs in the data directories, one of them is taken out of service",
			"partition", kept.Partition(), "kept", kept.Dir(), "logEndOffset", kept.LogEndOffset(), "leaderEpoch", kept.LatestEpoch(),
			"other", other.Dir(), "otherLogEndOffset", other.LogEndOffset(), "otherLeaderEpoch", other.LatestEpoch(), "renamedTo", suffix)
		if err := m.closeAndRenameLogs(suffix, other); err != nil {
			m.opts.Logger.Error("cannot rename the second log of a partition", "partition", other.Partition(), "dir", other.Dir(), "err", err)
		}
	}
	m.duplicates = nil
	for future := range m.Futures() {
		if l := m.Get(future.Partition()); l != nil && filesOf(l).DataDir == filesOf(future).DataDir {
			_ = m.closeAndRenameLogs(datadir.DeleteSuffix, m.unregisterLog(m.futures, l.Partition())) // after an error the next start tries again
		}
	}
}

// resolve returns the log to keep, the other one, and the suffix that the other's directory gets.
func (d duplicateLogs) resolve() (kept, other *Log, otherSuffix string) {
	a, b := d.first, d.second
	if a.IsFuture() {
		return a, b, datadir.DeleteSuffix // both are copies of the current log
	}
	if createdNs(a) > createdNs(b) {
		a, b = b, a
	}
	// b is the newer log. Either the replica was moved there, or b belongs to a newer topic with the same name.
	if a.TopicID() != b.TopicID() && !a.TopicID().IsZero() && !b.TopicID().IsZero() {
		return b, a, datadir.StraySuffix
	}
	switch order := cmp.Or(cmp.Compare(a.LatestEpoch(), b.LatestEpoch()), cmp.Compare(a.LogEndOffset(), b.LogEndOffset())); {
	case order > 0:
		return a, b, datadir.StraySuffix
	case order < 0 || !endWithSameBatch(a, b):
		return b, a, datadir.StraySuffix
	}
	return b, a, datadir.DeleteSuffix
}

// endWithSameBatch reports whether two logs end with the same batch, written in the same leader epoch. If they do, all earlier
// batches are the same too.
func endWithSameBatch(a, b *Log) bool {
	if a.Size() == 0 && b.Size() == 0 {
		return true
	}
	last := lastBatch(a)
	return last.Length > 0 && last == lastBatch(b)
}

// lastBatch is the header of the last batch, or zero if there is none that can be read.
func lastBatch(l *Log) (last protocol.RecordBatch) {
	err := producersOf(l).ScanLastBytes(filesOf(l).Segments(), l.LogEndOffset(), 1, func(h *protocol.RecordBatch) { last = *h })
	if err != nil {
		return protocol.RecordBatch{}
	}
	return last
}

// createdNs is when the log's partition.metadata was written, 0 if that is unknown.
func createdNs(l *Log) int64 {
	info, err := filesOf(l).FS.Stat(filepath.Join(l.Dir(), PartitionMetadataName))
	if err != nil {
		return 0
	}
	return info.ModTime().UnixNano()
}

// logMapFor returns the map that the log belongs in: the current logs or the future logs.
func (m *Manager) logMapFor(l *Log) map[protocol.TopicPartition]*Log {
	if l.IsFuture() {
		return m.futures
	}
	return m.logs
}
