package replica

import (
	"fmt"
	"time"

	"github.com/barnabas-broker/barnabas/log/internal/producer"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (

	// If a disk hangs, an append blocks in a system call or on the log's mutex, and neither wait can be interrupted. These two limits keep
	// the number of such appends small. They reject nothing if the disk is only busy, because appends then still go into the page cache at
	// once.
	//
	// MaxBlockedPerLog is how many appends may wait on the mutex of one log. Further appends wait in awaitTurnToBlock, which can give up.
	MaxBlockedPerLog = 4
	// MaxBlockedPerDir is how many new appends may run in a data directory while its probe is overdue, that is, has been running for longer
	// than log.ManagerOptions.Overdue.
	MaxBlockedPerDir = 16
	// overdueCheckInterval is how often an append that waits in awaitTurnToBlock checks whether the disk hangs.
	overdueCheckInterval = 250 * time.Millisecond
)

// ErrStalled says that records were not appended because the disk hangs. A client gets KAFKA_STORAGE_ERROR, and then looks up the
// partition's leader again.
var ErrStalled = fmt.Errorf("%w: the disk does not finish its writes", protocol.ErrKafkaStorageError)

// lockForAppend locks mu and returns true. It returns false without the lock if MaxBlockedPerLog appends are already waiting for
// mu and the disk seems to hang.
func (l *Log) lockForAppend() bool {
	if l.files.Mu.TryLock() {
		return true
	}
	// A wait for a mutex cannot be given up, so an append needs a place in l.appenders before it may wait.
	select {
	case l.appenders <- struct{}{}:
	default:
		if !l.awaitTurnToBlock() {
			return false
		}
	}
	l.files.Mu.Lock()
	<-l.appenders
	return true
}

// awaitTurnToBlock waits for a place in Log.appenders and returns true. It gives up and returns false if the probe of the data
// directory is overdue.
func (l *Log) awaitTurnToBlock() bool {
	ticker := time.NewTicker(overdueCheckInterval)
	defer ticker.Stop()
	for !l.files.DataDir.Probe.IsOverdue.Load() {
		select {
		case l.appenders <- struct{}{}:
			return true
		case <-ticker.C:
		}
	}
	return false
}

// rejectAsStalled fails with [ErrStalled] all appends of a group that have passed validation.
func (l *Log) rejectAsStalled(group []GroupAppend) {
	for i := range group {
		a := &group[i]
		if a.appending {
			a.Err, a.Info = ErrStalled, l.emptyAppendInfo()
		}
		if a.Err != nil && a.Options.Origin == producer.OriginClient { // the producer's next batch must not overtake this one
			l.node.RecordRejected(l.files.Partition, l.TopicID(), a.Records, a.Err)
		}
	}
}
