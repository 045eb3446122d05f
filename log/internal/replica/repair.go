package replica

import (
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/index"
	"github.com/barnabas-broker/barnabas/log/internal/repair"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
)

// Repair replaces the damaged offsets with the batches that read returns; see [repair.Target.Repair].
func (l *Log) Repair(damaged segment.OffsetRange, read repair.CopyReader) error {
	return RepairTarget(l).Repair(damaged, read)
}

// RepairAsLastResort is for offsets for which [Log.Repair] has failed with each source; see [repair.Target.RepairAsLastResort].
func (l *Log) RepairAsLastResort(damaged segment.OffsetRange, read repair.CopyReader, others []repair.CopyReader) error {
	return RepairTarget(l).RepairAsLastResort(damaged, read, others)
}

// Salvage takes those of the damaged offsets off the list that this log's own disk still has; see [repair.Target.Salvage].
func (l *Log) Salvage(damaged segment.OffsetRange) (undecided []segment.OffsetRange, _ error) {
	return RepairTarget(l).Salvage(damaged)
}

// InspectLosses finds the markers of transactions that damaged ranges may have held; see [repair.Target.InspectLosses].
func (l *Log) InspectLosses(ranges []segment.OffsetRange) ([]repair.LostRange, error) {
	return RepairTarget(l).InspectLosses(ranges)
}

// AcceptLoss gives up damaged offsets on this replica; see [repair.Target.AcceptLoss].
func (l *Log) AcceptLoss(lost segment.OffsetRange, markers []repair.LostMarker) error {
	return RepairTarget(l).AcceptLoss(lost, markers)
}

// RepairTarget returns a repair's view of a log.
func RepairTarget(l *Log) *repair.Target {
	return &repair.Target{Files: &l.files, Producers: &l.producers, Disk: &l.disk, Host: repairedLog{l}, Cleaner: l.node.Cleaner,
		RepairMu: &l.repairMu}
}

// repairedLog implements [repair.Host].
type repairedLog struct{ *Log }

func (l repairedLog) RollAtEndLocked() error { return l.rollAtEndLocked() }

func (l repairedLog) OnProducersReplacedLocked() { l.voidAllVerificationsLocked() }

func (l repairedLog) Cleanable() cleaner.Log { return Cleanable(l.Log) }

func (l repairedLog) ClearIntact(intact segment.OffsetRange) error {
	return l.aborts.clearIntact(intact)
}

func (l repairedLog) CollectAborted(segments segment.List, from, to int64) ([]index.AbortedTxn, error) {
	return l.aborts.collect(segments, from, to)
}

func (l repairedLog) Verify(from, to int64) error {
	return l.eachBatch(from, to, func(_ *segment.Region, buf []byte) ([]byte, error) { return buf, nil }, nil)
}
