package acl

import (
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

// editID identifies one edit: a call that builds a new snapshot by adding or removing any number of ACLs. Snapshots share the
// unchanged parts of their index, so an edit must copy a part before it changes the part (copy on write). To avoid a new copy for
// every ACL, each part records in its edit field which edit has created it. If that is the current edit, no other goroutine can
// see the part yet, and the edit may modify it in place.
//
// The blank field gives the struct a non-zero size, so that each editID has a unique address.
type editID struct{ _ byte }

// indexedACL is an ACL in the index.
type indexedACL struct {
	Binding
	host *hostPattern // Binding.Host, parsed; immutable
	used atomic.Bool  // set once this ACL has decided an authorization check
}

// hostACLs holds the ACLs that have the same resource pattern, principal and host. Its bit sets summarize these ACLs, so that a
// check tests one bit instead of reading each ACL. It is immutable.
type hostACLs struct {
	allow uint32 // bit n: operation n is allowed, implied ones included
	exact uint32 // like the field allow, but without implied operations
	deny  uint32 // bit n: operation n is denied
	rules []*indexedACL
}

func newHostACLs(rules []*indexedACL) hostACLs {
	c := hostACLs{rules: rules}
	for _, r := range rules {
		if r.Permission == Deny {
			c.deny |= r.Operation.namedOperations()
		} else {
			c.exact |= r.Operation.namedOperations()
			c.allow |= r.Operation.namedOperations() | r.Operation.impliedOperations()
		}
	}
	return c
}

// firstMatch returns the first ACL of c that allows (p is Allow) or denies (p is Deny) the operation, or nil.
func (c *hostACLs) firstMatch(p Permission, op Operation) *indexedACL {
	for _, r := range c.rules {
		if r.Permission == p && (r.Operation.namedOperations()|r.Operation.impliedBy(p))&(1<<op) != 0 {
			return r
		}
	}
	return nil
}

// impliedBy returns the bit set of the operations that an ACL for op implies, if the ACL has the permission p. For example, an Allow of
// Read implies Describe. A Deny implies nothing.
func (op Operation) impliedBy(p Permission) uint32 {
	if p == Allow {
		return op.impliedOperations()
	}
	return 0
}

// principalACLs holds the ACLs of one principal for one resource pattern.
type principalACLs struct {
	edit     *editID
	who      auth.Principal
	any      hostACLs                 // ACLs for the host *
	hosts    map[netip.Addr]*hostACLs // ACLs for single addresses; nil if there are none
	networks []networkACLs            // ACLs for networks, one entry per network
	inert    []*indexedACL            // ACLs with an invalid host: they match no client, but still cover the resource
}

// networkACLs holds the ACLs that have the same resource pattern and principal, and the same IP network as their host. It is
// immutable.
type networkACLs struct {
	prefix netip.Prefix
	hostACLs
}

func (g *principalACLs) empty() bool {
	return len(g.any.rules) == 0 && len(g.hosts) == 0 && len(g.networks) == 0 && len(g.inert) == 0
}

// aclsForHost returns the ACLs whose host is exactly h. For an invalid host, it returns all ACLs with invalid hosts.
func (g *principalACLs) aclsForHost(h *hostPattern) []*indexedACL {
	switch {
	case h.every:
		return g.any.rules
	case h.network.IsValid():
		if i := g.findNetwork(h.network); i >= 0 {
			return g.networks[i].rules
		}
		return nil
	case h.address.IsValid():
		if c := g.hosts[h.address]; c != nil {
			return c.rules
		}
		return nil
	}
	return g.inert
}

func (g *principalACLs) findNetwork(prefix netip.Prefix) int {
	return slices.IndexFunc(g.networks, func(n networkACLs) bool { return n.prefix == prefix })
}

// withAddedOrRemoved returns g with the rule r added or, if remove is true, removed. It copies g first unless g belongs to the edit ed.
func (g *principalACLs) withAddedOrRemoved(ed *editID, r *indexedACL, remove bool) *principalACLs {
	if g.edit != ed {
		copied := *g
		copied.edit, copied.hosts, copied.networks = ed, maps.Clone(g.hosts), slices.Clone(g.networks)
		g = &copied
	}
	rules := withACLAddedOrRemoved(g.aclsForHost(r.host), r, remove)
	switch {
	case r.host.every:
		g.any = newHostACLs(rules)
	case r.host.network.IsValid():
		i := g.findNetwork(r.host.network)
		switch {
		case i < 0:
			g.networks = append(g.networks, networkACLs{r.host.network, newHostACLs(rules)})
		case len(rules) == 0:
			g.networks = slices.Delete(g.networks, i, i+1)
		default:
			g.networks[i].hostACLs = newHostACLs(rules)
		}
	case r.host.address.IsValid():
		if len(rules) == 0 {
			delete(g.hosts, r.host.address)
			break
		}
		if g.hosts == nil {
			g.hosts = map[netip.Addr]*hostACLs{}
		}
		c := newHostACLs(rules)
		g.hosts[r.host.address] = &c
	default:
		g.inert = rules
	}
	return g
}

// has reports whether g contains an ACL equal to r. g may be nil.
func (g *principalACLs) has(r *indexedACL) bool {
	return g != nil && slices.ContainsFunc(g.aclsForHost(r.host), func(have *indexedACL) bool { return have.Binding == r.Binding })
}

func withACLAddedOrRemoved(rules []*indexedACL, r *indexedACL, remove bool) []*indexedACL {
	if !remove {
		return append(slices.Clip(rules), r)
	}
	return slices.DeleteFunc(slices.Clone(rules), func(have *indexedACL) bool { return have.Binding == r.Binding })
}

// appendAll appends every ACL of g.
func (g *principalACLs) appendAll(dst []*indexedACL) []*indexedACL {
	dst = append(dst, g.any.rules...)
	for _, c := range g.hosts {
		dst = append(dst, c.rules...)
	}
	for _, n := range g.networks {
		dst = append(dst, n.rules...)
	}
	return append(dst, g.inert...)
}

// fewPrincipals is how many principals of a pattern are kept in a list and searched one by one. If there are more, they are in a map.
const fewPrincipals = 8

// patternACLs holds the ACLs of one resource pattern, grouped by principal.
//
// Invariant: a patternACLs in an index is never empty. So if a pattern has a patternACLs, at least one ACL covers its resources.
type patternACLs struct {
	edit *editID
	few  []*principalACLs
	many map[auth.Principal]*principalACLs // replaces the list when there are more than fewPrincipals
}

func (e *patternACLs) get(who auth.Principal) *principalACLs {
	if e == nil {
		return nil
	}
	if e.many != nil {
		return e.many[who]
	}
	for _, g := range e.few {
		if g.who.Name == who.Name && g.who.Type == who.Type {
			return g
		}
	}
	return nil
}

func (e *patternACLs) empty() bool { return len(e.few) == 0 && len(e.many) == 0 }

// withAddedOrRemoved returns e with the ACL r added or, if remove is true, removed. It copies e first unless e belongs to the
// edit ed. Both e and the result are nil for a pattern without ACLs.
func (e *patternACLs) withAddedOrRemoved(ed *editID, r *indexedACL, remove bool) *patternACLs {
	switch {
	case e == nil && remove:
		return nil
	case e == nil:
		e = &patternACLs{edit: ed}
	case e.edit != ed:
		e = &patternACLs{edit: ed, few: slices.Clone(e.few), many: maps.Clone(e.many)}
	}
	who, _ := parsePrincipal(r.Principal)
	g := e.get(who)
	if g == nil {
		if remove {
			return e
		}
		g = &principalACLs{edit: ed, who: who}
	}
	e.put(g.withAddedOrRemoved(ed, r, remove))
	if e.empty() {
		return nil
	}
	return e
}

// put stores g as the ACLs of its principal, or removes the principal if g is empty. e must belong to the current edit.
func (e *patternACLs) put(g *principalACLs) {
	if e.many != nil {
		if g.empty() {
			delete(e.many, g.who)
		} else {
			e.many[g.who] = g
		}
		return
	}
	at := slices.IndexFunc(e.few, func(have *principalACLs) bool { return have.who == g.who })
	switch {
	case at >= 0 && g.empty():
		e.few = slices.Delete(e.few, at, at+1)
	case at >= 0:
		e.few[at] = g
	case g.empty():
	case len(e.few) < fewPrincipals:
		e.few = append(e.few, g)
	default:
		e.many = make(map[auth.Principal]*principalACLs, 2*fewPrincipals)
		for _, have := range e.few {
			e.many[have.who] = have
		}
		e.many[g.who], e.few = g, nil
	}
}

// appendAll appends every ACL of e.
func (e *patternACLs) appendAll(dst []*indexedACL) []*indexedACL {
	if e == nil {
		return dst
	}
	for _, g := range e.few {
		dst = g.appendAll(dst)
	}
	for _, g := range e.many {
		dst = g.appendAll(dst)
	}
	return dst
}
