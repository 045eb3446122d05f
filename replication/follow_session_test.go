package replication

import (
	"testing"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The leader may not have had the partition yet: it must hear of it again, though nothing has changed
// on the follower's side.
func TestRefusedPartitionIsNamedAgain(t *testing.T) {
	var s followSession
	s.restart(true)
	key := followKey{id: protocol.UUID{1}}
	state := fetchState{topicID: key.id, maxBytes: 1}
	request := func(state fetchState) *kmsg.FetchRequest {
		r := s.beginRequest()
		s.addState(key, state)
		return r
	}
	if r := request(state); len(r.Topics) != 1 {
		t.Fatalf("%d topics", len(r.Topics))
	}
	s.handleResponse(&kmsg.FetchResponse{SessionID: 1})
	if r := request(state); len(r.Topics) != 0 {
		t.Fatalf("%d topics though nothing has changed", len(r.Topics))
	}
	s.resendPartition(key)
	if r := request(state); len(r.Topics) != 1 {
		t.Errorf("%d topics after a refusal", len(r.Topics))
	}
	s.resendPartition(key)
	if r := request(fetchState{topicID: key.id, isNotFetched: true}); len(r.ForgottenTopics) != 1 {
		t.Errorf("%d topics leave the session", len(r.ForgottenTopics))
	}
}
