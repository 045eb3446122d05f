package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/internal/adminapi/facts"
	"github.com/barnabas-broker/barnabas/internal/adminapi/mirrorapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// readPrincipals asks both clusters what the groups and accounts in the source's ACLs mean. A name that a directory cannot check
// now keeps its entry in wasUnmatched, so that an outage neither closes nor opens a topic. After a restart, the metadata shows what is closed.
func (s *Service) readPrincipals(ctx context.Context, from sourceBroker, resources []kmsg.DescribeACLsResponseResource,
	wasUnmatched map[string]bool) (*principalMap, error) {
	m, isDenied := &principalMap{unmatched: map[string]bool{}}, map[string]bool{}
	for _, r := range resources {
		for _, a := range r.ACLs {
			if dependsOnSite(a.Principal) {
				isDenied[a.Principal] = isDenied[a.Principal] || a.PermissionType == kmsg.ACLPermissionTypeDeny
			}
		}
	}
	if len(isDenied) == 0 {
		return m, nil
	}
	m.here = s.Security()
	q := facts.NameQuestion{Groups: map[string][]string{}} // only logins count
	switch theirs, err := adminapi.SecurityFacts.Call(ctx, from, adminapi.None{}); {
	case errors.Is(err, adminapi.ErrNotSupported):
		q.Groups = nil // Apache Kafka has groups only by a plug-in, and this cluster's list takes its place
	case errors.Is(err, kerr.ClusterAuthorizationFailed):
		m.listProblem = hiddenList
	case errors.Is(err, errLongResponse):
		m.listProblem = "the groups of the source cannot be read: shorten its " + metadata.PrincipalGroupsKey
	case err != nil:
		return nil, fmt.Errorf("read the groups of the source: %w", err)
	case theirs == nil:
		return nil, errors.New("the source does not describe its groups")
	default:
		m.source = &theirs.Summary
	}
	for principal, denied := range isDenied {
		if members := membersAt(m.source, principal); denied && len(members) > 0 {
			q.Principals = append(q.Principals, members...)
		} else if denied {
			q.Principals = append(q.Principals, principal)
		}
	}
	q.Principals = slices.DeleteFunc(q.Principals, func(name string) bool { return !dependsOnSite(name) })
	here := s.CheckNames(m.here, q)

	// A Deny that matches no client at the source either, such as one for a deleted account, closes nothing.
	q.Principals = sortedKeys(here)
	atSource := adminapi.CheckDeniedNames(ctx, from, q)
	for name, f := range here {
		was, isKnown := wasUnmatched[name]
		switch {
		case isKnown && (f.IsUnchecked || atSource[name].IsUnchecked):
			m.unmatched[name] = was
		case !f.IsUnchecked:
			m.unmatched[name] = !atSource[name].IsCertain()
		}
	}
	isUnchecked := func(name string) bool { return here[name].IsUnchecked }
	m.unchecked, m.closed = map[string]bool{}, findClosed(s.Metadata.Image())
	for principal := range isDenied {
		m.unchecked[principal] = isUnchecked(principal) || slices.ContainsFunc(membersAt(m.source, principal), isUnchecked)
	}
	return m, nil
}

// findClosed returns the resources that have a Deny of everything for all principals.
func findClosed(image *metadata.Image) map[acl.Resource]bool {
	isClosed := map[acl.Resource]bool{}
	for a := range image.ACLs() {
		if closing := controller.DenyAll(a); closing.Binding() == a.Binding() {
			isClosed[acl.Resource{Type: a.ResourceType, Name: a.ResourceName}] = true
		}
	}
	return isClosed
}

// aclProblems has a sentence for each way in which copied ACLs differ from the source's, with a principal as an example.
type aclProblems map[string]string

func (p aclProblems) add(a metadata.ACL, reason string) {
	text := "an Allow is not copied in full, because " + reason
	if a.Permission == acl.Deny {
		text = "the resource of a Deny is closed to all principals, because " + reason
	}
	p[text] = max(p[text], a.Principal)
}

// closedResources describes the topics and groups that a mirror has closed. It reads only the metadata, so it also works after a
// restart without the source.
func closedResources(image *metadata.Image, m *metadata.Mirror) []string {
	if !m.ACLs {
		return nil
	}
	isClosed, denied := findClosed(image), map[acl.Resource]string{}
	for a := range image.ACLs() {
		if a.Permission != acl.Deny || a.PatternType != acl.Literal {
			continue
		}
		r := acl.Resource{Type: a.ResourceType, Name: a.ResourceName}
		if principal := strings.TrimPrefix(a.Principal, unmatchedPrefix); dependsOnSite(principal) {
			denied[r] = max(denied[r], principal)
		}
	}
	var examples []string
	for r, principal := range denied {
		isTopic := r.Type == acl.TopicResource && image.Topic(r.Name).BelongsTo(m.Name)
		isGroup := r.Type == acl.GroupResource && mirrorapi.Matches(m.Groups, r.Name)
		if isClosed[r] && (isTopic || isGroup) {
			closing := controller.DenyAll(&metadata.ACL{ResourceType: r.Type, ResourceName: r.Name})
			examples = append(examples, fmt.Sprintf("for example, make the Deny for %.300s hold here (see `barnabas acl lint`), and after a switch run %s",
				principal, new(closing.Binding()).DeleteCommand()))
		}
	}
	if len(examples) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%d of the topics and groups would stay closed to all principals: %s",
		len(examples), slices.Min(examples))}
}
