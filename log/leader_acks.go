package log

import "github.com/barnabas-broker/barnabas/log/internal/checkpoint"

// A leader that acknowledges records before its followers have them (acks=1) may hold their only copy. If it is replaced, it saves them
// before it truncates its log. It must know that also after a restart, and its disk may hang by the time that it is replaced. So the
// log is marked from the first such acknowledgement on, by an entry in the high watermark checkpoint.

// leaderAcksPrefix and a topic name make the name of that entry.
const leaderAcksPrefix = checkpoint.OwnPrefix + "leader-acks:"

// HasLeaderAcks reports whether records above the high watermark may have been acknowledged, also by an earlier process.
func (l *Log) HasLeaderAcks() bool { return l.hasLeaderAcks.Load() }

// SetLeaderAcks sets or removes the mark. It does not wait for the disk: the next checkpoint stores the mark.
func (l *Log) SetLeaderAcks(has bool) {
	if l.hasLeaderAcks.Load() != has {
		l.hasLeaderAcks.Store(has)
		l.location.Load().dir.markWatermarkCheckpointStale()
	}
}
