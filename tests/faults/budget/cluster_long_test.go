//go:build long

package budget

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/errgroup"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// TestFullBrokersSurviveALossAndARestart fills three brokers with groups, producers and replicas. One is killed and comes back, and
// then all are. No broker may exceed its limit, each group must still commit, and another user must get a new group.
func TestFullBrokersSurviveALossAndARestart(t *testing.T) {
	all := startThree(t, 256<<20)
	first, last := all[0], all[2]
	c := first.logIn("alice")
	testkit.Eventually(t, "three brokers", func() bool { return first.createTopic(c, topic, partitions) == 0 }, testkit.Within(waitTimeout))
	first.createTopic(c, "producers", partitions)
	checkCluster(all, nil, "at the start")
	var groups []string
	for _, user := range users {
		for i, s := range all {
			groups = append(groups, s.fillOwnGroups(user, i)...)
		}
	}
	fillProducersOfAll(all)
	first.fill("topics with 100 partitions", protocol.ErrPolicyViolation, func(i int) int16 {
		return first.createTopic(first.logIn("alice"), fmt.Sprint("wide-", i), partitions)
	})
	checkCluster(all, groups, "when full")

	last.broker.Kill()
	checkCluster(all[:2], groups, "after the loss")
	first.must(last.broker.StartOnly())
	last.watch()
	checkCluster(all, groups, "after the return")

	for _, s := range all {
		s.broker.Kill()
	}
	for _, s := range all {
		if err := s.broker.StartOnly(); err != nil {
			t.Fatal(err)
		}
		s.watch()
	}
	checkCluster(all, groups, "after the restart")
}

func startThree(t *testing.T, limitBytes int) []*scene {
	all, voters := make([]*scene, 3), make([]string, 3)
	for i := range voters {
		voters[i] = fmt.Sprint("127.0.0.1:", peers.HoldPort(t))
	}
	var starting errgroup.Group
	for i := range all {
		o := peers.BrokerOptions{Port: peers.HoldPort(t), SASLPort: peers.HoldPort(t), Config: map[string]string{}}
		listeners := fmt.Sprintf("listeners=PLAINTEXT://127.0.0.1:%d,SASL_PLAINTEXT://127.0.0.1:%d,CONTROLLER://%s", o.Port, o.SASLPort, voters[i])
		for _, setting := range testkit.QuorumNode(i+1, "broker,controller", voters, listeners,
			"listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
			"offsets.topic.replication.factor=3", "offsets.topic.num.partitions=12") {
			key, value, _ := strings.Cut(setting, "=")
			o.Config[key] = value
		}
		starting.Go(func() (err error) {
			all[i], err = startScene(t, limitBytes, inContainer(limitBytes), o)
			return err
		})
	}
	if err := starting.Wait(); err != nil {
		t.Fatal(err)
	}
	all[0].replicas = 3
	return all
}

// fillOwnGroups creates groups that this broker coordinates until it rejects one, and returns their names.
func (s *scene) fillOwnGroups(user string, broker int) (groups []string) {
	c := s.logIn(user)
	for i := range 100_000 {
		name := fmt.Sprint(user, "-", broker, "-", i)
		code, err := commit(c, name, 100)
		s.must(err)
		if code == 0 {
			groups = append(groups, name)
		} else if code == int16(protocol.ErrInvalidCommitOffsetSize) {
			s.t.Logf("groups of %s: %d", user, len(groups))
			return groups
		}
	}
	s.t.Fatalf("the broker has accepted %d groups, and rejected none", len(groups))
	return nil
}

// fillProducersOfAll sends each batch to all brokers, until each makes a producer wait.
func fillProducersOfAll(all []*scene) {
	var conns []*peers.Conn
	for _, s := range all {
		conns = append(conns, s.logIn(users[0]))
	}
	mustWait := func(p kmsg.ProduceResponseTopicPartition) bool {
		return p.ErrorCode == int16(protocol.ErrNotEnoughReplicas)
	}
	all[0].fill("producers", protocol.ErrNotEnoughReplicas, func(id int) int16 {
		req, code := produceRequest("producers", partitions, batchOf(1, 1, &protocol.Producer{ID: int64(id)})), protocol.ErrNotEnoughReplicas
		for i, c := range conns {
			resp := &kmsg.ProduceResponse{Version: req.Version}
			all[i].must(c.Call(req, resp))
			if !slices.ContainsFunc(resp.Topics[0].Partitions, mustWait) {
				code = protocol.None
			}
		}
		return int16(code)
	})
}

// checkCluster waits until exactly the running brokers are in sync, and then lets the groups and the other user work.
func checkCluster(running []*scene, groups []string, when string) {
	s := running[0]
	s.t.Log(when)
	other := &bystander{address: s.address}
	client, err := other.newClient()
	s.must(err)
	defer client.Close()
	await := func(what string, isDone func() bool) {
		testkit.Eventually(s.t, what+" "+when, func() bool {
			defer func() {
				for _, each := range running {
					each.must(nil)
				}
			}()
			return isDone()
		}, testkit.Within(3*waitTimeout), testkit.Every(time.Second))
	}
	await("replicas in sync", func() bool {
		topics, err := kadm.NewClient(client).ListTopicsWithInternal(s.ctx)
		isInSync := err == nil && len(topics) > 0
		topics.EachPartition(func(p kadm.PartitionDetail) { isInSync = isInSync && len(p.ISR) == len(running) })
		return isInSync
	})
	left := slices.Clone(groups)
	await("a commit of each group", func() bool {
		for _, each := range running {
			if c, err := logIn(each.address, users[0]); err == nil { // this user has no room, so only an existing group can commit
				left = slices.DeleteFunc(left, func(group string) bool {
					code, err := commit(c, group, 100)
					return err == nil && code == 0
				})
				c.Close()
			}
		}
		return len(left) == 0
	})
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	s.must(client.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr())
	s.must(other.joinAndCommit(s.ctx, when))
	for _, each := range running {
		each.scrape()
		each.must(nil)
	}
}
