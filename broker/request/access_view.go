package request

import (
	"net/netip"

	"github.com/barnabas-broker/barnabas/broker/network"
)

// AccessView tells a fetch session or share session when it must authorize its partitions again. A session remembers its authorizations, so
// that it need not repeat them for each request. But a decision can change even for the same user and partition, for example if an ACL is
// deleted. An AccessView holds all such inputs of a decision. If the view of a request differs from the previous view, the session must
// authorize again.
type AccessView struct {
	host              netip.Addr // an ACL can apply to one host only
	isToken           bool       // a client with a delegation token never counts as a node; see decideByClusterSecret
	groups            string     // the user's groups, which can differ between two logins
	permissionChanges int64      // the value of Context.PermissionChanges
}

// AccessViewOf returns the view of a request. The broker learns of changed permissions only if the authorizer uses ACLs. With any other
// authorizer, each call returns a new view, so that sessions authorize every request.
func (c *Context) AccessViewOf(r *network.Request) AccessView {
	if c.ACLs == nil && c.Access.Enabled() {
		return AccessView{permissionChanges: c.PermissionChanges.Add(1)}
	}
	return AccessView{host: r.Session.Host, isToken: r.Session.TokenID != "", groups: r.Session.Principal.Groups, permissionChanges: c.PermissionChanges.Load()}
}
