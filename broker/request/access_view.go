package request

import (
	"net/netip"

	"github.com/barnabas-broker/barnabas/broker/network"
)

// AccessView is all that an authorization depends on, apart from the user and the action. A session that remembers an outcome
// must authorize again when the view of its request differs from the last one.
type AccessView struct {
	host              netip.Addr // ACLs can name it
	isToken           bool       // a login with a delegation token does not prove the cluster secret
	groups            string     // another login of the user can have other groups
	permissionChanges int64
}

// AccessViewOf returns the view of a request. With an authorizer that does not announce its changes, no two views are equal.
func (c *Context) AccessViewOf(r *network.Request) AccessView {
	if c.ACLs == nil && c.Access.Enabled() {
		return AccessView{permissionChanges: c.PermissionChanges.Add(1)}
	}
	return AccessView{host: r.Session.Host, isToken: r.Session.TokenID != "", groups: r.Session.Principal.Groups, permissionChanges: c.PermissionChanges.Load()}
}
