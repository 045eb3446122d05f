//go:build peers

package faults

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

var (
	crashes         = []string{"kill", "tear"}
	kills           = []string{"kill", "killTwo", "freeze"}
	zooKeeperFaults = []string{"kill", "killTwo", "freeze", "stop", "pause", "deposeController", "cutOff", "loseZooKeeper"}
	secureFaults    = slices.Concat(zooKeeperFaults, []string{"killController", "cutOffController", "killZooKeeperServer", "killZooKeeperLeader",
		"freezeZooKeeperLeader", "freezeZooKeeperFollower", "killZooKeeperQuorum", "freezeZooKeeperQuorum",
		"killKDC", "freezeKDC", "reconnectWithoutKDC", "replaceZooKeeperKeys"})

	leaderLoad = []string{"records", "probes"}
	tieredLoad = []string{"records", "compacted", "offsets", "transactions"}

	amongApache = []peers.Kind{peers.Barnabas, peers.Apache44, peers.Apache44}
)

// sampleScenarios are those that CI runs.
var sampleScenarios = []scenario{
	{name: "cluster", only: kills, compresses: true, length: length{count: 2}},
	{name: "leader-acks", only: []string{"stop"}, leaderAcks: true, ledgers: leaderLoad, length: length{count: 2}},
	// With min.insync.replicas=2, the last replica in sync loses its power during a restart of the other.
	{name: "last-replica", only: []string{"cutLastReplica"}, length: length{count: 1}},
	// It has no transactions, because its partitions have no leader while the one broker stops. Apache Kafka 4.4.0 then ends a
	// transaction without writing its markers, so its aborted records become readable.
	{name: "kraft", Options: cluster.Options{Brokers: 1, Controllers: 1, ControllerKind: peers.Apache44},
		replace: true, once: true, rate: 20, ledgers: []string{"input", "records", "members", "shares"}},
	{name: "upgrade", upgradeFrom: peers.EarlierRevision},
	{name: "crash", Options: cluster.Options{Brokers: 1, Disks: 2},
		only: crashes, rate: 1000, calm: 1500 * time.Millisecond, length: length{count: 4}},
	blackoutScenario("blackout", 2, cluster.Options{Brokers: 1}),
	{name: "encryption", Options: cluster.Options{Encrypted: true}, only: []string{"rotateKeys"}, length: length{count: 1}},
	{name: "tiering", Options: cluster.Options{Encrypted: true, Tiering: 400 * time.Millisecond},
		only: []string{"killAll", "newDisk"}, calm: time.Nanosecond, producers: 2, ledgers: tieredLoad, length: length{each: true}},
}

// clusterScenarios have only our own nodes, and need no root.
var clusterScenarios = []scenario{
	{name: "default"},
	{name: "crash", Options: cluster.Options{Brokers: 1, Disks: 2},
		only: crashes, rate: 1000, calm: 1500 * time.Millisecond, length: length{count: 50}},
	{name: "cluster", only: kills},
	{name: "controllers", Options: cluster.Options{Controllers: 3}, only: []string{"killController"}, length: length{count: 5}},
	{name: "next-level", nextLevel: true},
	// That is the last revision without marks on defaults, and without elections by a majority.
	{name: "mixed-versions", upgradeFrom: "88a3d1c75445e276fcd8085c4b42dc234260ebbf", killsMixed: true},
	// A fifth of the transactions is aborted, and producers crash.
	{name: "transactions", only: kills, calm: 20 * time.Second, ledgers: []string{"transactions"}, producers: 24,
		length: length{transactions: 200_000}},
	// Kafka Streams with exactly_once_v2 and groups that copy in transactions are killed at random.
	{name: "exactly-once", only: kills, calm: 20 * time.Second, ledgers: []string{"input", "copies", "counts"},
		length: length{duration: 30 * time.Minute}},
}

// soakScenario has faults of all kinds, also of networks and disks.
// A broker that is demoted again and again gets its leaderships back only after almost five minutes.
var soakScenario = scenario{name: "soak", Options: cluster.Options{Machines: true, Disks: 2}, compresses: true,
	ledgers:     []string{"input", "records", "compacted", "offsets", "created", "probes", "transactions", "reads", "librdkafka", "counts"},
	waitTimeout: 6 * time.Minute, length: length{duration: 2 * time.Hour}}

// linearizableScenarios give each fault to a leader until it is replaced. On our store, the last three can end in a demotion.
var linearizableScenarios = []scenario{
	{name: "own-store", Options: cluster.Options{Machines: true},
		victim: "leader", ledgers: []string{"reads"}, waitTimeout: soakScenario.waitTimeout, length: length{each: true},
		only: []string{"kill", "stop", "reject", "rejectBothWays", "freeze", "partQuorum", "partNodes", "mute", "oneWay", "pauses", "hangDisk"}},
	{name: "zookeeper", Options: cluster.Options{Machines: true, ZooKeeper: true},
		victim: "leader", ledgers: []string{"reads"}, length: length{each: true},
		only: []string{"kill", "stop", "reject", "rejectBothWays", "freeze", "elect", "cutOff", "partNodes", "deposeController", "mute", "oneWay"}},
}

// storageScenarios have the same faults with encrypted topics: no record may be in clear on any disk.
var storageScenarios = []scenario{
	{name: "encryption", Options: cluster.Options{Machines: true, Disks: 2, Encrypted: true}, length: length{each: true}},
	{name: "tiering", Options: cluster.Options{Machines: true, Disks: 2, Encrypted: true, Tiering: 3 * time.Second},
		waitTimeout: 30 * time.Minute, producers: 2, ledgers: tieredLoad, length: length{duration: time.Hour}},
}

var zooKeeperScenarios = []scenario{
	{name: "faults", Options: cluster.Options{ZooKeeper: true}, victim: "turn", only: zooKeeperFaults, length: length{count: 20}},
	{name: "faults-leader-acks", Options: cluster.Options{ZooKeeper: true},
		victim: "turn", only: []string{"cutOff"}, leaderAcks: true, ledgers: leaderLoad, length: length{count: 9}},
	{name: "soak", Options: cluster.Options{ZooKeeper: true, Kinds: []peers.Kind{peers.Barnabas, peers.Apache39OverZK, peers.Apache39OverZK}},
		victim: "turn", only: zooKeeperFaults, length: length{duration: time.Hour}},
	{name: "closed", Options: cluster.Options{ZooKeeper: true, ZooKeeperServers: 3, Closed: true},
		victim: "turn", only: append([]string{"killZooKeeperServer"}, zooKeeperFaults...), rate: 20, length: length{duration: time.Hour},
		ledgers: []string{"input", "records", "compacted", "offsets", "created", "probes", "transactions", "copies", "members", "shares"}},
	{name: "secure", Options: cluster.Options{ZooKeeper: true, ZooKeeperServers: 3, Paced: true}, secure: true,
		only: secureFaults, rate: 10, length: length{duration: time.Hour},
		ledgers: []string{"input", "records", "offsets", "transactions", "copies", "revocations"}},
	{name: "replace", Options: cluster.Options{ZooKeeper: true}, replace: true},
}

// kraftScenarios have controllers of Apache Kafka.
var kraftScenarios = []scenario{
	{name: "faults", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache44, Kinds: amongApache},
		only: []string{"kill", "killTwo", "freeze", "stop", "killController"}, length: length{count: 20}},
	{name: "soak", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache44, Kinds: amongApache, Machines: true},
		only: []string{"kill", "killTwo", "freeze", "stop", "killController", "freezeController", "isolateController",
			"partControllers", "isolate", "partPair", "fullDisk"},
		rate: 10, producers: 2, waitTimeout: 10 * time.Minute, length: length{duration: time.Hour}},

	// The load is light, because six nodes and two instances of Kafka Streams share one machine: where its processors are used
	// up, producers wait for those. Apache Kafka 3.9 has none of the newer kinds of groups.
	{name: "replace-4.4.0", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache44}, replace: true, maxWait: time.Second,
		rate: 3, calm: 10 * time.Second, ledgers: []string{"input", "records", "copy", "counts", "members", "shares"}, protocol: "streams"},
	{name: "replace-3.9.2", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache39}, replace: true, maxWait: time.Second,
		rate: 3, calm: 10 * time.Second, ledgers: []string{"input", "records", "copy", "counts"}},

	{name: "controllers-4.4.0-static", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache44}, move: true},
	{name: "controllers-4.4.0-dynamic", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache44, DynamicQuorum: true}, move: true},
	{name: "controllers-3.9.2-static", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache39}, move: true},
	{name: "controllers-3.9.2-dynamic", Options: cluster.Options{Controllers: 3, ControllerKind: peers.Apache39, DynamicQuorum: true}, move: true},
}

func TestFaultsSample(t *testing.T) { runScenarios(t, sampleScenarios) }

func TestScenariosNameFaultsThatExist(t *testing.T) {
	all := slices.Concat(sampleScenarios, clusterScenarios, linearizableScenarios, storageScenarios, zooKeeperScenarios, kraftScenarios,
		blackoutScenarios)
	for _, s := range append(all, soakScenario) {
		s.complete()
		if _, err := s.chooseFaults(); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
	}
}

func TestLengthFlagReplacesLengthOfScenario(t *testing.T) {
	given := *countFlag
	t.Cleanup(func() { *countFlag = given })
	*countFlag = 3
	s := soakScenario
	s.applyFlags()
	if s.count != 3 || s.duration != *durationFlag || !s.Machines {
		t.Errorf("soak with -n 3: %+v", s)
	}
}
