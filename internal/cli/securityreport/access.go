package securityreport

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Access is who can do what on the brokers that have the same settings of the authorizer.
type Access struct {
	Brokers     []int32      `json:"brokers"`
	Permissions []Permission `json:"permissions"`

	settings *facts.Authorizer
}

// Permission is all that a principal may do to some resources. For a resource, the most specific right applies: that of the
// principal, or else of User:*; and of those, the one with the narrowest host. Without one, nothing is allowed.
type Permission struct {
	Principal  string   `json:"principal"`
	Host       string   `json:"host"`
	Operations []string `json:"operations"`
	Through    []string `json:"through"` // the groups, settings or "ACL" that allow the operations
	Cluster    bool     `json:"cluster,omitempty"`
	Topics     []string `json:"topics,omitempty"` // * stands for all
}

func (r *Report) addAccess(c *cluster) {
	for _, b := range c.brokers {
		i := slices.IndexFunc(r.Access, func(a Access) bool { return reflect.DeepEqual(a.settings, b.Authorizer) })
		switch {
		case i >= 0:
			r.Access[i].Brokers = append(r.Access[i].Brokers, b.ID)
		case b.Authorizer != nil && c.acls == nil:
			r.addMissing("Who can do what on broker %d: the ACLs could not be read.", b.ID)
		default:
			r.Access = append(r.Access, Access{Brokers: []int32{b.ID}, Permissions: allPermissions(b.Authorizer, c.acls, c.topics), settings: b.Authorizer})
		}
	}
}

// addOtherACLs lists the ACLs on the resources that Access does not cover. Clients choose the names of those, so the report
// cannot decide for each.
func (r *Report) addOtherACLs(c *cluster) {
	if c.acls == nil {
		return
	}
	for _, b := range c.acls.Matching(&acl.Everything) {
		if b.ResourceType != acl.TopicResource && b.ResourceType != acl.ClusterResource {
			r.OtherACLs = append(r.OtherACLs, ops.FormatACL(b))
		}
	}
}

// allPermissions returns the permissions on the cluster and on the topics. Topics with equal permissions share an entry.
func allPermissions(settings *facts.Authorizer, acls *acl.Snapshot, topics []Topic) []Permission {
	everything := func(principal, through string) Permission {
		return Permission{Principal: principal, Host: acl.Wildcard, Operations: []string{acl.All.Name()},
			Through: []string{through}, Cluster: true, Topics: []string{acl.Wildcard}}
	}
	switch {
	case settings == nil:
		return []Permission{everything(acl.WildcardPrincipal, "no authorizer")}
	case settings.DryRun:
		return []Permission{everything(acl.WildcardPrincipal, "barnabas.acl.dry.run")}
	}
	all := []Permission{}
	for _, user := range settings.SuperUsers {
		if user != acl.WildcardPrincipal { // in super.users a star is no wildcard
			all = append(all, everything(user, "super.users"))
		}
	}
	options := settings.Options()
	options.SuperUsers = nil
	d := decider{acl.NewStandardAuthorizer(options), settings}
	d.Swap(acls)
	all = append(all, d.permissionsOn(acl.Cluster())...)
	index := map[string]int{}
	for _, t := range topics {
		for _, permission := range d.permissionsOn(acl.Topic(t.Name)) {
			key := fmt.Sprintf("%q %q %q %q", permission.Principal, permission.Host, permission.Operations, permission.Through)
			if _, ok := index[key]; !ok {
				index[key] = len(all)
				all = append(all, permission)
			}
			all[index[key]].Topics = append(all[index[key]].Topics, t.Name)
		}
	}
	slices.SortStableFunc(all, func(a, b Permission) int {
		return cmp.Or(cmp.Compare(a.Principal, b.Principal), cmp.Compare(a.Host, b.Host))
	})
	return all
}

// decider finds the requests whose decisions can differ, and asks the authorizer.
type decider struct {
	*acl.StandardAuthorizer
	settings *facts.Authorizer
}

// permissionsOn returns the permissions on one resource, without those of super users.
func (d decider) permissionsOn(resource acl.Resource) (permissions []Permission) {
	relevant := d.Snapshot().Covering(resource)
	if resource.Type == acl.TopicResource && d.Protects(resource.Name) { // ClusterAction counts there
		relevant = append(relevant, d.Snapshot().Covering(acl.Cluster())...)
	}
	hosts := map[string][]string{acl.WildcardPrincipal: {acl.Wildcard}}
	for _, b := range relevant {
		for _, principal := range append([]string{b.Principal}, d.settings.Groups[b.Principal]...) {
			hosts[principal] = append(hosts[principal], b.Host)
		}
	}
	othersMay := false // User:* has a permission
	for i, principal := range append([]string{acl.WildcardPrincipal}, slices.Sorted(maps.Keys(hosts))...) {
		if i > 0 && (principal == acl.WildcardPrincipal || slices.Contains(d.settings.SuperUsers, principal)) {
			continue
		}
		own := slices.Compact(slices.Sorted(slices.Values(slices.Concat(hosts[principal], hosts[acl.WildcardPrincipal]))))
		for _, host := range own {
			address, ok := exampleAddress(host, own)
			if !ok {
				continue
			}
			// A right without operations is listed if it can be an exception to another one.
			if permission := d.permission(principal, host, address, resource); len(permission.Operations) > 0 ||
				host != acl.Wildcard || othersMay || d.isMember(principal) {
				permissions = append(permissions, permission)
			}
		}
		othersMay = othersMay || (i == 0 && len(permissions) > 0)
	}
	return permissions
}

func (d decider) isMember(principal string) bool {
	return len(d.Options().Groups[auth.ParsePrincipal(principal)]) > 0
}

func (d decider) permission(principal, host string, address netip.Addr, resource acl.Resource) Permission {
	r := Permission{Principal: principal, Host: host, Operations: []string{}, Through: []string{}, Cluster: resource.Type == acl.ClusterResource}
	operations := resource.Type.Operations()
	if r.Cluster {
		operations = append(operations, acl.Delete) // Kafka does not list it, but DeleteTopics accepts it
	}
	for _, op := range operations {
		decision := d.Authorize(auth.ParsePrincipal(principal), address, op, resource)
		if !decision.Allowed || (op == acl.ClusterAction && d.settings.BrokersProveSecret) {
			continue
		}
		through := "ACL"
		if decision.Reason == acl.DefaultAllow {
			through = "allow.everyone.if.no.acl.found"
		} else if decision.Binding != nil && decision.Binding.Principal != principal {
			through = decision.Binding.Principal
		}
		r.Operations, r.Through = append(r.Operations, op.Name()), append(r.Through, through)
	}
	if len(r.Operations) == len(operations) {
		r.Operations = []string{acl.All.Name()}
	}
	slices.Sort(r.Through)
	r.Through = slices.Compact(r.Through)
	return r
}

// exampleAddress returns an address that matches the host of an ACL, and no narrower one of the other hosts. It reports false if
// there is none. The zero address matches only *.
func exampleAddress(host string, others []string) (netip.Addr, bool) {
	if !strings.Contains(host, "/") {
		address, err := netip.ParseAddr(host)
		return address, err == nil || host == acl.Wildcard
	}
	network := networkOf(host)
	var narrower []netip.Prefix
	for _, other := range others {
		if n := networkOf(other); n.Bits() > network.Bits() {
			narrower = append(narrower, n)
		}
	}
	for address := network.Addr(); network.Contains(address); {
		i := slices.IndexFunc(narrower, func(n netip.Prefix) bool { return n.Contains(address) })
		if i < 0 {
			return address, true
		}
		last := address.AsSlice()
		for bit := narrower[i].Bits(); bit < address.BitLen(); bit++ {
			last[bit/8] |= 0x80 >> (bit % 8)
		}
		address, _ = netip.AddrFromSlice(last)
		address = address.Next()
	}
	return netip.Addr{}, false
}

// networkOf returns an address or a network as a network. For any other host the result contains no address.
func networkOf(host string) netip.Prefix {
	if address, err := netip.ParseAddr(host); err == nil {
		return netip.PrefixFrom(address.Unmap(), address.Unmap().BitLen())
	}
	if network, err := netip.ParsePrefix(host); err == nil && !network.Addr().Is4In6() {
		return network.Masked()
	}
	return netip.Prefix{}
}
