package roundtrips

import (
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// isolateShareState moves the state of a group in partition 0 of a topic to a single replica.
func (c *cluster) isolateShareState(s *shareConsumer, broker int32) {
	req := kmsg.NewPtrAlterPartitionAssignmentsRequest()
	req.Topics = []kmsg.AlterPartitionAssignmentsRequestTopic{{Topic: metadata.ShareStateTopic,
		Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: s.statePartition(0), Replicas: []int32{broker}}}}}
	c.configure(kmsg.ConfigResourceTypeTopic, metadata.ShareStateTopic, "min.insync.replicas", "1")
	c.dial(1).call(req)
	time.Sleep(3 * time.Second)
}

func (s *shareConsumer) statePartition(partition int32) int32 {
	return coordinator.PartitionOf(sharestate.Key{Group: s.group, Topic: s.topic.ID, Partition: partition}.String(), 3)
}

// accept acknowledges the offsets up to last in partition 0, and returns the error code.
func (s *shareConsumer) accept(last int64) int16 {
	s.epoch++
	req := &kmsg.ShareAcknowledgeRequest{Version: 1, GroupID: &s.group, MemberID: new(memberID), ShareSessionEpoch: s.epoch - 1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: s.topic.ID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
			AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				{LastOffset: last, AcknowledgeTypes: []int8{fixture.AcceptJob}}}}}}}}
	return s.Call(req).(*kmsg.ShareAcknowledgeResponse).Topics[0].Partitions[0].ErrorCode
}

func (c *cluster) countShareLoads() (loads int64) {
	for _, n := range c.nodes[1:] {
		loads += n.Broker().Parts().Shares.Coordinator().Stats().Loads
	}
	return loads
}

func TestJobRunsOnceWhileShareStateCannotBeWritten(t *testing.T) {
	setStateTopic := func(c *cluster, key, value string) {
		c.configure(kmsg.ConfigResourceTypeTopic, metadata.ShareStateTopic, key, value)
	}
	for name, begin := range map[string]func(*worker) (end func()){
		"too few replicas": func(w *worker) func() {
			setStateTopic(w.c, "min.insync.replicas", "3")
			resume := w.c.silence(w.far)
			w.c.awaitLeader(w.queue.Name, metadata.NoLeader)
			return resume
		},
		"full disk": func(w *worker) func() {
			w.c.isolateShareState(w.shareConsumer, w.far)
			w.c.isDiskFull[w.far].Store(true)
			return func() { w.c.isDiskFull[w.far].Store(false) }
		},
		"silent coordinator": func(w *worker) func() {
			w.c.isolateShareState(w.shareConsumer, w.far)
			return w.c.silence(w.far)
		},
		"record too large": func(w *worker) func() {
			setStateTopic(w.c, "max.message.bytes", "70")
			return func() { setStateTopic(w.c, "max.message.bytes", "1000000") }
		},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, func(c *cluster) {
				w := c.newWorker(1, 0)
				end := begin(w)
				loads := c.countShareLoads()

				// Each job arrives after the lock of the one before has expired. Its acknowledgement repeats the failed ones.
				const jobs = 3
				for job := range int64(jobs) {
					w.call(c.recordFor(w.topic.Name, 0))
					if got := w.take().Partitions; len(got) != 1 || got[0].AcknowledgementBatches[0].FirstOffset != job {
						c.t.Errorf("want only job %d, got %+v", job, got)
					}
					first := w.accept(job)
					if repeated := w.accept(job); first == 0 || repeated == 0 {
						c.t.Error("an acknowledgement succeeds that is not stored")
					}
					time.Sleep(31 * time.Second)
				}
				w.client, w.epoch = c.dial(1), 0
				if again := w.take(); len(again.Partitions) > 0 {
					c.t.Errorf("a new session gets the jobs again: %+v", again)
				}
				if n := c.countShareLoads() - loads; n > 1 {
					c.t.Errorf("the share coordinators have loaded %d times", n)
				}

				end()
				time.Sleep(2 * time.Second)
				if queue, _ := c.nodes[1].Broker().Parts().Shares.Observe(w.group, w.topic.ID, 0, 0); queue.Offset != jobs {
					c.t.Errorf("the first unfinished job is %d", queue.Offset)
				}
				w.client, w.epoch = c.dial(1), 0 // the state is loaded again
				if again := w.take(); len(again.Partitions) > 0 {
					c.t.Errorf("the acknowledgements were not stored: %+v", again)
				}
				w.expectLetters(0, 0)
			})
		})
	}
}

func TestUnavailableShareStateDelaysNoOtherPartition(t *testing.T) {
	inCluster(t, func(c *cluster) {
		w := c.newWorker(4, 0)
		healthy := slices.IndexFunc([]int32{0, 1, 2, 3}, func(p int32) bool { return w.statePartition(p) != w.statePartition(0) })
		c.isolateShareState(w.shareConsumer, w.far)
		defer c.silence(w.far)()
		c.awaitLeader(w.queue.Name, metadata.NoLeader)
		w.client, w.epoch = c.dial(1), 0
		w.take()
		for range 12 {
			w.call(c.recordFor(w.topic.Name, int32(healthy)))
			start := time.Now()
			if got := w.take(); len(got.Partitions) != 1 || time.Since(start) > 100*time.Millisecond {
				c.t.Errorf("got jobs of %d partitions after %v", len(got.Partitions), time.Since(start))
			}
			time.Sleep(time.Second)
		}
	})
}
