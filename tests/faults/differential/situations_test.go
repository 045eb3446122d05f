//go:build long

package differential

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

// situation is a fault in a cluster of three nodes with the default timeouts.
type situation struct {
	name     string
	length   time.Duration
	settings map[string]string // Apache Kafka ignores ours
	env      []string
	// hasOwnController adds a fourth node, which is the only controller and no broker.
	hasOwnController bool
	// sparesLeader says that the leader and coordinator stays healthy. Its applications may then pause hardly longer than on Apache Kafka.
	sparesLeader bool
	// hasMissingTopics replaces the applications with writers that also send records to topics that do not exist.
	hasMissingTopics bool
	// lacksProof allows a timeout: the leader cannot prove where a partition ends, and Apache Kafka does not try.
	lacksProof bool
	// isDemotion allows what each change of a leader costs, because Apache Kafka leaves the roles with the broken broker. A member
	// gets its uncommitted records again, and a call that is under way can fail. No error may be fatal.
	isDemotion bool
	// rejectsGroups allows an error of an application that needs a new group.
	rejectsGroups bool
	// server puts the cluster on ZooKeeper, and selects the server with which all brokers begin their sessions.
	server     func(*cluster.Cluster) (cluster.Server, error)
	hasOneName bool // one name stands for the servers in zookeeper.connect
	// inject returns the function that ends the fault.
	inject func(*scene) (repair func() error, err error)
}

func (sit situation) isOnZooKeeper() bool { return sit.server != nil }

const (
	short = 20 * time.Second // longer than a broker's session
	long  = 40 * time.Second // longer than the wait for a proof, most timeouts of requests, and replica.lag.time.max.ms
)

var situations = []situation{
	{name: "hanging-controller", length: short, sparesLeader: true, inject: (*scene).pauseController},
	{name: "lost-quorum", length: long, hasOwnController: true, sparesLeader: true, inject: (*scene).pauseController},
	{name: "missing-topic-without-quorum", length: long, hasOwnController: true, sparesLeader: true, hasMissingTopics: true,
		settings: map[string]string{"auto.create.topics.enable": "true"}, inject: (*scene).pauseController},
	{name: "hanging-quorum", length: long, lacksProof: true, inject: func(s *scene) (func() error, error) { return pause(s.controller, s.follower) }},
	{name: "dead-quorum", length: long, lacksProof: true, inject: func(s *scene) (func() error, error) { return s.kill(s.controller, s.follower) }},
	{name: "isolated-leader", length: long, lacksProof: true, inject: func(s *scene) (func() error, error) {
		return s.leader.ClearFirewall, s.leader.DropNodes()
	}},
	{name: "leader-without-controllers", length: short, inject: func(s *scene) (func() error, error) {
		return s.leader.ClearFirewall, s.leader.DropControllers()
	}},
	{name: "dead-leader", length: short, inject: func(s *scene) (func() error, error) { return s.kill(s.leader) }},
	{name: "too-few-replicas", length: short, lacksProof: true, settings: map[string]string{"min.insync.replicas": "3"},
		inject: func(s *scene) (func() error, error) { return s.kill(s.leader) }},
	{name: "unreachable-leader", length: short, isDemotion: true, inject: func(s *scene) (func() error, error) {
		return s.leader.ClearFirewall, s.leader.DropIncoming(cluster.BrokerListener)
	}},
	{name: "slow-leader", length: long, isDemotion: true, inject: func(s *scene) (func() error, error) { return s.leader.PauseRepeatedly(), nil }},
	{name: "hanging-disk", length: short, isDemotion: true, inject: func(s *scene) (func() error, error) {
		return s.leader.Disks[0].Thaw, s.leader.Disks[0].Freeze()
	}},
	{name: "full-disk", length: long, inject: (*scene).fillDisk},
	{name: "full-pool", length: short, rejectsGroups: true, env: []string{"GOMEMLIMIT=256MiB"}, inject: (*scene).fillPool},
	{name: "racks-by-network", length: short, sparesLeader: true, settings: map[string]string{"replica.selector.class": config.RackAwareSelector},
		inject: func(s *scene) (func() error, error) {
			return s.follower.ClearFirewall, s.follower.DropOutgoing(cluster.BrokerListener)
		}},
}

// pause stops nodes, or servers of ZooKeeper.
func pause[P interface{ Signal(syscall.Signal) error }](processes ...P) (resume func() error, err error) {
	signal := func(s syscall.Signal) (err error) {
		for _, p := range processes {
			err = errors.Join(err, p.Signal(s))
		}
		return err
	}
	return func() error { return signal(syscall.SIGCONT) }, signal(syscall.SIGSTOP)
}

func (s *scene) pauseController() (resume func() error, err error) { return pause(s.controller) }

func (s *scene) kill(nodes ...*cluster.Node) (start func() error, _ error) {
	for _, n := range nodes {
		n.Kill()
	}
	return func() error { return s.c.StartNodes(nodes...) }, nil
}

// fillDisk fills the leader's disk. Apache Kafka exits then, and is started again.
func (s *scene) fillDisk() (func() error, error) {
	free, err := s.leader.Disks[0].Fill()
	return func() error {
		if err := free(); err != nil || !s.leader.EndsWithin(time.Second) {
			return err
		}
		return s.leader.Start()
	}, err
}

// fillPool lets another application commit the offsets of new groups, until Barnabas rejects them.
func (s *scene) fillPool() (func() error, error) {
	const groups, partitions = 200, 100
	assignment := make([][]*cluster.Node, partitions)
	topic := kmsg.OffsetCommitRequestTopic{Topic: "wide"}
	for i := range assignment {
		assignment[i] = []*cluster.Node{s.follower}
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Metadata: new(strings.Repeat("m", 4000))})
	}
	s.must(s.leader.CreateTopic(topic.Topic, assignment...))
	var ids []string
	for len(ids) < groups && len(topic.Partitions) > 0 {
		ids = append(ids, fmt.Sprint("filler-", len(ids)))
		req := &kmsg.OffsetCommitRequest{Version: 5, Group: ids[len(ids)-1], Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
		resp := kmsg.NewPtrOffsetCommitResponse()
		s.must(s.leader.Call(s.Context(), req, resp))
		if resp.Topics[0].Partitions[0].ErrorCode != 0 && !s.leader.Kind.IsApache() {
			topic.Partitions = topic.Partitions[:len(topic.Partitions)/2]
		}
	}
	if len(topic.Partitions) > 0 && !s.leader.Kind.IsApache() {
		return nil, errors.New("the pool is not full")
	}
	return func() error {
		_, err := s.c.Admin.DeleteGroups(s.Context(), ids...)
		return err
	}, nil
}
