package lifecycle

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// informedPeer is another broker whose metadata a test changes.
type informedPeer struct {
	topics map[string]kmsg.MetadataResponseTopic
	// host is where it lists broker 0, whose real host is "0". It is "" if the broker is not listed.
	host atomic.Value
}

func (*informedPeer) Close() error { return nil }

func (p *informedPeer) Request(_ context.Context, r kmsg.Request) (kmsg.Response, error) {
	resp := &kmsg.MetadataResponse{Brokers: []kmsg.MetadataResponseBroker{{NodeID: 1}}}
	if host := p.host.Load().(string); host != "" {
		resp.Brokers = append(resp.Brokers, kmsg.MetadataResponseBroker{NodeID: 0, Host: host})
	}
	for _, asked := range r.(*kmsg.MetadataRequest).Topics {
		topic := p.topics[*asked.Topic]
		topic.Topic = asked.Topic
		resp.Topics = append(resp.Topics, topic)
	}
	return resp, nil
}

func TestFencedBrokerStopsServingWhatTheClusterHasReplaced(t *testing.T) {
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
	for _, isOnZooKeeper := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n, store := nodeAmong(t, []peer{fencing}, nil)
			n.opts.Directed = isOnZooKeeper
			other := &informedPeer{topics: map[string]kmsg.MetadataResponseTopic{}}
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
			other.host.Store("")
			store.isCutOff.Store(true)
			go n.watchStanding(t.Context())
			// The peer is behind, and then catches up. Later this broker is fenced, and then a copy takes its id.
			for _, host := range []string{"", "0", "", "copy"} {
				other.host.Store(host)
				time.Sleep(time.Minute)
				for _, c := range cases {
					want := isOnZooKeeper && (host == "copy" || (host == "" && c.isDeleted))
					if got := n.IsReplaced(c.name); got != want {
						t.Errorf("%s, listed at %q, on ZooKeeper %v: replaced is %v", c.name, host, isOnZooKeeper, got)
					}
				}
			}
			if isOnZooKeeper && n.Absence() == "" {
				t.Error("the broker is ready although a copy has its id")
			}
		})
	}
}
