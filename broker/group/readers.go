package group

import "time"

// Reader is what the coordinator knows of the members that are assigned a partition.
type Reader struct {
	Members int // more than 1 only in a share group
	// These describe one of the members.
	ClientID, Host string
	PollInterval   time.Duration // its rebalance timeout, which most clients take from max.poll.interval.ms; 0 if it has none
}

// ReaderKey names a partition of a group.
type ReaderKey struct {
	Group, Topic string
	Partition    int32
}

// Readers has an entry for each partition that a member is assigned.
type Readers map[ReaderKey]Reader

// Readers returns the readers in the groups of every kind that this broker coordinates, and for which isWanted returns true. Except
// in a share group, it leaves out the partitions without a committed offset.
func (c *Coordinator) Readers(isWanted func(groupID string) bool) Readers {
	all := Readers{}
	for _, p := range c.Partitions() {
		_ = p.Inspect(func(s *shard) {
			for id, g := range s.core.groups {
				if isWanted(id) {
					all.addGroup(g)
				}
			}
			for id, sg := range s.core.shares {
				if isWanted(id) {
					all.addShareGroup(sg)
				}
			}
		})
	}
	return all
}

func (r Readers) add(groupID string, p partitionKey, clientID, host string, rebalanceTimeoutMs int32) {
	key := ReaderKey{groupID, p.topic, p.partition}
	r[key] = Reader{r[key].Members + 1, clientID, host, time.Duration(max(0, rebalanceTimeoutMs)) * time.Millisecond}
}

func (r Readers) addGroup(g *group) {
	switch {
	case g.consumer != nil:
		for p := range g.offsets {
			if m := g.consumer.owners[topicPartition{g.consumer.topics[p.topic].id, p.partition}]; m != nil {
				r.add(g.id, p, m.clientID, m.clientHost, m.rebalanceTimeoutMs)
			}
		}
	case g.streams != nil && g.streams.topology != nil:
		for p := range g.offsets {
			if m := g.streams.owners[taskID{g.streams.topology.readers[p.topic], p.partition}]; m != nil {
				r.add(g.id, p, m.clientID, m.clientHost, m.rebalanceTimeoutMs)
			}
		}
	case g.protocolType == consumerProtocolType:
		for _, m := range g.members {
			for p := range assignedPartitions(m.assignment) { // a malformed assignment names no reader
				if _, ok := g.offsets[p]; ok {
					r.add(g.id, p, m.clientID, m.clientHost, m.rebalanceTimeoutMs)
				}
			}
		}
	}
}

func (r Readers) addShareGroup(sg *shareGroup) {
	for _, m := range sg.members {
		for p := range m.assigned {
			r.add(sg.id, partitionKey{sg.topicNames[p.topic], p.partition}, m.clientID, m.clientHost, 0)
		}
	}
}
