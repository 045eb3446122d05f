package txn

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/testkit/metadatatest"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Only a deleted partition needs no marker. For a partition without a leader the write must fail, so that the coordinator tries
// again. Otherwise the producer's next commit would make aborted records readable, as on Apache Kafka 4.4.0.
func TestMarkerFailsWhilePartitionHasNoLeader(t *testing.T) {
	draft, id := metadata.NewDraft(metadata.EmptyImage()), protocol.UUID{1}
	for _, r := range []metadata.Record{
		&metadata.TopicRecord{Name: "offline", ID: id},
		&metadata.PartitionsRecord{TopicID: id, Partitions: []*metadata.Partition{{Replicas: []int32{2}, ISR: []int32{2}, Leader: metadata.NoLeader}}},
	} {
		if err := draft.Apply(r); err != nil {
			t.Fatal(err)
		}
	}
	image, _ := draft.Finish(1)
	h := &Handlers{Context: &request.Context{NodeID: 1, Metadata: metadatatest.FixedStore{Served: image}}}
	for topic, want := range map[string]error{"offline": protocol.ErrLeaderNotAvailable, "deleted": nil} {
		got := errors.New("no response")
		h.WriteMarker(protocol.TopicPartition{Topic: topic}, Marker{}, func(err error) { got = err })
		if !errors.Is(got, want) {
			t.Errorf("marker for the %s partition: got %v, want %v", topic, got, want)
		}
	}
}
