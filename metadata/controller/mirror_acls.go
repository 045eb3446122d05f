package controller

import (
	"crypto/sha256"
	"errors"
	"maps"
	"slices"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

const (
	// maxFenceBytes bounds the TopicMirror.Fence of a topic. The oldest entries go first.
	maxFenceBytes = 16 << 10
	// maxFenceEntryBytes bounds one entry. A larger one is not noted, so only `barnabas acl` restores its permission.
	maxFenceEntryBytes = 1 << 10
)

// fenceEntryBytes returns about what an entry adds to the record of its topic.
func fenceEntryBytes(e metadata.FenceEntry) int { return len(e.Principal) + len(e.Host) + 16 }

// copiedACLID returns the id that an ACL has if a mirror has created it.
func copiedACLID(mirror string, a metadata.ACL) protocol.UUID {
	a.ID = protocol.UUID{}
	sum := sha256.Sum256(metadata.AppendRecord([]byte(mirror), &metadata.ACLRecord{ACL: a}))
	return protocol.UUID(sum[:16])
}

func (d *mirrorDecision) aclID(a metadata.ACL) protocol.UUID { return copiedACLID(d.mirror.Name, a) }

// followsSource reports whether the source decides about an ACL: it names one group, or one read-only topic of the
// mirror.
func (d *mirrorDecision) followsSource(a *metadata.ACL, withGroups bool) bool {
	if a.PatternType != acl.Literal || a.ResourceName == acl.Wildcard {
		return false
	}
	if a.ResourceType == acl.GroupResource {
		return withGroups
	}
	t := d.m.Topic(a.ResourceName)
	return a.ResourceType == acl.TopicResource && t.BelongsTo(d.mirror.Name) && t.IsMirror()
}

// isOwnAllow reports whether an ACL grants a permission, and no mirror has created it.
func (d *mirrorDecision) isOwnAllow(a *metadata.ACL) bool {
	isCreator := func(m *metadata.Mirror) bool { return a.ID == copiedACLID(m.Name, *a) }
	return a.Permission == acl.Allow && !slices.ContainsFunc(d.m.Mirrors(), isCreator)
}

// syncACLs makes the ACLs that the mirror has created equal to the wanted ones.
//
// An ALLOW of this cluster that equals a wanted one becomes the mirror's. After a way back both sites have the same
// ACLs, and a removal at the source would otherwise never arrive. No other ACL of this cluster is touched.
//
// If the new ALLOWs do not fit the budget, none of them is created. If a DENY does not fit, one DENY for all principals
// replaces the mirror's ACLs of its resource. The other changes are still made, and
// the first call that has no other changes returns the error.
func (d *mirrorDecision) syncACLs(wanted []metadata.ACL, withGroups bool) ([]metadata.Record, error) {
	if !d.mirror.ACLs || d.mirror.Closed {
		return nil, nil
	}
	wanted = slices.DeleteFunc(slices.Clone(wanted), func(a metadata.ACL) bool { return !d.followsSource(&a, withGroups) })
	created, results := d.c.CreateACLs(d.m, wanted)
	var noRoom error
	for _, err := range results {
		if errors.Is(err, protocol.ErrPolicyViolation) {
			noRoom = err
		} else if err != nil {
			return nil, err // the invalid one may deny what the others allow
		}
	}
	if noRoom != nil {
		created = slices.DeleteFunc(created, func(r metadata.Record) bool { return r.(*metadata.ACLRecord).Permission == acl.Allow })
	}
	stays := map[protocol.UUID]bool{}
	for _, a := range wanted {
		stays[d.aclID(a)] = true
	}
	created, lacksDeny := d.limitDenies(created, func(a *metadata.ACL) bool {
		return stays[a.ID] || !d.followsSource(a, withGroups) || *a == d.denyAll(a)
	})
	if len(lacksDeny) > 0 {
		noRoom = protocol.Errorf(protocol.ErrPolicyViolation, "The Deny ACLs of the mirror exceed half of the metadata budget for %s, so it allows "+
			"nothing on %d topics or groups. Delete some, or give the nodes more memory (%s).", metadata.AccessShare, len(lacksDeny), metadata.BudgetKey)
	}
	var records []metadata.Record
	fences, hadCopies := map[string][]metadata.FenceEntry{}, map[string]bool{}
	isClosed := map[aclResource]bool{}
	for a := range d.m.ACLs() {
		if !d.followsSource(a, withGroups) {
			continue
		}
		copied := *a
		copied.ID = d.aclID(copied)
		if a.ID == copied.ID && a.ResourceType == acl.TopicResource {
			hadCopies[a.ResourceName] = true
		}
		isCopy := a.ID == copied.ID || (stays[copied.ID] && d.isOwnAllow(a))
		switch {
		case isCopy && lacksDeny[aclResourceOf(a)]:
			// The fence does not note it: a switch must not restore an ALLOW without the DENY.
			closing := d.denyAll(a)
			if a.ID != closing.ID {
				records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
			}
			if d.m.ACL(closing.ID) == nil && !isClosed[aclResourceOf(a)] {
				records = append(records, &metadata.ACLRecord{ACL: closing})
			}
			isClosed[aclResourceOf(a)] = true
		case a.ID == copied.ID && !stays[a.ID]:
			records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
			d.noteInFence(fences, a, a.Permission == acl.Allow)
		case a.ID != copied.ID && isCopy:
			records = append(records, &metadata.RemoveACLRecord{ID: a.ID}, &metadata.ACLRecord{ACL: copied})
		}
	}
	for _, r := range created {
		a := &r.(*metadata.ACLRecord).ACL
		a.ID = d.aclID(*a)
		// A DENY among the first ACLs of a topic is a rule of the source, and takes nothing away.
		d.noteInFence(fences, a, a.Permission == acl.Deny && hadCopies[a.ResourceName])
	}
	records = append(records, created...)
	if len(records) == 0 {
		return nil, noRoom
	}
	for _, name := range slices.Sorted(maps.Keys(fences)) {
		t := d.m.Topic(name)
		if !slices.Equal(fences[name], t.Mirror.Fence) {
			next := &metadata.TopicMirrorRecord{TopicID: t.ID, TopicMirror: *t.Mirror}
			next.Fence = fences[name]
			records = append(records, next)
		}
	}
	return records, nil
}

// denyAll returns the mirror's ACL that closes the resource of another ACL. A resource without any ACL would be open under
// allow.everyone.if.no.acl.found.
func (d *mirrorDecision) denyAll(a *metadata.ACL) metadata.ACL {
	closing := DenyAll(a)
	closing.ID = d.aclID(closing)
	return closing
}

// DenyAll returns an ACL without an id that denies everything on the resource of a literal ACL.
func DenyAll(a *metadata.ACL) metadata.ACL {
	return metadata.ACL{ResourceType: a.ResourceType, ResourceName: a.ResourceName, PatternType: acl.Literal,
		Principal: acl.WildcardPrincipal, Host: acl.Wildcard, Operation: acl.All, Permission: acl.Deny}
}

// aclResource is the topic or group of a literal ACL.
type aclResource struct {
	kind acl.ResourceType
	name string
}

func aclResourceOf(a *metadata.ACL) aclResource {
	return aclResource{kind: a.ResourceType, name: a.ResourceName}
}

// limitDenies keeps the DENYs of the mirror within half of their share, however full that is. It drops the new DENYs that do
// not fit, and all new ACLs of their resources. remains reports whether a stored ACL outlasts the change.
func (d *mirrorDecision) limitDenies(created []metadata.Record, remains func(*metadata.ACL) bool) (kept []metadata.Record, lacksDeny map[aclResource]bool) {
	if d.budget.budget == 0 || len(created) == 0 {
		return created, nil
	}
	room := d.budget.budget.Limit(metadata.AccessShare) / 2
	for a := range d.m.ACLs() {
		if a.Permission == acl.Deny && a.ID == d.aclID(*a) && remains(a) {
			room -= a.Bytes()
		}
	}
	lacksDeny = map[aclResource]bool{}
	for _, r := range created {
		a := &r.(*metadata.ACLRecord).ACL
		if a.Permission == acl.Deny {
			if a.Bytes() > room {
				lacksDeny[aclResourceOf(a)] = true
				continue
			}
			room -= a.Bytes()
		}
		kept = append(kept, r)
	}
	kept = slices.DeleteFunc(kept, func(r metadata.Record) bool {
		return lacksDeny[aclResourceOf(&r.(*metadata.ACLRecord).ACL)]
	})
	return kept, lacksDeny
}

// removeCopiedACLs removes what a mirror has allowed on topics that are being deleted. The source's removals would no
// longer reach these ACLs, and they would apply to a later topic of this cluster with the same name.
func removeCopiedACLs(m *metadata.Image, mirror string, topics map[string]bool) (records []metadata.Record) {
	if len(topics) == 0 {
		return nil
	}
	for a := range m.ACLs() {
		allowsTopic := a.ResourceType == acl.TopicResource && a.Permission == acl.Allow && topics[a.ResourceName]
		if allowsTopic && a.ID == copiedACLID(mirror, *a) {
			records = append(records, &metadata.RemoveACLRecord{ID: a.ID})
		}
	}
	return records
}

// noteInFence updates the fence of a topic for an ACL that is added or removed. revokes says that this change revokes
// a permission. The opposite change removes the entry again.
func (d *mirrorDecision) noteInFence(fences map[string][]metadata.FenceEntry, a *metadata.ACL, revokes bool) {
	isForWrites := a.Operation == acl.Write || a.Operation == acl.All
	if a.ResourceType != acl.TopicResource || !isForWrites {
		return
	}
	fence, isChanged := fences[a.ResourceName]
	if !isChanged {
		fence = slices.Clone(d.m.Topic(a.ResourceName).Mirror.Fence)
	}
	entry := metadata.FenceEntry{Principal: a.Principal, Host: a.Host, Operation: a.Operation, IsDeny: a.Permission == acl.Deny}
	fence = slices.DeleteFunc(fence, func(old metadata.FenceEntry) bool {
		old.AtMs = 0
		return old == entry
	})
	if revokes && fenceEntryBytes(entry) <= maxFenceEntryBytes {
		entry.AtMs = d.c.opts.Now().UnixMilli()
		fence = append(fence, entry)
	}
	first, size := len(fence), 0
	for ; first > 0 && size < maxFenceBytes; first-- {
		size += fenceEntryBytes(fence[first-1])
	}
	fences[a.ResourceName] = fence[first:]
}

// restoreWrites takes back the entries of a topic's fence that name one of the principals, and returns the other
// entries. An ACL that it creates counts as the mirror's, so it follows the source again if the switch is undone.
func (d *mirrorDecision) restoreWrites(t *metadata.Topic, principals []string) (records []metadata.Record, rest []metadata.FenceEntry) {
	restored := map[metadata.ACL]bool{} // an ALLOW of Write and one of All give the same
	for _, entry := range t.Mirror.Fence {
		if !slices.Contains(principals, entry.Principal) || !entry.IsRestorable(t.Mirror.SwitchedMs) {
			rest = append(rest, entry)
			continue
		}
		a := metadata.ACL{ResourceType: acl.TopicResource, ResourceName: t.Name, PatternType: acl.Literal,
			Principal: entry.Principal, Host: entry.Host, Operation: acl.Write, Permission: acl.Allow}
		if entry.IsDeny {
			a.Permission = acl.Deny
		}
		if d.acls == nil {
			d.acls = aclsWithoutIDs(d.m)
		}
		id := d.aclID(a)
		switch {
		case entry.IsDeny && d.m.ACL(id) != nil:
			records = append(records, &metadata.RemoveACLRecord{ID: id})
		case !entry.IsDeny && !d.acls[a] && !restored[a]:
			restored[a] = true
			a.ID = id
			records = append(records, &metadata.ACLRecord{ACL: a})
		}
	}
	return records, rest
}
