package broker

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
)

// If a broker of Apache Kafka 2.8 takes over a partition of __consumer_offsets, it stops loading it at the first record of
// such a group.
func TestNoNewKindsOfGroupsOnZooKeeper(t *testing.T) {
	apis := newAPIIndex(controllerDirectedAPITable())
	for _, key := range []int16{protocol.KeyConsumerGroupHeartbeat, protocol.KeyShareGroupHeartbeat, protocol.KeyStreamsGroupHeartbeat} {
		if apis.lookup(key) != nil {
			t.Errorf("%s is served", protocol.APIName(key))
		}
	}
	if apis.lookup(protocol.KeyJoinGroup) == nil || apis.lookup(protocol.KeyLeaderAndISR) == nil {
		t.Error("JoinGroup or LeaderAndIsr is not served")
	}
}
