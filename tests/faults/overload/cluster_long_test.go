//go:build long

package overload

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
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

// loseOneOfThreeFullBrokers fills three brokers with groups, producers and replicas. One is killed and comes back, and
// then all are. No broker may exceed its limit, each group must still commit, and another user must get a new group.
func loseOneOfThreeFullBrokers(t *testing.T) {
	all := startThree(t, 256<<20)
	first, last := all[0], all[2]
	c := first.logIn("alice")
	testkit.Eventually(t, "three brokers", func() bool { return first.createTopic(c, topic, partitions) == 0 }, testkit.Within(waitTimeout))
	first.createTopic(c, "producers", partitions)
	checkCluster(all, nil, "at the start")
	var groups []string
	for _, user := range users {
		groups = append(groups, fillGroupsOfAll(all, user)...)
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

func startThree(t *testing.T, limitBytes int64) []*scene {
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
			all[i], err = startScene(t, newContainer(t, limitBytes), o)
			return err
		})
	}
	if err := starting.Wait(); err != nil {
		t.Fatal(err)
	}
	all[0].replicas = 3
	return all
}

// connectionsPerBroker lets several requests wait for their replication at a time.
const connectionsPerBroker = 8

// onConnections calls run at once for several connections to each broker, which count from 0. It returns the first error.
func onConnections(all []*scene, user string, run func(c *peers.Conn, number int) error) error {
	var running errgroup.Group
	for number := range len(all) * connectionsPerBroker {
		running.Go(func() error {
			c, err := logIn(all[number/connectionsPerBroker].address, user)
			if err != nil {
				return err
			}
			defer c.Close()
			return run(c, number)
		})
	}
	return running.Wait()
}

// maxAttempts ends a test in which a broker never rejects anything.
const maxAttempts = 10_000

// fillGroupsOfAll creates groups until each broker rejects them, and returns their names.
func fillGroupsOfAll(all []*scene, user string) []string {
	groups := make([][]string, len(all)*connectionsPerBroker)
	all[0].must(onConnections(all, user, func(c *peers.Conn, number int) error {
		for i := range maxAttempts {
			name := fmt.Sprint(user, "-", number, "-", i)
			code, err := commit(c, name, 100)
			if err != nil || code == int16(protocol.ErrInvalidCommitOffsetSize) {
				return err
			}
			if code == 0 { // other brokers coordinate the rest
				groups[number] = append(groups[number], name)
			}
		}
		return errors.New("no group was rejected")
	}))
	return slices.Concat(groups...)
}

// fillProducersOfAll writes with new producer ids until each broker makes them wait.
func fillProducersOfAll(all []*scene) {
	mustWait := func(p kmsg.ProduceResponseTopicPartition) bool {
		return p.ErrorCode == int16(protocol.ErrNotEnoughReplicas)
	}
	all[0].must(onConnections(all, users[0], func(c *peers.Conn, number int) error {
		for i := range maxAttempts {
			req := produceRequest("producers", partitions, batchOf(1, 1, &protocol.Producer{ID: int64((1+number)*maxAttempts + i)}))
			resp := &kmsg.ProduceResponse{Version: req.Version}
			if err := c.Call(req, resp); err != nil || slices.ContainsFunc(resp.Topics[0].Partitions, mustWait) {
				return err
			}
		}
		return errors.New("no producer had to wait")
	}))
}

// checkCluster waits until exactly the running brokers are in sync, and then lets the groups and the other user work.
func checkCluster(running []*scene, groups []string, when string) {
	s := running[0]
	s.t.Logf("%d groups %s", len(groups), when)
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
		var committed sync.Map
		// This user has no room, so a commit succeeds only if the group has kept its offsets.
		err := onConnections(running, users[0], func(c *peers.Conn, number int) error {
			for i := number % connectionsPerBroker; i < len(left); i += connectionsPerBroker {
				code, err := commit(c, left[i], 100)
				if err != nil {
					return err
				}
				if code == 0 {
					committed.Store(left[i], true)
				}
			}
			return nil
		})
		left = slices.DeleteFunc(left, func(group string) bool { return committed.CompareAndDelete(group, true) })
		return err == nil && len(left) == 0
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
