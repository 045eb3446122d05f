package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// maxACLs and maxACLBytes bound what a source can add to the metadata. A wildcard repeats its ACLs for each name.
const maxACLs, maxACLBytes = 100_000, 16 << 20

// describeACLs returns all ACLs of the source. A filter cannot ask for those that apply to many names.
func (s *source) describeACLs(ctx context.Context, v *view) ([]kmsg.DescribeACLsResponseResource, error) {
	req := &kmsg.DescribeACLsRequest{Version: 2, ResourceType: kmsg.ACLResourceTypeAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, Operation: kmsg.ACLOperationAny,
		PermissionType: kmsg.ACLPermissionTypeAny}
	resp, err := ask[*kmsg.DescribeACLsResponse](ctx, s, v.from, req)
	if err != nil {
		return nil, err
	}
	return resp.Resources, errorOf(resp.ErrorCode)
}

// syncACLs copies the ACLs that apply to the mirror's topics and groups. A permission that the source removes is always
// removed here too. The controller notes the write permissions among those, because they may be the fence of a switch;
// see metadata.TopicMirror.Fence.
func (l *link) syncACLs(ctx context.Context, v *view) error {
	m := l.mirror.Load()
	if !m.ACLs || m.Closed {
		l.setACLProblems(nil)
		return nil
	}
	resources, err := l.source.describeACLs(ctx, v)
	if err != nil {
		return err
	}
	l.mu.Lock()
	wasUnmatched := l.unmatched
	l.mu.Unlock()
	principals, err := l.readPrincipals(ctx, sourceBroker{l.source, v.from}, resources, wasUnmatched)
	if err != nil {
		return err
	}

	names := map[acl.ResourceType][]string{}
	versions := map[string]int64{}
	for _, t := range topicsOf(l.Metadata.Image(), l.name) {
		versions[t.Name] = t.Mirror.Version
		if !l.isTrusted(t.Name) {
			names[acl.TopicResource] = append(names[acl.TopicResource], t.Name)
		}
	}
	slices.Sort(names[acl.TopicResource])
	l.mu.Lock()
	l.aclVersions, l.unmatched = versions, principals.unmatched
	l.mu.Unlock()

	// The controller gets the whole wanted set, and finds the difference itself. Two brokers in charge then do no harm.
	send := func(op metadata.MirrorOp) (err error) {
		c := changeOf(op, l.name, nil)
		var problems aclProblems
		if c.ACLs, problems, err = copiedACLs(resources, names, *principals); err != nil {
			return err
		}
		l.setACLProblems(problems)
		return l.changeACLs(ctx, c)
	}

	// A list that lacks groups would remove their ACLs, and a removed DENY grants a permission.
	groups, err := l.source.listGroups(ctx, v, m.Groups)
	if err == nil {
		names[acl.GroupResource] = groupsWithACLs(m, l.Metadata.Image(), resources, groups, principals)
		err = send(metadata.SyncACLs)
	}
	if err == nil {
		return nil
	}

	// Any user of the source can create groups. That must not stop the removal of its permissions on topics.
	delete(names, acl.GroupResource)
	topicsErr := send(metadata.SyncTopicACLs)
	return cmp.Or(topicsErr, err)
}

func (l *link) setACLProblems(problems aclProblems) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.aclProblems = problems
}

// areACLsDue reports whether a topic is new or has another state since the mirror last read the source's ACLs. A topic
// that is copied anew has lost its ACLs, but has the same name and id. A failover ends the copying of ACLs, so a topic
// must not wait for the next round with settings.
func (l *link) areACLsDue() bool {
	l.mu.Lock()
	versions := l.aclVersions
	l.mu.Unlock()
	hasChanged := func(t *metadata.Topic) bool { return versions[t.Name] != t.Mirror.Version }
	return l.mirror.Load().ACLs && slices.ContainsFunc(topicsOf(l.Metadata.Image(), l.name), hasChanged)
}

// maxAbsentGroups bounds the groups that keep their copied ACLs although the source no longer lists them.
const maxAbsentGroups = 1000

// groupsWithACLs returns the groups whose ACLs are copied, in order.
//
// The listed groups are not enough. The source forgets a group without members and offsets, such as that of Kafka
// Connect's workers, some minutes after it is stopped for a switch. So a group also counts if an ACL of the source has
// its full name, or if it has a permission here that the source still grants.
func groupsWithACLs(m *metadata.Mirror, image *metadata.Image, resources []kmsg.DescribeACLsResponseResource,
	listed map[string]sourceGroup, principals *principalMap) []string {
	isAbsent := func(name string) bool {
		_, isListed := listed[name]
		return !isListed && name != acl.Wildcard && mirrorapi.Matches(m.Groups, name)
	}
	names := sortedKeys(listed)
	for _, r := range resources {
		namesGroup := r.ResourceType == kmsg.ACLResourceTypeGroup && r.ResourcePatternType == kmsg.ACLResourcePatternTypeLiteral
		if namesGroup && isAbsent(r.ResourceName) {
			names = append(names, r.ResourceName)
		}
	}
	allowed, absent := map[metadata.ACL]bool{}, map[string]bool{}
	for a := range image.ACLs() {
		namesGroup := a.ResourceType == acl.GroupResource && a.PatternType == acl.Literal
		if namesGroup && a.Permission == acl.Allow && isAbsent(a.ResourceName) {
			plain := *a
			plain.ID = protocol.UUID{}
			allowed[plain], absent[a.ResourceName] = true, true
		}
	}
	candidates := sortedKeys(absent)[:min(len(absent), maxAbsentGroups)]
	granted, _, _ := copiedACLs(resources, map[acl.ResourceType][]string{acl.GroupResource: candidates}, *principals) // none if too many
	for _, a := range granted {
		if allowed[a] {
			names = append(names, a.ResourceName)
		}
	}

	// A client can commit for the empty name, but an ACL with it is invalid and would hold up all others.
	names = slices.DeleteFunc(names, func(name string) bool { return name == "" || len(name) > maxNameBytes })
	slices.Sort(names)
	return slices.Compact(names)
}

// copiedACLs returns the ACLs that this cluster needs for the sorted names.
func copiedACLs(resources []kmsg.DescribeACLsResponseResource, names map[acl.ResourceType][]string, m principalMap) ([]metadata.ACL, aclProblems, error) {
	literal, err := expandACLs(resources, names)
	if err != nil {
		return nil, nil, err
	}
	copied, problems, fits := translateACLs(literal, &m)
	if fits {
		return copied, problems, nil
	}

	// Any user of the source can create consumer groups, and that must close no topic. The caller tries again without them.
	if len(names[acl.GroupResource]) > 0 {
		return nil, nil, errors.New(largeList)
	}
	m.listProblem = largeList
	copied, problems, _ = translateACLs(literal, &m)
	return copied, problems, nil
}

// translateACLs gives literal ACLs their principals in this cluster. It reports false if the members of groups exceed the limits.
func translateACLs(literal []metadata.ACL, m *principalMap) (copied []metadata.ACL, problems aclProblems, fits bool) {
	type translation struct {
		principals []string
		problem    string
	}
	wanted, known, size := map[metadata.ACL]bool{}, map[metadata.ACL]translation{}, 0
	problems = aclProblems{}
	for _, a := range literal {
		key := metadata.ACL{Principal: a.Principal, Permission: a.Permission}
		t, ok := known[key]
		if !ok {
			t.principals, t.problem = m.translate(a.Principal, a.Permission)
			known[key] = t
		}
		if a.Permission == acl.Deny && m.unchecked[a.Principal] && m.closed[acl.Resource{Type: a.ResourceType, Name: a.ResourceName}] {
			t.problem = cmp.Or(t.problem, uncheckedName)
		}
		if t.problem != "" {
			problems.add(a, t.problem)
			if a.Permission == acl.Deny {
				wanted[controller.DenyAll(&a)] = true
			}
		}
		for _, a.Principal = range t.principals {
			wanted[a] = true
			size += len(a.ResourceName) + len(a.Principal) + len(a.Host)
		}
		if m.listProblem == "" && (len(wanted) > maxACLs || size > maxACLBytes) {
			return nil, nil, false
		}
	}
	return slices.Collect(maps.Keys(wanted)), problems, true
}

// expandACLs gives each ACL the full names to which it applies, because a prefix or a wildcard would also apply to the
// topics and groups of this cluster. The names are in order.
//
// It fails beyond the limits and returns no part of the result, because the part that is missing may be a DENY.
func expandACLs(resources []kmsg.DescribeACLsResponseResource, names map[acl.ResourceType][]string) ([]metadata.ACL, error) {
	wanted, size := map[metadata.ACL]bool{}, 0
	for _, r := range resources {
		if len(r.ACLs) == 0 {
			continue // it would cost time, and not count towards the limits
		}
		kind := acl.ResourceType(r.ResourceType)
		for _, name := range matchingNames(r, names[kind]) {
			for _, a := range r.ACLs {
				size += len(name) + len(a.Principal) + len(a.Host)
				if size > maxACLBytes {
					return nil, fmt.Errorf("together they are larger than %d MiB", maxACLBytes>>20)
				}
				wanted[metadata.ACL{ResourceType: kind, ResourceName: name, PatternType: acl.Literal, Principal: a.Principal,
					Host: a.Host, Operation: acl.Operation(a.Operation), Permission: acl.Permission(a.PermissionType)}] = true
			}
			if len(wanted) > maxACLs {
				return nil, fmt.Errorf("there are more than %d", maxACLs)
			}
		}
	}
	return slices.Collect(maps.Keys(wanted)), nil
}

// matchingNames returns those of the sorted names to which the pattern of a resource applies.
func matchingNames(r kmsg.DescribeACLsResponseResource, names []string) []string {
	isPrefix := r.ResourcePatternType == kmsg.ACLResourcePatternTypePrefixed
	if !isPrefix && r.ResourceName == acl.Wildcard {
		return names
	}
	first, isFound := slices.BinarySearch(names, r.ResourceName)
	end := first
	if isFound {
		end++
	}
	for isPrefix && end < len(names) && strings.HasPrefix(names[end], r.ResourceName) {
		end++
	}
	return names[first:end]
}
