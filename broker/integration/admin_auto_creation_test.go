package integration

import (
	"fmt"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestMetadataThatCreatesATopicNamesItsLeaderInTheSameResponse(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	for version := int16(0); version <= 13; version++ {
		name := fmt.Sprintf("new-%d", version)
		req := kmsg.NewPtrMetadataRequest()
		req.SetVersion(version)
		req.AllowAutoTopicCreation = true
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &name
		req.Topics = append(req.Topics, topic)
		resp := w.Call(req).(*kmsg.MetadataResponse)
		if len(resp.Topics) != 1 || resp.Topics[0].ErrorCode != 0 || len(resp.Topics[0].Partitions) != 1 || resp.Topics[0].Partitions[0].Leader != 1 {
			t.Errorf("v%d: %+v", version, resp.Topics)
		}
	}
}

// A client that asks for a topic that has just been deleted first learns that the topic does not exist. The next
// response has the new topic with its leader.
func TestMetadataReportsDeletedTopicBeforeRecreatingIt(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	for version := int16(0); version <= 13; version++ {
		name := fmt.Sprintf("again-%d", version)
		req := kmsg.NewPtrMetadataRequest()
		req.SetVersion(version)
		req.AllowAutoTopicCreation = true
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &name
		req.Topics = append(req.Topics, topic)
		first := w.Call(req).(*kmsg.MetadataResponse).Topics[0]
		deletion := kmsg.NewPtrDeleteTopicsRequest()
		deletion.SetVersion(3)
		deletion.TopicNames, deletion.TimeoutMillis = []string{name}, 10_000
		if code := w.Call(deletion).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorCode; code != 0 {
			t.Fatalf("delete: %d", code)
		}
		second := w.Call(req).(*kmsg.MetadataResponse).Topics[0]
		third := w.Call(req).(*kmsg.MetadataResponse).Topics[0]
		if first.ErrorCode != 0 || third.ErrorCode != 0 || len(third.Partitions) != 1 {
			t.Errorf("v%d: first %+v, third %+v", version, first, third)
		}
		if (version == 0 && (second.ErrorCode != 0 || len(second.Partitions) != 1)) || (version > 0 && (second.ErrorCode != 3 || len(second.Partitions) != 0)) {
			t.Errorf("v%d: after the deletion: %+v", version, second)
		}
	}
}
