//go:build long

package gray

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
	"github.com/barnabas-broker/barnabas/tests/internal/writer"
)

// In these clusters no controller demotes a broker. The goals use the session of 9 s, although ZooKeeper's is twice as long.
var (
	onZooKeeper = cluster.Options{ZooKeeper: true, Closed: true}
	underApache = cluster.Options{Controllers: 1, ControllerKind: peers.Apache44}
	amongApache = cluster.Options{ZooKeeper: true, Kinds: []peers.Kind{peers.Apache39OverZK, peers.Barnabas, peers.Barnabas}}
)

// withdrawalCells returns the cells of the matrix in which a broker whose disk hangs has to withdraw.
func withdrawalCells() (cells []testCase) {
	for _, r := range []role{
		{name: "zookeeper-controller", options: onZooKeeper, node: (*scene).activeController},
		{name: "zookeeper-broker", options: onZooKeeper, node: (*scene).otherBroker},
		{name: "apache-zookeeper-broker", options: amongApache, node: (*scene).lastBroker},
		{name: "apache-kraft-broker", options: underApache, node: (*scene).lastBroker},
	} {
		for _, f := range matrixFaults {
			if f.incident == hangingDisk.incident {
				r.isBroker = true
				r.options.Disks, f.incidentOfNonVoter = f.disks, "is down"
				cells = append(cells, testCase{name: r.name + "_" + f.name, options: r.options, run: func(s *scene) { s.runCell(r, f) }})
			}
		}
	}
	return cells
}

// TestWithdrawal has the cases that check more than withdrawalCells.
func TestWithdrawal(t *testing.T) {
	with := func(o cluster.Options, config map[string]string) cluster.Options {
		o.Config = config
		return o
	}
	oneInSync := map[string]string{"min.insync.replicas": "1"}
	runCases(t, *cellsFlag, []testCase{
		{name: "withdrawn-controller-revokes", options: with(onZooKeeper, withACLs), run: hangingControllerRevokes(true)},
		{name: "staying-controller-revokes", options: with(onZooKeeper, withACLs), run: hangingControllerRevokes(false)},
		{name: "two-disks-on-zookeeper", options: with(onZooKeeper, oneInSync), run: twoBrokersWithdraw},
		{name: "two-disks-under-apache", options: with(underApache, oneInSync), run: twoBrokersWithdraw},
		{name: "last-two-on-zookeeper", options: onZooKeeper, run: lastTwoInSyncStay},
		{name: "last-two-under-apache", options: underApache, run: lastTwoInSyncStay},
		{name: "short-stall-on-zookeeper", options: onZooKeeper, run: shortStallMovesNothing(hangingDisk, (*scene).activeController)},
	})
}

func (s *scene) awaitLog(n *cluster.Node, words string) {
	s.Helper()
	testkit.Eventually(s, fmt.Sprintf("%q in the log of broker %d", words, n.ID), func() bool {
		logged, _ := os.ReadFile(n.LogPath)
		return strings.Contains(string(logged), words)
	}, testkit.Every(time.Second))
}

// The controller creates a topic on its hanging disk. It must still apply a change of the groups of principals. It withdraws only
// if it shares a partition with another broker.
func hangingControllerRevokes(withdraws bool) func(*scene) {
	return func(s *scene) {
		sick, healthy, verdict := s.activeController(), s.otherBroker(), "keeps its roles"
		if withdraws {
			s.startWriter()
			verdict = "withdraws from the cluster"
		}
		s.createSecret(sick)
		_, err := s.c.Admin.CreateACLs(s.Context(), kadm.NewACLs().Topics(secretTopic).Allow("Group:hr").Operations(kadm.OpAll).
			ResourcePatternType(kadm.ACLPatternLiteral))
		s.must(err)
		setMember := func(user string, want error) {
			req := &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "barnabas.acl.principal.groups", Value: new("hr=User:" + user)}}}}}
			s.must(healthy.Call(s.Context(), req, req.ResponseKind()))
			testkit.Eventually(s, fmt.Sprint("a read with the error ", want), func() bool {
				_, err := writer.Read(sick, secretTopic, 0)
				return errors.Is(err, want)
			})
		}
		setMember("ANONYMOUS", nil)
		began, repair := s.inject(hangingDisk, sick)
		s.must(sick.CreateTopic("during-fault", []*cluster.Node{sick}))
		s.awaitLog(sick, verdict)
		setMember("carl", protocol.ErrTopicAuthorizationFailed)
		s.must(healthy.CreateTopic("elsewhere", []*cluster.Node{healthy}))
		s.expectWithin(2*session, "the revocation took effect", time.Since(began))
		if withdraws {
			s.expectWrites(began, 2*session)
		}
		s.must(repair())
		setMember("ANONYMOUS", nil)
		s.must(s.c.WaitFor("a write to the new topic", func(ctx context.Context) error {
			_, err := writer.Produce(ctx, sick, "during-fault", 0, []byte("first"))
			return err
		}))
	}
}

// freezeTwo lets the disks of two brokers hang at once. On ZooKeeper, one of them is the controller.
func (s *scene) freezeTwo(sick []*cluster.Node) (began time.Time, repair func() error) {
	began, first := s.inject(hangingDisk, sick[0])
	_, second := s.inject(hangingDisk, sick[1])
	return began, func() error { return errors.Join(first(), second()) }
}

// The third broker takes all partitions.
func twoBrokersWithdraw(s *scene) {
	s.startWriter()
	began, repair := s.freezeTwo(s.brokersBut(s.otherBroker()))
	s.expectWrites(began, 2*session)
	s.expectRecovery(repair)
}

// Two brokers have the only in-sync replicas of a topic that allows unclean elections. Each is registered when the other decides.
func lastTwoInSyncStay(s *scene) {
	const topic = "unclean"
	s.startWriter()
	healthy := s.otherBroker()
	sick := s.brokersBut(healthy)
	s.must(healthy.CreateTopic(topic, sick))
	s.must(s.c.WaitFor("the setting", func(ctx context.Context) error {
		results, err := s.c.Admin.AlterTopicConfigs(ctx, []kadm.AlterConfig{{Name: "unclean.leader.election.enable", Value: new("true")}}, topic)
		if err != nil {
			return err
		}
		return results[0].Err
	}))
	_, repair := s.freezeTwo(sick)
	for _, n := range sick {
		s.awaitLog(n, "may get an unclean election")
	}
	time.Sleep(session)
	states, err := healthy.DescribeTopic(s.Context(), topic)
	s.must(err)
	if p := states[0]; p.LeaderEpoch != 0 || !slices.Contains(p.ISR, sick[1].ID) {
		s.Errorf("the partition is %+v", p)
	}
	s.expectRecovery(repair)
}
