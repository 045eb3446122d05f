package apply

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Brokers accept many ACLs that match no request. A useless allowing ACL shows at once, because a client is denied. A
// useless denial does not show, so the rules for denials are stricter.

// neverMatches returns why an entry can match no request, or "".
func (e *aclEntry) neverMatches() string {
	if isMisspelledUser(e.Principal) {
		return acl.PrincipalMistake(e.Principal)
	}
	for _, topic := range slices.Concat(e.Topics, e.OutputTopics) {
		switch name := strings.TrimSuffix(topic, "*"); {
		case e.Literal || topic == "*" || topic == "**": // an export writes ** for an ACL on the prefix *
		case strings.Contains(name, "*"):
			return "a * can only be at the end of a topic's name, where it makes a prefix"
		default:
			if mistake := ops.ResourceMistake(&acl.Binding{ResourceType: acl.TopicResource, ResourceName: name}); mistake != "" {
				return mistake
			}
		}
	}
	isPattern := func(name string) bool {
		return strings.HasPrefix(name, "^") || strings.ContainsAny(strings.TrimSuffix(name, "*"), `*\`)
	}
	if e.Deny && !e.Literal && slices.ContainsFunc(slices.Concat(e.Groups, e.TransactionalIDs), isPattern) {
		return "a name is no regular expression, and only a * at its end makes a prefix; if the name has these signs, add literal: true"
	}
	for _, host := range e.Hosts {
		if mistake := ops.HostMistake(strings.Trim(host, "[]")); mistake != "" {
			return mistake
		}
	}
	return ""
}

// deniesNothing returns why an ACL of any kind of file is a denial that can match no request, or "".
func deniesNothing(b *acl.Binding) string {
	switch {
	case b.Permission != acl.Deny:
		return ""
	case strings.HasSuffix(b.Principal, "*") && b.Principal != acl.WildcardPrincipal:
		return acl.PrincipalMistake(b.Principal)
	case b.PatternType == acl.Prefixed && b.ResourceName == acl.Wildcard && b.ResourceType != acl.TopicResource:
		return "the prefix * matches only names that begin with a star"
	}
	return cmp.Or(ops.ResourceMistake(b), ops.HostMistake(b.Host))
}

// checkDeniedOperations rejects a denial if no request needs one of its operations on that type of resource.
func (r *reader) checkDeniedOperations(at Position, kind acl.ResourceType, operations []acl.Operation) {
	applies := func(op acl.Operation) bool { return op == acl.All || slices.Contains(kind.Operations(), op) }
	if !slices.ContainsFunc(operations, applies) {
		r.problems.Add(at, "this ACL denies nothing: a %s has none of its operations", strings.ToLower(kind.Name()))
	}
}

func isMisspelledUser(principal string) bool {
	kind, name, _ := strings.Cut(principal, ":")
	return strings.EqualFold(kind, "User") && (kind != "User" || strings.HasPrefix(name, " "))
}
