package health

import (
	"fmt"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// maxUnstableMembers limits the incidents of checkRebalances.
const maxUnstableMembers = 10

// checkRebalances reports the members that keep their groups rebalancing. Package group has the rules.
func (w *Watch) checkRebalances() (found []incident.Incident) {
	if w.UnstableMembers == nil {
		return nil
	}
	members := w.UnstableMembers()
	for _, m := range members[:min(len(members), maxUnstableMembers)] {
		what, remedy := explainInstability(m)
		last := m.Last.Reason.Text()
		if m.Last.ClientReason != "" {
			last += fmt.Sprintf(", %.100q", m.Last.ClientReason)
		}
		found = append(found, incident.Incident{Kind: incident.KindRebalances, Key: hashKey(m.Group, m.Instability, m.FirstMemberID),
			Subject:  incident.Subject{Group: m.Group},
			Names:    []acl.Resource{acl.Group(m.Group)},
			Headline: "A group keeps rebalancing",
			Detail: fmt.Sprintf("in group %.200q, client %q at %s has %s %d times since %s, last as member %q (%s)",
				m.Group, m.Last.ClientID, strings.TrimPrefix(m.Last.Host, "/"), what, m.Count, m.Since.UTC().Format(time.RFC3339), m.Last.MemberID, last),
			Advice:  remedy + "; " + suggest.Command("barnabas group describe %s", m.Group).String() + " lists the changes",
			Step:    remedy,
			Summary: "keeps rebalancing because of client " + incident.QuoteUnlessPlain(m.Last.ClientID), Since: m.Since, LastSeen: m.Last.Time})
	}
	return found
}

func explainInstability(m group.UnstableMember) (what, remedy string) {
	const dropsOut = "dropped out and joined again"
	switch {
	case m.Instability == group.Crashes:
		return "joined and soon fallen silent", "the application probably crashes in a loop, so read its log"
	case m.Instability == group.Restarts:
		return "joined and soon left", "the application restarts in a loop or creates a consumer for each task, so read its log"
	case m.Last.Reason == adminapi.MemberExpired:
		return dropsOut, "the member's heartbeats stop: look for slow processing that blocks them, and for pauses of its process or network, " +
			"or raise its session timeout"
	}
	setting := "max.poll.interval.ms"
	if m.RebalanceTimeout > 0 {
		setting += fmt.Sprintf(" (%d)", m.RebalanceTimeout.Milliseconds())
	}
	return dropsOut, "the member probably exceeds " + setting + ": raise that, or process fewer records at a time"
}
