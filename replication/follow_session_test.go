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
	states := map[followKey]fetchState{key: {topicID: key.id, maxBytes: 1}}
	if r := s.buildRequest(states); len(r.Topics) != 1 {
		t.Fatalf("%d topics", len(r.Topics))
	}
	s.handleResponse(&kmsg.FetchResponse{SessionID: 1})
	if r := s.buildRequest(states); len(r.Topics) != 0 {
		t.Fatalf("%d topics though nothing has changed", len(r.Topics))
	}
	s.resendPartition(key)
	if r := s.buildRequest(states); len(r.Topics) != 1 {
		t.Errorf("%d topics after a refusal", len(r.Topics))
	}
	s.resendPartition(key)
	if r := s.buildRequest(map[followKey]fetchState{key: {topicID: key.id, isNotFetched: true}}); len(r.ForgottenTopics) != 1 {
		t.Errorf("%d topics leave the session", len(r.ForgottenTopics))
	}
}
