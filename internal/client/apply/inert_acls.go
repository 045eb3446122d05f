package apply

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/metadata"
)

// Brokers accept many ACLs that match no request. A useless allowing ACL shows at once, because a client is denied. A
// useless denial does not show, so the rules for denials are stricter.

const (
	topicForm = "the name of a topic has only ASCII letters, digits, '.', '_' and '-', so this ACL matches no topic; it is no regular expression"
	hostForm  = "hosts are IP addresses or networks, such as 10.0.0.0/8; brokers do not look up names"
)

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
		case !canBeginTopic(name):
			return topicForm
		}
	}
	isPattern := func(name string) bool {
		return strings.HasPrefix(name, "^") || strings.ContainsAny(strings.TrimSuffix(name, "*"), `*\`)
	}
	if e.Deny && !e.Literal && slices.ContainsFunc(slices.Concat(e.Groups, e.TransactionalIDs), isPattern) {
		return "a name is no regular expression, and only a * at its end makes a prefix; if the name has these signs, add literal: true"
	}
	if slices.ContainsFunc(e.Hosts, func(host string) bool { return !isHost(strings.Trim(host, "[]")) }) {
		return hostForm
	}
	return ""
}

// deniesNothing returns why an ACL of any kind of file is a denial that can match no request, or "".
func deniesNothing(b *acl.Binding) string {
	isNamedTopic := b.ResourceType == acl.TopicResource && (b.PatternType == acl.Prefixed || b.ResourceName != acl.Wildcard)
	switch {
	case b.Permission != acl.Deny:
		return ""
	case strings.HasSuffix(b.Principal, "*") && b.Principal != acl.WildcardPrincipal:
		return acl.PrincipalMistake(b.Principal)
	case isNamedTopic && !canBeginTopic(b.ResourceName):
		return topicForm
	case b.PatternType == acl.Prefixed && b.ResourceName == acl.Wildcard:
		return "the prefix * matches only names that begin with a star"
	case !isHost(b.Host):
		return hostForm
	}
	return ""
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

// canBeginTopic reports whether the name of some topic begins with a text. The topics . and .. are not allowed.
func canBeginTopic(text string) bool {
	return metadata.InvalidTopicName(strings.ReplaceAll(text, ".", "_")) == ""
}

// isHost leaves the check of a network to [acl.Binding.Validate].
func isHost(text string) bool {
	_, err := netip.ParseAddr(text)
	return err == nil || text == acl.Wildcard || strings.Contains(text, "/")
}
