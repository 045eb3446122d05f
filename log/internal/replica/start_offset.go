package replica

// DeleteRecordsTo is [Log.RaiseLocalStartOffset] for a client's request. An offset of -1 means the high watermark. It returns
// the log start offset.
func (l *Log) DeleteRecordsTo(offset int64) (int64, error) {
	if offset == -1 {
		offset = l.HighWatermark()
	}
	_, err := l.RaiseLocalStartOffset(offset)
	return l.LocalStartOffset(), err
}

// RaiseLocalStartOffset raises the local start offset as [RaiseLocalStartOffsets] does, and reports whether it has changed.
func (l *Log) RaiseLocalStartOffset(offset int64) (bool, error) {
	before, change := l.LocalStartOffset(), []StartChange{{Log: l, Offset: offset}}
	RaiseLocalStartOffsets(change)
	return l.LocalStartOffset() > before, change[0].Err
}

// StartChange is a new log start offset for [RaiseLocalStartOffsets], which sets Err.
type StartChange struct {
	Log    *Log
	Offset int64 // at most the high watermark
	Err    error // [ErrStaleLeaderEpoch] while another log is replacing this one
}

// RaiseLocalStartOffsets raises the start offsets of logs, and returns when they are on the disk. The logs of a data directory
// share one write of its checkpoint. The segments that lie wholly below the offsets are removed in the background.
//
// If the disk is too full for the checkpoint, the change has an error but takes effect, so that retention can make room.
func RaiseLocalStartOffsets(changes []StartChange) {
	for i := range changes {
		changes[i].Err = changes[i].Log.raiseLogStart(changes[i].Offset)
	}
	for i := range changes {
		if c := &changes[i]; c.Err == nil {
			c.Err = c.Log.files.DataDir.LogStarts.StoreIfStaleOrFail()
		}
	}
}

func (l *Log) raiseLogStart(offset int64) error {
	l.files.Mu.Lock()
	defer l.files.Mu.Unlock()
	if l.disk.Successor != nil { // the replacing log may already have copied the log start offset
		return ErrStaleLeaderEpoch
	}
	if highWatermark := l.HighWatermark(); offset < 0 || offset > highWatermark {
		return &OffsetOutOfRangeError{Partition: l.files.Partition, Asked: offset, LogStart: l.LocalStartOffset(), End: highWatermark}
	}
	return l.raiseLogStartLocked(offset, "records deleted")
}

func (l *Log) raiseLogStartLocked(offset int64, reason string) error {
	if err := l.Err(); err != nil {
		return err
	}
	if offset <= l.LocalStartOffset() {
		return nil
	}
	epochs, err := l.files.EpochCacheLocked()
	if err != nil {
		return err
	}
	l.files.SetLocalStartOffset(offset)
	epochs.TruncateFromStart(offset)
	if l.producers.Live != nil {
		l.producers.Live.OnLogStart(offset)
		l.producers.UpdateFirstUnstableLocked()
	}
	l.files.DataDir.LogStarts.MarkStale()
	l.files.DataDir.RecoveryPoints.MarkStale() // it has a copy, see second_copies.go
	l.files.Logger.Info("incremented log start offset", "partition", l.files.Partition, "offset", offset, "reason", reason)
	return nil
}
