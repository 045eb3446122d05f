package broker_test

import (
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestARequestInPlaceOfATokenIsRejectedInItsOwnForm(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	const illegal = int16(protocol.ErrIllegalSASLState)
	rejected := func(req kmsg.Request) kmsg.Response {
		w := fixture.Dial(t, b)
		w.Call(fixture.Handshake("PLAIN", 1))
		resp := w.Call(req)
		if _, _, err := w.Receive(); err == nil {
			t.Errorf("%T: the connection stays open", req)
		}
		return resp
	}
	name := "t"
	metadata := kmsg.NewPtrMetadataRequest()
	metadata.SetVersion(12)
	metadata.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	if topics := rejected(metadata).(*kmsg.MetadataResponse).Topics; len(topics) != 1 || topics[0].ErrorCode != illegal || *topics[0].Topic != "t" {
		t.Errorf("Metadata: %+v", topics)
	}
	create := kmsg.NewPtrCreateTopicsRequest()
	create.SetVersion(5)
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 1}}
	if topics := rejected(create).(*kmsg.CreateTopicsResponse).Topics; len(topics) != 1 || topics[0].ErrorCode != illegal || topics[0].Topic != "t" ||
		*topics[0].ErrorMessage != "Unexpected Kafka request of type CREATE_TOPICS during SASL authentication." {
		t.Errorf("CreateTopics: %+v", topics)
	}
	groups := kmsg.NewPtrDeleteGroupsRequest()
	groups.Groups = []string{"g", "h"}
	if list := rejected(groups).(*kmsg.DeleteGroupsResponse).Groups; len(list) != 2 || list[1].Group != "h" || list[1].ErrorCode != illegal {
		t.Errorf("DeleteGroups: %+v", list)
	}
	heartbeat := kmsg.NewPtrHeartbeatRequest()
	if code := rejected(heartbeat).(*kmsg.HeartbeatResponse).ErrorCode; code != illegal {
		t.Errorf("Heartbeat: %d", code)
	}
	if inspect.Store(b).Image().Topic("t") != nil {
		t.Error("the topic is there")
	}
	// A request that cannot be decoded gets no response.
	w := fixture.Dial(t, b)
	w.Call(fixture.Handshake("PLAIN", 1))
	began := time.Now()
	w.Conn.Write([]byte{0, 0, 0, 12, 0, 3, 0, 12, 0, 0, 0, 1, 255, 255, 0, 200})
	if _, _, err := w.Receive(); err == nil {
		t.Errorf("a response after %v", time.Since(began))
	}
}
