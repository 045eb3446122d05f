package roundtrips

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// initializeFromEachBroker does what a replaced group coordinator does with a state, for partition 0.
func (c *cluster) initializeFromEachBroker(name string, epoch int32, topic *metadata.Topic, offset int64) {
	for _, n := range c.nodes[1:] {
		done := make(chan []error)
		partitions := []group.SharedPartition{{Topic: topic.Name, TopicID: topic.ID, StartOffset: offset}}
		n.Broker().Parts().Shares.States().Initialize(name, epoch, partitions, func(errs []error) { done <- errs })
		if err := (<-done)[0]; err != nil {
			c.t.Fatal(err)
		}
	}
}

func (c *cluster) expectShareStart(name string, want int64) {
	c.t.Helper()
	req := &kmsg.DescribeShareGroupOffsetsRequest{Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: name}}}
	resp := c.dial(1).call(req).(*kmsg.DescribeShareGroupOffsetsResponse)
	if got := resp.Groups[0].Topics[0].Partitions[0].StartOffset; got != want {
		c.t.Errorf("the group starts at %d, want %d", got, want)
	}
}

func TestLateInitializationDoesNotMoveAShareGroup(t *testing.T) {
	inCluster(t, func(c *cluster) {
		topic := c.createTopic("jobs", [][]int32{{1}})
		worker := c.newShareConsumer(topic)
		for range 3 {
			c.writeOne(1, topic.Name)
			worker.fetch()
		}
		const stored = 1 // a write has the start offset from before its acknowledgement
		c.expectShareStart(worker.group, stored)
		for _, offset := range []int64{0, group.ResetOffset} {
			c.initializeFromEachBroker(worker.group, 1, topic, offset)
			c.expectShareStart(worker.group, stored)
		}

		// An operator's offset replaces the state of a group that was never stored.
		unstored := c.nameAt(1)
		c.initializeFromEachBroker(unstored, 1, topic, 3)
		c.dial(1).call(&kmsg.AlterShareGroupOffsetsRequest{GroupID: unstored, Topics: []kmsg.AlterShareGroupOffsetsRequestTopic{
			{Topic: topic.Name, Partitions: []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{StartOffset: 1}}}}})
		c.expectShareStart(unstored, 1)
	})
}

// A fetch of so many partitions reserves memory, and its timer then runs in steps. They must end with the hurried wait.
func TestNewLeaderHurriesALargeFetchOfAFollower(t *testing.T) {
	inCluster(t, func(c *cluster) {
		const partitions = 300
		topic := c.createTopic("wide", slices.Repeat([][]int32{{1, 2}}, partitions))
		defer c.silence(2)()
		asked := kmsg.FetchRequestTopic{Topic: topic.Name}
		for p := range int32(partitions) {
			asked.Partitions = append(asked.Partitions, fixture.PartitionAt(p, 0))
		}
		req := &kmsg.FetchRequest{Version: 11, ReplicaID: 2, MinBytes: 1, MaxBytes: 1 << 20, MaxWaitMillis: 5000, Topics: []kmsg.FetchRequestTopic{asked}}
		follower := c.dial(1)
		req.SessionID, req.SessionEpoch = follower.call(req).(*kmsg.FetchResponse).SessionID, 1
		if _, code, took := follower.try(req); code != protocol.None || took == 0 || took > 100*time.Millisecond {
			c.t.Errorf("the fetch gets %v after %v", code, took)
		}
	})
}
