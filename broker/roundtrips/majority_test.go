package roundtrips

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit/crashfs"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// syncedDisks returns what the nodes would find after a power cut at this moment.
func (c *cluster) syncedDisks() (disks [4]*crashfs.Disk) {
	for id := 1; id <= 3; id++ {
		disks[id] = c.disks[id].Synced()
	}
	return disks
}

// crashWithoutNode3 ends all nodes, and starts the nodes 1 and 2 on the given disks.
func (c *cluster) crashWithoutNode3(disks [4]*crashfs.Disk) {
	c.stop()
	c.disks, c.nodes[3] = disks, nil
	c.powerCuts++
	c.startAgain(1, 2)
}

func (c *cluster) startAgain(ids ...int32) {
	var starting sync.WaitGroup
	for _, id := range ids {
		starting.Go(func() {
			if err := c.startNode(id); err != nil {
				c.t.Error(err)
			}
		})
	}
	starting.Wait()
	if c.t.Failed() {
		c.t.FailNow()
	}
	time.Sleep(20 * time.Second)
}

func (c *cluster) leaderOf(topic *metadata.Topic) int32 {
	return c.nodes[1].Store().Image().Topic(topic.Name).Partition(0).Leader
}

func TestTwoOfThreeNodesAreEnoughAfterPowerCut(t *testing.T) {
	for minISR := 1; minISR <= 2; minISR++ {
		t.Run(fmt.Sprint("minimum ", minISR), func(t *testing.T) {
			inClusterWith(t, []string{syncing, fmt.Sprint("min.insync.replicas=", minISR)}, func(c *cluster) {
				var synced []*metadata.Topic
				for i, replicas := range spread(3) {
					synced = append(synced, c.createTopic(fmt.Sprint("orders", i), [][]int32{replicas}))
					c.appendRecords(synced[i], 100)
				}
				group := c.commitAt(3, synced[0], 70)
				turnedOn := c.createUnsynced("turned-on", [][]int32{{3, 1, 2}})
				c.appendRecords(turnedOn, 100)
				c.configure(kmsg.ConfigResourceTypeTopic, turnedOn.Name, "barnabas.durable", "on")
				time.Sleep(3 * time.Second)
				turnedOff := c.createUnsynced("turned-off", [][]int32{{3, 1, 2}})
				c.appendRecords(turnedOff, 100)

				c.crashWithoutNode3(c.syncedDisks())
				for _, topic := range append(synced, turnedOn) {
					if leader := c.leaderOf(topic); leader != 1 && leader != 2 {
						c.t.Fatalf("%s has the leader %d", topic.Name, leader)
					}
					if next := c.appendRecords(topic, 1); next != 100 {
						c.t.Errorf("%s goes on at offset %d", topic.Name, next)
					}
				}
				c.expectOffset("a group whose coordinator is away", group, synced[0], 70)
				// Its replicas may have lost acknowledged records, whatever the setting says now.
				c.configure(kmsg.ConfigResourceTypeTopic, turnedOff.Name, "barnabas.durable", "on")
				time.Sleep(10 * time.Second)
				if leader := c.leaderOf(turnedOff); leader != metadata.NoLeader {
					c.t.Errorf("broker %d leads a topic that was not synced", leader)
				}
			})
		})
	}
}

// The disks of the nodes 1 and 2 lose their last writes, although they have confirmed the syncs. Node 3 has crashed before it could
// store its high watermark, so it does not know that those records are committed.
func TestRecordsThatMajorityHasLostAreSaved(t *testing.T) {
	inClusterWith(t, []string{syncing}, func(c *cluster) {
		topic := c.createTopic("orders", [][]int32{{3, 1, 2}})
		c.appendRecords(topic, 10)
		disks := c.syncedDisks()
		c.appendRecords(topic, 5)
		disks[3] = c.disks[3].Synced()
		c.crashWithoutNode3(disks)
		c.startAgain(3)
		if isr := c.nodes[1].Store().Image().Topic(topic.Name).Partition(0).ISR; len(isr) != 3 {
			c.t.Errorf("the ISR is %v", isr)
		}
		watch := c.nodes[3].Watch()
		watch.Refresh(c.t.Context())
		if found := watch.Open(); !slices.ContainsFunc(found, func(i incident.Incident) bool { return i.Kind == incident.KindSaved }) {
			c.t.Errorf("node 3 has the incidents %+v", found)
		}
	})
}
