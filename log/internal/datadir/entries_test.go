package datadir

import (
	"maps"
	"reflect"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

func stored(lines []checkpoint.PartitionOffset) (file StoredOffsets, nameBytes int) {
	file = StoredOffsets{Offsets: map[protocol.TopicPartition]int64{}, IsOurs: true}
	for _, line := range lines {
		file.Offsets[line.Partition] = line.Offset
		nameBytes += len(line.Partition.Topic)
	}
	return file, nameBytes
}

func TestEntriesOfALogWithManySegmentsAreSmallAndReadBack(t *testing.T) {
	const segments = 900
	tp := protocol.TopicPartition{Topic: "orders", Partition: 3}
	want := Entries{
		RecoveryPoint: 900_000_000, HasRecoveryPoint: true, HighWatermark: 899_000_007, LogStart: 5, GapsBelow: 900_000_010,
		DenseFrom: 899_000_000, HasDenseFrom: true, TxnChecksums: TxnChecksums{2_000_000: 77},
		Bounds: CompactionBounds{CleanBelow: 30, RemovedBelow: 20}, TopicID: protocol.UUID{1, 2, 3}, HasLeaderAcks: true,
	}
	for i := range int64(segments) {
		want.Inventory = append(want.Inventory, i*1_000_000)
	}
	logs := maps.All(map[protocol.TopicPartition]Entries{tp: want})

	recoveryPoints, size := stored(encodeRecoveryPoints(logs))
	logStarts, _ := stored(encodeLogStarts(logs))
	highWatermarks, _ := stored(encodeHighWatermarks(logs))
	if got := DecodeEntries(recoveryPoints, logStarts, highWatermarks).Of(tp); !reflect.DeepEqual(got, want) {
		t.Errorf("read back\n%+v, want\n%+v", got, want)
	}
	if size > 6*segments {
		t.Errorf("the names take %d bytes for %d segments", size, segments)
	}
}
