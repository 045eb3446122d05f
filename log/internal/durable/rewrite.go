package durable

import "github.com/barnabas-broker/barnabas/log/internal/segment"

// SyncForCompaction makes everything below offset durable and writes the new recovery point to the checkpoint. After that,
// compaction may leave gaps below offset without recovery mistaking them for lost data.
// It also removes the files that a failed pass has left. [replica.cleanableLog.EndCompaction] must follow, also after an error.
func (st *State) SyncForCompaction(offset int64) error {
	if err := st.Files.AllowCompactionBelow(offset); err != nil {
		return err
	}
	st.Files.IsCompacting.Store(true)
	return st.syncForRewrite(offset)
}

// SyncForRepair is [replica.cleanableLog.SyncForCompaction] for a repair, which rewrites segments that are known to be damaged. If a disk has damaged
// thousands of logs, most of their recovery points are high enough, and the checkpoint of all logs is not written for each.
func (st *State) SyncForRepair(offset int64) error {
	st.Files.Mu.Lock() // a flush raises the recovery point before it marks the checkpoint as stale
	isFlushed := st.RecoveryPoint() >= offset
	st.Files.Mu.Unlock()
	if !isFlushed {
		return st.syncForRewrite(offset)
	}
	if err := st.Files.RemoveCleanedFiles(); err != nil {
		return err
	}
	return st.Files.DataDir.RecoveryPoints.StoreIfStaleOrFail()
}

func (st *State) syncForRewrite(offset int64) error {
	if err := st.FlushTo(offset); err != nil {
		return st.Files.Fail("flush", err)
	}
	if st.RecoveryPoint() < offset {
		return segment.ErrGone // the log was truncated during the flush
	}
	if err := st.Files.RemoveCleanedFiles(); err != nil {
		return err
	}
	d := st.Files.DataDir
	if err := d.RecoveryPoints.Store(); err != nil {
		return d.Fail("write a checkpoint", err)
	}
	return nil
}
