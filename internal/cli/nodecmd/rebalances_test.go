package nodecmd

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// The member sends what a consumer sends that exceeds max.poll.interval.ms again and again. A classic one gets a new id each time.
func TestMemberThatKeepsDroppingOutIsNamed(t *testing.T) {
	t.Parallel()
	n := newWatched(t, "offsets.topic.num.partitions=1", "group.initial.rebalance.delay.ms=0")
	startWatched(t, n)
	n.command(0, "topic create jobs")
	slow := n.client(kgo.ClientID("slow"))
	heartbeat := func(epoch int32) {
		req := &kmsg.ConsumerGroupHeartbeatRequest{Group: "consumer", MemberID: "m", MemberEpoch: epoch, RebalanceTimeoutMillis: 1,
			SubscribedTopicNames: []string{"jobs"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
		testkit.Eventually(t, "a heartbeat", func() error {
			resp, err := req.RequestWith(t.Context(), slow)
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(resp.ErrorCode)
		})
	}
	for protocol, visit := range map[string]func(){
		"consumer": func() {
			heartbeat(0)
			heartbeat(-1)
		},
		"classic": func() {
			join := &kmsg.JoinGroupRequest{Group: "classic", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000,
				ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
			testkit.Eventually(t, "a join", func() error {
				resp, err := join.RequestWith(t.Context(), slow)
				if err != nil {
					return err
				}
				join.MemberID = resp.MemberID
				return kerr.ErrorForCode(resp.ErrorCode)
			})
			leave := &kmsg.LeaveGroupRequest{Group: "classic", Members: []kmsg.LeaveGroupRequestMember{{MemberID: join.MemberID, Reason: new("no poll\n")}}}
			if _, err := leave.RequestWith(t.Context(), slow); err != nil {
				t.Fatal(err)
			}
		},
	} {
		for range 4 {
			visit()
		}
		n.says(`INFO a group has changed .*group=` + protocol + ` reason=left member=\S+ client=slow host=/127.0.0.1`)
		n.says(`WARN A group keeps rebalancing: in group "` + protocol + `", client "slow" at 127.0.0.1 has dropped out and joined again 3 times`)
		n.advice(incident.KindRebalances).run("group describe", 0, "slow", "joined again without a restart")
		n.command(0, "group describe -o json "+protocol, `"reason": "returned"`)
		n.command(0, "cluster status", "max.poll.interval.ms", "process fewer records at a time\n")
		n.command(0, "cluster status --wait 1m -o json", "max.poll.interval.ms", `"healthy": true`)
		if out := n.command(0, "group describe "+protocol); protocol == "classic" && !strings.Contains(out, `left: "no poll\n"`) {
			t.Errorf("the client's reason is missing:\n%s", out)
		}
		n.command(0, "group delete "+protocol)
		n.says(`Resolved: A group keeps rebalancing: in group "` + protocol + `", client "slow"`)
	}
}
