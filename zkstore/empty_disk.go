package zkstore

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// EmptyDiskError says that a broker would be elected leader of a partition whose log it lacks ([Options.LacksLog]). The other
// replicas would then truncate their logs to match the empty one, and the records would be lost.
type EmptyDiskError struct {
	ClusterID     string
	Partition     protocol.TopicPartition // the first such partition that was found
	Replicas, ISR []int32
}

func (e *EmptyDiskError) Error() string {
	return fmt.Sprintf("a data directory is new or was removed, and this broker has no log of %v. "+
		"It is in the ISR %v, and no other broker of that ISR runs: "+
		"it would lead, and the other replicas of %v would drop their records", e.Partition, e.ISR, e.Replicas)
}

// awaitLeavingISRs waits until this broker is in no ISR of a replicated partition whose log it lacks. ZooKeeper does not know
// which disk a replica is on, so only the broker can find out that it must not be elected. A broker that was killed stays
// registered until its session expires, so another registered ISR member may in fact be dead. The check is therefore
// repeated for up to two session timeouts.
//
// It waits in the same way while it shares an ISR with a short log, so that a complete replica can lead and the controller takes this
// broker out. After that time it goes on, because the others may be short too, and would then wait for ever.
func (s *Store) awaitLeavingISRs(ctx context.Context, clusterID string) error {
	for deadline := time.Now().Add(2 * s.opts.SessionTimeout); ; {
		inISR, err := s.isInReplicatedISR(clusterID)
		if err != nil || !inISR || time.Now().After(deadline) {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(s.opts.SessionTimeout / 8):
		}
	}
}

// isInReplicatedISR reports whether this broker is in the ISR of a replicated partition whose log it lacks, or shares one with a
// short log. It returns an [EmptyDiskError] if it lacks a log, and no other member of that ISR is registered.
func (s *Store) isInReplicatedISR(clusterID string) (inISR bool, err error) {
	deleted, err := s.session.children(deleteTopicsPath)
	if err != nil {
		return false, err
	}
	r := s.reader()
	r.isDeleted = func(topic string) bool { return slices.Contains(deleted, topic) }
	brokers, err := r.readBrokers()
	if err != nil {
		return false, err
	}
	delete(brokers, s.opts.NodeID)
	isRegistered := func(id int32) bool { _, ok := brokers[id]; return ok }
	records, err := r.readNewTopics()
	if err != nil {
		return false, err
	}
	topic := ""
	for _, record := range records {
		switch record := record.(type) {
		case *metadata.TopicRecord: // the next record holds this topic's partitions
			topic = record.Name
		case *metadata.PartitionsRecord:
			for i, p := range record.Partitions {
				if p.PartitionEpoch < 0 || len(p.Replicas) == 1 || !p.InISR(s.opts.NodeID) {
					continue // never online, no other copy to protect, or this broker is not in the ISR
				}
				partition := protocol.TopicPartition{Topic: topic, Partition: int32(i)}
				inISR = inISR || (len(p.ISR) > 1 && s.opts.IsShort != nil && s.opts.IsShort(partition))
				if s.opts.LacksLog == nil || !s.opts.LacksLog(partition) {
					continue
				}
				inISR = true
				if !slices.ContainsFunc(p.ISR, isRegistered) {
					return true, &EmptyDiskError{ClusterID: clusterID, Partition: partition, Replicas: p.Replicas, ISR: p.ISR}
				}
			}
		}
	}
	return inISR, nil
}
