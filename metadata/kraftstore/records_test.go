package kraftstore

import (
	"encoding/binary"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Encoders of the records of Apache Kafka that tests need.

func text(dst []byte, s string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(s)+1)), s...)
}

func ids(dst []byte, list ...int32) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(list)+1))
	for _, id := range list {
		dst = binary.BigEndian.AppendUint32(dst, uint32(id))
	}
	return dst
}

func topicRecord(name string, id protocol.UUID) []byte {
	return append(append(text([]byte{1, 2, 0}, name), id[:]...), 0)
}

func removeTopicRecord(id protocol.UUID) []byte { return append(append([]byte{1, 9, 0}, id[:]...), 0) }

// partitionRecord is a PartitionRecord of version 2, with eligible replicas if there are some.
func partitionRecord(topic protocol.UUID, number int32, replicas, isr []int32, leader int32, eligible ...int32) []byte {
	b := binary.BigEndian.AppendUint32([]byte{1, 3, 2}, uint32(number))
	b = ids(ids(append(b, topic[:]...), replicas...), isr...)
	b = append(b, 1, 1) // nothing is removed or added
	for _, n := range []int32{leader, 3, 5} {
		b = binary.BigEndian.AppendUint32(b, uint32(n))
	}
	b = binary.AppendUvarint(b, uint64(len(replicas)+1))
	for range replicas {
		b = append(b, make([]byte, 16)...)
	}
	if len(eligible) == 0 {
		return append(b, 0)
	}
	list := ids(nil, eligible...)
	return append(append(b, 1, 1, byte(len(list))), list...)
}

// isrRecord is a PartitionChangeRecord with a new ISR.
func isrRecord(topic protocol.UUID, number int32, isr ...int32) []byte {
	b := append(binary.BigEndian.AppendUint32([]byte{1, 5, 2}, uint32(number)), topic[:]...)
	list := ids(nil, isr...)
	return append(append(b, 1, 0, byte(len(list))), list...)
}

// directoryRecord is a PartitionChangeRecord that puts the only replica of a partition into a directory.
func directoryRecord(topic protocol.UUID, number int32, dir protocol.UUID) []byte {
	b := append(binary.BigEndian.AppendUint32([]byte{1, 5, 2}, uint32(number)), topic[:]...)
	return append(append(b, 1, 8, 17, 2), dir[:]...)
}

func configRecord(kind metadata.ResourceType, resource, name, value string) []byte {
	return append(text(text(text([]byte{1, 4, 0, byte(kind)}, resource), name), value), 0)
}

func featureRecord(name string, level int16) []byte {
	return append(binary.BigEndian.AppendUint16(text([]byte{1, 12, 0}, name), uint16(level)), 0)
}

// registerRecord is a RegisterBrokerRecord of version 0 for a fenced broker without endpoints, features or a rack.
func registerRecord(id int32) []byte {
	b := binary.BigEndian.AppendUint32([]byte{1, 0, 0}, uint32(id))
	b = append(b, make([]byte, 16+8)...) // the incarnation and the epoch
	return append(b, 1, 1, 0, 1, 0)
}

func clearEligibleRecord(topic string) []byte { return append(text([]byte{1, 28, 0}, topic), 0) }

var (
	noOpRecord = []byte{1, 20, 0, 0}
	beginTxn   = []byte{1, 23, 0, 0}
	endTxn     = []byte{1, 24, 0, 0}
	abortTxn   = []byte{1, 25, 0, 0}
)

// batchOf makes the batch in which a controller writes records.
func batchOf(base int64, epoch int32, values ...[]byte) []byte {
	var records []byte
	for i, v := range values {
		r := binary.AppendVarint([]byte{0, 0}, int64(i))
		r = binary.AppendVarint(append(r, 1), int64(len(v)))
		r = append(append(r, v...), 0)
		records = append(binary.AppendVarint(records, int64(len(r))), r...)
	}
	b := kmsg.RecordBatch{FirstOffset: base, PartitionLeaderEpoch: epoch, Magic: 2, LastOffsetDelta: int32(len(values) - 1), ProducerID: -1, ProducerEpoch: -1,
		FirstSequence: -1, NumRecords: int32(len(values)), Records: records}
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[8:], uint32(len(out)-batchLengthEnd))
	binary.BigEndian.PutUint32(out[17:], protocol.BatchCRC(out))
	return out
}
