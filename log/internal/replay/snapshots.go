package replay

import (
	"cmp"
	"errors"
	"slices"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/log/internal/vfs"
)

// After SnapshotEvery appended bytes the producers' state is written to a file even if no segment is rolled. That
// bounds the batches that a start after a kill must read again.
const SnapshotEvery = 32 << 20

// LoadLastSnapshot begins a replay beside the live state, and needs no lock. It returns a new state with the newest readable snapshot whose
// offset is between lowest and highest, inclusive, and that offset. Without such a snapshot the state is empty, offset is lowest, and
// isFound is false. Damage in the batches is no error, because these replays are what finds and repairs it.
func (ps *Producers) LoadLastSnapshot(lowest, highest int64) (p *producer.StateManager, offset int64, isFound bool, _ error) {
	p = ps.NewState()
	if err := p.ListSnapshots(); err != nil {
		return nil, 0, false, err
	}
	for _, at := range slices.Backward(p.Snapshots()) {
		if at < lowest || at > highest || p.LoadSnapshot(at, ps.Limit.HistoryLimit()) != nil {
			continue
		}
		if err := p.CloseVanishedTxns(ps.MayHaveBatchOf); err != nil && !segment.IsCorruptBatch(err) && !errors.Is(err, segment.ErrDamaged) {
			return nil, 0, false, err
		}
		return p, at, true, nil
	}
	return p, lowest, false, nil
}

func (ps *Producers) SnapshotDue() bool {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	return ps.SnapshotBytes >= SnapshotEvery && ps.Live != nil && !ps.Live.IsEmpty()
}

// TakeSnapshot writes a producer snapshot at the log end offset. Like the appends that it describes, the snapshot is
// synced by the next flush. The snapshot before it is kept, in case a power cut damages the new one.
func (ps *Producers) TakeSnapshot() {
	ps.files.Mu.Lock()
	if ps.Live == nil || ps.files.Err() != nil {
		ps.files.Mu.Unlock()
		return
	}
	ps.SnapshotBytes = 0
	err := ps.FlushPendingTxnsLocked()
	if err == nil {
		err = ps.Live.TakeSnapshot()
	}
	if err == nil {
		err = PruneMidSegmentSnapshots(ps.Live, ps.files.Segments())
	}
	ps.files.Mu.Unlock()
	if err != nil {
		_ = ps.files.Fail("take a producer snapshot", err)
	}
}

// TakeSnapshotLocked writes a producer snapshot that is not essential for recovery. If disk space or descriptors are
// lacking, it skips the snapshot and returns no error.
func (ps *Producers) TakeSnapshotLocked(p *producer.StateManager) error {
	if err := ps.FlushPendingTxnsLocked(); err != nil {
		if vfs.IsResourceShortage(err) {
			return nil
		}
		return err
	}
	err := p.TakeSnapshot()
	if err != nil && vfs.IsResourceShortage(err) {
		return p.RemoveSnapshot(p.EndOffset())
	}
	return err
}

// RebuildSnapshotLocked writes the producer snapshot at offset, from an earlier one and the batches between the two. The
// write is atomic, because offset may lie below the recovery point, where no flush and no start would complete it.
func (ps *Producers) RebuildSnapshotLocked(producers *producer.StateManager, offset int64) error {
	past := ps.NewState()
	past.SetSnapshots(slices.DeleteFunc(producers.Snapshots(), func(at int64) bool { return at >= offset }))
	reloadErr := ps.ReloadLocked(past, offset)
	flushErr := ps.FlushPendingTxnsLocked()
	if err := cmp.Or(reloadErr, flushErr); err != nil {
		return err
	}
	return producers.RewriteSnapshot(past)
}

// PruneMidSegmentSnapshots removes the snapshots that are not at the base offset of a segment, except for the two newest of them.
func PruneMidSegmentSnapshots(p *producer.StateManager, segments segment.List) error {
	mid := slices.DeleteFunc(p.Snapshots(), segments.HasBase)
	old := mid[:max(0, len(mid)-2)]
	return p.RemoveSnapshots(func(offset int64) bool { return slices.Contains(old, offset) })
}

// RemoveStraySnapshots deletes the snapshots that are not at a segment's base offset. It keeps the newest of them if it
// lies in the last segment, because a clean shutdown writes its snapshot there.
func RemoveStraySnapshots(m *producer.StateManager, segments segment.List) error {
	newest, _ := m.LatestSnapshot()
	return m.RemoveSnapshots(func(offset int64) bool {
		return !segments.HasBase(offset) && (offset != newest || offset < segments.Active().BaseOffset)
	})
}
