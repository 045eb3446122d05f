package request

import (
	"net/netip"

	"github.com/barnabas-broker/barnabas/broker/network"
)

// AccessView holds the inputs of an authorization that can change while the user and the action stay the same. A fetch session or share
// session remembers that it has authorized its partitions, so that it need not do that for each request. It compares the view of each
// request with the previous view, and must authorize again if they differ.
type AccessView struct {
	host              netip.Addr // an ACL can apply to one host only
	isToken           bool       // a login with a delegation token does not prove the cluster secret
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
