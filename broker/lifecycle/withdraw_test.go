package lifecycle

import (
	"errors"
	"testing"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

func TestWithdrawalNeedsSuccessorAndNoUncleanElection(t *testing.T) {
	replicated := func(isr ...int32) *metadata.Partition {
		return &metadata.Partition{Replicas: []int32{1, 2, 3}, ISR: isr, Leader: isr[0]}
	}
	single := &metadata.Partition{Replicas: []int32{1}, ISR: []int32{1}, Leader: 1}
	type partitions = []*metadata.Partition
	// Broker 1 decides, and only broker 3 works.
	for name, tt := range map[string]struct {
		partitions           partitions
		isUnclean, withdraws bool
	}{
		"leader":                         {partitions{replicated(1, 3)}, true, true},
		"follower":                       {partitions{replicated(3, 1)}, true, true},
		"in no ISR":                      {partitions{replicated(3)}, false, false},
		"only single replicas":           {partitions{single}, false, false},
		"the other replica hangs too":    {partitions{replicated(1, 2)}, false, false},
		"a single replica goes offline":  {partitions{single, replicated(1, 3)}, true, true},
		"the last in sync goes offline":  {partitions{replicated(1, 3), replicated(1)}, false, true},
		"the last in sync is replaced":   {partitions{replicated(1, 3), replicated(1)}, true, false},
		"the last two would be replaced": {partitions{replicated(2, 1), replicated(1, 3)}, true, false},
	} {
		draft, id := metadata.NewDraft(metadata.EmptyImage()), protocol.UUID{1}
		if err := errors.Join(draft.Apply(&metadata.TopicRecord{Name: "orders", ID: id}),
			draft.Apply(&metadata.PartitionsRecord{TopicID: id, Partitions: tt.partitions})); err != nil {
			t.Fatal(err)
		}
		image, _ := draft.Finish(1)
		err := checkWithdrawal(image, 1, []int32{3}, func(*metadata.Image, string) bool { return tt.isUnclean })
		if (err == nil) != tt.withdraws {
			t.Errorf("%s: the verdict is %v", name, err)
		}
	}
}
