package replication

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The leader may not have had the partition yet: it must hear of it again, though nothing has changed
// on the follower's side.
func TestRejectedPartitionIsNamedAgain(t *testing.T) {
	var s FetchSession
	s.Restart(true)
	key := FetchKey{TopicID: protocol.UUID{1}}
	state := FetchState{TopicID: key.TopicID, MaxBytes: 1}
	request := func(state FetchState) *kmsg.FetchRequest {
		r := s.BeginRequest()
		s.Set(key, state)
		return r
	}
	if r := request(state); len(r.Topics) != 1 {
		t.Fatalf("%d topics", len(r.Topics))
	}
	s.HandleResponse(&kmsg.FetchResponse{SessionID: 1})
	if r := request(state); len(r.Topics) != 0 {
		t.Fatalf("%d topics though nothing has changed", len(r.Topics))
	}
	s.resendPartition(key)
	if r := request(state); len(r.Topics) != 1 {
		t.Errorf("%d topics after a rejection", len(r.Topics))
	}
	s.resendPartition(key)
	if r := request(FetchState{TopicID: key.TopicID, IsNotFetched: true}); len(r.ForgottenTopics) != 1 {
		t.Errorf("%d topics leave the session", len(r.ForgottenTopics))
	}
}
