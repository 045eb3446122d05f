package broker_test

import (
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestGroupProtocolThatIsLeftOutIsRejected(t *testing.T) {
	const unsupported = int16(protocol.ErrUnsupportedVersion)
	for protocols, want := range map[string][2]bool{"classic": {true, true}, "classic,consumer": {false, true}, "classic,streams": {true, false}} {
		w := fixture.Dial(t, brokertest.Start(t, "group.coordinator.rebalance.protocols="+protocols))
		consumer := w.Call(kmsg.NewPtrConsumerGroupHeartbeatRequest()).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode
		streams := w.Call(kmsg.NewPtrStreamsGroupHeartbeatRequest()).(*kmsg.StreamsGroupHeartbeatResponse).ErrorCode
		if [2]bool{consumer == unsupported, streams == unsupported} != want {
			t.Errorf("%s: a consumer gets error %d, and a streams member %d", protocols, consumer, streams)
		}
	}
}
