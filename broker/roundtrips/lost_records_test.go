package roundtrips

import (
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// cutPower restarts all nodes with only what they have synced.
func (c *cluster) cutPower() {
	for id := 1; id <= 3; id++ {
		c.disks[id] = c.disks[id].Synced()
	}
	c.stop()
	c.powerCuts++
	c.startNodes()
	time.Sleep(20 * time.Second)
}

// syncDisks does what the operating system does after a while.
func (c *cluster) syncDisks() {
	for _, disk := range c.disks[1:] {
		if err := disk.SyncAll("/data"); err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) createUnsynced(prefix string, replicas [][]int32) *metadata.Topic {
	topic := c.createTopic(prefix, replicas)
	c.configure(kmsg.ConfigResourceTypeTopic, topic.Name, "barnabas.durable", "off")
	return topic
}

func (c *cluster) dialLeader(topic string, partition int32) *client {
	return c.dial(c.nodes[1].Store().Image().Topic(topic).Partition(partition).Leader)
}

func (c *cluster) dialCoordinator(group string) *client {
	return c.dialLeader(metadata.OffsetsTopic, coordinator.PartitionOf(group, 3))
}

// appendRecords writes to partition 0, and returns the first offset.
func (c *cluster) appendRecords(topic *metadata.Topic, count int) int64 {
	resp := c.dialLeader(topic.Name, 0).call(fixture.ProduceOf(topic.Name, -1, fixture.RecordsOf(c.t, count)))
	return resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].BaseOffset
}

// commitOf has no leader epoch, like the commits of kafka-python.
func commitOf(group string, topic *metadata.Topic, offset int64) *kmsg.OffsetCommitRequest {
	return &kmsg.OffsetCommitRequest{Version: 2, Group: group, Generation: -1, RetentionTimeMillis: -1,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: topic.Name, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset}}}}}
}

func (c *cluster) commitAt(broker int32, topic *metadata.Topic, offset int64) (group string) {
	group = c.nameAt(broker)
	c.dialCoordinator(group).call(commitOf(group, topic, offset))
	return group
}

func offsetFetchOf(group string, topic *metadata.Topic) *kmsg.OffsetFetchRequest {
	return &kmsg.OffsetFetchRequest{Version: 7, Group: group, RequireStable: true,
		Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic.Name, Partitions: []int32{0}}}}
}

func (c *cluster) expectOffset(what, group string, topic *metadata.Topic, want int64) {
	c.t.Helper()
	resp := c.dialCoordinator(group).call(offsetFetchOf(group, topic)).(*kmsg.OffsetFetchResponse)
	if got := resp.Topics[0].Partitions[0].Offset; got != want {
		c.t.Errorf("%s: the offset is %d, want %d", what, got, want)
	}
}

// The topic's leader is broker 1, so the groups of broker 1 find it on their own broker, and those of broker 2 on another one.
func TestGroupSkipsNothingAfterPowerCut(t *testing.T) {
	for name, replicas := range map[string][]int32{"one replica": {1}, "three replicas": {1, 2, 3}} {
		t.Run(name, func(t *testing.T) {
			inClusterWith(t, []string{syncing}, func(c *cluster) {
				topic := c.createUnsynced("events", [][]int32{replicas})
				c.appendRecords(topic, 10)
				c.syncDisks()
				c.appendRecords(topic, 100)
				type expectation struct {
					group  string
					offset int64
				}
				want, late := map[string]expectation{}, map[string]expectation{}
				var again []string
				for broker := int32(1); broker <= 2; broker++ {
					want[fmt.Sprint("lost records at ", broker)] = expectation{c.commitAt(broker, topic, 110), 10}
					want[fmt.Sprint("surviving records at ", broker)] = expectation{c.commitAt(broker, topic, 7), 7}
					want[fmt.Sprint("beyond the log at ", broker)] = expectation{c.commitAt(broker, topic, 5000), 5000}
					late[fmt.Sprint("late return at ", broker)] = expectation{c.commitAt(broker, topic, 110), 10}
					again = append(again, c.commitAt(broker, topic, 110))
				}
				p := c.newProducer(topic)
				p.lastOffset = 110
				p.sendOffset()
				p.commit()
				want["transaction"] = expectation{p.group, 10}
				open := c.newProducer(topic)
				patient := initializationOf(&open.name)
				patient.TransactionTimeoutMillis = 600_000
				open.epoch = open.brokers[transactionCoordinator].call(patient).(*kmsg.InitProducerIDResponse).ProducerEpoch
				open.lastOffset = 110
				open.sendOffset()
				c.settle()

				c.cutPower()
				if first := c.appendRecords(topic, 150); first != 10 {
					c.t.Fatalf("the log ends at %d after the power cut", first)
				}
				for _, group := range again {
					c.dialCoordinator(group).call(commitOf(group, topic, 120))
					want["commit after the loss of "+group] = expectation{group, 120}
				}
				open.brokers[transactionCoordinator] = c.dialLeader(metadata.TransactionStateTopic, transactionCoordinator-1)
				open.commit()
				c.settle()
				want["transaction that was open"] = expectation{open.group, 10}
				for what, e := range want {
					c.expectOffset(what, e.group, topic, e.offset)
				}

				c.syncDisks()
				c.cutPower()
				c.reassign(metadata.OffsetsTopic, c.nodes[1].Store().Image().Topic(metadata.OffsetsTopic).Partition(0).Leader%3+1)
				for _, all := range []map[string]expectation{want, late} {
					for what, e := range all {
						c.expectOffset(what+", after another start", e.group, topic, e.offset)
					}
				}
			})
		})
	}
}

func TestShareGroupSkipsNothingAfterPowerCut(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		topic := c.createUnsynced("jobs", [][]int32{{1}})
		// The states of these groups are at all three brokers.
		var workers []*worker
		for isCovered := map[int32]bool{}; len(isCovered) < 3; {
			w := &worker{c: c, shareConsumer: c.newShareConsumer(topic)}
			w.take()
			workers, isCovered[w.statePartition(0)] = append(workers, w), true
		}
		c.appendRecords(topic, 10)
		c.syncDisks()
		c.appendRecords(topic, 100)
		for _, w := range workers {
			w.take()
			if code := w.accept(109); code != 0 {
				c.t.Fatal(protocol.ErrorCode(code))
			}
		}
		// This group starts at the end of the log, and has read nothing.
		workers = append(workers, &worker{c: c, shareConsumer: c.newShareConsumer(topic)})
		c.settle()

		c.cutPower()
		c.appendRecords(topic, 150)
		expectJobs := func(w *worker) {
			w.client, w.epoch = c.dial(1), 0
			got := w.take().Partitions
			if len(got) != 1 || got[0].AcknowledgementBatches[0].FirstOffset != 10 || got[0].AcknowledgementBatches[0].LastOffset != 159 {
				c.t.Errorf("%s gets %+v, want the jobs 10 to 159", w.group, got)
			}
		}
		expectJobs(workers[0])
		c.syncDisks()
		c.cutPower()
		for _, w := range workers {
			expectJobs(w)
		}
	})
}

// A leader that continues in a new epoch goes on writing the state with its first epoch. That must not look like a loss.
func TestShareGroupRepeatsNothingWithoutLoss(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		topic := c.createUnsynced("jobs", [][]int32{{1, 2, 3}})
		w := &worker{c: c, shareConsumer: c.newShareConsumer(topic)}
		w.take()
		c.reassign(topic.Name, 1, 2)
		time.Sleep(time.Second)
		c.appendRecords(topic, 10)
		w.take()
		if code := w.accept(9); code != 0 {
			c.t.Fatal(protocol.ErrorCode(code))
		}
		c.reassign(topic.Name, 2, 3)
		w.client, w.epoch = c.dial(2), 0
		if again := w.take(); len(again.Partitions) > 0 {
			c.t.Errorf("the next leader delivers the jobs again: %+v", again)
		}
	})
}

func TestOffsetIsCheckedOnceForEachLeaderEpoch(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		topic, synced := c.createUnsynced("events", [][]int32{{2, 3}}), c.createTopic("orders", [][]int32{{2, 3}})
		c.appendRecords(topic, 10)
		questions := c.countQuestionsAboutOffsets()
		expectQuestions := func(what string, want int64) {
			c.t.Helper()
			c.settle()
			if got := questions.Swap(0); got != want {
				c.t.Errorf("%s: the coordinator has asked the leader %d times, want %d", what, got, want)
			}
		}
		ofSynced := c.commitAt(1, synced, 5)
		expectQuestions("commit for a synced topic", 0)
		group := c.commitAt(1, topic, 10)
		expectQuestions("commit without a leader epoch", 1)
		beyond := c.commitAt(1, topic, 5000)
		expectQuestions("commit beyond the log", 1)
		c.expectOffset("same epoch", group, topic, 10)
		expectQuestions("OffsetFetch in the same epoch", 0)

		fetchAll := func() {
			for range 3 {
				c.expectOffset("new epoch", group, topic, 10)
				c.expectOffset("beyond the log", beyond, topic, 5000)
				c.expectOffset("synced topic", ofSynced, synced, 5)
			}
		}
		c.reassign(topic.Name, 3)
		c.reassign(synced.Name, 3)
		fetchAll()
		expectQuestions("OffsetFetch after a hand-over", 0)

		c.syncDisks()
		c.cutPower()
		c.reassign(metadata.OffsetsTopic, 1)
		fetchAll()
		expectQuestions("OffsetFetch after a restart", 1)
	})
}

// The coordinator cannot compare the offset with the log, and the leader's epoch ends below the offset, although nothing is lost.
func TestOffsetBeyondLogSurvivesFailover(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		far := c.otherThanController()
		topic := c.createUnsynced("events", [][]int32{{far, 5 - far, 1}})
		c.appendRecords(topic, 10)
		resume := c.silence(far)
		group := c.nameAt(1)
		c.dial(1).try(commitOf(group, topic, 5000)) // it may time out, and takes effect all the same
		c.awaitLeader(topic.Name, 5-far)
		resume()
		c.expectOffset("after the failover", group, topic, 5000)
		c.cutPower()
		c.expectOffset("after a restart", group, topic, 5000)
	})
}

// A consumer starts only when it has all its offsets, so an error would keep it from its healthy partitions too.
func TestOffsetOfOfflinePartitionIsReturnedAtOnce(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		far := c.otherThanController()
		offline := c.createUnsynced("offline", [][]int32{{far}})
		c.appendRecords(offline, 10)
		group := c.commitAt(1, offline, 10)
		c.settle()
		defer c.silence(far)()
		c.awaitLeader(offline.Name, metadata.NoLeader)

		if _, code, _ := c.dial(1).try(offsetFetchOf(group, offline)); code != protocol.None {
			c.t.Fatalf("OffsetFetch gets %v", code)
		}
		c.expectOffset("offline partition", group, offline, 10)
	})
}

func TestOffsetOfOfflinePartitionWaitsAfterPowerCut(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		topics := map[int32]*metadata.Topic{}
		group := c.nameAt(1)
		c.reassign(metadata.OffsetsTopic, 1)
		for broker := int32(1); broker <= 3; broker++ {
			topics[broker] = c.createUnsynced(fmt.Sprint("events", broker), [][]int32{{broker}})
			c.appendRecords(topics[broker], 10)
			c.syncDisks()
			c.dial(1).call(commitOf(group, topics[broker], 10))
		}
		c.settle()
		c.cutPower()
		far := c.otherThanController()
		offline := topics[far]
		defer c.silence(far)()
		c.awaitLeader(offline.Name, metadata.NoLeader)

		if _, code, _ := c.dial(1).try(offsetFetchOf(group, offline)); code != protocol.ErrCoordinatorLoadInProgress {
			c.t.Errorf("an offset that cannot be checked gets %v", code)
		}
		c.expectOffset("another partition", group, topics[1], 10)
		if all := c.dial(1).call(&kmsg.OffsetFetchRequest{Version: 7, Group: group}).(*kmsg.OffsetFetchResponse); len(all.Topics) != 3 {
			c.t.Errorf("a tool gets %+v", all.Topics)
		}
		time.Sleep(10 * time.Second)
		c.expectOffset("after the wait", group, offline, 10)
	})
}

// countQuestionsAboutOffsets counts the requests by which the coordinator on broker 1 compares a committed offset with a leader's log.
func (c *cluster) countQuestionsAboutOffsets() *atomic.Int64 {
	var questions atomic.Int64
	c.onRequest.Store(new(func(r *network.Request) {
		req, ok := r.Msg.(*kmsg.OffsetForLeaderEpochRequest)
		if ok && slices.ContainsFunc(req.Topics, func(t kmsg.OffsetForLeaderEpochRequestTopic) bool {
			return req.ReplicaID == 1 && !protocol.HasTag(&t.UnknownTags, protocol.TagWitness)
		}) {
			questions.Add(1)
		}
	}))
	return &questions
}
