//go:build peers

package zkstore_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func (c *cluster) waitForAwaitedBrokers(topic string, want ...int32) {
	c.Helper()
	testkit.Eventually(c.T, "the brokers for which the deletion waits", func() bool {
		awaited := c.stores[1].ZooKeeperStatus().AwaitedBrokers
		return slices.Equal(slices.Sorted(maps.Keys(awaited)), want) &&
			!slices.ContainsFunc(want, func(id int32) bool { return !slices.Equal(awaited[id].Topics, []string{topic}) })
	})
}

func TestRemovalOfABrokerEndsTheWaitOfADeletion(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 4)
	s := c.stores[1]
	c.createTopic("orders", 1, 2, 3, 4)
	c.stores[2].Close()
	c.stores[3].Close()
	waitForImage(t, s, "two brokers to be gone", func(m *metadata.Image) bool { return len(m.Brokers()) == 2 })
	c.deleteTopic("orders")
	c.waitForAwaitedBrokers("orders", 2, 3)
	results, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders", Partitions: 1, ReplicationFactor: 1}}})
	c.must(err)
	for _, want := range []string{"Topic 'orders' is marked for deletion.", "waits for broker 2", "cluster remove 3"} {
		if err := results[0].Err; !errors.Is(err, protocol.ErrTopicAlreadyExists) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v does not say %q", err, want)
		}
	}
	if err := c.stores[4].UnregisterBroker(t.Context(), 2); !errors.Is(err, protocol.ErrNotController) {
		t.Errorf("a broker that is not the controller gives %v", err)
	}
	if err := s.UnregisterBroker(t.Context(), 5); !errors.Is(err, protocol.ErrBrokerIDNotRegistered) {
		t.Errorf("an unknown broker gives %v", err)
	}
	c.must(s.UnregisterBroker(t.Context(), 2))
	c.waitForAwaitedBrokers("orders", 3)

	// The next controller does not wait for the removed broker again. It does wait for broker 4, which has stopped since.
	c.stores[4].Close()
	s.Close()
	s = c.start(1)
	c.waitForAwaitedBrokers("orders", 3, 4)
	c.must(s.UnregisterBroker(t.Context(), 3))
	c.start(4)
	c.waitForAwaitedBrokers("orders")
	c.createTopic("orders", 1)
}

// The broker is only cut off while it is removed, so it still leads the old topic when it returns.
func TestRemovedBrokerStopsItsReplicaOfADeletedTopic(t *testing.T) {
	t.Parallel()
	for name, replicas := range map[string]string{"on another broker": "[1]", "on the same broker": "[2]"} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, 2)
			var mu sync.Mutex
			hosted := map[protocol.UUID]bool{}
			c.stores[2].Direct(func(_ *metadata.Image, commands []metadata.ReplicaCommand) []error {
				mu.Lock()
				defer mu.Unlock()
				for _, command := range commands {
					hosted[command.TopicID] = command.State != nil
					// A topic that stays on this broker may only have got a new id, so its log stays in place.
					if command.State == nil && command.SetsAside != (replicas == "[1]") {
						t.Errorf("SetsAside is %v", command.SetsAside)
					}
					if command.Delete {
						t.Error("the log is deleted without a command of the controller")
					}
				}
				return make([]error, len(commands))
			})
			isHosted := func(id protocol.UUID) bool {
				mu.Lock()
				defer mu.Unlock()
				return hosted[id]
			}
			old := c.createTopic("orders", 2)
			testkit.Eventually(t, "the replica", func() bool { return isHosted(old) && c.stores[2].Image().Topic("orders") != nil })
			c.stores[2].EndSessionAnd(func() {
				waitForImage(t, c.stores[1], "the broker to be gone", func(m *metadata.Image) bool { return m.Broker(2) == nil })
				c.deleteTopic("orders")
				c.must(c.stores[1].UnregisterBroker(t.Context(), 2))
				c.waitForDeletion("/brokers/topics/orders")
				c.write("/brokers/topics/orders", `{"version":3,"partitions":{"0":`+replicas+`},"topic_id":"`+protocol.NewUUID().String()+`"}`)
			})
			testkit.Eventually(t, "the old replica to stop", func() bool { return !isHosted(old) })
		})
	}
}

// The removal of a broker lets many deletions go on at once. A client that wants one of the names must not wait for all of them.
func TestNewTopicDoesNotWaitForTheRemovalOfOtherTopics(t *testing.T) {
	t.Parallel()
	c, relays := newRelayedCluster(t, 2)
	s := c.stores[1]
	const count = 200
	var topics []metadata.NewTopic
	var refs []metadata.TopicRef
	for i := range count {
		topics = append(topics, metadata.NewTopic{Name: fmt.Sprint("t", i), Partitions: 1, ReplicationFactor: 2})
		refs = append(refs, metadata.TopicRef{Name: topics[i].Name})
	}
	c.must(second(s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: topics})))
	c.stores[2].Close()
	waitForImage(t, s, "the broker to be gone", func(m *metadata.Image) bool { return m.Broker(2) == nil })
	c.must(second(s.DeleteTopics(t.Context(), refs)))
	var removals atomic.Int32
	relays[1].setFilter(func(r zkRequest, _ func()) bool {
		if r.op() == opMulti && r.has("/config/topics/t") && r.has("/admin/delete_topics/t") {
			removals.Add(1)
			time.Sleep(50 * time.Millisecond) // a distant ZooKeeper
		}
		return true
	})
	c.must(s.UnregisterBroker(t.Context(), 2))
	wanted := topics[:10:10]
	for i := range wanted {
		wanted[i].ReplicationFactor = 1
	}
	results, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: wanted})
	c.must(err)
	for _, r := range results {
		c.must(r.Err)
	}
	if n := removals.Load(); n > count/2 {
		t.Errorf("the client has waited for the removal of %d topics", n)
	}
}

// A broker returns from a time without a session, and finds that a topic is gone, or marked for deletion.
func TestBrokerSetsALogAsideOnlyWithAProofOfItsDeletion(t *testing.T) {
	t.Parallel()
	for _, hasMarker := range []bool{true, false} {
		c := newCluster(t, 2)
		stops := make(chan metadata.ReplicaCommand, 10)
		c.createTopic("orders", 2)
		waitForImage(t, c.stores[2], "the topic", func(m *metadata.Image) bool { return m.Topic("orders") != nil })
		c.stores[2].Direct(func(_ *metadata.Image, commands []metadata.ReplicaCommand) []error {
			for _, command := range commands {
				if command.State == nil {
					stops <- command
				}
			}
			return make([]error, len(commands))
		})
		resume := c.stores[1].HoldChanges() // the controller removes no znode
		c.stores[2].EndSessionAnd(func() {
			if hasMarker {
				c.write("/admin/delete_topics/orders", `{"removed_brokers":[2]}`)
				return
			}
			for _, below := range []string{"/partitions/0/state", "/partitions/0", "/partitions", ""} { // an operator's mistake
				c.must(c.other.Delete(c.path("/brokers/topics/orders"+below), -1))
			}
		})
		if stop := <-stops; stop.SetsAside != hasMarker {
			t.Errorf("with a marker: %v, sets aside: %v", hasMarker, stop.SetsAside)
		}
		resume()
	}
}
