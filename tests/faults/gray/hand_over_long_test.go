//go:build long

package gray

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// TestHandOver has the moves of leaderships that the matrix lacks. None may lose a record that was acknowledged with acks=1.
func TestHandOver(t *testing.T) {
	runCases(t, *cellsFlag, []testCase{
		{name: "one-way-link", run: linkBreaks(false)},
		{name: "two-way-link", run: linkBreaks(true)},
		{name: "no-follower", run: leaderKeepsSoleCopy},
		{name: "forced-move", run: operatorForcesMove},
		{name: "stale-broker", options: cluster.Options{Disks: 2, Configure: separateMetadata.Configure}, run: staleBrokerHandsOver},
		{name: "stop-beside-broken-link", run: stopBesideBrokenLink},
		{name: "operator", options: cluster.Options{Config: map[string]string{"auto.leader.rebalance.enable": "false"}}, run: operatorMovesLeaders},
	})
}

// awaitNoLeaderships waits until a broker leads no partition of the producer's topic.
func (p *acksOneProducer) awaitNoLeaderships(n *cluster.Node) {
	testkit.Eventually(p, "the leaderships to move", func() error {
		states, err := p.brokersBut(n)[0].DescribeTopic(p.Context(), acksOneTopic)
		for _, state := range states {
			if state.Leader == n.ID {
				return fmt.Errorf("broker %d leads partition %d", n.ID, state.Partition)
			}
		}
		return err
	}, testkit.Every(250*time.Millisecond))
}

func linkBreaks(isTwoWay bool) func(*scene) {
	return func(s *scene) {
		s.startWriter()
		producer := s.startAcksOne()
		other, sick := s.c.Nodes()[1], s.c.Nodes()[2] // between equals, the higher id is demoted
		s.must(sick.DropIncomingFrom(other, cluster.BrokerListener))
		if isTwoWay {
			s.must(other.DropIncomingFrom(sick, cluster.BrokerListener))
		}
		producer.awaitNoLeaderships(sick)
		if isTwoWay {
			s.must(other.ClearFirewall())
		}
		s.expectRecovery(sick.ClearFirewall)
		producer.verify(false)
	}
}

// cutOffFollowers returns when a broker that no other reaches has reported the partitions that it keeps. The others have moved.
func (s *scene) cutOffFollowers() (*cluster.Node, *acksOneProducer) {
	s.startWriter()
	producer := s.startAcksOne()
	sick := s.otherBroker()
	began, _ := s.inject(brokerPortIn, sick)
	s.expectWrites(began, session)
	s.expectIncident(sick, "is demoted, but keeps 2 partitions")
	return sick, producer
}

func leaderKeepsSoleCopy(s *scene) {
	sick, producer := s.cutOffFollowers()
	testkit.Eventually(s, "an ISR of the leader alone", func() bool {
		states, _ := sick.DescribeTopic(s.Context(), acksOneTopic)
		return slices.ContainsFunc(states, func(p kmsg.MetadataResponseTopicPartition) bool { return slices.Equal(p.ISR, []int32{sick.ID}) })
	}, testkit.Within(time.Minute), testkit.Every(time.Second))
	s.expectRecovery(sick.ClearFirewall)
	producer.verify(false)
}

// The operator follows the advice of the incident, and gives up the records.
func operatorForcesMove(s *scene) {
	sick, _ := s.cutOffFollowers()
	s.must(s.c.StopNodes(sick))
	for partition := range int32(6) {
		s.appendRound(s.brokersBut(sick), protocol.TopicPartition{Topic: acksOneTopic, Partition: partition})
	}
	s.must(sick.ClearFirewall())
	s.expectRecovery(sick.Start)
}

// Only the disk of the metadata hangs, and the first follower of a partition cannot copy.
func staleBrokerHandsOver(s *scene) {
	s.startWriter()
	producer := s.startAcksOne()
	sick, active := s.otherBroker(), s.activeController()
	s.must(sick.Disks[0].Freeze())
	s.must(active.CreateTopic("missed", []*cluster.Node{active}))
	s.must(sick.DropIncomingFrom(active, cluster.BrokerListener))
	s.must(s.c.WaitUntilFenced(sick))
	s.must(sick.ClearFirewall())
	s.expectRecovery(sick.Disks[0].Thaw)
	producer.verify(false)
}

func stopBesideBrokenLink(s *scene) {
	s.startWriter()
	producer := s.startAcksOne()
	stopped := s.otherBroker()
	s.must(stopped.DropIncomingFrom(s.activeController(), cluster.BrokerListener))
	time.Sleep(300 * time.Millisecond)
	s.must(s.c.StopNodes(stopped))
	s.must(stopped.ClearFirewall())
	s.expectRecovery(stopped.Start)
	producer.verify(false)
}

// A reassignment removes the leader, and an election brings it back. Each time, the successor is behind for a moment.
func operatorMovesLeaders(s *scene) {
	producer := s.startAcksOne()
	reassign := func(replicas ...int32) {
		var request kadm.AlterPartitionAssignmentsReq
		request.Assign(acksOneTopic, 0, replicas)
		_, err := s.c.Admin.AlterPartitionAssignments(s.Context(), request)
		s.must(err)
		testkit.Eventually(s, "the reassignment", func() bool {
			states, _ := s.c.Nodes()[0].DescribeTopic(s.Context(), acksOneTopic)
			return len(states) > 0 && len(states[0].Replicas) == len(replicas) && len(states[0].ISR) == len(replicas)
		})
	}
	delay := func(leader, follower *cluster.Node) {
		s.must(leader.DropIncomingFrom(follower, cluster.BrokerListener))
		time.AfterFunc(time.Second, func() { leader.ClearFirewall() })
		time.Sleep(500 * time.Millisecond)
	}
	first, second := s.c.Nodes()[0], s.c.Nodes()[1]
	delay(first, second)
	reassign(2)
	reassign(1, 2, 3)
	delay(second, first)
	results, err := s.c.Admin.ElectLeaders(s.Context(), kadm.ElectPreferredReplica, kadm.TopicsSet{acksOneTopic: {0: {}}})
	s.must(err)
	s.must(results[acksOneTopic][0].Err)
	for _, n := range s.c.Nodes() {
		if states, err := n.DescribeTopic(s.Context(), acksOneTopic); err != nil || states[0].Leader != first.ID {
			s.Errorf("after the election, broker %d has %+v, %v", n.ID, states, err)
		}
	}
	producer.verify(false)
}
