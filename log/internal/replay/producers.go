package replay

import (
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// Producers is the producer state of one log. It is derived from the batches, and loaded when it is first needed.
type Producers struct {
	files *segment.Set
	Limit *Limit

	// Guarded by the log's lock.
	Live *producer.StateManager // nil until needed
	// IsLost means that the state was discarded, because it included batches whose write then failed. It must be loaded
	// again from the disk.
	IsLost bool
	// SnapshotBytes decides when the next snapshot is due. It counts the bytes appended since the newest snapshot. Forgetting
	// producers raises it too, so that the snapshot comes sooner.
	SnapshotBytes int64

	Seen           atomic.Bool                     // a batch with a producer id was appended, or producers were known at startup
	HasPendingTxns atomic.Bool                     // a transaction index lacks entries, see aborts.go; changed under the log's lock
	firstUnstable  atomic.Int64                    // first offset of the oldest transaction without a marker below the high watermark, or -1
	Unreplayed     atomic.Pointer[unreplayedRange] // nil unless the state was loaded without damaged batches
}

// Init prepares the state of a log, and reads nothing.
func (ps *Producers) Init(files *segment.Set, limit *Limit) {
	ps.files, ps.Limit = files, limit
	ps.firstUnstable.Store(-1)
}

// LastStableOffset is the lower of the high watermark and the first offset of the oldest unstable transaction. A transaction is unstable
// while it is open, and after that until its commit or abort marker is below the high watermark.
func (ps *Producers) LastStableOffset() int64 {
	highWatermark := ps.files.HighWatermark()
	if unstable := ps.firstUnstable.Load(); unstable >= 0 && unstable < highWatermark {
		return unstable
	}
	return highWatermark
}

// SetHighWatermark sets the high watermark to offset, clamped between the local start offset and the log end offset. It returns the new
// high watermark.
func (ps *Producers) SetHighWatermark(offset int64) int64 {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	return ps.SetHighWatermarkLocked(offset)
}

func (ps *Producers) SetHighWatermarkLocked(offset int64) int64 {
	offset = min(max(offset, ps.files.LocalStartOffset()), ps.files.LogEndOffset())
	ps.files.StoreHighWatermark(offset)
	ps.files.DataDir.HighWatermarks.MarkStale()
	ps.UpdateFirstUnstableLocked()
	return offset
}

// UpdateFirstUnstableLocked recomputes ps.firstUnstable: the first offset of the oldest transaction that is open, or whose marker is not yet
// below the high watermark. The value is at least the local start offset, or -1 if there is no such transaction. The function is called
// after the high watermark, the log start offset or the producer state has changed.
func (ps *Producers) UpdateFirstUnstableLocked() {
	if ps.Live == nil {
		if ps.IsLost {
			_, _ = ps.StateLocked() // reloads the state and calls this function again
		}
		return
	}
	ps.Live.OnHighWatermark(ps.files.HighWatermark())
	first, ok := ps.Live.FirstUnstableOffset()
	if !ok {
		first = -1
	} else {
		first = max(first, ps.files.LocalStartOffset())
	}
	if ps.firstUnstable.Load() != first {
		ps.firstUnstable.Store(first)
	}
}

func (ps *Producers) NewState() *producer.StateManager {
	return producer.NewStateManager(ps.files.Partition, ps.files.Dir(), ps.files.FS, ps.Limit.state, ps.files.Logger)
}

// StateLocked returns the producer state, and loads it if it is not in memory.
func (ps *Producers) StateLocked() (*producer.StateManager, error) {
	if ps.Live != nil {
		return ps.Live, nil
	}
	p := ps.NewState()
	end := ps.files.LogEndOffset()
	if end == 0 {
		ps.Live = p
		return p, nil
	}
	err := p.ListSnapshots()
	if err == nil {
		err = ps.ReloadLocked(p, end)
	}
	if err != nil {
		return nil, ps.files.Fail("load producer state", err)
	}
	ps.Live, ps.IsLost = p, false
	ps.UpdateFirstUnstableLocked()
	return p, nil
}

// CommitLocked applies the batches that were just written to the producer state. They were prepared before the write.
func (ps *Producers) CommitLocked(producers *producer.StateManager, endOffset int64) error {
	producers.SetArrival(ps.files.Now)
	if err := producers.Commit(endOffset, (*ActiveTxnAppender)(ps)); err != nil {
		return err
	}
	// The first unstable offset can change only if the log has an unstable transaction now, or had one before. Most logs have none.
	if _, unstable := producers.FirstUnstableOffset(); unstable || ps.firstUnstable.Load() >= 0 {
		ps.UpdateFirstUnstableLocked()
	}
	return nil
}

// ActiveProducers lists the producers that the log remembers.
func (ps *Producers) ActiveProducers() []producer.Active {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	p, err := ps.StateLocked()
	if err != nil {
		return nil
	}
	return p.ActiveProducers()
}

// LastRecordsOfProducers returns what compaction must keep of each active producer.
func (ps *Producers) LastRecordsOfProducers() map[int64]producer.LastRecord {
	ps.files.Mu.Lock()
	defer ps.files.Mu.Unlock()
	p, err := ps.StateLocked()
	if err != nil {
		return nil
	}
	return p.LastRecords()
}
