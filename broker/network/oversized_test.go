package network

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

type allVersions struct{ correlations }

func (allVersions) API(key int16) *API { return &API{Key: key, Max: 13} }

func decodeProduce(frame []byte) (batches [][]byte, err error) {
	var req protocol.ProduceRequest
	h, err := protocol.ParseRequestHeader(frame)
	if err == nil {
		err = req.Decode(h.Version, frame[h.BodyPos:], 1<<20)
	}
	for _, topic := range req.Topics {
		for _, p := range topic.Partitions {
			batches = append(batches, p.Records)
		}
	}
	return batches, err
}

// The shortener and the decoder of the handler must agree on where each batch is.
func FuzzShortener(f *testing.F) {
	topic := kmsg.ProduceRequestTopic{Topic: "t", Partitions: []kmsg.ProduceRequestTopicPartition{{Records: make([]byte, 200)}, {}, {Records: make([]byte, 70)}}}
	for version := range int16(14) {
		req := &kmsg.ProduceRequest{Version: version, TransactionID: new("id"), Topics: []kmsg.ProduceRequestTopic{topic, {}, topic}}
		frame := new(kmsg.RequestFormatter).AppendRequest(nil, req, 1)[keyEnd:]
		f.Add(frame)
		f.Add(frame[:len(frame)/2])
	}
	f.Fuzz(func(t *testing.T, afterKey []byte) {
		frame := append([]byte{0, 0}, afterKey[:min(len(afterKey), smallBufferSize-2)]...)
		c := &Conn{server: &Server{maxBatchBytes: 100}, handler: allVersions{}, buf: frame, end: len(frame)}
		s := shortener{conn: c, left: len(frame), maxBytes: smallBufferSize, tooLarge: badFrame("too large"), omitted: map[int]error{}}
		s.copyRequest()
		want, err := decodeProduce(frame)
		if err != nil || frame[2] != 0 || frame[3] > 13 {
			return
		}
		got, err := decodeProduce(s.out)
		if s.err != nil || err != nil || s.left != 0 || len(got) != len(want) {
			t.Fatalf("%d of %d batches, and %d bytes are left: %v, %v", len(got), len(want), s.left, s.err, err)
		}
		for i := range want {
			if s.omitted[i] != nil {
				want[i] = want[i][:protocol.BatchOverhead]
			}
			if !bytes.Equal(got[i], want[i]) || len(got[i]) > 100 {
				t.Errorf("batch %d is %x, want %x", i, got[i], want[i])
			}
		}
	})
}
