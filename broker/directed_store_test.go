package broker_test

import (
	"slices"
	"testing"

	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// A broker can miss the deletion of a topic, for example if an operator removed the topic's znodes. A new topic of the
// same name then finds the old log on this broker. A replica that is new or not in sync replaces that log. If an existing
// replica is in sync, the topic has probably only lost its id, and the log stays.
func TestLogOfAnotherTopicIDGivesWayToANewReplica(t *testing.T) {
	for _, c := range []struct {
		isNew bool
		isr   []int32
		want  error
	}{
		{false, []int32{1, 2}, protocol.ErrInconsistentTopicID},
		{true, []int32{1, 2}, nil},
		{false, []int32{2}, nil},
	} {
		b := brokertest.Start(t)
		createTopic(t, b, "t")
		image := inspect.Broker(b).Store().Image()
		state := *image.Topic("t").Partition(0)
		state.Leader, state.Replicas, state.ISR = 2, []int32{1, 2}, c.isr
		command := metadata.ReplicaCommand{TopicPartition: protocol.TopicPartition{Topic: "t"}, TopicID: protocol.NewUUID(), ControllerEpoch: image.ControllerEpoch(),
			State: &state, IsNew: c.isNew}
		if errs := inspect.Broker(b).FollowController(image, []metadata.ReplicaCommand{command}); !slices.Equal(errs, []error{c.want}) {
			t.Errorf("new: %v, in sync: %v: %v", c.isNew, c.isr, errs)
		}
	}
}
