package repair

import (
	"sync"

	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/durable"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// repairer is a log as a repair sees it.
type Target struct {
	Files     *segment.Set
	Producers *replay.Producers
	Disk      *durable.State
	Host      Host
	Cleaner   *cleaner.Cleaner // nil if compaction is off
	RepairMu  *sync.Mutex      // held by a repair, and while a loss is accepted; it is taken before the log's lock
}

// Host is what a repair needs of a log beside its files.
type Host interface {
	// RollAtEndLocked ends the appends to the active segment.
	RollAtEndLocked() error
	// OnProducersReplacedLocked is called when the producer state has changed without an append.
	OnProducersReplacedLocked()
	CompactionBounds() datadir.CompactionBounds
	Cleanable() cleaner.Log
	// CollectAborted searches the transaction indexes of segments for the offsets [from, to), and rebuilds a damaged one.
	CollectAborted(segments segment.List, from, to int64) ([]index.AbortedTxn, error)
	// ClearIntact takes offsets off the list of damage, and has the transaction indexes rebuilt that were made without them.
	ClearIntact(segment.OffsetRange) error
	// Verify reads the offsets [from, to), and stops at damage with a [segment.DamageError].
	Verify(from, to int64) error
}

// begin keeps other repairs and the cleaner out until the returned function is called.
func (l *Target) begin() (end func()) {
	l.RepairMu.Lock()
	resume := l.Cleaner.PauseFor(l.Files.Partition)
	return func() {
		resume()
		l.RepairMu.Unlock()
	}
}
