//go:build peers

package overload

import (
	"cmp"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
)

// topic is what the other client writes to, and the loads read.
const topic = "orders"

// batchOf returns a batch whose keys are in no other batch.
func batchOf(count, valueBytes int, producer *protocol.Producer) []byte {
	records, now := make([]protocol.Record, count), time.Now()
	for i := range records {
		key := binary.BigEndian.AppendUint64(nil, uint64(now.UnixNano())+uint64(i))
		records[i] = protocol.Record{Offset: int64(i), Timestamp: now.UnixMilli(), Key: key, Value: make([]byte, valueBytes)}
	}
	batch, _ := protocol.AppendBatch(nil, protocol.BatchOptions{Producer: producer}, records...)
	return batch
}

// produceToPartition writes the batch with acks=1.
func produceToPartition(topic string, batch []byte, partition int) *kmsg.ProduceRequest {
	asked := kmsg.ProduceRequestTopic{Topic: topic, Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: int32(partition), Records: batch}}}
	return &kmsg.ProduceRequest{Version: 7, Acks: 1, TimeoutMillis: 30_000, Topics: []kmsg.ProduceRequestTopic{asked}}
}

// produceTo returns the first error code of the response.
func produceTo(c *peers.Conn, req *kmsg.ProduceRequest) (code int16, err error) {
	resp := &kmsg.ProduceResponse{Version: req.Version}
	if err := c.Call(req, resp); err != nil {
		return 0, err
	}
	for _, p := range resp.Topics[0].Partitions {
		code = cmp.Or(code, p.ErrorCode)
	}
	return code, nil
}
