package console

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
	"github.com/barnabas-broker/barnabas/protocol"
)

// leaderless is a connection to a cluster in which no replica leads the only partition of the topic t.
type leaderless struct{}

func (leaderless) Close() error { return nil }

func (leaderless) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	resp := req.ResponseKind()
	if r, ok := resp.(*kmsg.MetadataResponse); ok {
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
		p := &groupPage{ID: "g", Reset: resetForm{To: to, At: "2026-01-31"}, offsets: &ops.GroupOffsets{Group: &ops.Group{ID: "g"},
			Positions: []ops.Position{{TopicPartition: protocol.TopicPartition{Topic: "t"}, Committed: 3, Start: 0, End: 9}}}}
		if plan, err := v.planOffsetReset(p); err == nil {
			t.Errorf("to %s: the plan is %v", to, plan)
		}
	}
}
