package datadir

import (
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/checkpoint"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestProgressNoteIsReadOnlyIfComplete(t *testing.T) {
	want := ProgressNote{
		Partition: protocol.TopicPartition{Topic: strings.Repeat("t", 249), Partition: math.MaxInt32}, TopicID: protocol.UUID{1, 15: 2},
		LogEndOffset: math.MaxInt64, Base: BaseFailed, Size: 1 << 31, NoProducers: true,
		Epochs: []checkpoint.EpochEntry{{Epoch: 0, StartOffset: 0}, {Epoch: math.MaxInt32, StartOffset: 1 << 62}},
	}
	const headerSize = 6
	b := want.append(nil)[headerSize:]
	for size := range len(b) {
		if got, ok := parseProgressNote(b[:size]); ok {
			t.Errorf("the first %d of %d bytes are read as %+v", size, len(b), got)
		}
	}
	for _, want.AbortCount = range []int64{0, 1 << 40} { // 0 is not stored
		if got, ok := parseProgressNote(want.append(nil)[headerSize:]); !ok || !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, %t; want %+v", got, ok, want)
		}
	}
}
