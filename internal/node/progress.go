package node

import (
	"context"
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/base/stall"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/progress"
)

// limits returns the times by which this node judges its progress.
func (n *Node) limits() progress.Limits {
	return progress.LimitsOf(n.opts.Config.Broker().Metadata.BrokerSessionTimeout)
}

// observeMachine sets Node.machineProgress, unless the node does not observe its progress. The logs must be open.
func (n *Node) observeMachine(isClustered bool) {
	if !n.opts.ObservesProgress {
		return
	}
	pauses := &stall.Delays{Window: n.limits().Window()}
	if isClustered { // a single node has no peer to compare with, and sleeps while it is idle
		ctx, cancel := context.WithCancel(context.Background())
		n.stopObserving = cancel
		n.watchesPauses = true
		go stall.WatchPauses(ctx, pauses)
	}
	n.machineProgress = func() metadata.Progress {
		disks := n.logs.DiskProgress()
		return metadata.Progress{Stall: disks.Stall, StalledDir: disks.StalledDir, DiskDelay: disks.Delay, SlowDir: disks.SlowDir,
			Paused: pauses.Percent(time.Now())}
	}
}

// losesMuchTime implements [health.Sources].LosesMuchTime.
func (n *Node) losesMuchTime() bool {
	return n.watchesPauses && progress.LosesMuchTime(n.machineProgress())
}

// pausedPercent implements [latency.Sources].Paused.
func (n *Node) pausedPercent() *int32 {
	if !n.watchesPauses {
		return nil
	}
	return new(n.machineProgress().Paused)
}

// overdueWrite implements [health.Sources].Stall.
func (n *Node) overdueWrite() *metadata.Fault {
	disks := n.logs.DiskProgress()
	if disks.Stall < n.limits().Overdue {
		return nil
	}
	return &metadata.Fault{Cause: metadata.CauseStalledDisk, Dir: disks.StalledDir, SinceMs: time.Now().Add(-disks.Stall).UnixMilli()}
}

// unappliedBrokers implements [adminapi.UnappliedBrokers]. A store that cannot check names none.
func (n *Node) unappliedBrokers(ctx context.Context, _ adminapi.Filter, _ adminapi.None) ([]int32, error) {
	store, ok := n.store.(metadata.CheckedStore)
	if !ok {
		return nil, nil
	}
	checkup, err := store.Checkup(ctx)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	}
	return checkup.Unapplied, err
}
