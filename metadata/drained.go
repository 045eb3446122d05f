package metadata

import (
	"slices"
	"strconv"
	"strings"
)

// DrainedBrokersKey is a key in the cluster-wide default broker configuration. It lists the brokers that an operator has
// drained, that is, excluded from replica placement. The list is kept as a configuration because all stores keep
// configurations, every client can read them, and an Apache Kafka broker ignores a key that it does not know.
const DrainedBrokersKey = "barnabas.drained.brokers"

// UndrainCommand is the command that gives all drained brokers replicas again. Errors caused by draining mention it.
const UndrainCommand = "barnabas cluster balance --drained --execute"

// DrainedBrokers returns the brokers that get no replicas unless a client assigns them.
func (m *Image) DrainedBrokers() []int32 {
	return ParseDrainedBrokers(m.Config(BrokerResource, "")[DrainedBrokersKey])
}

// ParseDrainedBrokers reads the value of [DrainedBrokersKey]. It skips items that are not the id of a broker.
func ParseDrainedBrokers(value string) []int32 {
	var ids []int32
	for item := range strings.SplitSeq(value, ",") {
		id, err := strconv.ParseInt(strings.TrimSpace(item), 10, 32)
		if err == nil && id >= 0 && !slices.Contains(ids, int32(id)) {
			ids = append(ids, int32(id))
		}
	}
	return ids
}

// UnregisteredBrokers returns the ids that have a replica and no registration. On ZooKeeper, these are the stopped brokers. It
// visits each partition.
func (m *Image) UnregisteredBrokers() (ids []int32) {
	for t := range m.Topics() {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				if m.Broker(id) == nil && !slices.Contains(ids, id) {
					ids = append(ids, id)
				}
			}
		}
	}
	return ids
}
