package log

import (
	"slices"

	"github.com/barnabas-broker/barnabas/protocol"
)

// Loss is a range of offsets that a log had stored safely, and that the start did not find: a segment is missing, or its end is. No
// kill or power cut explains it. The offsets are in [Log.Damage] too.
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

// IntactEnd returns the offset after the last batch that the log can serve. It is below the log end offset if the log ends with damage.
func (l *Log) IntactEnd() int64 {
	end := l.LogEndOffset()
	for _, d := range slices.Backward(l.Damage()) {
		if d.To >= end {
			end = min(end, d.From)
		}
	}
	return end
}

// IsShort reports whether the log lacks records that it had before this start, or ends with damage that is not repaired yet. Such
// a replica counts as crashed, and should not lead while another one may be complete.
func (l *Log) IsShort() bool { return l.loss != nil || l.IntactEnd() < l.LogEndOffset() }

// noteLoss is [logLoad.noteHole] for a missing or short segment. A hole that an earlier start has found is no new loss.
func (r *logLoad) noteLoss(s *segment, from, to int64, cause error) error {
	l, known := r.log, r.log.damage.Load()
	if err := r.noteHole(s, from, to, cause); err != nil || l.damage.Load() == known {
		return err
	}
	from = max(from, r.logStart)
	if l.loss != nil {
		from, to = min(from, l.loss.From), max(to, l.loss.To)
	}
	l.loss = &Loss{Partition: l.partition, From: from, To: to}
	return nil
}
