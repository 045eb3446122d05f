package txn

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A coordinator of Kafka 2.8 to 3.4 knows only the requests of clients, and says nothing of the transactions asked about.
func TestOldCoordinatorIsNotAsked(t *testing.T) {
	response := kmsg.NewPtrAddPartitionsToTxnResponse()
	response.SetVersion(3)
	code := protocol.ErrUnknownServerError
	item := remoteVerification{Write: Write{ID: "tx"}, partitions: []protocol.TopicPartition{{Topic: "t"}},
		done: func(c protocol.ErrorCode, _ []protocol.TopicPartition) { code = c }}
	new(Handlers).completeVerifications([]remoteVerification{item}, response, nil)
	if code != protocol.None {
		t.Errorf("the write is rejected with %v", code)
	}
}

// Apache brokers reject the markers of partitions that have an old message.format.version, which took no records of the transaction either. Its
// producer would wait for ever.
func TestOldMessageFormatsNeedNoMarker(t *testing.T) {
	response := kmsg.NewPtrWriteTxnMarkersResponse()
	marker := kmsg.NewWriteTxnMarkersResponseMarker()
	marker.Topics = []kmsg.WriteTxnMarkersResponseMarkerTopic{{Topic: "t", Partitions: []kmsg.WriteTxnMarkersResponseMarkerTopicPartition{
		{Partition: 0, ErrorCode: int16(protocol.ErrUnsupportedForMessageFormat)}, {Partition: 1, ErrorCode: int16(protocol.ErrNotLeaderOrFollower)}}}}
	response.Markers = append(response.Markers, marker)
	outcomes := make([]error, 2)
	items := make([]remoteMarker, 2)
	for n := range items {
		items[n] = remoteMarker{partition: protocol.TopicPartition{Topic: "t", Partition: int32(n)}, done: func(err error) { outcomes[n] = err }}
	}
	completeMarkers(items, response, nil)
	if outcomes[0] != nil || outcomes[1] != protocol.ErrNotLeaderOrFollower {
		t.Errorf("outcomes %v", outcomes)
	}
}
