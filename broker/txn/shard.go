package txn

import (
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/protocol"
)

// markerRetryPause is the pause before failed markers are sent again.
const markerRetryPause = 100 * time.Millisecond

// maxDeferral is how long a request waits for the markers of the previous transaction. It then gets CONCURRENT_TRANSACTIONS,
// which Apache Kafka sends at once.
const maxDeferral = 2 * time.Second

// shard is the [coordinator.Machine] for one partition of __transaction_state. It connects the core to clocks and to other
// partitions, which the core cannot access itself.
type shard struct {
	coordinator *Coordinator
	partition   *coordinator.Partition[*shard, *write]
	loader
	retries bool // a retryMarkersEvent is already scheduled
}

type machineActions = coordinator.Actions[*write]

func (c *Coordinator) newShard(p *coordinator.Partition[*shard, *write]) *shard {
	s := &shard{coordinator: c, partition: p, loader: loader{core: newCore(&c.cfg, 0)}}
	s.core.account = p.Account()
	s.core.account.MarkAsTransactions()
	return s
}

// Begin implements [coordinator.Machine].
func (s *shard) Begin() (coordinator.Loaded, machineActions) {
	loaded := coordinator.Loaded{Keys: len(s.core.transactions), Skipped: s.reader.Skipped, Failure: s.reader.Failure}
	return loaded, s.Step(loadedEvent{})
}

// Step implements [coordinator.Machine].
func (s *shard) Step(event any) machineActions {
	s.core.coordinatorEpoch = s.partition.LeaderEpoch()
	if _, ok := event.(retryMarkersEvent); ok {
		s.retries = false
	}
	out := s.core.step(s.coordinator.clock.Now().UnixMilli(), event)
	if out.retry && !s.retries {
		s.retries = true
		time.AfterFunc(markerRetryPause, func() { _ = s.partition.Do(retryMarkersEvent{}) })
	}
	for _, e := range out.deadlines {
		time.AfterFunc(maxDeferral, func() { _ = s.partition.Do(e) })
	}
	a := machineActions{Writes: out.writes, Replies: out.replies}
	for _, m := range out.markers {
		a.Effects = append(a.Effects, func() { s.writeMarkers(m) })
	}
	return a
}

// Written implements [coordinator.Machine].
func (s *shard) Written(w *write, _ int64, err error) machineActions {
	if errors.Is(err, coordinator.ErrResigned) {
		s.core.unloaded = true // requests that waited for the write must not be decided on stale state
	}
	return s.Step(writtenEvent{write: w, code: coordinator.CodeOf(err)})
}

// Unload implements [coordinator.Machine].
func (s *shard) Unload() machineActions { return s.Step(unloadEvent{}) }

// Size implements [coordinator.Write].
func (w *write) Size() (records, bytes int) {
	if w.canceled {
		return 0, 0
	}
	return 1, coordinator.RecordBytes(w.key, w.value) + coordinator.OwnerHeaderBytes(w.owner) + previousHeaderBytes
}

// AppendTo implements [coordinator.Write].
func (w *write) AppendTo(b *protocol.BatchBuilder) error {
	if w.canceled {
		return nil
	}
	headers := coordinator.OwnerHeaders(w.owner)
	if w.previous != nil {
		headers = append(headers, protocol.Header{Key: []byte(previousHeader), Value: w.previous})
	}
	return b.Append(w.timestampMs, w.key, w.value, headers...)
}

// Transaction implements [coordinator.Write].
func (w *write) Transaction() *coordinator.Transaction { return nil }

// writeMarkers sends a marker to each of its partitions and reports every outcome to the core, which retries the markers that
// failed.
func (s *shard) writeMarkers(m markerRequest) {
	for _, p := range m.partitions.all() {
		s.coordinator.markers.WriteMarker(p, m.marker, func(err error) {
			if err != nil && s.coordinator.warnings.Allow() {
				s.coordinator.logger.Warn("cannot write transaction markers, will try again", "transactionalId", m.id,
					"topic", p.Topic, "partition", p.Partition, "err", err)
			}
			// If the partition is no longer active, its next leader writes the marker again.
			_ = s.partition.Do(markerWrittenEvent{id: m.id, decision: m.decision, partition: p, written: err == nil})
		})
	}
}
