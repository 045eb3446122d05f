package simulation

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/internal/base/keys"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Cluster is a simulated cluster with its clients.
type Cluster struct {
	world     *world
	network   *network
	quorum    *quorum
	brokers   []*broker
	producers []*producer
	consumers []*consumer
	checker   *checker
	faults    *faults
	tiered    *tiered // nil unless the topic is tiered
	gray      *gray   // nil unless the history has gray failures
	losses    *losses // nil unless the bucket has accidents

	// Settings, which the seed chooses.
	hasRack       bool // the fencing of a follower begins a leader epoch
	logConfig     *log.Config
	replicas      int16 // of a partition
	minInSync     int
	keepsEligible bool // eligible leader replicas are on
	replicaLagMax time.Duration
	fetchBytes    int32
	fetchers      int // num.replica.fetchers; it changes now and then
	usesStreams   bool
	dirs          []string     // of each broker
	operatorKeys  *keys.Source // nil unless objects are sealed

	topics   int    // how often the topic has been deleted
	ids      uint64 // given out
	sessions int32  // fetch sessions, the same
	catchUps int    // requests of catch-up fetchers
	frames   int    // that leaders have sent on replica streams
}

const (
	topicName  = "topic"
	partitions = 2
	producers  = 3
	consumers  = 2

	rackEvery            = 3  // the multiples of this seed have a rack
	tieredEvery          = 5  // the multiples of this seed have tiered storage
	withoutEligibleEvery = 11 // the multiples of this one have no eligible leader replicas
	grayEvery            = 13 // the multiples of this one have gray failures
)

// Result is what one seed led to.
type Result struct {
	Seed      uint64
	Violation string // the promise that was broken; empty if none was
	Digest    uint64 // of the whole history
	Events    uint64
	Time      time.Duration // that passed in the simulation
	Committed int           // records
	Elections int
	CatchUps  int            // requests of catch-up fetchers
	Frames    int            // that leaders have sent on replica streams
	Faults    map[string]int // by kind
}

// Run simulates the history of a seed. trace, if not nil, gets a line for everything that happens.
func Run(seed uint64, trace func(line string)) Result {
	w := &world{rand: rand.New(rand.NewPCG(seed, 14)), trace: trace}
	c := newCluster(w, seed%2 == 0)
	c.hasRack = seed%rackEvery == 0
	c.keepsEligible = seed%withoutEligibleEvery != 0
	if seed%tieredEvery == 0 {
		c.tiered = newTiered(c)
		defer c.tiered.cancel()
		if w.chance(3) {
			w.after(w.between(faultTime/8, faultTime/2), c.tiered.takeOver)
		}
	}
	if seed%grayEvery == 0 {
		c.gray = newGray(c)
	}
	return c.runToResult(seed)
}

// runToResult runs the history up to its end or its first violation.
func (c *Cluster) runToResult(seed uint64) (result Result) {
	w := c.world
	defer func() {
		result = Result{Seed: seed, Digest: w.digest, Events: w.count, Time: w.now, Faults: c.faults.made, Elections: c.checker.elections, CatchUps: c.catchUps}
		result.Frames = c.frames
		for _, h := range c.checker.histories {
			result.Committed += len(h.committed)
		}
		if broken := recover(); broken != nil {
			v, ok := broken.(violation)
			if !ok {
				panic(fmt.Sprintf("seed %d: %v", seed, broken))
			}
			result.Violation = v.text
		}
	}()
	c.run()
	return result
}

func newCluster(w *world, isEncrypted bool) *Cluster {
	c := &Cluster{world: w, replicas: 3, minInSync: 2, replicaLagMax: w.between(time.Second, 2*time.Second), fetchBytes: 500 + w.rand.Int32N(4000)}
	c.fetchers, c.usesStreams = 1+w.rand.IntN(2), !w.chance(3)
	c.logConfig = log.DefaultConfig()
	c.logConfig.SegmentSize = 1000 + w.rand.Int64N(8000)
	c.logConfig.IndexInterval = 1 + w.rand.Int64N(1000)
	c.logConfig.RetentionAge = -1
	if w.chance(4) {
		c.logConfig.Durable = log.DurableOn
	}
	if isEncrypted {
		c.logConfig.Cipher, c.logConfig.SealedOnly = keys.NewCipher("records", keys.New()), true
	}
	c.dirs = []string{"/data", "/data-2"}[:1+w.rand.IntN(2)]
	count := 3
	if w.chance(4) {
		count += 1 + w.rand.IntN(2)
	} else if w.chance(8) { // a broker that is alone
		count, c.replicas, c.minInSync = 1, 1, 1
		c.logConfig.Durable = log.DurableAuto
	}
	if count > 1 && c.logConfig.Durable == log.DurableOff && w.chance(3) {
		c.logConfig.Durable = log.DurableAuto
		if !w.chance(3) { // partitions often have one replica in sync
			c.replicas, c.minInSync = int16(1+w.rand.IntN(2)), 1
		}
	}
	c.network = newNetwork(w, count+producers+consumers)
	for i := range count {
		b := &broker{host: host{world: w, index: i}, cluster: c, id: int32(i + 1), disk: newDisk()}
		c.brokers = append(c.brokers, b)
	}
	for i := range producers {
		c.producers = append(c.producers, newProducer(c, count+i, i))
	}
	for i := range consumers {
		c.consumers = append(c.consumers, newConsumer(c, count+producers+i))
	}
	c.checker = newChecker(c)
	c.faults = newFaults(c)
	c.quorum = newQuorum(c)
	return c
}

func (c *Cluster) broker(id int32) *broker { return c.brokers[id-1] }

// hosts are the brokers' and then the clients'.
func (c *Cluster) hosts() []*host {
	var hosts []*host
	for _, b := range c.brokers {
		hosts = append(hosts, &b.host)
	}
	for _, p := range c.producers {
		hosts = append(hosts, &p.host)
	}
	for _, consumer := range c.consumers {
		hosts = append(hosts, &consumer.host)
	}
	return hosts
}

func (c *Cluster) newID() (id protocol.UUID) {
	c.ids++
	copy(id[:], fmt.Sprintf("%016d", c.ids))
	return id
}

// Phases of a run.
const (
	startTime    = 10 * time.Second // at most, until all brokers serve
	faultTime    = 40 * time.Second
	recoveryTime = 30 * time.Second // in which everything must be well again
)

func (c *Cluster) run() {
	w := c.world
	for _, b := range c.brokers {
		b.start()
	}
	for !c.allServe() {
		w.run(100 * time.Millisecond)
		if w.now > startTime {
			w.fail("the brokers do not start")
		}
	}
	for c.ensureTopic(); w.now < startTime && c.quorum.newest().Topic(topicName) == nil; {
		w.run(10 * time.Millisecond)
	}
	for _, p := range c.producers {
		p.start()
	}
	for _, consumer := range c.consumers {
		consumer.start()
	}
	w.run(w.between(0, 2*time.Second))
	c.faults.start()
	for end := w.now + faultTime; w.now < end; w.run(time.Second) {
		c.checker.checkLeaders()
		if w.chance(40) {
			c.fetchers = 1 + w.rand.IntN(3)
		}
	}
	c.faults.stop()
	if c.tiered != nil {
		c.tiered.store.isFaulty = false
	}
	w.run(recoveryTime / 2)
	if c.gray != nil {
		c.gray.awaitProbations()
	}
	for _, p := range c.producers {
		p.stopping = true
	}
	w.run(recoveryTime / 2)
	if c.losses != nil {
		c.losses.settle()
	}
	c.checker.finish()
	if c.gray != nil {
		c.gray.finish()
	}
	if c.losses != nil {
		c.losses.checkRestore()
	} else if c.tiered != nil {
		c.tiered.finish()
	}
}

func (c *Cluster) allServe() bool {
	return !slices.ContainsFunc(c.brokers, func(b *broker) bool { return !b.serving })
}

// ensureTopic has the topic created whenever it is not there.
func (c *Cluster) ensureTopic() {
	c.world.after(500*time.Millisecond, c.ensureTopic)
	b := c.brokers[c.world.rand.IntN(len(c.brokers))]
	if c.quorum.newest().Topic(topicName) != nil || !b.serving || !b.up {
		return
	}
	minInSync := fmt.Sprint(c.minInSync)
	create := metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: topicName, Partitions: partitions, ReplicationFactor: c.replicas,
		Configs: []metadata.ConfigEntry{{Name: "min.insync.replicas", Value: &minInSync}}}}}
	if c.tiered != nil {
		create.Topics[0].Configs = append(create.Topics[0].Configs, metadata.ConfigEntry{Name: metadata.RemoteStorageKey, Value: new("true")})
	}
	if c.gray != nil && c.gray.isAlone { // only a verdict could cause an unclean election
		create.Topics[0].Configs = append(create.Topics[0].Configs, metadata.ConfigEntry{Name: "unclean.leader.election.enable", Value: new("true")})
	}
	command(b, 5*time.Second, func(d *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, []metadata.CreateTopicResult, error) {
		records, out := d.CreateTopics(m, create)
		return records, out, nil
	}, func(out []metadata.CreateTopicResult, err error) {
		c.world.logf("the topic is created: %v, %v", out, err)
	})
}

func (c *Cluster) logger(broker int32) *slog.Logger {
	if c.world.trace == nil {
		return slog.New(slog.DiscardHandler)
	}
	return slog.New(slog.NewTextHandler(traceWriter{c.world, broker}, &slog.HandlerOptions{ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}}))
}

type traceWriter struct {
	world  *world
	broker int32
}

func (t traceWriter) Write(line []byte) (int, error) {
	t.world.logf("broker %d: %s", t.broker, line[:len(line)-1])
	return len(line), nil
}
