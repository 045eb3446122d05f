package replication

import (
	"context"
	"maps"
	"math"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
)

// unsyncedAcks keeps the list of the partitions that may have acknowledged records without a sync, to producers or to their leaders.
// After a crash, only the other replicas can be elected by a majority; see metadata/controller/majority.go.
//
// Invariant: a list that is stored for the present broker epoch has each such partition. So the stored list is removed before a
// further partition stops syncing, and a partition leaves it only when its earlier records are synced.
//
// A removal works on a full disk, and one is enough for any number of partitions. A goroutine then stores the new list.
type unsyncedAcks struct {
	manager *Manager
	wake    chan struct{}

	// writing is held during disk operations, and guards mayBeStored. A partition that syncs never waits for it.
	writing     sync.Mutex
	mayBeStored bool

	mu sync.Mutex
	// partitions has the offset up to which each listed partition must be synced before it leaves the list, or notSyncing.
	partitions  map[*Partition]int64
	isKept      bool  // see Manager.KeepUnsyncedAcks
	isStale     bool  // the stored list differs from partitions
	storedEpoch int64 // the broker epoch of the stored list
}

const notSyncing = math.MaxInt64

// applyChecks sets the pauses while the list waits for the end of a change of the metadata.
var applyChecks = pace.Backoff{First: 5 * time.Millisecond, Max: time.Second}

func newUnsyncedAcks(m *Manager) *unsyncedAcks {
	return &unsyncedAcks{manager: m, wake: make(chan struct{}, 1), partitions: map[*Partition]int64{}, isStale: true}
}

// KeepUnsyncedAcks stores which partitions may acknowledge records without a sync, and keeps that up to date from then on. A broker
// of a cluster calls it when it has registered and has applied its first commands.
func (m *Manager) KeepUnsyncedAcks() {
	u := m.unsynced
	u.mu.Lock()
	u.isKept = true
	for p := range m.All() {
		// On a full disk, the start may have failed to sync what an earlier process has acknowledged.
		if l, err := p.Log(); err == nil && l.DurableOffset() < l.LogEndOffset() {
			u.partitions[p] = max(u.partitions[p], l.LogEndOffset())
		}
	}
	u.mu.Unlock()
	u.store()
}

// beforeConfig is called with Manager.applying held, before a partition serves with the given settings.
func (u *unsyncedAcks) beforeConfig(p *Partition, c *log.Config) {
	if c.Durable == log.DurableOn {
		return
	}
	u.mu.Lock()
	_, isListed := u.partitions[p]
	u.partitions[p] = notSyncing
	u.mu.Unlock()
	if isListed {
		return
	}
	u.writing.Lock()
	defer u.writing.Unlock()
	if u.mayBeStored {
		// A disk that fails here takes its logs offline. After any other error, the list that is stored next repairs the file.
		u.mayBeStored = u.manager.opts.Logs.ForgetUnsyncedAcks() != nil
	}
	u.markStale()
	u.storeSoon()
}

// afterConfig is called with Manager.applying held, when the log of a partition has new settings.
func (u *unsyncedAcks) afterConfig(p *Partition, l *log.Log) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.partitions[p] == notSyncing && l.Config().Durable == log.DurableOn {
		u.partitions[p] = l.LogEndOffset()
	}
}

// remove takes a partition off the list that this broker no longer hosts. Otherwise a new one of the same name would count as unsynced.
func (u *unsyncedAcks) remove(p *Partition) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if _, isListed := u.partitions[p]; isListed {
		delete(u.partitions, p)
		u.isStale = true
		u.storeSoon()
	}
}

// tick takes the partitions off the list that have synced their earlier records. It also repeats a write that has failed, and notices
// a new broker epoch.
func (u *unsyncedAcks) tick() {
	epoch := u.manager.opts.BrokerEpoch()
	u.mu.Lock()
	defer u.mu.Unlock()
	before := len(u.partitions)
	maps.DeleteFunc(u.partitions, func(p *Partition, end int64) bool {
		if end == notSyncing {
			return false
		}
		l, err := p.Log()
		return err == nil && l.DurableOffset() >= min(end, l.LogEndOffset())
	})
	u.isStale = u.isStale || len(u.partitions) < before || epoch != u.storedEpoch
	if u.isStale && u.isKept {
		u.storeSoon()
	}
}

func (u *unsyncedAcks) markStale() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.isStale = true
}

func (u *unsyncedAcks) storeSoon() {
	select {
	case u.wake <- struct{}{}:
	default:
	}
}

// run stores the list whenever it has changed.
func (u *unsyncedAcks) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-u.wake:
		}
		// One change of the metadata can add thousands of partitions. Wait for its end, or each of them would remove the list again.
		for checks := 1; !u.manager.applying.TryLock(); checks++ {
			if pace.Sleep(ctx, applyChecks.After(checks)) != nil {
				return
			}
		}
		u.manager.applying.Unlock()
		u.store()
	}
}

// store writes the list if it is out of date.
func (u *unsyncedAcks) store() {
	u.writing.Lock()
	defer u.writing.Unlock()
	epoch := u.manager.opts.BrokerEpoch()
	u.mu.Lock()
	if !u.isKept || !u.isStale {
		u.mu.Unlock()
		return
	}
	listed := make([]protocol.TopicPartition, 0, len(u.partitions))
	for p := range u.partitions {
		listed = append(listed, p.TopicPartition)
	}
	u.isStale, u.storedEpoch = false, epoch
	u.mu.Unlock()
	u.mayBeStored = true
	if err := u.manager.opts.Logs.StoreUnsyncedAcks(epoch, listed); err != nil {
		u.markStale() // package log has reported the error, and the next tick tries again
	}
}
