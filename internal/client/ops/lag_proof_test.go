package ops

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

// proofRecorder notes whether a ListOffsets request waives the proof of leadership.
type proofRecorder struct {
	Client
	isWaived bool
}

func (c *proofRecorder) RequestSharded(_ context.Context, req kmsg.Request) []kgo.ResponseShard {
	asked := &req.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0]
	c.isWaived = c.isWaived || protocol.HasTag(&asked.UnknownTags, protocol.TagUnconfirmed)
	return nil
}

// A skip in the console and the waits of the test broker act on these ends.
func TestOnlyTheCallerOfReadLagWaivesTheProof(t *testing.T) {
	var plain, shown proofRecorder
	for _, client := range []Client{&plain, ForLag(&shown)} {
		_ = ReadLag(t.Context(), client, &GroupOffsets{Positions: []Position{{TopicPartition: protocol.TopicPartition{Topic: "orders"}}}})
	}
	if plain.isWaived || !shown.isWaived {
		t.Errorf("the proof is waived by default: %v, and with ForLag: %v", plain.isWaived, shown.isWaived)
	}
}
