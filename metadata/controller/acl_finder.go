package controller

import (
	"iter"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// maxUnindexedFilters is the number of filters up to which reading all ACLs for each costs less than an index.
const maxUnindexedFilters = 4

// aclFinder finds the ACLs that the filters of one request may match. A prune sends a filter for each ACL that it deletes. If each
// filter read all ACLs, the controller would make no other decision for seconds.
type aclFinder struct {
	image     *metadata.Image
	isIndexed bool
	indexes   map[filterShape]map[filterTexts][]*metadata.ACL // each is built for the first filter of its shape
}

// filterShape says which texts of an ACL must be equal to those of a filter.
type filterShape struct{ name, principal, host bool }

// filterTexts are the texts of an ACL. Those that a shape leaves open are empty.
type filterTexts struct{ name, principal, host string }

func (s filterShape) texts(name, principal, host *string) (t filterTexts) {
	if s.name {
		t.name = *name
	}
	if s.principal {
		t.principal = *principal
	}
	if s.host {
		t.host = *host
	}
	return t
}

// candidates returns all ACLs that f matches, and possibly others.
func (x *aclFinder) candidates(f *acl.Filter) iter.Seq[*metadata.ACL] {
	if !x.isIndexed {
		return x.image.ACLs()
	}
	shape := filterShape{name: f.ResourceName != nil && f.PatternType != acl.MatchPattern, principal: f.Principal != nil, host: f.Host != nil}
	if x.indexes == nil {
		x.indexes = map[filterShape]map[filterTexts][]*metadata.ACL{}
	}
	index := x.indexes[shape]
	if index == nil {
		index = map[filterTexts][]*metadata.ACL{}
		for a := range x.image.ACLs() {
			key := shape.texts(&a.ResourceName, &a.Principal, &a.Host)
			index[key] = append(index[key], a)
		}
		x.indexes[shape] = index
	}
	return slices.Values(index[shape.texts(f.ResourceName, f.Principal, f.Host)])
}
