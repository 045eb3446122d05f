package replication

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/log"
)

// maxRepairs is how many partitions a broker repairs at once. It bounds the connections and the memory of repairs, and yet one large copy
// does not hold up the others.
const maxRepairs = 8

// repairBackoff spaces the attempts for a partition whose damage stays. A replica that was down may be back at any time.
var repairBackoff = pace.Backoff{First: 100 * time.Millisecond, Max: 15 * time.Second}

// repairQueue holds the damaged partitions until they are repaired. An intact broker has none, and only one idle goroutine for repairs.
type repairQueue struct {
	wake   chan struct{} // nil if this broker repairs nothing
	silent unreachableBrokers

	mu      sync.Mutex // a leaf lock
	tasks   map[*Partition]*repairTask
	ready   []*repairTask // those with new damage first, because a reader may be waiting there
	workers int
}

// repairTask is a partition in the queue. It is ready, is running, or waits for its timer.
type repairTask struct {
	partition *Partition
	failures  int
	timer     *time.Timer // nil unless it waits
	isChanged bool        // the damage has changed since the last attempt began
}

func (m *Manager) startRepairs() {
	if m.opts.ConnectForRepair == nil {
		return
	}
	q := &m.repairs
	q.wake, q.tasks = make(chan struct{}, 1), map[*Partition]*repairTask{}
	m.opts.Logs.OnRepairNeeded(func(l *log.Log) {
		if p := m.Get(l.Partition().Topic, l.Partition().Partition); p != nil {
			q.add(p, true)
		}
	})
	m.wg.Go(func() {
		for {
			select {
			case <-m.ctx.Done():
				return
			case <-q.wake:
			}
			q.mu.Lock()
			for range min(len(q.ready), maxRepairs-q.workers) {
				q.workers++
				m.wg.Go(func() { m.runRepairs(m.ctx) })
			}
			q.mu.Unlock()
		}
	})
}

// addIfDamaged queues a partition whose log was damaged before it got its role, or before it took the place of another log.
func (q *repairQueue) addIfDamaged(p *Partition) {
	if l := p.log.Load(); q.wake != nil && l != nil && len(l.Damage()) > 0 {
		q.add(p, false)
	}
}

// add queues a partition, unless it is in the queue. isChanged ends its backoff.
func (q *repairQueue) add(p *Partition, isChanged bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	t := q.tasks[p]
	switch {
	case t == nil:
		t = &repairTask{partition: p}
		q.tasks[p] = t
	case !isChanged:
		return
	case t.timer == nil || !t.timer.Stop():
		t.isChanged = true
		return
	}
	t.timer, t.failures = nil, 0
	q.ready = slices.Insert(q.ready, 0, t)
	signal(q.wake)
}

// runRepairs works until no partition is ready. Its attempts share their connections.
func (m *Manager) runRepairs(ctx context.Context) {
	const patientFrom = 3 // failures
	q, sources := &m.repairs, &repairSources{manager: m, connections: map[int32]RepairConnection{}}
	defer sources.close()
	for t := q.take(); t != nil && ctx.Err() == nil; t = q.take() {
		p := t.partition
		hasProgressed := m.repairPartition(ctx, sources, p,
			attempt{isPatient: t.failures >= patientFrom && t.failures%2 == 1, mayUseLastResort: t.failures >= patientFrom})
		l := p.log.Load()
		isOver := l == nil || len(l.Damage()) == 0 || m.Get(p.Topic, p.Partition) != p
		if isOver {
			m.repairStates.set(p.TopicPartition, nil)
		}
		q.finish(t, isOver, hasProgressed)
	}
}

// take returns the next partition that is ready. If it returns nil, the worker must end.
func (q *repairQueue) take() *repairTask {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.ready) == 0 {
		q.workers--
		return nil
	}
	// If a disk has damaged thousands of logs, consumers wait only at those that this broker leads.
	i := max(0, slices.IndexFunc(q.ready, func(t *repairTask) bool {
		role := t.partition.Role()
		return role != nil && role.Leader == t.partition.brokerID
	}))
	t := q.ready[i]
	q.ready, t.isChanged = slices.Delete(q.ready, i, i+1), false
	return t
}

// finish drops a partition after an attempt, or plans its next one.
func (q *repairQueue) finish(t *repairTask, isOver, hasProgressed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case hasProgressed && !isOver, t.isChanged:
		t.failures = 0
		q.ready = append(q.ready, t)
	case isOver:
		delete(q.tasks, t.partition)
	default:
		t.failures++
		t.timer = time.AfterFunc(repairBackoff.After(t.failures), func() {
			q.mu.Lock()
			defer q.mu.Unlock()
			t.timer, q.ready = nil, append(q.ready, t)
			signal(q.wake)
		})
	}
}
