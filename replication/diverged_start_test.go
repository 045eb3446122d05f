package replication

import (
	"fmt"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// getsResponse sends a fetch, and responds to it with the given partition.
func (f steppedFollower) getsResponse(fetched kmsg.FetchResponseTopicPartition) {
	f.t.Helper()
	if _, _, err := f.NextFetch(mainSource); err != nil {
		f.t.Fatal(err)
	}
	response, topic := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic()
	topic.TopicID, topic.Partitions = protocol.UUID{1}, append(topic.Partitions, fetched)
	response.Topics = append(response.Topics, topic)
	f.HandleFetchResponse(mainSource, response, nil)
}

// A follower has an open transaction from epoch 0, and the leader of epoch 1 has deleted everything below offset 2. If the
// leader never had the transaction, no marker will come for it.
func TestFollowerDropsProducersThatItCannotCompareWithItsLeader(t *testing.T) {
	for _, tt := range []struct {
		end, highWatermark int64
		compared           bool // the new leader has responded before it deleted the records
	}{
		{end: 2}, {end: 3}, {end: 2, highWatermark: 2}, {end: 3, highWatermark: 3}, {end: 2, compared: true},
	} {
		t.Run(fmt.Sprintf("%+v", tt), func(t *testing.T) {
			f := newSteppedFollower(t)
			newResponse := func(start, highWatermark int64) kmsg.FetchResponseTopicPartition {
				a := kmsg.NewFetchResponseTopicPartition()
				a.LogStartOffset, a.HighWatermark = start, highWatermark
				return a
			}
			old := newResponse(0, tt.highWatermark)
			for offset := range tt.end {
				opts := protocol.BatchOptions{BaseOffset: offset, Transactional: true, Producer: &protocol.Producer{ID: 7, BaseSequence: int32(offset)}}
				var err error
				if old.RecordBatches, err = protocol.AppendBatch(old.RecordBatches, opts, protocol.Record{Timestamp: time.Now().UnixMilli()}); err != nil {
					t.Fatal(err)
				}
			}
			f.getsResponse(old)

			l, err := mustApply(t, f.Manager, command(1, 2, 1, 1, 1)).Log()
			if err != nil || l.LogEndOffset() != tt.end {
				t.Fatal(l.LogEndOffset(), err)
			}
			if tt.compared {
				f.getsResponse(newResponse(0, 0))
			}
			if tt.end > 2 {
				diverging := newResponse(2, 2)
				diverging.DivergingEpoch.Epoch, diverging.DivergingEpoch.EndOffset = 0, 2
				f.getsResponse(diverging)
			}
			f.getsResponse(newResponse(2, 2))
			if known := l.ActiveProducers(); (len(known) > 0) != tt.compared || l.LocalStartOffset() != 2 || l.LogEndOffset() != 2 {
				t.Errorf("the log is %d..%d and knows %+v", l.LocalStartOffset(), l.LogEndOffset(), known)
			}
		})
	}
}
