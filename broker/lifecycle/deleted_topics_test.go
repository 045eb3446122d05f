package lifecycle

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// peerWithTopics is a peer that also responds for topics.
type peerWithTopics struct {
	peer
	topics map[string]kmsg.MetadataResponseTopic
}

func (p peerWithTopics) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	resp, _ := p.peer.Request(ctx, r)
	for _, asked := range r.(*kmsg.MetadataRequest).Topics {
		topic := p.topics[*asked.Topic]
		topic.Topic = asked.Topic
		resp.(*kmsg.MetadataResponse).Topics = append(resp.(*kmsg.MetadataResponse).Topics, topic)
	}
	return resp, nil
}

func TestFencedBrokerLearnsOfDeletionsFromAnotherBroker(t *testing.T) {
	cases := []struct {
		name      string
		theirs    kmsg.MetadataResponseTopic
		isDeleted bool
	}{
		{"unchanged", kmsg.MetadataResponseTopic{TopicID: protocol.UUID{1, 1}}, false},
		{"deleted", kmsg.MetadataResponseTopic{ErrorCode: int16(protocol.ErrUnknownTopicOrPartition)}, true},
		{"created-again", kmsg.MetadataResponseTopic{TopicID: protocol.UUID{9, 9}}, true},
		{"without-id", kmsg.MetadataResponseTopic{}, false},
		{"denied", kmsg.MetadataResponseTopic{ErrorCode: int16(protocol.ErrTopicAuthorizationFailed)}, false},
	}
	// A peer that still lists this broker may have the older metadata of the two.
	for _, reaction := range []peer{fencing, listing} {
		synctest.Test(t, func(t *testing.T) {
			n, store := nodeAmong(t, []peer{reaction}, nil)
			other := peerWithTopics{reaction, map[string]kmsg.MetadataResponseTopic{}}
			draft := metadata.NewDraft(store.Served)
			for i, c := range cases {
				id := protocol.UUID{1, byte(i + 1)}
				other.topics[c.name] = c.theirs
				if err := draft.Apply(&metadata.TopicRecord{Name: c.name, ID: id}); err != nil {
					t.Fatal(err)
				}
				if err := draft.PutPartition(id, 0, &metadata.Partition{Replicas: []int32{0}, ISR: []int32{0}}); err != nil {
					t.Fatal(err)
				}
			}
			store.Served, _ = draft.Finish(2)
			n.opts.Connect = func(context.Context, int32) (PeerConnection, error) { return other, nil }
			store.isCutOff.Store(true)
			go n.watchStanding(t.Context())
			time.Sleep(time.Minute)
			for _, c := range cases {
				if got := n.IsTopicDeleted(c.name); got != (c.isDeleted && reaction == fencing) {
					t.Errorf("%s, with a peer of kind %d: deleted is %v", c.name, reaction, got)
				}
			}
		})
	}
}
