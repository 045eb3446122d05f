//go:build nodesim

package history

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
)

// layout has the roles of a site's nodes, which count from 1. The first are the voters, and the last are the brokers.
type layout struct{ Nodes, Voters, Brokers int }

// shape is what the seed chooses before the start.
type shape struct {
	Workloads  []string
	East, West layout // west exists only for the mirror
	Replicas   int    // at most the number of brokers
	MinISR     int
	Partitions int32
	Latency    time.Duration // in one direction
	MaxLag     time.Duration
	Durable    string // barnabas.durable, or "" for the default
	DiskOrder  crashfs.Order
	MemoryMiB  int64 // the limit of each node

	Racks, Streams, TwoDirs, Secret, Encrypted bool

	// DeposesLeaders makes that the main fault. Among many others, a former leader rarely runs beside a successor that commits.
	DeposesLeaders bool
	// HasBlackouts makes those the main fault, in a short history.
	HasBlackouts bool
	// HasDamage makes damage to logs the main fault, in a short history.
	HasDamage bool
	// These apply to a history with damage and compaction; see workload_copies.go.
	FastCleaner      int // an index of the brokers, modulo their number
	SlowCleanerPause time.Duration
	HasArchive       bool
}

func oneOf[T any](choices ...T) T { return choices[rand.N(len(choices))] }

func oneIn(n int) bool { return rand.N(n) == 0 }

func between(low, high time.Duration) time.Duration { return low + rand.N(high-low) }

// someOf returns count of the choices, or all if there are fewer.
func someOf[T any](count int, choices []T) []T {
	chosen := slices.Clone(choices)
	rand.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	return chosen[:min(count, len(chosen))]
}

func chooseShape() shape {
	two, three := oneOf(layout{2, 1, 2}, layout{2, 1, 2}, layout{3, 1, 2}), layout{3, 3, 3}
	layouts := []layout{{1, 1, 1}, two, two, three, three, three, three, {4, 3, 4}, {4, 1, 3}, {4, 1, 3}, {5, 3, 5}, {6, 3, 3}}
	s := shape{
		East:       oneOf(layouts...),
		West:       oneOf(layout{1, 1, 1}, three),
		Replicas:   oneOf(2, 3, 3, 3, 3),
		MinISR:     oneOf(1, 2, 2),
		Partitions: oneOf[int32](1, 2, 3, 3),
		Latency:    oneOf(200*time.Microsecond, time.Millisecond, 10*time.Millisecond, 40*time.Millisecond),
		MaxLag:     oneOf(5*time.Second, 30*time.Second),
		Durable:    oneOf("off", "off", "auto", "", ""),
		DiskOrder:  crashfs.PerMount,
		Streams:    !oneIn(5),
		TwoDirs:    oneIn(4),
		Secret:     oneIn(4),
		Encrypted:  oneIn(5),
	}
	for _, chosen := range someOf(oneOf(3, 4, 5), workloads) {
		s.Workloads = append(s.Workloads, chosen.name)
	}
	if oneIn(2) {
		s.Workloads = append(s.Workloads, "progress")
	}
	if s.East.Brokers > 1 && oneIn(4) {
		s.Workloads = append(s.Workloads, "unclean")
	}
	s.Racks = s.has("follower-fetching") || oneIn(5)
	s.DeposesLeaders = (s.has("offsets") || s.has("acks-1")) && oneIn(3)
	if s.DeposesLeaders {
		s.East, s.Replicas, s.MinISR = oneOf(three, layout{4, 1, 3}, layout{4, 1, 3}, layout{6, 3, 3}), 3, oneOf(1, 2)
	}
	s.FastCleaner, s.SlowCleanerPause, s.HasArchive = rand.N(12), oneOf(8*time.Second, 20*time.Second, time.Minute), oneIn(2)
	s.MemoryMiB = oneOf[int64](32, 64, 256, 4096)
	return s
}

func (s *shape) has(workload string) bool { return slices.Contains(s.Workloads, workload) }

func (s *shape) aimsAtCopies() bool { return s.HasDamage && s.has("compaction") }

// isDurable reports whether barnabas.durable has its default, with which nothing that a client has learned is lost in a power cut.
func (s *shape) isDurable() bool { return s.Durable == "" }

// commonSettings shorten what would not happen in a history of minutes. The timeouts between nodes keep their defaults.
const commonSettings = `
	controller.listener.names=CONTROLLER barnabas.admin.listener=
	offsets.topic.num.partitions=2 transaction.state.log.num.partitions=2 share.coordinator.state.topic.num.partitions=1
	offsets.topic.segment.bytes=8000 transaction.state.log.segment.bytes=8000 share.coordinator.state.topic.segment.bytes=8000
	log.roll.ms=40000 log.retention.check.interval.ms=10000 log.cleaner.backoff.ms=5000 log.cleaner.dedupe.buffer.size=1100000
	leader.imbalance.check.interval.seconds=45 group.share.record.lock.duration.ms=15000
	group.consumer.min.session.timeout.ms=20000 group.consumer.session.timeout.ms=20000
	group.share.min.session.timeout.ms=20000 group.share.session.timeout.ms=20000`

const tieringSettings = `
	barnabas.remote.storage.url=s3://bucket remote.log.manager.task.interval.ms=2000 barnabas.remote.storage.copy.interval.ms=5000
	barnabas.remote.storage.verify.delay.ms=2000 barnabas.remote.storage.checkpoint.interval.ms=10000
	barnabas.remote.storage.snapshot.interval.ms=20000 barnabas.remote.storage.check.interval.ms=40000`

const keyFile = "cluster.key"

// settings returns the configuration of the machine's node.
func (m *machine) settings() []string {
	s, w := m.site, m.site.world
	all := strings.Fields(commonSettings)
	set := func(key string, value any) { all = append(all, fmt.Sprint(key, "=", value)) }
	var roles, listeners, voters []string
	if slices.Contains(s.brokers, m) {
		roles, listeners = append(roles, "broker"), append(listeners, "PLAINTEXT://"+m.address(brokerPort))
		if w.Secret {
			listeners = append(listeners, "OUTSIDE://"+m.address(outsidePort))
		}
		if w.has("revocation") {
			listeners = append(listeners, "SASL_PLAINTEXT://"+m.address(loginPort))
		}
	}
	if slices.Contains(s.voters, m) {
		roles, listeners = append(roles, "controller"), append(listeners, "CONTROLLER://"+m.address(controllerPort))
	}
	for _, voter := range s.voters {
		voters = append(voters, fmt.Sprint(voter.id, "@", voter.address(controllerPort)))
	}
	set("node.id", m.id)
	set("barnabas.machine", m)
	set("process.roles", strings.Join(roles, ","))
	set("listeners", strings.Join(listeners, ","))
	set("listener.security.protocol.map", "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT")
	set("controller.quorum.voters", strings.Join(voters, ","))
	set("log.dirs", strings.Join(w.dataDirs(), ","))
	set("auto.create.topics.enable", w.has("progress"))
	set("num.partitions", w.Partitions)
	set("replica.lag.time.max.ms", w.MaxLag.Milliseconds())
	set("barnabas.replica.stream.enable", w.Streams)
	set("group.share.delivery.count.limit", deliveryLimit)
	for _, prefix := range []string{"default", "offsets.topic", "transaction.state.log", "share.coordinator.state.topic"} {
		set(prefix+".replication.factor", s.replicas())
	}
	for _, key := range []string{"min.insync.replicas", "transaction.state.log.min.isr", "share.coordinator.state.topic.min.isr"} {
		set(key, s.minISR())
	}
	if w.Durable != "" {
		set("barnabas.durable", w.Durable)
	}
	if w.HasDamage {
		set("barnabas.log.check.bytes.per.second", 50<<20) // a round in 20 seconds
		set("log.index.interval.bytes", 300)
		set("log.roll.ms", 8000)
	}
	if w.aimsAtCopies() {
		set("log.cleaner.backoff.ms", m.cleanerPause().Milliseconds())
	}
	if w.Racks {
		set("broker.rack", m.rack())
		set("replica.selector.class", "org.apache.kafka.common.replica.RackAwareReplicaSelector")
		set("barnabas.replica.stream.compression.enable", w.Streams)
	}
	if w.Secret {
		set("barnabas.cluster.secret", "the-secret-of-the-simulated-site-"+s.name)
	}
	if w.Encrypted {
		set("barnabas.encryption.key.file", keyFile)
		set("barnabas.encryption", true)
	}
	if w.has("revocation") {
		set("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer")
		set("super.users", "User:ANONYMOUS")
		set("sasl.enabled.mechanisms", "SCRAM-SHA-256")
		set("listener.name.sasl_plaintext.scram-sha-256.sasl.jaas.config", "org.apache.kafka.common.security.scram.ScramLoginModule required;")
	}
	if (w.has("tiering") || w.has("accepted-loss") || (w.aimsAtCopies() && w.HasArchive)) && s.name == "east" {
		all = append(all, strings.Fields(tieringSettings)...)
	}
	return all
}

// clientPort is that of clients without a login. With a cluster secret, they have a listener of their own.
func (s *shape) clientPort() uint16 {
	if s.Secret {
		return outsidePort
	}
	return brokerPort
}

func (s *shape) dataDirs() []string {
	if s.TwoDirs {
		return []string{"/data", "/more"}
	}
	return []string{"/data"}
}
