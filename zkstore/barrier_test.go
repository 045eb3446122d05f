//go:build peers

package zkstore_test

import (
	"errors"
	"sync"
	"testing"

	"github.com/go-zookeeper/zk"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const compacted = `{"version":1,"config":{"cleanup.policy":"compact"}}`

// lagBehind stands for a write that another server has acknowledged. The relay's server applies it as late as ZooKeeper may:
// not for a read or a sync, but just before the session's next transaction.
func (c *cluster) lagBehind(r *relay, write ...any) {
	apply := sync.OnceFunc(func() {
		if _, err := c.other.Multi(write...); err != nil {
			c.Error(err)
		}
	})
	r.setFilter(func(request zkRequest, _ func()) bool {
		if request.op() == opMulti {
			apply()
		}
		return true
	})
}

func (c *cluster) creation(path, data string) any {
	return &zk.CreateRequest{Path: c.path(path), Data: []byte(data), Acl: zk.WorldACL(zk.PermAll)}
}

func (c *cluster) change(path, data string) any {
	return &zk.SetDataRequest{Path: c.path(path), Data: []byte(data), Version: -1}
}

// settingsOfNewReplica has the controller of cluster.follow give broker 1 a replica, and returns the settings of its log.
func (c *cluster) settingsOfNewReplica(topic string) (settings map[string]string) {
	s := c.stores[1]
	s.Direct(func(image *metadata.Image, commands []metadata.ReplicaCommand) []error {
		settings = image.Config(metadata.TopicResource, topic)
		return make([]error, len(commands))
	})
	s.HandleRequest(c.Context(), &kmsg.LeaderAndISRRequest{Version: 7, ControllerID: 9, ControllerEpoch: s.Image().ControllerEpoch(), BrokerEpoch: -1,
		TopicStates: []kmsg.LeaderAndISRRequestTopicState{{Topic: topic, TopicID: protocol.NewUUID(),
			PartitionStates: []kmsg.LeaderAndISRRequestTopicPartition{{Leader: 1, ISR: []int32{1}, Replicas: []int32{1}, IsNew: true}}}}})
	return settings
}

func TestBarrierPrecedesSettingsOfNewReplica(t *testing.T) {
	c, relays := newRelayedCluster(t, 1)
	c.follow()
	c.lagBehind(relays[1], c.creation("/config/topics/orders", compacted))
	if got := c.settingsOfNewReplica("orders"); got["cleanup.policy"] != "compact" {
		t.Errorf("the log of a compacted topic has the settings %v", got)
	}
}

// On the image, each deletion changes nothing.
func TestBarrierPrecedesChangeOfSettings(t *testing.T) {
	const short = `{"version":1,"config":{"retention.ms":"1000"}}`
	c, relays := newRelayedCluster(t, 2)
	c.closeToApache()
	c.createTopic("orders", 1)
	c.waitOnAllStores("the topic", func(m *metadata.Image) bool { return m.Topic("orders") != nil })
	c.write("/config/groups", "")
	for resource, write := range map[metadata.ConfigResource]any{
		{Type: metadata.TopicResource, Name: "orders"}:  c.change("/config/topics/orders", short),
		{Type: metadata.BrokerResource}:                 c.creation("/config/brokers/<default>", short),
		{Type: metadata.GroupResource, Name: "workers"}: c.creation("/config/groups/workers", short),
	} {
		c.lagBehind(relays[2], write)
		c.must(c.alterSetting(resource, "retention.ms", nil))
		c.must(c.stores[2].WriteAndRemove("/ends-the-lag", nil))
		if left := c.imageOfZnodes().Config(resource.Type, resource.Name); len(left) > 0 {
			t.Errorf("the deletion was acknowledged, and %v has %v", resource, left)
		}
	}
}

func TestBarrierPrecedesUncleanElection(t *testing.T) {
	c, relays := newRelayedCluster(t, 2)
	c.createTopic("orders", 2, 1)
	c.setISR("orders", 2)
	c.overwrite("/config/topics/orders", `{"version":1,"config":{"unclean.leader.election.enable":"true"}}`)
	c.waitOnAllStores("the setting", func(m *metadata.Image) bool { return len(m.Config(metadata.TopicResource, "orders")) > 0 })
	resume := c.stores[1].HoldChanges()
	c.lagBehind(relays[1], c.change("/config/topics/orders", compacted))
	c.stores[2].Close()
	resume()
	waitForImage(t, c.stores[1], "the end of broker 2", func(m *metadata.Image) bool { return m.Broker(2) == nil })
	if p := c.stores[1].Image().Topic("orders").Partitions[0]; p.Leader != metadata.NoLeader {
		t.Errorf("unclean elections were turned off, and the partition is %+v", p)
	}
}

// The next controller may have created the topic.
func TestBarrierKeepsDeposedControllerFromResponding(t *testing.T) {
	c, relays := newRelayedCluster(t, 1)
	c.createTopic("other", 1)
	c.lagBehind(relays[1], &zk.DeleteRequest{Path: c.path("/controller"), Version: -1},
		c.creation("/controller", `{"version":1,"brokerid":9,"timestamp":"1"}`), c.change("/controller_epoch", "7"))
	if results, err := c.stores[1].DeleteTopics(t.Context(), []metadata.TopicRef{{Name: "orders"}}); !errors.Is(err, protocol.ErrNotController) {
		t.Error(results, err)
	}
}

func TestBarrierPrecedesReadOfOffsets(t *testing.T) {
	c, relays := newRelayedCluster(t, 1)
	partitions := []protocol.TopicPartition{{Topic: "orders"}}
	c.must(c.stores[1].SetConsumerOffsets(t.Context(), "readers", partitions, []int64{1})[0])
	c.lagBehind(relays[1], c.change("/consumers/readers/offsets/orders/0", "2"))
	if offsets, errs := c.stores[1].ConsumerOffsets(t.Context(), "readers", partitions); offsets[0] != 2 {
		t.Error(offsets, errs)
	}
}

func TestTopicWithUnknownSettingsKeepsItsRecords(t *testing.T) {
	c := newCluster(t, 1)
	s := c.stores[1]
	settings := func() map[string]string { return s.Image().Config(metadata.TopicResource, "orders") }
	c.write("/brokers/topics/orders", `{"version":1,"partitions":{"0":[1]}}`)
	waitForImage(t, s, "the topic", func(m *metadata.Image) bool { return m.Topic("orders") != nil })
	if settings()["retention.ms"] != "-1" {
		t.Fatalf("a topic without a znode of settings has %v", settings())
	}
	c.write("/config/topics/orders", compacted)
	waitForImage(t, s, "the settings, without a notification", func(*metadata.Image) bool { return len(settings()) == 1 })

	c.must(c.other.Delete(c.path("/config/topics/orders"), -1))
	epoch := s.Image().Broker(1).Epoch
	s.EndSession()
	waitForImage(t, s, "a new session", func(m *metadata.Image) bool { return m.Broker(1).Epoch > epoch })
	if settings()["cleanup.policy"] != "compact" {
		t.Errorf("a topic that has lost its znode of settings has %v", settings())
	}

	c.follow()
	if got := c.settingsOfNewReplica("payments"); got["retention.ms"] != "-1" {
		t.Errorf("a new replica without a znode of settings has %v", got)
	}
}
