package broker_test

import (
	"encoding/binary"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Requests of one connection are begun one after the other. After a request that closes the connection, no further request
// is begun.
func TestNothingIsBegunBehindARequestThatClosesTheConnection(t *testing.T) {
	b := brokertest.Start(t)
	w := dial(t, b)
	makeTopic(w, "behind")
	good := produceOf("behind", 1, recordsOf(t, 1))
	cut := w.frame(good)
	cut = cut[:len(cut)-20]
	binary.BigEndian.PutUint32(cut, uint32(len(cut)-4))
	failing := produceOf("nowhere", 0, recordsOf(t, 1))
	bad := recordsOf(t, 1)
	bad[len(bad)-1] ^= 1
	corrupt := produceOf("behind", 0, bad)
	withoutAcks := produceOf("behind", 0, recordsOf(t, 1))
	for name, first := range map[string][]byte{
		"cut short": cut, "failed with acks=0": w.frame(failing),
		"failed with acks=0 among its like": append(w.frame(corrupt), w.frame(withoutAcks)...),
	} {
		other := dial(t, b)
		if _, err := other.conn.Write(append(first, other.frame(good)...)); err != nil {
			t.Fatal(err)
		}
		if id, _, err := other.receive(); err == nil {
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
	resp := w.call(list).(*kmsg.ListOffsetsResponse)
	if p := resp.Topics[0].Partitions[0]; p.ErrorCode != 0 || p.Offset != 0 {
		t.Errorf("end offset %d, error %d; want nothing appended", p.Offset, p.ErrorCode)
	}
}

// Requests before an invalid frame get their responses, even if they still wait when the frame arrives.
func TestRequestsBeforeABadFrameAreServed(t *testing.T) {
	b := brokertest.Start(t)
	w := dial(t, b)
	makeTopic(w, "before")
	waiting := fetchOf("before", 0, 1<<20)
	waiting.MaxWaitMillis, waiting.MinBytes = 50, 1
	first := w.next
	all := w.frame(waiting)
	all = append(all, 0, 0, 0, 4, 0x7f, 0xff, 0, 0)
	if _, err := w.conn.Write(all); err != nil {
		t.Fatal(err)
	}
	if id, _, err := w.receive(); err != nil || id != first+1 {
		t.Fatalf("response to request %d: %v; want %d", id, err, first+1)
	}
	if _, _, err := w.receive(); err == nil {
		t.Error("the connection is still open")
	}
}

// The same holds for an authenticated client on a SASL listener.
func TestRequestsBeforeOneThatIsTooLargeAreServed(t *testing.T) {
	b := brokertest.Start(t, saslOptions("SASL_PLAINTEXT", "socket.request.max.bytes=100000")...)
	w := dial(t, b)
	if resp := w.authenticate("alice", "secret"); resp.ErrorCode != 0 {
		t.Fatal(resp)
	}
	makeTopic(w, "before")
	waiting := fetchOf("before", 0, 1<<20)
	waiting.MaxWaitMillis, waiting.MinBytes = 50, 1
	all := append(w.frame(waiting), 0, 0x10, 0, 0, 0, 0)
	if _, err := w.conn.Write(all); err != nil {
		t.Fatal(err)
	}
	if id, _, err := w.receive(); err != nil || id != w.next {
		t.Fatalf("response to request %d: %v; want %d", id, err, w.next)
	}
	if _, _, err := w.receive(); err == nil {
		t.Error("the connection is still open")
	}
}
