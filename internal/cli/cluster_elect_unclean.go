package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/barnabas-broker/barnabas/internal/cli/cmdline/session"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// readUncleanElections plans an election for each chosen partition that has no leader, and has a replica that can lead.
func readUncleanElections(ctx context.Context, a *admin, s *ops.State, chosen []*ops.Partition) ([]election, error) {
	var leaderless []*ops.Partition
	var brokers []int32
	var names kadm.TopicsSet
	for _, p := range chosen {
		if live := brokersThat(s.IsLive, p.Replicas, p.Origin); p.Leader < 0 && len(live) > 0 {
			leaderless, brokers = append(leaderless, p), append(brokers, live...)
			names.Add(p.Topic, p.Partition)
		}
	}
	found := []election{}
	if len(leaderless) == 0 {
		return found, nil
	}
	slices.Sort(brokers)
	dirs, unreported := ops.ReadLogDirs(ctx, a.AsClient(), slices.Compact(brokers), names)
	if err := unreported.Err(); err != nil {
		return nil, &session.Failure{What: "cannot tell which replicas have records", Cause: err, Advice: "Try again, or stop that broker."}
	}
	sizes := dirs.ReplicaSizes()
	lists, _ := ops.DescribeEligibleReplicas(ctx, a.Raw, names.Topics()) // a cluster that cannot describe these lists has none
	features, err := a.features(ctx)
	if err != nil {
		return nil, err
	}
	comparesLogs := s.Quorum != nil && slices.ContainsFunc(features, func(f featureRange) bool { return f.Name == metadata.LevelFeature && f.Level > 0 })
	for _, p := range leaderless {
		// A replica in the ISR that has no log has lost it, and stays offline. One outside the ISR may be about to create its log.
		if len(sizes[p.Name()]) == 0 && len(ops.Without(brokersThat(s.IsLive, p.Replicas, p.Origin), p.ISR)) == 0 {
			continue
		}
		e, err := planUncleanElection(p, s.IsLive, lists[p.Name()], sizes[p.Name()])
		if err != nil {
			return nil, err
		}
		hasRecords := func(id int32) bool { return s.IsLive(id) && sizes[p.Name()][id] > 0 }
		if candidates := brokersThat(hasRecords, p.Replicas, ops.Without(p.Origin, p.Replicas)); comparesLogs && len(candidates) > 1 {
			e.Candidates = candidates
		}
		found = append(found, e)
	}
	return found, nil
}

// readChosenLeaders replaces the candidates of elections that have been made with the leaders that the controller has chosen. If the
// cluster cannot be read, the candidates stay.
func readChosenLeaders(ctx context.Context, c *ops.Cluster, elections []election) {
	if !slices.ContainsFunc(elections, func(e election) bool { return e.Candidates != nil }) {
		return
	}
	s, err := c.State(ctx)
	for i := 0; err == nil && i < len(elections); i++ {
		e := &elections[i]
		if p, ok := s.Find(e.Topic, e.Partition); ok && p.Leader >= 0 {
			e.To, e.Candidates = p.Leader, nil
		}
	}
}

// planUncleanElection chooses the leader of a partition that has a replica on a live broker. sizes has the bytes of each log by broker.
//
// Our controllers compare the logs themselves, but not on ZooKeeper, and not in earlier versions, which a client cannot tell apart. Those
// and Apache Kafka's try the replicas of the two lists, and then the others in the order of the assignment, whatever they contain. A
// replica is empty if its disk was replaced, or if a reassignment has just added it. If such a replica became the leader, the others
// would give up all their records. So in that case we put the largest replica first. We do not compare replicas that both have
// records: after compaction or retention, the smaller one can be the newer one.
func planUncleanElection(p *ops.Partition, isLive func(int32) bool, known ops.EligibleReplicas, sizes map[int32]int64) (election, error) {
	hasLog := func(id int32) bool {
		_, found := sizes[id]
		return found && isLive(id)
	}
	// A replica that is last known and still in sync does not know its end. A controller that lists it so has no preference for it.
	listed, assigned := brokersThat(hasLog, known.Leaders, ops.Without(known.LastKnown, p.ISR)), brokersThat(isLive, p.Replicas, p.Origin)
	largest := slices.MaxFunc(assigned, func(a, b int32) int { return cmp.Compare(sizes[a], sizes[b]) })
	e := election{Topic: p.Topic, Partition: p.Partition, From: p.Leader}
	switch {
	case sizes[largest] == 0:
		// No record is at stake. A new replica may be about to create its log, so it is a candidate if no other has one.
		e.To = slices.Concat(listed, brokersThat(hasLog, assigned), assigned)[0]
	case len(listed) > 0 && sizes[listed[0]] == 0:
		return e, &session.Failure{
			What:   fmt.Sprintf("cannot elect a leader of %v", p.Name()),
			Why:    fmt.Sprintf("the controller may choose the empty replica of broker %d, although broker %d has records", listed[0], largest),
			Advice: fmt.Sprintf("Stop broker %d, and run the command again.", listed[0]),
		}
	case len(listed) > 0:
		e.To = listed[0]
	case sizes[assigned[0]] > 0:
		e.To = assigned[0]
	default:
		e.To = largest
		order := slices.Concat([]int32{largest}, ops.Without(p.Replicas, []int32{largest}))
		e.reorder = &ops.Move{Topic: p.Topic, Partition: p.Partition, From: p.Replicas, To: order}
	}
	return e, nil
}

// checkAllGetLeaders returns an error if a chosen partition has neither a leader nor an election.
func checkAllGetLeaders(chosen []*ops.Partition, elections []election) error {
	elected := map[protocol.TopicPartition]bool{}
	for _, name := range electedPartitions(elections) {
		elected[name] = true
	}
	left := slices.DeleteFunc(slices.Clone(chosen), func(p *ops.Partition) bool { return p.Leader >= 0 || elected[p.Name()] })
	if len(left) == 0 {
		return nil
	}
	return &session.Failure{
		What: fmt.Sprintf("cannot elect a leader of %s, such as %v", ops.FormatCount(len(left), "partition"), left[0].Name()),
		Why:  "no running broker has a log",
		Advice: "Start a broker that has one. If all are lost for good, move the partition to other brokers with `barnabas cluster reassign`, " +
			"and run this command again.",
	}
}

// brokersThat joins lists of brokers, and returns those for which keep is true.
func brokersThat(keep func(int32) bool, lists ...[]int32) []int32 {
	return slices.DeleteFunc(slices.Concat(lists...), func(id int32) bool { return !keep(id) })
}
