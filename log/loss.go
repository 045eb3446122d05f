package log

import "slices"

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
func (l *Log) IsShort() bool { return l.wasShort || l.IntactEnd() < l.LogEndOffset() }

// IsEndUnknown reports whether a short log may have gone further than its end offset says.
func (l *Log) IsEndUnknown() bool { return l.isEndUnknown }

// noteLoss is [logLoad.noteHole] for a missing or short segment. A hole that an earlier start has found is no new loss.
func (r *logLoad) noteLoss(s *segment, from, to int64, cause error) error {
	l, known := r.log, r.log.damage.Load()
	if err := r.noteHole(s, from, to, cause); err != nil || l.damage.Load() == known {
		return err
	}
	l.wasShort = true
	return nil
}
