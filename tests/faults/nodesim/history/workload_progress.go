//go:build nodesim

package history

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxPause is how long a client with a healthy partition may get nothing done. It includes the time in which the client and
	// the followers connect again after an earlier fault. It is well below the 25 to 30 s that a broker waits for a proof or a controller.
	maxPause = 10 * time.Second
	// steadyName is the topic, the group and the transactional id of the clients that check the progress.
	steadyName = "steady"
)

var errNoResponse = errors.New("no response")

// runProgress: while a fault lasts, a client keeps working if its partition or its coordinator is healthy, also without a controller.
// A broker that knows that it has lost its roles sends the clients of its coordinators away, also while its disk hangs.
func runProgress(w *world) {
	s := w.east
	t := s.createTopic(steadyName)
	for partition := range w.Partitions {
		go t.newSteadyWriter(partition, s.minISR()).run()
	}
	go s.runSteadyClientOf(metadata.OffsetsTopic, 0, commitAndFetchOffset, nil)
	producer := &steadyProducer{site: s}
	go s.runSteadyClientOf(metadata.TransactionStateTopic, 1, producer.start, producer.needsNewID)
	for w.hasFaults() {
		for _, m := range s.brokers {
			if time.Now().Before(m.hangsUntil) {
				m.checkFormerCoordinator()
			}
		}
		time.Sleep(2 * time.Second)
	}
}

// steadyClient repeats a round of requests at the leader of one partition.
//
// It takes the leader from the newest metadata, and sends raw requests. A client library has waits of its own, for example when it
// asks a broken broker for the metadata, and those would look like faults of the healthy broker.
type steadyClient struct {
	site      *site
	topic     string
	partition int32
	minISR    int
	round     func(*probe) error
	// needsController reports whether the next round cannot succeed without the controller. It may be nil.
	needsController func() bool

	worked  time.Time // when the last round has succeeded; zero before the first
	problem error     // of the last round
}

// runSteadyClientOf runs the client of the coordinator that keeps its state in a topic. kind is its type in FindCoordinator.
func (s *site) runSteadyClientOf(topic string, kind int8, round func(*probe) error, needsController func() bool) {
	p := s.brokers[0].newProbe()
	defer p.process.kill()
	for s.image().Topic(topic) == nil && s.world.hasFaults() {
		p.call(&kmsg.FindCoordinatorRequest{Version: 1, CoordinatorType: kind, CoordinatorKey: steadyName}) // creates the topic
		think()
	}
	const partitions = 2 // see commonSettings
	c := &steadyClient{site: s, topic: topic, partition: coordinator.PartitionOf(steadyName, partitions), minISR: s.minISR(), round: round,
		needsController: needsController}
	c.run()
}

func (c *steadyClient) stateIn(image *metadata.Image) *metadata.Partition {
	return image.Partition(protocol.TopicPartition{Topic: c.topic, Partition: c.partition})
}

// run returns when the faults have ended.
func (c *steadyClient) run() {
	w := c.site.world
	go c.watch()
	p := c.site.brokers[0].newProbe()
	p.process.isBystander = true
	defer p.close()
	for ; w.hasFaults(); think() {
		if !p.goToLeader(c.topic, c.partition) {
			continue
		}
		c.problem = c.round(p)
		if c.problem != nil {
			continue
		}
		c.worked = time.Now()
		if c.site.lostQuorums > 0 {
			w.count("progress without a quorum")
		}
		time.Sleep(2 * time.Second)
	}
}

// watch fails the history if the partition is healthy for maxPause, and no round succeeds in that time.
//
// Nothing is expected before the first round has succeeded, because a new transactional id needs the controller, as in Apache Kafka.
func (c *steadyClient) watch() {
	w := c.site.world
	var last *metadata.Partition
	var changed, unhealthy time.Time
	for ; w.hasFaults(); time.Sleep(200 * time.Millisecond) {
		state := c.stateIn(c.site.image())
		if state == nil {
			continue
		}
		if last == nil || state.PartitionEpoch != last.PartitionEpoch {
			last, changed, unhealthy = state, time.Now(), time.Now()
		}
		if c.worked.IsZero() || !c.isHealthy(state, changed) || (c.needsController != nil && c.needsController()) {
			unhealthy = time.Now()
		}
		if min(time.Since(unhealthy), time.Since(c.worked)) > maxPause {
			w.fail("the client of %s-%d gets nothing done for %v, although the leader %d and the ISR %v are healthy: %v",
				c.topic, c.partition, maxPause, state.Leader, state.ISR, c.problem)
		}
	}
}

// isHealthy reports whether the client has all that it needs: a leader that it reaches, and enough in-sync replicas that work, reach
// each other, and know their roles. It needs no controller. changed is when the partition was first seen in this state.
func (c *steadyClient) isHealthy(state *metadata.Partition, changed time.Time) bool {
	if state.Leader < 0 || len(state.ISR) < c.minISR || state.IsReassigning() {
		return false
	}
	// A replica has returned from a crash while it was in sync. The leader has waited for it, and needs the controller to go on without it.
	if state.Eligible.HoldsCommits() {
		return false
	}
	n, leader := &c.site.world.network, c.site.machine(state.Leader)
	if n.isDisturbed(route{probeHost, leader.host, c.site.world.clientPort()}) {
		return false
	}
	if !leader.isSound() {
		return false
	}
	// The response to a leader's request can shrink its ISR just before the quorum is lost, so that no broker's metadata shows it.
	if replica := leader.node.broker.Replicas.Get(c.topic, c.partition); replica != nil && len(replica.Role().ISR) < c.minISR {
		return false
	}
	for _, id := range state.Replicas {
		m := c.site.machine(id)
		toLeader, fromLeader := route{m.host, leader.host, brokerPort}, route{leader.host, m.host, brokerPort}
		works := m.isSound() && (m == leader || !n.isDisturbed(toLeader) && !n.isDisturbed(fromLeader))
		if slices.Contains(state.ISR, id) {
			if !works || !c.knowsRole(m, state) {
				return false
			}
			continue
		}
		// A replica outside the ISR may have caught up, and the leader may have proposed it to a controller that does not respond. The
		// leader then waits for that replica too, as in Apache Kafka. That cannot be if it has been gone since the last change.
		isGone := (m.isTaken && m.takenAt.Before(changed)) || n.isCutSince(toLeader, changed)
		if !works && !isGone {
			return false
		}
	}
	return true
}

// knowsRole reports whether a broker has the newest state of the partition, and the controller has no complaint about it.
func (c *steadyClient) knowsRole(m *machine, state *metadata.Partition) bool {
	own, registered := c.stateIn(m.node.broker.Image()), c.site.image().Broker(m.id)
	isAccepted := registered != nil && !registered.Fenced && !registered.InControlledShutdown && registered.Demotion == nil
	return isAccepted && !m.node.broker.IsStale() && own != nil && own.PartitionEpoch == state.PartitionEpoch
}

// isSound reports whether a broker has started, and has no fault of its process or its disk.
func (m *machine) isSound() bool {
	n := m.node
	hasFault := m.isTaken || m.diskFaults > 0 || n.hasFullDisks || time.Since(m.faultEnded) < afterFault
	return !hasFault && n.state == running && n.broker != nil && n.broker.Ready()
}

// ask sends a request, and returns the response, or the error for the code that codeOf finds in it.
func ask[R kmsg.Response](p *probe, req kmsg.Request, codeOf func(R) int16) (R, error) {
	err := errNoResponse
	resp, ok := p.call(req).(R)
	if ok {
		err = kerr.ErrorForCode(codeOf(resp))
	}
	if err != nil {
		return resp, fmt.Errorf("%s: %w", kmsg.NameForKey(req.Key()), err)
	}
	return resp, nil
}

func produceCode(r *kmsg.ProduceResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }

// newSteadyWriter returns a client that does on one connection what producers and a new consumer do.
func (t *topic) newSteadyWriter(partition int32, minISR int) *steadyClient {
	return &steadyClient{site: t.site, topic: t.name, partition: partition, minISR: minISR, round: func(p *probe) error {
		lookUp := &kmsg.MetadataRequest{Version: 7, Topics: []kmsg.MetadataRequestTopic{{Topic: &t.name}}}
		if t.site.lostQuorums > 0 {
			// The producer has a record for a topic that no controller can create now. Responses keep their order, so a long
			// wait for that topic would stop the writes to this one.
			lookUp.Topics, lookUp.AllowAutoTopicCreation = append(lookUp.Topics, kmsg.MetadataRequestTopic{Topic: new("missing")}), true
		}
		if _, err := ask(p, lookUp, func(*kmsg.MetadataResponse) int16 { return 0 }); err != nil {
			return err
		}
		if _, err := ask(p, t.produceRequest(1, t.newWrite(partition)), produceCode); err != nil {
			return err
		}
		safe := t.newWrite(partition)
		written, err := ask(p, t.produceRequest(-1, safe), produceCode)
		if err != nil {
			return err
		}
		safe.isAcknowledged = true
		return p.readAt(t.name, position{partition, written.Topics[0].Partitions[0].BaseOffset})
	}}
}

// readAt asks for the end of a partition, and fetches a committed record.
func (p *probe) readAt(topic string, at position) error {
	end := &kmsg.ListOffsetsRequest{Version: 5, ReplicaID: -1, Topics: []kmsg.ListOffsetsRequestTopic{{Topic: topic,
		Partitions: []kmsg.ListOffsetsRequestTopicPartition{{Partition: at.partition, CurrentLeaderEpoch: -1, Timestamp: -1}}}}}
	if _, err := ask(p, end, func(r *kmsg.ListOffsetsResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }); err != nil {
		return err
	}
	fetch := &kmsg.FetchRequest{Version: 6, ReplicaID: -1, MaxBytes: 1000, Topics: []kmsg.FetchRequestTopic{{Topic: topic,
		Partitions: []kmsg.FetchRequestTopicPartition{{Partition: at.partition, FetchOffset: at.offset, PartitionMaxBytes: 1000}}}}}
	fetched, err := ask(p, fetch, func(r *kmsg.FetchResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode })
	if err == nil && len(fetched.Topics[0].Partitions[0].RecordBatches) == 0 {
		return fmt.Errorf("a fetch at %v gets no record", at)
	}
	return err
}

func commitAndFetchOffset(p *probe) error {
	commit := &kmsg.OffsetCommitRequest{Version: 5, Group: steadyName, Generation: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: steadyName, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{}}}}}
	if _, err := ask(p, commit, func(r *kmsg.OffsetCommitResponse) int16 { return r.Topics[0].Partitions[0].ErrorCode }); err != nil {
		return err
	}
	_, err := ask(p, &kmsg.OffsetFetchRequest{Version: 5, Group: steadyName}, func(r *kmsg.OffsetFetchResponse) int16 { return r.ErrorCode })
	return err
}

// steadyProducer is a transactional producer that starts again in each round.
type steadyProducer struct {
	site *site
	id   int64 // the producer id of the last round that has succeeded
}

// needsNewID reports whether the cluster's first mirror has been created since the producer got its id. Copied batches may have that
// id, so the next start gets another one, from a block that only the controller can give out.
func (s *steadyProducer) needsNewID() bool { return s.id < s.site.image().LowestProducerID() }

func (s *steadyProducer) start(p *probe) error {
	req := &kmsg.InitProducerIDRequest{Version: 1, TransactionalID: new(steadyName), TransactionTimeoutMillis: 10_000}
	resp, err := ask(p, req, func(r *kmsg.InitProducerIDResponse) int16 { return r.ErrorCode })
	if err == nil {
		s.id = resp.ProducerID
	}
	return err
}

// checkFormerCoordinator checks that a broker that is fenced for its old metadata coordinates nothing.
func (m *machine) checkFormerCoordinator() {
	w, n := m.site.world, m.node
	isFenced := func() bool {
		return n == m.node && n.broker != nil && n.broker.IsStale() && time.Now().Before(m.hangsUntil)
	}
	if !isFenced() {
		return
	}
	p := m.newProbe()
	p.process.isBystander = true
	defer p.process.kill()
	for _, key := range []string{"a", "b"} { // one for each partition
		_, ofGroup := ask(p, &kmsg.HeartbeatRequest{Group: key, MemberID: key}, func(r *kmsg.HeartbeatResponse) int16 { return r.ErrorCode })
		_, ofTransaction := ask(p, &kmsg.DescribeTransactionsRequest{TransactionalIDs: []string{key}},
			func(r *kmsg.DescribeTransactionsResponse) int16 { return r.TransactionStates[0].ErrorCode })
		for _, err := range []error{ofGroup, ofTransaction} {
			switch {
			case !isFenced(), errors.Is(err, errNoResponse):
			case errors.Is(err, kerr.NotCoordinator):
				w.count("rejections by former coordinators")
			default:
				w.fail("%s is fenced and its disk hangs, but it is still a coordinator: %v", m, cmp.Or(err, errors.New("success")))
			}
		}
	}
}
