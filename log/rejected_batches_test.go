package log

import (
	"math"
	"syscall"
	"testing"

	"github.com/barnabas-broker/barnabas/log/internal/replica"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestFirstBatchesOfAProducerKeepTheirOrder(t *testing.T) {
	for name, tt := range map[string]struct {
		isEmpty, byID            bool
		cause                    protocol.ErrorCode
		rejected, held, appended []int32 // sequences, in the order in which they arrive
	}{
		"new leader":              {cause: protocol.ErrNotLeaderOrFollower, rejected: []int32{0}, held: []int32{1, 2}, appended: []int32{0, 1, 2}},
		"rejected twice":          {cause: protocol.ErrNotEnoughReplicas, rejected: []int32{5, 6, 5}, held: []int32{6}, appended: []int32{5, 6}},
		"unknown topic id":        {byID: true, cause: protocol.ErrUnknownTopicID, rejected: []int32{0}, held: []int32{1}, appended: []int32{0, 1}},
		"sequence wraps":          {cause: protocol.ErrKafkaStorageError, rejected: []int32{math.MaxInt32}, held: []int32{0}, appended: []int32{math.MaxInt32, 0}},
		"retried at other leader": {byID: true, cause: protocol.ErrUnknownTopicID, rejected: []int32{0}, held: []int32{9, 10}, appended: []int32{9, 10}},
		"not retriable":           {cause: protocol.ErrMessageTooLarge, rejected: []int32{0}, appended: []int32{1}},
		"rejected elsewhere":      {isEmpty: true, held: []int32{1, 2}, appended: []int32{0, 1, 2}},
		"topic created again":     {isEmpty: true, held: []int32{7, 8}, appended: []int32{7, 8}},
		"producer has expired":    {appended: []int32{7}},
	} {
		t.Run(name, func(t *testing.T) {
			l := testLog(t, testManager(t, t.TempDir(), nil), nil)
			send := func(producer int64, sequences []int32, want error) {
				for _, sequence := range sequences {
					if _, err := appendAsLeader(l, idempotentBatch(t, producer, sequence), AppendOptions{RequestVersion: 11}); err != want {
						t.Errorf("producer %d, sequence %d: %v, want %v", producer, sequence, err, want)
					}
				}
			}
			partition := filesOf(l).Partition
			if tt.byID {
				partition.Topic = ""
			}
			for _, sequence := range tt.rejected {
				managerOf(l).RecordRejected(partition, l.TopicID(), idempotentBatch(t, 1, sequence), tt.cause)
			}
			if !tt.isEmpty {
				send(2, []int32{0}, nil)
			}
			send(1, tt.held, replica.ErrEarlierBatchMissing)
			send(1, tt.appended, nil)
		})
	}
}

func TestBatchDoesNotOvertakeOneThatWasNotWritten(t *testing.T) {
	fsys := &errorFS{}
	l := testLog(t, testManager(t, t.TempDir(), func(o *ManagerOptions) { o.FS = fsys }), nil)
	send := func(producer int64, sequence int32) error {
		_, err := appendAsLeader(l, idempotentBatch(t, producer, sequence), AppendOptions{RequestVersion: 11})
		return err
	}
	if err := send(2, 0); err != nil {
		t.Fatal(err)
	}
	fsys.set(failsWith(syscall.EMFILE, "write"))
	if send(1, 0) == nil {
		t.Fatal("written")
	}
	fsys.set(nil)
	if err := send(1, 1); err != replica.ErrEarlierBatchMissing {
		t.Errorf("a batch that overtakes another: %v", err)
	}
	if err := send(1, 0); err != nil {
		t.Errorf("in order: %v", err)
	}
}
