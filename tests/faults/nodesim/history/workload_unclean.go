//go:build nodesim

package history

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/metadata"
)

const uncleanTopic = "available"

// runUncleanElections: a topic that allows unclean elections keeps working with its last in-sync replica. It loses a record of
// acks=all only by such an election, and its replicas have the same records in the end.
func runUncleanElections(w *world) {
	s := w.east
	t := s.createTopic(uncleanTopic, "unclean.leader.election.enable=true", "min.insync.replicas=1", "--replicas 2")
	var writers sync.WaitGroup
	for partition := range w.Partitions {
		writers.Go(t.newSteadyWriter(partition, 1).run)
	}
	mayHaveLost, isOver := map[int32]bool{}, false
	go func() {
		for before := s.image().Topic(t.name); !isOver; time.Sleep(100 * time.Millisecond) {
			now := s.image().Topic(t.name)
			for i := 0; before != nil && i < len(now.Partitions); i++ {
				if mayBeUnclean(before.Partitions[i], now.Partitions[i]) {
					mayHaveLost[int32(i)] = true
				}
			}
			before = now
		}
	}()
	writers.Wait()
	w.awaitFor(healTime, "the replicas of "+t.name, s.checkInSync)
	for partition := range w.Partitions {
		w.await(fmt.Sprint("the audit of ", t.name, "-", partition), func() error {
			stored, err := t.readEqualReplicas(partition)
			if err != nil {
				return err
			}
			for _, each := range t.writes {
				switch {
				case each.partition != partition || !each.isAcknowledged || slices.Contains(stored, each):
				case mayHaveLost[partition]:
					w.count("records lost by unclean elections")
				case w.isDurable() || w.counts["power cuts"] == 0: // otherwise a power cut may take the only copy
					return fmt.Errorf("it has lost write %d without an unclean election", each.id)
				}
			}
			return nil
		})
	}
	isOver = true
}

// mayBeUnclean reports whether an unclean election may lie between two states of a partition.
func mayBeUnclean(before, now *metadata.Partition) bool {
	hasNewLeader := now.LeaderEpoch > before.LeaderEpoch && now.Leader >= 0
	hasUnseenStates := now.PartitionEpoch > before.PartitionEpoch+1
	return (hasNewLeader && !before.InISR(now.Leader)) || (now.LeaderEpoch > before.LeaderEpoch && hasUnseenStates)
}

// readEqualReplicas returns the writes that a partition has. It fails unless each replica has the same ones at the same offsets.
func (t *topic) readEqualReplicas(partition int32) (stored []*write, _ error) {
	var first []*kgo.Record
	replicas := t.site.image().Topic(t.name).Partitions[partition].Replicas
	for i, id := range replicas {
		records, err := t.site.machine(id).newProbe().readAll(t.name, partition, 0)
		if err != nil {
			return nil, fmt.Errorf("broker %d: %w", id, err)
		}
		if i == 0 {
			first = records
		}
		if !slices.EqualFunc(first, records, func(a, b *kgo.Record) bool { return a.Offset == b.Offset && t.writeOf(a) == t.writeOf(b) }) {
			return nil, fmt.Errorf("the brokers %d and %d differ; they have %d and %d records", replicas[0], id, len(first), len(records))
		}
	}
	for _, r := range first {
		stored = append(stored, t.writeOf(r))
	}
	return stored, nil
}

// loseLastReplica takes the follower of a partition away until it has left the ISR. The leader then dies, and the follower returns.
func (s *site) loseLastReplica() {
	t := s.image().Topic(uncleanTopic)
	if t == nil {
		return
	}
	state := oneOf(t.Partitions...)
	if state.Leader < 0 || len(state.ISR) != 2 {
		return
	}
	follower := s.machine(state.ISR[0] + state.ISR[1] - state.Leader)
	oneOf(follower.crash, follower.restart)(between(5*time.Second, 20*time.Second))
	s.machine(state.Leader).crash(between(12*time.Second, 20*time.Second))
}
