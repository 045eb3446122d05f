package console

import (
	"context"
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// leaderless is a connection to a cluster in which no replica leads the only partition of the topic t.
type leaderless struct{}

func (leaderless) Close() error { return nil }

func (leaderless) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	switch r := resp.(type) {
	case *kmsg.FindCoordinatorResponse:
		r.Coordinators = []kmsg.FindCoordinatorResponseCoordinator{{Key: "g"}}
	case *kmsg.OffsetFetchResponse:
		committed := kmsg.OffsetFetchResponseGroupTopic{Topic: "t", Partitions: []kmsg.OffsetFetchResponseGroupTopicPartition{{Offset: 3}}}
		r.Groups = []kmsg.OffsetFetchResponseGroup{{Group: "g", Topics: []kmsg.OffsetFetchResponseGroupTopic{committed}}}
	case *kmsg.MetadataResponse:
		p := kmsg.NewMetadataResponseTopicPartition()
		p.Leader = -1
		r.Topics = []kmsg.MetadataResponseTopic{{Topic: kmsg.StringPtr("t"), Partitions: []kmsg.MetadataResponseTopicPartition{p}}}
	}
	return resp, nil
}

// The leader stops after the page has asked for the positions of the group. Without its response, a plan must not move the
// group to the end of the partition, as it does if no record is as young as the time that was asked for.
func TestNoPlanWithoutALeader(t *testing.T) {
	for _, to := range []string{"earliest", "latest", "time"} {
		v := &pageRequest{cluster: &cluster{ctx: t.Context(), conns: map[int32]*brokerConn{}, options: &Options{
			Connect: func(context.Context, *request.Caller, int32) (Conn, error) { return leaderless{}, nil }}}}
		form := resetForm{To: to}
		if to == "time" {
			form.At = "2026-01-31"
		}
		p := &groupPage{ID: "g", Reset: form, Topics: []string{"t"}, offsets: &ops.GroupOffsets{Group: &ops.Group{ID: "g"}}}
		if plan, err := v.planOffsetReset(p); !errors.Is(err, kerr.LeaderNotAvailable) {
			t.Errorf("to %s: the plan is %v, with the error %v", to, plan, err)
		}
	}
}
