package health

import (
	"fmt"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/incident"
	"github.com/barnabas-broker/barnabas/internal/config"
)

// checkGroupMembers reports the members of barnabas.acl.principal.groups that match no client. New ones are rejected, so these come
// from an earlier version, or from a tool or a node that does not check them.
func (w *Watch) checkGroupMembers() []incident.Incident {
	if w.Config == nil {
		return nil
	}
	mistakes := acl.MistakenMembers(w.Config().Broker().Authorization.PrincipalGroups)
	if len(mistakes) == 0 {
		return nil
	}
	detail := mistakes[0].Error()
	if len(mistakes) > 1 {
		detail += fmt.Sprintf(". There are %d such members", len(mistakes))
	}
	return []incident.Incident{{Kind: incident.KindMembers, Key: config.PrincipalGroupsKey,
		Headline: "A member of a group matches no client, so a Deny for the group misses it", Detail: detail,
		Advice: "correct " + config.PrincipalGroupsKey + ", in the cluster's settings or in the brokers' files"}}
}
