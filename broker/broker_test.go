package broker_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestAVersionsRequestOfAnUnknownVersionGetsAV0Response(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(4)
	frame := w.Frame(req)
	binary.BigEndian.PutUint16(frame[6:], 99)
	w.Conn.Write(frame)
	_, body, err := w.Receive()
	if err != nil {
		t.Fatal(err)
	}
	want := []byte{0, 35, 0, 0, 0, 1, 0, 18, 0, 0}
	if !bytes.HasPrefix(body, want) || len(body) != 12 {
		t.Fatalf("got % x, want % x and the newest version", body, want)
	}
}

func TestBodyWithMoreTagsThanBytesClosesTheConnection(t *testing.T) {
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	h := protocol.RequestHeader{Key: protocol.KeyAPIVersions, Version: 3, CorrelationID: 1}
	frame := append(protocol.AppendRequestHeader(make([]byte, 4), &h), 1, 1, 2, 0)
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	w.Conn.Write(frame)
	if _, _, err := w.Receive(); !errors.Is(err, io.EOF) {
		t.Fatalf("the connection stays open: %v", err)
	}
	fixture.Dial(t, b).Call(kmsg.NewPtrApiVersionsRequest())
}

func TestManyPipelinedRequestsAreAllServed(t *testing.T) {
	w := fixture.Dial(t, brokertest.Start(t))
	var all []byte
	const count = 5000
	for range count {
		all = append(all, w.Frame(kmsg.NewPtrApiVersionsRequest())...)
	}
	go w.Conn.Write(all)
	for i := range count {
		id, _, err := w.Receive()
		if err != nil {
			t.Fatal(err)
		}
		if id != int32(i+1) {
			t.Fatalf("response %d has correlation id %d", i, id)
		}
	}
}

func TestFramesInPiecesAndOfAllSizesArriveWhole(t *testing.T) {
	b := brokertest.Start(t, "message.max.bytes=20000000")
	w := fixture.Dial(t, b)
	for _, size := range []int{1, 1000, 64 << 10, 64<<10 + 1, 200 << 10, 1 << 20, 9 << 20, 10} {
		produce := kmsg.NewPtrProduceRequest()
		produce.SetVersion(9)
		produce.Acks, produce.TimeoutMillis = 1, 1000
		pt := kmsg.NewProduceRequestTopic()
		pt.Topic = "sizes"
		pp := kmsg.NewProduceRequestTopicPartition()
		pp.Records = fixture.OneRecord(t, "k", strings.Repeat("x", size))
		pt.Partitions = append(pt.Partitions, pp)
		produce.Topics = append(produce.Topics, pt)
		name := "sizes"
		m := kmsg.NewPtrMetadataRequest()
		m.SetVersion(1)
		topic := kmsg.NewMetadataRequestTopic()
		topic.Topic = &name
		m.Topics = append(m.Topics, topic)
		// Two requests at once, cut at odd places.
		all := append(w.Frame(m), w.Frame(produce)...)
		for len(all) > 0 {
			n := min(len(all), 1+size/7)
			if _, err := w.Conn.Write(all[:n]); err != nil {
				t.Fatal(err)
			}
			all = all[n:]
		}
		w.Receive()
		_, body, err := w.Receive()
		if err != nil {
			t.Fatal(err)
		}
		resp := produce.ResponseKind().(*kmsg.ProduceResponse)
		resp.SetVersion(9)
		if err := resp.ReadFrom(body[1:]); err != nil || resp.Topics[0].Partitions[0].ErrorCode != 0 {
			t.Fatalf("%d bytes: %v %+v", size, err, resp)
		}
	}
}

func TestAFrameThatIsTooLargeOrEmptyClosesItsConnectionOnly(t *testing.T) {
	b := brokertest.Start(t)
	other := fixture.Dial(t, b)
	for _, size := range []uint32{0, 104857601} {
		w := fixture.Dial(t, b)
		w.Conn.Write(binary.BigEndian.AppendUint32(nil, size))
		if _, _, err := w.Receive(); !errors.Is(err, io.EOF) {
			t.Errorf("size %d: %v", size, err)
		}
	}
	other.Call(kmsg.NewPtrApiVersionsRequest())
}

func TestRecordsAreReadBackAfterARestart(t *testing.T) {
	b := brokertest.Start(t)
	fixture.ProduceN(t, b, "kept", 100)
	b.Restart()
	fixture.ProduceN(t, b, "kept", 100)
	if got := fixture.ConsumeN(t, b, "kept", 200); got != 200 {
		t.Fatalf("%d records", got)
	}
}
