package group

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

func TestLateCommitIsHiddenUntilItIsReplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newMemoryStorage(1)
		c := testCoordinator(t, storage, Config{})
		expect := func(listed int, offsets ...int64) {
			t.Helper()
			for partition, want := range offsets {
				if got, _, code := fetch(t, c, 7, "g", "orders", int32(partition), false); got != want || code != protocol.None {
					t.Errorf("partition %d has offset %d with %v, want %d", partition, got, code, want)
				}
			}
			all := &slot[kmsg.OffsetFetchResponse]{t: t}
			c.OffsetFetch(testContext, &kmsg.OffsetFetchRequest{Version: 7, Group: "g"}, nil, anyTopic, all.set)
			if got := all.get().Topics[0].Partitions; len(got) != listed || got[0].Offset != offsets[0] {
				t.Errorf("all offsets: %+v", got)
			}
		}
		wantCode(t, "commit", commitCode(t, commit(t, c, 5, "g", "", -1, "orders", 10)), protocol.None)
		storage.fail = protocol.ErrRequestTimedOut
		for _, offset := range []int64{20, 30} {
			wantCode(t, "late commit", commitCode(t, commit(t, c, 5, "g", "", -1, "orders", offset, offset)), protocol.ErrCoordinatorNotAvailable)
			expect(1, 10, -1)
		}
		storage.fail = nil
		wantCode(t, "commit of another group", commitCode(t, commit(t, c, 5, "other", "", -1, "orders", 1)), protocol.None)
		expect(2, 30, 30)
	})
}

func TestRepeatedMirroredCommitWaitsForLateOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newMemoryStorage(1)
		c := testCoordinator(t, storage, Config{})
		for attempt, failure := range []error{protocol.ErrRequestTimedOut, protocol.ErrRequestTimedOut, nil} {
			storage.fail = failure
			result := &slot[error]{t: t}
			c.Partitions()[0].Do(mirroredCommitEvent{groupID: "g", offsets: []MirroredOffset{{TopicPartition: protocol.TopicPartition{Topic: "orders"}, Offset: 7}},
				done: func(_ bool, err error) { result.set(&err) }})
			err := *result.get()
			offset, _, _ := fetch(t, c, 7, "g", "orders", 0, false)
			if isReplicated := failure == nil; (err == nil) != isReplicated || (offset == 7) != isReplicated {
				t.Errorf("attempt %d: error %v, offset %d", attempt, err, offset)
			}
		}
	})
}
