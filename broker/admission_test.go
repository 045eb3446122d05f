package broker_test

import (
	"net/netip"
	"runtime/debug"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The memory of a waiting fetch counts against the limit. If another request needs the memory, the waiting fetch is
// completed early.
func TestFetchesThatWaitAreCounted(t *testing.T) {
	b := brokertest.Start(t, "socket.request.max.bytes=200000", "queued.max.request.bytes=1000000")
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "counted")
	large := func(partitions int) *kmsg.FetchRequest {
		fetch := fixture.FetchOf("counted", 0, 1000)
		fetch.MaxWaitMillis = 1<<31 - 1
		topic := &fetch.Topics[0]
		for range partitions - 1 {
			topic.Partitions = append(topic.Partitions, topic.Partitions[0])
		}
		return fetch
	}
	held := func() int64 { _, held := inspect.Broker(b).Panics(); return held }
	first, second := fixture.Dial(t, b), fixture.Dial(t, b)
	first.Send(large(1000))
	testkit.Eventually(t, "the fetch to hold memory", func() bool { return held() > 200_000 })
	time.Sleep(300 * time.Millisecond)
	if held() < 200_000 {
		t.Fatal("it has not waited")
	}
	// There is not enough memory for both. The first fetch returns early, and the second takes too much memory to wait.
	if resp := second.Call(large(1500)).(*kmsg.FetchResponse); len(resp.Topics[0].Partitions) != 1500 {
		t.Fatal(len(resp.Topics[0].Partitions))
	}
	if _, _, err := first.Receive(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the memory to be released", func() bool { return held() == 0 })
}

// While a request waits for memory, the responses to earlier requests on its connection are sent.
func TestResponsesDoNotWaitForMemory(t *testing.T) {
	b := brokertest.Start(t)
	release := inspect.Broker(b).Sockets.Testing().HoldMemory()
	defer release()
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "served")
	metadata := kmsg.NewPtrMetadataRequest()
	for range 2000 {
		metadata.Topics = append(metadata.Topics, kmsg.NewMetadataRequestTopic())
		metadata.Topics[len(metadata.Topics)-1].Topic = kmsg.StringPtr("no topic")
	}
	frames := w.Frame(kmsg.NewPtrApiVersionsRequest())
	for range 3 { // which are appended together
		frames = append(frames, w.Frame(fixture.ProduceOf("served", 1, fixture.RecordsOf(t, 1)))...)
	}
	frames = append(frames, w.Frame(metadata)...)
	if _, err := w.Conn.Write(frames); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		if _, _, err := w.Receive(); err != nil {
			t.Fatal(err)
		}
	}
	release()
	if _, _, err := w.Receive(); err != nil {
		t.Fatal(err)
	}
}

// fetchOfPartitions returns a fetch that does not wait, for partitions of an unknown topic.
func fetchOfPartitions(version int16, replicaID int32, partitions int) *kmsg.FetchRequest {
	fetch := fetchOfBytes("unknown", 0, 1000)
	fetch.SetVersion(version)
	fetch.ReplicaID, fetch.ReplicaState.ID = replicaID, replicaID
	fetch.Topics[0].Partitions = make([]kmsg.FetchRequestTopicPartition, partitions)
	for i := range partitions {
		fetch.Topics[0].Partitions[i].Default()
		fetch.Topics[0].Partitions[i].Partition = int32(i)
	}
	return fetch
}

func TestRequestsWithOwnDecodersAreLimited(t *testing.T) {
	before := debug.SetMemoryLimit(256 << 20)
	defer debug.SetMemoryLimit(before)
	b := brokertest.Start(t)
	debug.SetMemoryLimit(before)
	for elements, want := range map[int]bool{10_000: true, 70_000: false} {
		fetchTopics, forgotten := fetchOfPartitions(11, -1, 0), fetchOfPartitions(11, -1, 0)
		fetchTopics.Topics = make([]kmsg.FetchRequestTopic, elements)
		forgotten.ForgottenTopics = make([]kmsg.FetchRequestForgottenTopic, elements)
		partitions := []kmsg.ProduceRequestTopic{{Topic: "unknown", Partitions: make([]kmsg.ProduceRequestTopicPartition, elements)}}
		for name, req := range map[string]kmsg.Request{
			"fetched partitions":  fetchOfPartitions(11, -1, elements),
			"fetched topics":      fetchTopics,
			"forgotten topics":    forgotten,
			"produced partitions": &kmsg.ProduceRequest{Version: 9, Acks: 1, Topics: partitions},
			"produced topics":     &kmsg.ProduceRequest{Version: 3, Acks: 1, Topics: make([]kmsg.ProduceRequestTopic, elements)},
		} {
			if size := responseSize(t, b, "app", req); (size > 0) != want {
				t.Errorf("%d %s get %d bytes", elements, name, size)
			}
		}
	}
	testkit.Eventually(t, "the memory to be released", func() bool { _, held := inspect.Broker(b).Panics(); return held == 0 })
}

func TestNodesDoNotWaitForTheMemoryOfClients(t *testing.T) {
	b := brokertest.Start(t)
	release := inspect.Broker(b).Sockets.Testing().HoldMemory()
	defer release()
	epochs := &kmsg.OffsetForLeaderEpochRequest{Version: 3, ReplicaID: 2, Topics: make([]kmsg.OffsetForLeaderEpochRequestTopic, 1000)}
	for _, req := range []kmsg.Request{fetchOfPartitions(11, 2, 100), fetchOfPartitions(11, 2, 1000), fetchOfPartitions(15, 2, 1000), epochs} {
		if responseSize(t, b, "node", req) == 0 {
			t.Fatalf("%s v%d gets no response", protocol.APIName(req.Key()), req.GetVersion())
		}
	}
}

// Only these requests use the pools for nodes.
func TestRequestsBetweenNodesAreDistinguishedFromClientRequests(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT")...)
	for _, tt := range []struct {
		user string
		key  int16
		want bool
	}{
		{"alice", protocol.KeyFetch, true}, // a super user
		{"alice", protocol.KeyWriteTxnMarkers, true},
		{"alice", protocol.KeyProduce, false},
		{"alice", -1, false},
		{"alice", network.MaxAPIKey, false},
		{"bob", protocol.KeyFetch, false},
	} {
		session := &network.Session{Principal: auth.User(tt.user), Host: netip.MustParseAddr("127.0.0.1")}
		if got := inspect.Broker(b).IsBetweenNodes(session, tt.key); got != tt.want {
			t.Errorf("%s, key %d: %v", tt.user, tt.key, got)
		}
	}
}
