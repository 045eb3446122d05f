package replica

import (
	"context"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log/internal/cleaner"
	"github.com/barnabas-broker/barnabas/log/internal/datadir"
	"github.com/barnabas-broker/barnabas/log/internal/replay"
	"github.com/barnabas-broker/barnabas/log/internal/segment"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Shared is what the logs of a node have in common. Its owner sets the first fields before it uses a log.
type Shared struct {
	Files           *segment.Shared
	Limit           *replay.Limit
	Codecs          *limit.WorkPool     // for all requests of the node
	Cleaner         *cleaner.Cleaner    // nil if compaction is off
	DoubtedSegments chan DoubtedSegment // see index_rebuild.go

	Remote          atomic.Pointer[Remote]
	OnRetention     atomic.Pointer[func(protocol.TopicPartition)] // see Log.WakeReaders
	OnRepairNeeded  atomic.Pointer[func(*Log)]
	AskRemovalLimit atomic.Pointer[func(context.Context, []cleaner.RemovalQuery) []cleaner.RemovalLimit]

	OldLogs        datadir.OldLogs
	rejected       rejectedBatches
	Rolls          atomic.Int64 // how many segments were rolled since the owner last counted them
	SegmentsPerLog atomic.Int32 // a log with so many segments rolls no small one; 0 while the node's limit is not reached
}

// RemovalLimits may be called only after AskRemovalLimit has been set.
func (n *Shared) RemovalLimits(ctx context.Context, queries []cleaner.RemovalQuery) []cleaner.RemovalLimit {
	return (*n.AskRemovalLimit.Load())(ctx, queries)
}

// filesListener implements [segment.Listener].
type filesListener struct{ log *Log }

func (f filesListener) OnDamageChanged(mayReadOn bool) {
	if notify := f.log.node.OnRepairNeeded.Load(); notify != nil {
		(*notify)(f.log)
	}
	if mayReadOn && f.log.node.OnRetention.Load() != nil {
		go f.log.WakeReaders() // the caller may hold the log's lock
	}
}

func (f filesListener) OnIndexesDoubted(s *segment.Segment) bool {
	select {
	case f.log.node.DoubtedSegments <- DoubtedSegment{f.log, s}:
		return true
	default:
		return false
	}
}

// CountedLogOf returns a log as the census of producers sees it.
func CountedLogOf(l *Log) replay.CountedLog {
	return replay.CountedLog{Producers: &l.producers, IsFollower: func() bool { return !l.leading.Load() && l.LeaderEpoch() != NoLeaderEpoch && !l.IsFuture() }}
}
