package controller

import (
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// stopCluster is brokers 1 to 3 with one partition, orders-0.
type stopCluster struct {
	*testing.T
	controller *Controller
	image      *metadata.Image
}

// newStopCluster returns a cluster in which the broker with the id fenced is fenced; 0 means none.
func newStopCluster(t *testing.T, replicas, isr []int32, fenced int32) *stopCluster {
	c := &stopCluster{T: t, image: metadata.EmptyImage()}
	topic, two := protocol.NewUUID(), "2"
	partition := &metadata.Partition{Replicas: replicas, ISR: isr, Leader: isr[0], Directories: make([]protocol.UUID, len(replicas))}
	c.apply(&metadata.TopicRecord{Name: "orders", ID: topic}, &metadata.PartitionsRecord{TopicID: topic, Partitions: []*metadata.Partition{partition}},
		&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: "orders"}, Name: "min.insync.replicas", Value: &two})
	for id := int32(1); id <= 3; id++ {
		c.apply(&metadata.BrokerRecord{Broker: metadata.Broker{ID: id, Fenced: id == fenced}})
	}
	c.electController()
	return c
}

func (c *stopCluster) electController() {
	c.controller = New(Options{LocalBroker: -1})
	c.controller.Activate(c.image)
}

func (c *stopCluster) apply(records ...metadata.Record) {
	draft := metadata.NewDraft(c.image)
	for _, r := range records {
		if err := draft.Apply(r); err != nil {
			c.Fatal(err)
		}
	}
	c.image, _ = draft.Finish(c.image.Version() + 1)
}

func (c *stopCluster) heartbeat(h metadata.BrokerHeartbeat) metadata.BrokerHeartbeatResult {
	h.ImageVersion = c.image.Version()
	records, result, err := c.controller.Heartbeat(c.image, h)
	if err != nil {
		c.Fatal(err)
	}
	c.apply(records...)
	return result
}

func (c *stopCluster) expectMayStop(broker int32, want bool) {
	c.Helper()
	if result := c.heartbeat(metadata.BrokerHeartbeat{ID: broker, AsksToStop: true}); result.MayStop != want || (result.WaitReason == "") != want {
		c.Fatalf("broker %d: %+v", broker, result)
	}
}

func TestBrokerIsNeededWhileOthersAreBehind(t *testing.T) {
	for _, tt := range []struct {
		name          string
		replicas, isr []int32
		minISR        int
		offline       int32 // a broker that is fenced although it is in the ISR
		needed        bool
	}{
		{"all are in sync", []int32{1, 2, 3}, []int32{1, 2, 3}, 2, 0, false},
		{"one of three is behind", []int32{1, 2, 3}, []int32{1, 2}, 2, 0, true},
		{"one of three is behind, one is enough", []int32{1, 2, 3}, []int32{1, 2}, 1, 0, false},
		{"one of three has just gone", []int32{1, 2, 3}, []int32{1, 2, 3}, 2, 3, true},
		{"the only copy in sync", []int32{1, 2}, []int32{1}, 1, 0, true},
		{"not in sync itself", []int32{1, 2, 3}, []int32{2, 3}, 2, 0, false},
		{"the only replica", []int32{1}, []int32{1}, 1, 0, false},
		{"waiting would not help", []int32{1, 2}, []int32{1, 2}, 2, 0, false},
	} {
		image := newStopCluster(t, tt.replicas, tt.isr, tt.offline).image
		if reason := ReasonToDelayStop(image, 1, nil, func(string) int { return tt.minISR }); (reason != "") != tt.needed ||
			(tt.needed && !strings.Contains(reason, "orders-0")) {
			t.Errorf("%s: %q", tt.name, reason)
		}
	}
}

func TestVoterIsNeededForTheMajority(t *testing.T) {
	for _, tt := range []struct {
		name   string
		voters []int32
		fenced int32
		needed bool
	}{
		{"all run", []int32{1, 2, 3}, 0, false},
		{"one of three is gone", []int32{1, 2, 3}, 3, true},
		{"one of five is gone", []int32{1, 2, 3, 101, 102}, 3, false},
		{"it is no voter", []int32{2, 3, 101}, 3, false},
		{"waiting would not help", []int32{1, 3}, 3, false},
	} {
		image := newStopCluster(t, []int32{2}, []int32{2}, tt.fenced).image
		if reason := ReasonToDelayStop(image, 1, tt.voters, nil); (reason != "") != tt.needed {
			t.Errorf("%s: %q", tt.name, reason)
		}
	}
}

func TestSecondBrokerWaitsWhileTheFirstStops(t *testing.T) {
	all := []int32{1, 2, 3}
	c := newStopCluster(t, all, all, 0)
	leader := func() int32 { return c.image.Topic("orders").Partitions[0].Leader }
	c.expectMayStop(1, true)
	c.expectMayStop(2, false)
	c.heartbeat(metadata.BrokerHeartbeat{ID: 1})
	if leader() != 1 {
		t.Fatal("broker 1 has lost the leadership before its followers could copy the last records")
	}

	c.electController()
	c.expectMayStop(2, false)
	c.expectMayStop(1, true)
	if result := c.heartbeat(metadata.BrokerHeartbeat{ID: 1, WantShutDown: true}); result.ShouldShutDown || leader() != 2 {
		t.Fatalf("%+v, and broker %d leads", result, leader())
	}
	c.expectMayStop(2, false)
	c.heartbeat(metadata.BrokerHeartbeat{ID: 3})
	if result := c.heartbeat(metadata.BrokerHeartbeat{ID: 1, WantShutDown: true}); !result.ShouldShutDown {
		t.Fatalf("%+v", result)
	}
	c.expectMayStop(2, false)
}

func TestAllBrokersMayStopIfAllAsk(t *testing.T) {
	all := []int32{1, 2, 3}
	c := newStopCluster(t, all, all, 0)
	c.expectMayStop(1, true)
	c.expectMayStop(2, false)
	c.heartbeat(metadata.BrokerHeartbeat{ID: 2}) // its periodic heartbeat does not withdraw the request
	c.expectMayStop(3, true)
	if !c.image.Broker(2).InControlledShutdown {
		t.Error("broker 2 has to ask again, when no quorum is left")
	}
}
