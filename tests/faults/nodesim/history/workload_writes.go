//go:build nodesim

package history

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/protocol"
)

// maxPlainCopies bounds how often the retries of a producer that is not idempotent store one record.
const maxPlainCopies = 30

// runPlainWrites: no acknowledged record is lost. A retry may store it again, but not without a bound.
func runPlainWrites(w *world) {
	t := w.east.createTopic("plain")
	t.maxCopies, t.hasLargeRecords = maxPlainCopies, w.HasBlackouts
	wr := t.startWriter(writer{options: []kgo.Opt{kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5)}})
	w.await("plain writes", all(wr.checkDone, t.startReader(kgo.FetchIsolationLevel(kgo.ReadUncommitted())).checkHasAll))
	t.audit()
}

// runIdempotentWrites: each record is stored once, in the order in which it was sent, however late its batch is repeated.
//
// A producer's last five batches keep their offsets, and all replicas know the same about the producers.
func runIdempotentWrites(w *world) {
	var repeating sync.WaitGroup
	defer repeating.Wait()
	repeating.Go(func() {
		repeated := w.east.createTopic("repeated", oneOf("segment.ms=4000", "segment.ms=15000"), "--partitions 1")
		repeated.repeatBatches()
		w.awaitFor(healTime, "the replicas of repeated", w.east.checkInSync)
		repeated.auditProducers()
	})
	t := w.east.createTopic("idempotent", oneOf("segment.bytes=3000", "segment.ms=15000"))
	t.isOrdered = true
	wr := t.startWriter(writer{options: []kgo.Opt{kgo.StopProducerOnDataLossDetected(), kgo.ProducerBatchMaxBytes(2000)}})
	w.await("idempotent writes", all(wr.checkDone, t.startReader().checkHasAll))
	t.audit()
	t.auditProducers()
}

// runFollowerFetching: a consumer at a follower gets what it would get at the leader.
func runFollowerFetching(w *world) {
	t := w.east.createTopic("near")
	isTransactional := oneIn(2)
	checks := []func() error{t.startWriter(writer{isTransactional: isTransactional}).checkDone}
	isolation := kgo.ReadUncommitted()
	if isTransactional {
		isolation = kgo.ReadCommitted()
	}
	for _, m := range someOf(2, w.east.brokers) {
		checks = append(checks, t.startReader(kgo.Rack(m.rack()), kgo.FetchIsolationLevel(isolation), kgo.WithHooks(followerReads{w.east})).checkHasAll)
	}
	time.Sleep(10 * time.Second)
	for w.hasFaults() { // followers lose the replicas that consumers read
		w.east.tryCommand(fmt.Sprintf("cluster reassign near:%d --assignment %s --execute", rand.N(w.Partitions), w.east.drawAssignment()))
		time.Sleep(15 * time.Second)
	}
	w.await("follower fetching", all(checks...))
	t.audit()
	t.auditProducers()
}

// followerReads implements kgo.HookFetchBatchRead.
type followerReads struct{ site *site }

func (f followerReads) OnFetchBatchRead(from kgo.BrokerMetadata, topic string, partition int32, _ kgo.FetchBatchMetrics) {
	if f.site.image().Topic(topic).Partitions[partition].Leader != from.NodeID {
		f.site.world.count("batches from followers")
	}
}

// runWritesWithoutAcks: a record of acks=0 may be lost, but not after a consumer has got it. A group that commits such records skips
// none of those that follow.
func runWritesWithoutAcks(w *world) {
	t := w.east.createTopic("unacknowledged")
	t.hasLargeRecords = w.HasBlackouts
	g, rd := t.newGroup(oneIn(2)), t.startReader(kgo.FetchIsolationLevel(kgo.ReadUncommitted()))
	w.startApplication("member-of-"+t.name, func(p *process) { g.consume(p, func() bool { return true }) })
	for p := w.east.brokers[0].newProbe(); w.hasFaults(); time.Sleep(rand.N(oneOf(10*time.Millisecond, time.Second))) {
		if partition := rand.N(w.Partitions); p.goToLeader(t.name, partition) {
			p.send(t.produceRequest(0, t.newWrite(partition)))
		}
	}
	w.counts["records read without an acknowledgement"] += len(t.log)
	w.await("writes with acks=0", all(t.startWriter(writer{}).checkDone, rd.checkHasAll, g.checkHasAll))
	t.audit()
}

// lease is how long a leader that was replaced may acknowledge records alone (decision 18). An active controller that is cut off
// with it accepts heartbeats for another second.
const lease = 5500*time.Millisecond + time.Second

// leaderAck is a write that a broker has acknowledged with acks=1.
type leaderAck struct {
	write          *write
	at             position
	broker         *machine
	sent, received time.Time
	replacedFor    time.Duration // the least time for which another broker had led when it was sent, and still did at the response
}

// runLeaderAcks: a record of acks=1 is lost only with a node or its link to the controller, and never by a leader that was replaced long ago.
// A record that a consumer has seen is not lost at all, and nor is one of a single durable broker.
func runLeaderAcks(w *world) {
	t := w.east.createTopic("fast")
	t.hasLargeRecords = w.HasBlackouts
	rd := t.startReader()
	var acks []leaderAck
	var writers sync.WaitGroup
	for _, m := range w.east.brokers {
		writers.Go(func() {
			own := t.writeWithLeaderAcks(m)
			acks = append(acks, own...)
		})
	}
	writers.Wait()
	wr := t.startWriter(writer{})
	w.await("writes with acks=1", all(wr.checkDone, rd.checkHasAll))
	t.audit()
	for _, a := range acks {
		if t.log[a.at] == a.write {
			continue
		}
		const text = "%s has acknowledged write %d at %v after %v, and it is lost"
		facts := []any{a.broker, a.write.id, a.at, a.received.Sub(w.began)}
		// A fault has effects for a session timeout, and a record is at risk until a follower has it.
		switch worst := w.worstHarm(a.sent.Add(-10*time.Second), w.replicatedBy(a.received)); {
		case w.isDurable() && len(w.east.brokers) == 1:
			w.fail(text+", although no other broker can have led", facts...)
		case a.replacedFor > lease:
			w.fail(text+": another broker had led for %v", append(facts, a.replacedFor)...)
		case worst == harmless:
			w.fail(text+" without a fault", facts...)
		case worst == harmsReplication:
			w.fail(text+", although it worked and reached the controller", facts...)
		}
	}
}

func (t *topic) writeWithLeaderAcks(m *machine) (acks []leaderAck) {
	epochs, epochBegan := map[int32]int32{}, map[int32]time.Time{}
	replacedFor := func(partition int32) time.Duration {
		state := t.site.image().Partition(protocol.TopicPartition{Topic: t.name, Partition: partition})
		if state == nil { // after a blackout, no node may have read its metadata this far
			return 0
		}
		if state.Leader == m.id || state.LeaderEpoch != epochs[partition] || epochBegan[partition].IsZero() {
			epochs[partition], epochBegan[partition] = state.LeaderEpoch, time.Now()
		}
		return time.Since(epochBegan[partition])
	}
	for p := m.newProbe(); t.world.hasFaults(); {
		sent := time.Now()
		for partition := range t.world.Partitions {
			replacedFor(partition)
		}
		acknowledged := p.produce(t, 1)
		for at, each := range acknowledged {
			acks = append(acks, leaderAck{each, at, m, sent, time.Now(), replacedFor(at.partition) - time.Since(sent)})
		}
		if len(acknowledged) == 0 || oneIn(2) {
			think()
		}
	}
	return acks
}
