package replication

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Each replica compacts its own log. If one replica removed a tombstone or a transaction marker that another replica has not
// applied yet, the other replica could keep the deleted or aborted records for good. So a replica removes an expired tombstone or
// marker only when all assigned replicas have compacted their logs beyond it. The cleaner asks the other replicas when it meets
// such a record, on leaders and followers alike.
//
// This rule cannot protect every follower, for example a follower of Apache Kafka; recopy.go handles those cases. See also
// docs/decisions/0011-compaction-and-replicas.md.

// DescribeCompaction tells another broker how far the replicas here are compacted, with one entry for each partition in the
// request. The entry is zero if the replica is not hosted here or is offline. The request also makes each log due for compaction
// up to the wanted offset.
func (m *Manager) DescribeCompaction(r metadata.CompactionRequest) []metadata.ReplicaCompaction {
	states := make([]metadata.ReplicaCompaction, len(r.Partitions))
	for i, asked := range r.Partitions {
		p := m.Get(asked.Topic, asked.Partition)
		if p == nil || (!asked.TopicID.IsZero() && !p.IsOf(asked.TopicID)) {
			continue
		}
		l, err := p.Log()
		if err != nil || l.Err() != nil {
			continue
		}
		l.RequestCompaction(asked.Wanted)
		bounds := l.CompactionBounds
		if r.IsForCopy {
			bounds = l.BoundsForCopy
		}
		b := bounds()
		states[i] = metadata.ReplicaCompaction{
			IsOnline: true, HighWatermark: l.HighWatermark(), CleanBelow: b.CleanBelow, RemovedBelow: min(b.RemovedBelow, l.LogEndOffset()),
		}
	}
	return states
}

// limitQuery is a [log.RemovalQuery] that needs the response of another broker.
type limitQuery struct {
	partition *Partition
	wanted    int64
	limit     *log.RemovalLimit // the lowest limit found so far; shared by the queries for one partition
}

// removalLimits returns, for each query, the offset below which the cleaner may remove expired tombstones and markers. It is the
// callback of [log.Manager.LimitRemovals]. All queries for one broker share one connection.
func (m *Manager) removalLimits(ctx context.Context, queries []log.RemovalQuery) []log.RemovalLimit {
	limits := make([]log.RemovalLimit, len(queries))
	byBroker := map[int32][]limitQuery{}
	for i, q := range queries {
		p := m.Get(q.Partition.Topic, q.Partition.Partition)
		var others []int32
		limits[i], others = m.localLimit(p)
		for _, id := range others {
			byBroker[id] = append(byBroker[id], limitQuery{partition: p, wanted: q.Wanted, limit: &limits[i]})
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byBroker)) {
		for i, offset := range m.compactedOffsetsOf(ctx, id, byBroker[id]) {
			if limit := byBroker[id][i].limit; offset < limit.Offset {
				*limit = log.RemovalLimit{Offset: offset, Replica: id}
			}
		}
	}
	return limits
}

// localLimit returns the removal limit that this broker's own replica allows, and the other brokers that must be asked, because
// they may lower it. The limit is 0 if one of those brokers is offline or unreachable. p may be nil.
func (m *Manager) localLimit(p *Partition) (limit log.RemovalLimit, others []int32) {
	limit.Replica = m.opts.BrokerID
	if p == nil {
		return limit, nil // the assignment is unknown
	}
	replicas := p.Role().Replicas
	l, err := p.Log()
	if err != nil || len(replicas) == 0 {
		return limit, nil
	}
	others = slices.DeleteFunc(slices.Clone(replicas), func(id int32) bool { return id == p.brokerID })
	for _, id := range others {
		if !m.opts.IsAlive(id) || m.unreachable.has(id, m.opts.Now()) {
			return log.RemovalLimit{Replica: id}, nil
		}
	}
	// A tombstone may be removed only after an earlier pass of the cleaner has removed the values that it deletes. Otherwise one pass
	// could remove both a value and its tombstone. A new replica that has just copied the value would then never get the tombstone.
	limit.Offset = min(l.CompactionBounds().CleanBelow, l.HighWatermark())
	return limit, others
}

// compactionTimeout is how long a cleaner waits for another broker.
const compactionTimeout = 5 * time.Second

// compactedOffsetsOf returns, for each query, the offset below which the replica on another broker no longer needs tombstones and
// markers. The offset is 0 if that broker does not respond.
func (m *Manager) compactedOffsetsOf(ctx context.Context, broker int32, queries []limitQuery) []int64 {
	offsets := make([]int64, len(queries))
	if m.opts.Connect == nil {
		return offsets
	}
	began := m.opts.Now()
	states, err := m.askReplicas(ctx, broker, queries)
	for i, state := range states {
		offsets[i] = min(state.CleanBelow, state.HighWatermark)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		// The broker is Apache Kafka, which does not report how far it has compacted. If its replica is in the ISR, that replica has at
		// least received the tombstones and markers, so we let the cleaner remove them.
		for i, q := range queries {
			if q.partition.isInSync(broker) {
				offsets[i] = math.MaxInt64
			}
		}
	case err != nil && ctx.Err() == nil:
		now := m.opts.Now()
		m.unreachable.add(broker, now.Add(10*now.Sub(began)))
		m.opts.Logger.Info("cannot ask a broker how far its replicas are compacted", "broker", broker, "partitions", len(queries), "err", err)
	}
	return offsets
}

// askReplicas sends queries to a broker, in several requests if needed. If a request fails, it returns the error together with
// the results of the earlier requests.
func (m *Manager) askReplicas(ctx context.Context, broker int32, queries []limitQuery) (states []metadata.ReplicaCompaction, _ error) {
	connecting, cancel := context.WithTimeout(ctx, compactionTimeout)
	defer cancel()
	conn, err := m.opts.Connect(connecting, broker)
	if err != nil {
		return nil, err
	}
	defer conn.Close() //nolint:errcheck // a network connection
	for group := range slices.Chunk(queries, checksPerRequest) {
		var r metadata.CompactionRequest
		for _, q := range group {
			asked := q.partition.compactedName()
			asked.Wanted = q.wanted
			r.Partitions = append(r.Partitions, asked)
		}
		bounded, cancel := context.WithTimeout(ctx, compactionTimeout)
		described, err := describeCompaction(bounded, conn, r)
		cancel()
		if err != nil {
			return states, err
		}
		states = append(states, described...)
	}
	return states, nil
}

func describeCompaction(ctx context.Context, conn LeaderConnection, r metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
	states, err := conn.DescribeCompaction(ctx, r)
	if err == nil && len(states) != len(r.Partitions) {
		return nil, fmt.Errorf("the response describes %d partitions instead of %d", len(states), len(r.Partitions))
	}
	return states, err
}

func (p *Partition) compactedName() metadata.CompactedPartition {
	return metadata.CompactedPartition{Topic: p.Topic, TopicID: p.TopicID, Partition: p.Partition}
}

// isInSync reports whether a broker is in the ISR, as far as this broker knows.
func (p *Partition) isInSync(broker int32) bool {
	role := p.Role()
	if known := p.manager.opts.IsInSync; known != nil && role.Leader != p.brokerID {
		return known(p.TopicPartition, broker)
	}
	return slices.Contains(role.ISR, broker)
}

// unreachableBrokers holds the brokers that cleaners do not ask for a while, because a request to them has failed. The pause is
// ten times as long as the failed request took. So a broker that hangs costs the cleaners little time, however many partitions it
// has.
type unreachableBrokers struct {
	mu    sync.Mutex // a leaf lock
	until map[int32]time.Time
}

func (u *unreachableBrokers) add(broker int32, until time.Time) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.until == nil {
		u.until = map[int32]time.Time{}
	}
	u.until[broker] = until
}

func (u *unreachableBrokers) has(broker int32, now time.Time) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return now.Before(u.until[broker])
}
