package acl

import (
	"hash/maphash"
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// Snapshot is an immutable set of ACLs with an index. The index has these levels:
//
//	resource type (typeIndex) -> pattern (radixNode, patternACLs) -> principal (principalACLs) -> host (hostACLs)
//
// The patterns are in a radix tree, so one walk along a resource's name finds all patterns that cover the resource. A decision
// therefore does not read the ACLs of other resources. [Snapshot.Apply] returns a changed snapshot, which shares the unchanged
// parts with the old snapshot.
type Snapshot struct {
	types  [resourceTypeCount]typeIndex
	count  int
	groups map[auth.Principal][]auth.Principal // see WithGroups
}

// typeIndex holds the ACLs of one resource type.
type typeIndex struct {
	root     *radixNode   // the tree of all patterns except the literal *; nil until the first such ACL is added
	wildcard *patternACLs // ACLs for the literal name *
	// byPrincipal indexes the same ACLs by principal, for decideForAnyName. It is split into shards, so that a change copies only
	// the shard of its principal instead of one large map.
	byPrincipal *[principalShards]*shard
}

const principalShards = 64

type shard struct {
	edit  *editID
	rules map[auth.Principal][]*indexedACL
}

// seed is the seed of two hashes: the hash in shardOf, and the hash with which a [Cache] finds a decision. It only has to stay the same
// while the process runs.
var seed = maphash.MakeSeed()

func shardOf(who auth.Principal) int { return int(maphash.String(seed, who.Name) % principalShards) }

// NewSnapshot returns a snapshot of the given ACLs. If bindings is nil, the snapshot is empty. An invalid ACL causes no error, but it
// never matches a request. Duplicate ACLs are stored only once.
func NewSnapshot(bindings iter.Seq[Binding]) *Snapshot {
	s := &Snapshot{}
	if bindings == nil {
		return s
	}
	ed := new(editID)
	for b := range bindings {
		s.addOrRemove(ed, b, false)
	}
	return s
}

// Apply returns a copy of s with two changes: it first deletes the ACLs listed in removed, and then inserts those listed in
// added.
func (s *Snapshot) Apply(added, removed []Binding) *Snapshot {
	next, ed := *s, new(editID)
	if len(removed) > 64 && len(removed) > s.count/8 {
		next = *s.without(removed)
		removed = nil
	}
	for _, b := range removed {
		next.addOrRemove(ed, b, true)
	}
	for _, b := range added {
		next.addOrRemove(ed, b, false)
	}
	return &next
}

// without returns a copy of s that lacks the given ACLs. It rebuilds the index, which is faster than removing many ACLs one
// by one.
func (s *Snapshot) without(removed []Binding) *Snapshot {
	gone := make(map[Binding]bool, len(removed))
	for _, b := range removed {
		gone[b] = true
	}
	next, ed := &Snapshot{groups: s.groups}, new(editID)
	for r := range s.allIndexedACLs() {
		if !gone[r.Binding] {
			// The copy must remember that the ACL was used. Otherwise the security report would advise to delete it.
			next.addOrRemove(ed, r.Binding, false).used.Store(r.used.Load())
		}
	}
	return next
}

// Len is the number of ACLs.
func (s *Snapshot) Len() int { return s.count }

// addOrRemove adds or removes one ACL. It returns the new entry of the index, or nil if it has changed nothing. No other goroutine may
// see s yet.
func (s *Snapshot) addOrRemove(ed *editID, b Binding, remove bool) *indexedACL {
	if b.ResourceType <= AnyResource || b.ResourceType >= resourceTypeCount || (b.PatternType != Literal && b.PatternType != Prefixed) {
		return nil
	}
	t := &s.types[b.ResourceType]
	who, _ := parsePrincipal(b.Principal)
	r := &indexedACL{Binding: b, host: &everyHost}
	if host, _ := parseHost(b.Host); host != everyHost {
		r.host = new(host)
	}
	if t.aclsForPattern(&b).get(who).has(r) != remove {
		return nil // already added, or already removed
	}
	if remove {
		s.count--
	} else {
		s.count++
	}
	t.putShard(ed, who, r, remove)
	if b.PatternType == Literal && b.ResourceName == Wildcard {
		t.wildcard = t.wildcard.withAddedOrRemoved(ed, r, remove)
		return r
	}
	if t.root == nil {
		t.root = &radixNode{edit: ed}
	}
	t.root = t.root.withAddedOrRemoved(ed, b.ResourceName, r, remove)
	return r
}

func (t *typeIndex) shard(n int) *shard {
	if t.byPrincipal == nil {
		return nil
	}
	return t.byPrincipal[n]
}

func (h *shard) rulesOf(who auth.Principal) []*indexedACL {
	if h == nil {
		return nil
	}
	return h.rules[who]
}

// aclsForPattern returns the ACLs of b's pattern, nil if there is none.
func (t *typeIndex) aclsForPattern(b *Binding) *patternACLs {
	if b.PatternType == Literal && b.ResourceName == Wildcard {
		return t.wildcard
	}
	n, rest := t.root, b.ResourceName
	for n != nil && rest != "" {
		i := indexByte(n.index, rest[0])
		if i < 0 || !strings.HasPrefix(rest, n.children[i].label) {
			return nil
		}
		n = n.children[i]
		rest = rest[len(n.label):]
	}
	switch {
	case n == nil:
		return nil
	case b.PatternType == Prefixed:
		return n.prefixed
	default:
		return n.literal
	}
}

// putShard adds r to t.byPrincipal or, if remove is true, removes it.
func (t *typeIndex) putShard(ed *editID, who auth.Principal, r *indexedACL, remove bool) {
	n := shardOf(who)
	h := t.shard(n)
	if h == nil || h.edit != ed {
		// The shard may be shared with older snapshots, so we copy it, and also the array that points to it. The slices are
		// clipped, so that a later append does not write into an array that an older snapshot uses.
		copied := &shard{edit: ed, rules: map[auth.Principal][]*indexedACL{}}
		if h != nil {
			for p, rules := range h.rules {
				copied.rules[p] = slices.Clip(rules)
			}
		}
		h = copied
		shards := &[principalShards]*shard{}
		if t.byPrincipal != nil {
			*shards = *t.byPrincipal
		}
		shards[n] = h
		t.byPrincipal = shards
	}
	rules := h.rules[who]
	if !remove {
		h.rules[who] = append(rules, r)
		return
	}
	rules = slices.DeleteFunc(slices.Clone(rules), func(have *indexedACL) bool { return have.Binding == r.Binding })
	if len(rules) == 0 {
		delete(h.rules, who)
	} else {
		h.rules[who] = rules
	}
}

// Bindings yields all ACLs, in no order.
func (s *Snapshot) Bindings() iter.Seq[*Binding] {
	return func(yield func(*Binding) bool) {
		for r := range s.allIndexedACLs() {
			if !yield(&r.Binding) {
				return
			}
		}
	}
}

func (s *Snapshot) allIndexedACLs() iter.Seq[*indexedACL] {
	return func(yield func(*indexedACL) bool) {
		for i := range s.types {
			if s.types[i].byPrincipal == nil {
				continue
			}
			for _, h := range s.types[i].byPrincipal {
				if h == nil {
					continue
				}
				for _, rules := range h.rules {
					for _, r := range rules {
						if !yield(r) {
							return
						}
					}
				}
			}
		}
	}
}

// Matching returns the ACLs that the filter selects, in the order of [Binding.Compare].
func (s *Snapshot) Matching(f *Filter) []*Binding {
	var found []*Binding
	for b := range s.Bindings() {
		if f.Matches(b) {
			found = append(found, b)
		}
	}
	slices.SortFunc(found, (*Binding).Compare)
	return found
}

// Covering returns the ACLs whose pattern covers the resource, for all principals.
func (s *Snapshot) Covering(resource Resource) []*Binding {
	rules := s.coveringEntries(resource)
	covering := make([]*Binding, len(rules))
	for i, r := range rules {
		covering[i] = &r.Binding
	}
	slices.SortFunc(covering, (*Binding).Compare)
	return covering
}

// coveringEntries is like Covering, but returns the entries of the index, in no order.
func (s *Snapshot) coveringEntries(resource Resource) (rules []*indexedACL) {
	if resource.Type <= AnyResource || resource.Type >= resourceTypeCount {
		return nil
	}
	t := &s.types[resource.Type]
	rules = t.wildcard.appendAll(rules)
	for w := t.walk(resource.Name); w.next(); {
		rules = w.found.appendAll(rules)
	}
	return rules
}

// Unused returns the ACLs that have not determined any decision since they were added, or since this process started.
func (s *Snapshot) Unused() []*Binding {
	var unused []*Binding
	for r := range s.allIndexedACLs() {
		if !r.used.Load() {
			unused = append(unused, &r.Binding)
		}
	}
	slices.SortFunc(unused, (*Binding).Compare)
	return unused
}

// Uses yields all ACLs, in no order, each with whether it has determined a decision; see [Snapshot.Unused].
func (s *Snapshot) Uses() iter.Seq2[*Binding, bool] {
	return func(yield func(*Binding, bool) bool) {
		for r := range s.allIndexedACLs() {
			if !yield(&r.Binding, r.used.Load()) {
				return
			}
		}
	}
}

// accessQuery holds the inputs of an authorization check: the principal, its address and the operation.
type accessQuery struct {
	who     auth.Principal // without groups
	host    netip.Addr
	network netip.Addr // host without its IPv6 zone; netip.Prefix.Contains is false for an address with a zone
	op      Operation

	groups      []auth.Principal // groups from the settings, and the linked account if there is one
	loginGroups string           // the groups from the login, in the format of auth.Principal.Groups
}

var wildcardPrincipal = auth.Principal{Type: "User", Name: "*"}

// prefixWalk finds the patterns that cover a name, except the literal *. It goes down the tree along
// the name. Each node on the way is a prefix of the name, so its prefixed ACLs cover the name. Literal ACLs apply only at
// the node where the name ends.
type prefixWalk struct {
	at    *radixNode
	rest  string
	last  bool // true once next has visited the prefixed ACLs of the current node
	found *patternACLs
}

func (t *typeIndex) walk(name string) prefixWalk { return prefixWalk{at: t.root, rest: name} }

// next advances to the next pattern that covers the name, and sets w.found to its ACLs. It returns false if there are no more
// patterns. Shorter prefixes come first and the literal pattern comes last. w.at is nil after the literal pattern, which is how
// isCoveredByDeny recognizes it.
func (w *prefixWalk) next() bool {
	for w.at != nil {
		n := w.at
		if !w.last {
			w.last = true
			if n.prefixed != nil {
				w.found = n.prefixed
				return true
			}
		}
		w.last = false
		w.at = nil
		if w.rest == "" {
			if n.literal != nil {
				w.found = n.literal
				return true
			}
			return false
		}
		i := indexByte(n.index, w.rest[0])
		if i < 0 {
			return false
		}
		child := n.children[i]
		if len(w.rest) < len(child.label) || w.rest[:len(child.label)] != child.label {
			return false
		}
		w.at, w.rest = child, w.rest[len(child.label):]
	}
	return false
}

// indexByte is like strings.IndexByte, but meant for the very short index strings that most nodes have.
func indexByte(s string, c byte) int {
	for i := range len(s) {
		if s[i] == c {
			return i
		}
	}
	return -1
}

// decide checks all patterns that cover the resource. A matching DENY in any of them decides at
// once. Without one, a matching ALLOW in any of them allows the operation.
func (s *Snapshot) decide(q *accessQuery, resource Resource) Decision {
	if resource.Type <= AnyResource || resource.Type >= resourceTypeCount || q.op < 0 || q.op >= operationCount {
		return Decision{}
	}
	t := &s.types[resource.Type]
	v := matchState{bit: 1 << q.op}
	if t.wildcard != nil && v.checkPattern(t.wildcard, q) {
		return v.denyDecision(q.op)
	}
	for w := t.walk(resource.Name); w.next(); {
		if v.checkPattern(w.found, q) {
			return v.denyDecision(q.op)
		}
	}
	if v.allow == nil {
		return Decision{Covered: v.covered}
	}
	return v.allow.decision(Allow, q.op)
}

// matchState is what decide has found so far in the patterns that cover a resource.
type matchState struct {
	bit     uint32
	covered bool
	allow   *hostACLs
	deny    *hostACLs
}

func (v *matchState) denyDecision(op Operation) Decision { return v.deny.decision(Deny, op) }

// decision returns the Decision for an operation that c allows (p is Allow) or denies (p is Deny). It also marks the deciding ACL
// as used; see [Snapshot.Unused].
func (c *hostACLs) decision(p Permission, op Operation) Decision {
	d := Decision{Allowed: p == Allow, Reason: MatchingACL, Covered: true}
	if r := c.firstMatch(p, op); r != nil {
		if !r.used.Load() {
			r.used.Store(true)
		}
		d.Binding = &r.Binding
	}
	return d
}

// checkPattern checks the ACLs of one pattern that covers the resource. It looks at the ACLs for the principal, for User:* and
// for the principal's groups. It returns true if any of these ACLs denies the operation. An ACL that allows the operation is only
// recorded in v.allow, because a later pattern may still deny the operation.
func (v *matchState) checkPattern(e *patternACLs, q *accessQuery) bool {
	v.covered = true
	if v.checkPrincipal(e, q.who, q) || v.checkPrincipal(e, wildcardPrincipal, q) {
		return true
	}
	return q.anyGroup(func(group auth.Principal) bool { return v.checkPrincipal(e, group, q) })
}

// checkPrincipal is the part of checkPattern for the ACLs that name who. It checks the ACLs for the host *, for the client's
// address, and for each network that contains the address.
func (v *matchState) checkPrincipal(e *patternACLs, who auth.Principal, q *accessQuery) bool {
	g := e.get(who)
	if g == nil {
		return false
	}
	if v.checkHost(&g.any) {
		return true
	}
	if g.hosts != nil {
		if c := g.hosts[q.host]; c != nil && v.checkHost(c) {
			return true
		}
	}
	for i := range g.networks {
		if n := &g.networks[i]; n.prefix.Contains(q.network) && v.checkHost(&n.hostACLs) {
			return true
		}
	}
	return false
}

// checkHost returns true if c denies the operation. Otherwise, if c is the first to allow the operation, it records c in v.allow.
func (v *matchState) checkHost(c *hostACLs) bool {
	if c.deny&v.bit != 0 {
		v.deny = c
		return true
	}
	if c.allow&v.bit != 0 && v.allow == nil {
		v.allow = c
	}
	return false
}

// decideForAnyName decides whether the operation is allowed on at least one name of type t. It looks for an ALLOW that is not completely
// overridden by a DENY. For example, an ALLOW for the prefix "ab" is overridden by a DENY for the prefix "a", but not by a DENY for the
// prefix "abc". Implied operations are ignored.
func (s *Snapshot) decideForAnyName(q *accessQuery, t ResourceType) Decision {
	if t <= AnyResource || t >= resourceTypeCount || q.op < 0 || q.op >= operationCount {
		return Decision{}
	}
	x := &s.types[t]
	v := matchState{bit: 1 << q.op}
	if x.wildcard != nil && v.checkPattern(x.wildcard, q) {
		return v.denyDecision(q.op)
	}
	if r := x.findUndeniedAllow(q, q.who); r != nil {
		return r.markUsedAndAllow()
	}
	if r := x.findUndeniedAllow(q, wildcardPrincipal); r != nil {
		return r.markUsedAndAllow()
	}
	var r *indexedACL
	isAllowed := func(group auth.Principal) bool {
		r = x.findUndeniedAllow(q, group)
		return r != nil
	}
	if q.anyGroup(isAllowed) {
		return r.markUsedAndAllow()
	}
	return Decision{Covered: true}
}

func (r *indexedACL) markUsedAndAllow() Decision {
	if !r.used.Load() {
		r.used.Store(true)
	}
	return Decision{Allowed: true, Reason: MatchingACL, Binding: &r.Binding, Covered: true}
}

// findUndeniedAllow returns an ALLOW that names who, matches q's host and operation, and is not completely overridden by a DENY. It
// returns nil if there is none.
func (t *typeIndex) findUndeniedAllow(q *accessQuery, who auth.Principal) *indexedACL {
	for _, r := range t.shard(shardOf(who)).rulesOf(who) {
		if r.Permission != Allow || r.Operation.namedOperations()&(1<<q.op) == 0 {
			continue
		}
		if !r.host.matches(q.host) {
			continue
		}
		if (r.PatternType == Literal && r.ResourceName == Wildcard) || !t.isCoveredByDeny(q, &r.Binding) {
			return r
		}
	}
	return nil
}

// isCoveredByDeny reports whether a DENY covers every name that b's pattern covers. The caller has
// already checked the ACLs for the literal *.
func (t *typeIndex) isCoveredByDeny(q *accessQuery, b *Binding) bool {
	v := matchState{bit: 1 << q.op}
	for w := t.walk(b.ResourceName); w.next(); {
		if literal := w.at == nil; literal && b.PatternType == Prefixed {
			// A Deny for the literal name "a" does not cover all names with the prefix "a".
			continue
		}
		if v.checkPattern(w.found, q) {
			return true
		}
	}
	return false
}
