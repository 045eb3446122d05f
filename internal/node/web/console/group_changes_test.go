package console_test

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func TestGroupPageShowsLastChanges(t *testing.T) {
	c, alice := withTopic(t, "group.initial.rebalance.delay.ms=0")
	join := &kmsg.JoinGroupRequest{Group: "g", SessionTimeoutMillis: 600_000, RebalanceTimeoutMillis: 600_000, Reason: new("<i>mine"),
		ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}}}
	testkit.Eventually(t, "a join", func() error {
		resp, err := join.RequestWith(t.Context(), c)
		if err != nil {
			return err
		}
		join.MemberID = resp.MemberID
		return kerr.ErrorForCode(resp.ErrorCode)
	})
	alice.get("/group?id=g")
	alice.wants("a change without an assignment", 200, "Last changes", "<td>joined", "mine", `<td class="n">–</td></tr>`)
	if strings.Contains(alice.page, "<i>mine") {
		t.Error("the client's reason is a part of the page")
	}
}
