package acl

import (
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

// edit identifies one change of a snapshot while it is being made. A part of the index whose edit
// field points to it was made by this change: no other goroutine can see that part yet, so the
// change may modify it in place. All other parts are shared with older snapshots and are copied
// before they change. The blank field gives the struct a non-zero size, so that each edit has a unique address.
type edit struct{ _ byte }

// rule is an ACL in the index.
type rule struct {
	Binding
	host host        // Binding.Host, parsed
	used atomic.Bool // set once this ACL has decided an authorization check
}

// cell holds the ACLs that have the same resource pattern, principal and host. It is immutable.
type cell struct {
	allow uint32 // bit n: operation n is allowed, implied ones included
	exact uint32 // like the field allow, but without implied operations
	deny  uint32
	rules []*rule
}

func newCell(rules []*rule) cell {
	c := cell{rules: rules}
	for _, r := range rules {
		if r.Permission == Deny {
			c.deny |= r.Operation.exact()
		} else {
			c.exact |= r.Operation.exact()
			c.allow |= r.Operation.exact() | r.Operation.implied()
		}
	}
	return c
}

// deciding returns the first ACL in the cell that gives the permission p for the operation.
func (c *cell) deciding(p Permission, op Operation) *rule {
	for _, r := range c.rules {
		if r.Permission == p && (r.Operation.exact()|r.Operation.impliedBy(p))&(1<<op) != 0 {
			return r
		}
	}
	return nil
}

func (op Operation) impliedBy(p Permission) uint32 {
	if p == Allow {
		return op.implied()
	}
	return 0
}

// grants holds the ACLs of one principal for one resource pattern.
type grants struct {
	edit     *edit
	who      auth.Principal
	any      cell                 // ACLs for the host *
	hosts    map[netip.Addr]*cell // ACLs for single addresses; nil if there are none
	networks []network            // ACLs for networks, one entry per network
	inert    []*rule              // ACLs with an invalid host: they match no client, but still cover the resource
}

// network holds the ACLs that have the same resource pattern and principal, and the same IP network as their host. It is
// immutable.
type network struct {
	prefix netip.Prefix
	cell
}

func (g *grants) empty() bool {
	return len(g.any.rules) == 0 && len(g.hosts) == 0 && len(g.networks) == 0 && len(g.inert) == 0
}

// rulesOf returns the ACLs for the given host.
func (g *grants) rulesOf(h *host) []*rule {
	switch {
	case h.every:
		return g.any.rules
	case h.network.IsValid():
		if i := g.network(h.network); i >= 0 {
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

func (g *grants) network(prefix netip.Prefix) int {
	return slices.IndexFunc(g.networks, func(n network) bool { return n.prefix == prefix })
}

// with returns g with the rule r added or, if remove is true, removed. It copies g first unless g belongs to the edit ed.
func (g *grants) with(ed *edit, r *rule, remove bool) *grants {
	if g.edit != ed {
		copied := *g
		copied.edit, copied.hosts, copied.networks = ed, maps.Clone(g.hosts), slices.Clone(g.networks)
		g = &copied
	}
	rules := changed(g.rulesOf(&r.host), r, remove)
	switch {
	case r.host.every:
		g.any = newCell(rules)
	case r.host.network.IsValid():
		i := g.network(r.host.network)
		switch {
		case i < 0:
			g.networks = append(g.networks, network{r.host.network, newCell(rules)})
		case len(rules) == 0:
			g.networks = slices.Delete(g.networks, i, i+1)
		default:
			g.networks[i].cell = newCell(rules)
		}
	case r.host.address.IsValid():
		if len(rules) == 0 {
			delete(g.hosts, r.host.address)
			break
		}
		if g.hosts == nil {
			g.hosts = map[netip.Addr]*cell{}
		}
		c := newCell(rules)
		g.hosts[r.host.address] = &c
	default:
		g.inert = rules
	}
	return g
}

// has reports whether the ACL is among those of g.
func (g *grants) has(r *rule) bool {
	return g != nil && slices.ContainsFunc(g.rulesOf(&r.host), func(have *rule) bool { return have.Binding == r.Binding })
}

func changed(rules []*rule, r *rule, remove bool) []*rule {
	if !remove {
		return append(slices.Clip(rules), r)
	}
	return slices.DeleteFunc(slices.Clone(rules), func(have *rule) bool { return have.Binding == r.Binding })
}

// all appends every ACL of g.
func (g *grants) all(dst []*rule) []*rule {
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

// entries holds the ACLs of one resource pattern, grouped by principal. An entries value that is in an index is never empty.
type entries struct {
	edit *edit
	few  []*grants
	many map[auth.Principal]*grants // replaces the list when there are more than fewPrincipals
}

func (e *entries) get(who auth.Principal) *grants {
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

func (e *entries) empty() bool { return len(e.few) == 0 && len(e.many) == 0 }

// with returns e, which may be nil, with r added or removed; nil when nothing is left.
func (e *entries) with(ed *edit, r *rule, remove bool) *entries {
	switch {
	case e == nil && remove:
		return nil
	case e == nil:
		e = &entries{edit: ed}
	case e.edit != ed:
		e = &entries{edit: ed, few: slices.Clone(e.few), many: maps.Clone(e.many)}
	}
	who, _ := parsePrincipal(r.Principal)
	g := e.get(who)
	if g == nil {
		if remove {
			return e
		}
		g = &grants{edit: ed, who: who}
	}
	e.put(g.with(ed, r, remove))
	if e.empty() {
		return nil
	}
	return e
}

func (e *entries) put(g *grants) {
	if e.many != nil {
		if g.empty() {
			delete(e.many, g.who)
		} else {
			e.many[g.who] = g
		}
		return
	}
	at := slices.IndexFunc(e.few, func(have *grants) bool { return have.who == g.who })
	switch {
	case at >= 0 && g.empty():
		e.few = slices.Delete(e.few, at, at+1)
	case at >= 0:
		e.few[at] = g
	case g.empty():
	case len(e.few) < fewPrincipals:
		e.few = append(e.few, g)
	default:
		e.many = make(map[auth.Principal]*grants, 2*fewPrincipals)
		for _, have := range e.few {
			e.many[have.who] = have
		}
		e.many[g.who], e.few = g, nil
	}
}

// all appends every ACL of e.
func (e *entries) all(dst []*rule) []*rule {
	if e == nil {
		return dst
	}
	for _, g := range e.few {
		dst = g.all(dst)
	}
	for _, g := range e.many {
		dst = g.all(dst)
	}
	return dst
}
