package broker_test

import (
	"encoding/binary"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Requests of one connection are begun one after the other. After a request that closes the connection, no further request
// is begun.
func TestNothingIsBegunBehindARequestThatClosesTheConnection(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "behind")
	good := fixture.ProduceOf("behind", 1, fixture.RecordsOf(t, 1))
	cut := w.Frame(good)
	cut = cut[:len(cut)-20]
	binary.BigEndian.PutUint32(cut, uint32(len(cut)-4))
	failing := fixture.ProduceOf("nowhere", 0, fixture.RecordsOf(t, 1))
	bad := fixture.RecordsOf(t, 1)
	bad[len(bad)-1] ^= 1
	corrupt := fixture.ProduceOf("behind", 0, bad)
	withoutAcks := fixture.ProduceOf("behind", 0, fixture.RecordsOf(t, 1))
	for name, first := range map[string][]byte{
		"cut short": cut, "failed with acks=0": w.Frame(failing),
		"failed with acks=0 among its like": append(w.Frame(corrupt), w.Frame(withoutAcks)...),
	} {
		other := fixture.Dial(t, b)
		if _, err := other.Conn.Write(append(first, other.Frame(good)...)); err != nil {
			t.Fatal(err)
		}
		if id, _, err := other.Receive(); err == nil {
			t.Fatalf("%s: request %d got a response", name, id)
		}
	}
	list := kmsg.NewPtrListOffsetsRequest()
	list.Version, list.ReplicaID = 7, -1
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = "behind"
	partition := kmsg.NewListOffsetsRequestTopicPartition()
	partition.Timestamp, partition.CurrentLeaderEpoch = -1, -1
	topic.Partitions = append(topic.Partitions, partition)
	list.Topics = append(list.Topics, topic)
	resp := w.Call(list).(*kmsg.ListOffsetsResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != 0 {
		t.Errorf("end offset %d, error %d; want nothing appended", p.Offset, p.ErrorCode)
	}
}

// Requests before an invalid frame get their responses, even if they still wait when the frame arrives.
func TestRequestsBeforeABadFrameAreServed(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "before")
	waiting := fixture.FetchOf("before", 0, 1<<20)
	waiting.MaxWaitMillis, waiting.MinBytes = 50, 1
	first := w.CorrelationID
	all := w.Frame(waiting)
	all = append(all, 0, 0, 0, 4, 0x7f, 0xff, 0, 0)
	if _, err := w.Conn.Write(all); err != nil {
		t.Fatal(err)
	}
	if id, _, err := w.Receive(); err != nil || id != first+1 {
		t.Fatalf("response to request %d: %v; want %d", id, err, first+1)
	}
	if _, _, err := w.Receive(); err == nil {
		t.Error("the connection is still open")
	}
}

// The same holds for an authenticated client on a SASL listener.
func TestRequestsBeforeOneThatIsTooLargeAreServed(t *testing.T) {
	b := brokertest.Start(t, fixture.SASLOptions("SASL_PLAINTEXT", "socket.request.max.bytes=100000")...)
	w := fixture.Dial(t, b)
	if resp := w.Authenticate("alice", "secret"); resp.ErrorCode != 0 {
		t.Fatal(resp)
	}
	fixture.AutoCreateTopic(w, "before")
	waiting := fixture.FetchOf("before", 0, 1<<20)
	waiting.MaxWaitMillis, waiting.MinBytes = 50, 1
	all := append(w.Frame(waiting), 0, 0x10, 0, 0, 0, 0)
	if _, err := w.Conn.Write(all); err != nil {
		t.Fatal(err)
	}
	if id, _, err := w.Receive(); err != nil || id != w.CorrelationID {
		t.Fatalf("response to request %d: %v; want %d", id, err, w.CorrelationID)
	}
	if _, _, err := w.Receive(); err == nil {
		t.Error("the connection is still open")
	}
}
