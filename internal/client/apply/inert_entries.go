package apply

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/internal/client/ops"
)

// Brokers accept many entries that can have no effect, such as ACLs that match no request. A useless allowing ACL shows at once,
// because a client is denied. A useless denial does not show, so the rules for denials are stricter.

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

// deniesNoOperation returns a reason if no request needs one of the operations on that type of resource, and otherwise "".
func deniesNoOperation(kind acl.ResourceType, operations []acl.Operation) string {
	applies := func(op acl.Operation) bool { return op == acl.All || slices.Contains(kind.Operations(), op) }
	if slices.ContainsFunc(operations, applies) {
		return ""
	}
	return "this ACL denies nothing: a " + strings.ToLower(kind.Name()) + " has none of its operations"
}

// checkEffect reports whether an entry is accepted. mistake says why it can have no effect, or is "". Other tools create such
// entries, and an export has them too. If they were rejected, the export of that cluster could not be applied. So an entry that
// the cluster has already is only a warning.
func (r *reader) checkEffect(at Position, mistake string, isIn func(*State) bool) bool {
	if mistake == "" {
		return true
	}
	if s := r.existing(); s == nil || !isIn(s) {
		r.problems.Add(at, "%s", mistake)
		return false
	}
	warning := Problem{at, "this entry exists, but has no effect: " + mistake}
	if n := len(r.Warnings); n == 0 || r.Warnings[n-1] != warning { // an entry can stand for many ACLs
		r.Warnings = append(r.Warnings, warning)
	}
	return true
}

// ExistingAccess reads what [Sources.Existing] returns.
func (c *Cluster) ExistingAccess(ctx context.Context) (*State, error) {
	return c.readState(ctx, parts{topic: func(string) bool { return false }, users: true, acls: true, quotas: true})
}

func (s *State) hasUser(name string) bool {
	return slices.ContainsFunc(allMechanisms, func(mechanism string) bool {
		_, exists := s.Credentials[Login{name, ops.ParseScramMechanism(mechanism)}]
		return exists
	})
}

func (s *State) hasQuotas(entity Entity) bool {
	for key := range s.Quotas {
		if key.Entity == entity {
			return true
		}
	}
	return false
}

func isMisspelledUser(principal string) bool {
	kind, name, _ := strings.Cut(principal, ":")
	return strings.EqualFold(kind, "User") && (kind != "User" || strings.HasPrefix(name, " "))
}
