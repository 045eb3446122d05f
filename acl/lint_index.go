package acl

import (
	"net/netip"
	"slices"
)

// shadowIndex finds the ACLs that may include another one. Thousands of principals or hosts can have an ACL on one topic. Without the
// index, Lint would compare each of these ACLs with all others.
type shadowIndex struct {
	byScope       map[scope][]*Binding
	prefixLengths []int // of the prefixed ACLs, each once
}

// scope is what an ACL applies to, apart from its operation.
type scope struct {
	kind            ResourceType
	pattern         PatternType
	name, principal string
	address         netip.Addr // the zero value unless the host is one address
}

func newShadowIndex(all []*Binding) *shadowIndex {
	x := &shadowIndex{byScope: map[scope][]*Binding{}}
	for _, b := range all {
		key := scope{b.ResourceType, b.PatternType, b.ResourceName, b.Principal, singleAddress(b.Host)}
		x.byScope[key] = append(x.byScope[key], b)
		if b.PatternType == Prefixed {
			x.prefixLengths = append(x.prefixLengths, len(b.ResourceName))
		}
	}
	slices.Sort(x.prefixLengths)
	x.prefixLengths = slices.Compact(x.prefixLengths)
	return x
}

func singleAddress(host string) netip.Addr {
	h, _ := parseHost(host)
	return h.address
}

// candidates returns the ACLs whose pattern covers the name of b, without those of other principals and of other addresses. They are in
// the order of [Binding.Compare].
func (x *shadowIndex) candidates(b *Binding) (found []*Binding) {
	principals := slices.Compact([]string{b.Principal, WildcardPrincipal})
	addresses := slices.Compact([]netip.Addr{singleAddress(b.Host), {}})
	add := func(pattern PatternType, name string) {
		for _, principal := range principals {
			for _, address := range addresses {
				found = append(found, x.byScope[scope{b.ResourceType, pattern, name, principal, address}]...)
			}
		}
	}
	for _, name := range slices.Compact([]string{b.ResourceName, Wildcard}) {
		add(Literal, name)
	}
	for _, length := range x.prefixLengths {
		if length <= len(b.ResourceName) {
			add(Prefixed, b.ResourceName[:length])
		}
	}
	slices.SortFunc(found, (*Binding).Compare)
	return found
}
