package integration

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A request with timeout 0 succeeds if the broker does not have to wait for anything.
func TestATimeoutOfZeroIsEnoughForWhatIsServedAtOnce(t *testing.T) {
	b := brokertest.Start(t)
	fixture.ProduceN(t, b, "elected", 1)
	w := fixture.Dial(t, b)

	elect := kmsg.NewPtrElectLeadersRequest()
	elect.SetVersion(1)
	topic := kmsg.NewElectLeadersRequestTopic()
	topic.Topic, topic.Partitions = "elected", []int32{0}
	elect.Topics = append(elect.Topics, topic)
	elect.TimeoutMillis = 0
	elected := w.Call(elect).(*kmsg.ElectLeadersResponse)
	const electionNotNeeded = 84
	if elected.ErrorCode != 0 || len(elected.Topics) != 1 || elected.Topics[0].Partitions[0].ErrorCode != electionNotNeeded {
		t.Errorf("ElectLeaders: %+v", elected)
	}

	list := kmsg.NewPtrListPartitionReassignmentsRequest()
	list.TimeoutMillis = 0
	if listed := w.Call(list).(*kmsg.ListPartitionReassignmentsResponse); listed.ErrorCode != 0 {
		t.Errorf("ListPartitionReassignments: %+v", listed)
	}

	update := kmsg.NewPtrUpdateFeaturesRequest()
	update.SetVersion(1)
	update.TimeoutMillis, update.ValidateOnly = 0, true
	if updated := w.Call(update).(*kmsg.UpdateFeaturesResponse); updated.ErrorCode != 0 {
		t.Errorf("UpdateFeatures: %+v", updated)
	}
}

// A follower in sync does not fetch, so the high watermark stands still. Requests that have timed out are forgotten: a client can send any
// number of them in that time.
func TestTimedOutProduceRequestsAreForgotten(t *testing.T) {
	b, f := fixture.StartReplicated(t, "replica.lag.time.max.ms=600000")
	f.Fetch(0)
	produce := kmsg.NewPtrProduceRequest()
	produce.SetVersion(8)
	produce.Acks, produce.TimeoutMillis = -1, 0
	topic, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	topic.Topic, p.Records = "replicated", fixture.OneRecord(t, "k", "v")
	topic.Partitions = append(topic.Partitions, p)
	produce.Topics = append(produce.Topics, topic)
	w := fixture.Dial(t, b)
	for range 300 {
		if code := w.Call(produce).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode; protocol.ErrorCode(code) != protocol.ErrRequestTimedOut {
			t.Fatal(protocol.ErrorCode(code))
		}
	}
	if n := inspect.Broker(b).Replicas.Get("replicated", 0).WaitingWriters(); n > 200 {
		t.Errorf("%d requests still wait", n)
	}
}
