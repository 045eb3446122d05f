package acl

import (
	"net/netip"
	"strconv"

	"github.com/barnabas-broker/barnabas/auth"
)

// Reason says which kind of rule has made a decision.
type Reason uint8

// The reasons. The zero value is DefaultDeny.
const (
	// DefaultDeny: no ACL matches. If no ACL even covers the resource, this is the reason only if allow.everyone.if.no.acl.found is
	// false.
	DefaultDeny Reason = iota
	// DefaultAllow: no ACL covers the resource, and allow.everyone.if.no.acl.found is true.
	DefaultAllow
	// MatchingACL: the ACL in Decision.Binding allows or denies the operation.
	MatchingACL
	// SuperUser: the principal is in super.users.
	SuperUser
	// NoAuthorizer: no authorizer is configured, so everything is allowed.
	NoAuthorizer
	// ProtectedTopic: the action changes one of Options.ProtectedTopics or reads the audit log, and no ACL with the name allows it.
	ProtectedTopic
)

// Decision is the result of one authorization check. Its zero value denies.
type Decision struct {
	Allowed bool
	// DryRun is true if the ACLs deny the operation, but it is allowed anyway because [Options.DryRun] is set.
	DryRun  bool
	Reason  Reason
	Binding *Binding // the ACL that matched, if Reason is MatchingACL
	// Covered is true if an ACL covers the resource, even if that ACL is for another principal, host or operation. In a denial by
	// AuthorizeAny, Covered is always true, because that check is not about a single resource.
	Covered bool
}

// Denied reports whether the rule denies the operation, even if dry run mode allows it.
func (d Decision) Denied() bool { return !d.Allowed || d.DryRun }

// Rule returns the rule that made the decision, in the format of Apache Kafka's authorizer log.
func (d Decision) Rule() string {
	switch d.Reason {
	case DefaultAllow:
		return "DefaultAllow"
	case MatchingACL:
		return "MatchingAcl(acl=" + d.Binding.String() + ")"
	case SuperUser:
		return "SuperUser"
	case NoAuthorizer:
		return "NoAuthorizer"
	case ProtectedTopic:
		return "ProtectedTopic"
	default:
		return "DefaultDeny"
	}
}

// Why returns a sentence that explains the decision to a person.
func (d Decision) Why() string {
	switch {
	case d.Reason == DefaultAllow:
		return "no ACL covers the resource, and allow.everyone.if.no.acl.found is true"
	case d.Reason == MatchingACL && d.Binding.Permission == Deny:
		return "an ACL denies it, and a denial outweighs every permission"
	case d.Reason == MatchingACL:
		return "an ACL allows it"
	case d.Reason == SuperUser:
		return "the principal is in super.users"
	case d.Reason == NoAuthorizer:
		return "no authorizer is configured"
	case d.Reason == ProtectedTopic:
		return "the broker keeps its own data in this topic, so this operation needs an ACL with the topic's name"
	case d.Covered:
		return "ACLs cover the resource, but none allows this principal this operation from this host"
	default:
		return "no ACL covers the resource"
	}
}

// Action describes one authorization check, as logs and explanations show it.
type Action struct {
	Principal auth.Principal
	Host      netip.Addr
	Operation Operation
	Resource  Resource
	API       string // Kafka's name for the request type, such as ListOffsets
	RefCount  int    // number of items in the request that this decision covers
}

// AppendLog appends the line that Apache's kafka.authorizer.logger writes about a decision.
// Names are escaped, so that the result is one line.
func (a *Action) AppendLog(dst []byte, d Decision) []byte {
	dst = append(dst, "Principal = "...)
	dst = appendEscaped(dst, a.Principal.String())
	if d.Denied() {
		dst = append(dst, " is Denied operation = "...)
	} else {
		dst = append(dst, " is Allowed operation = "...)
	}
	dst = append(dst, a.Operation.String()...)
	dst = append(dst, " from host = "...)
	dst = append(dst, HostText(a.Host)...)
	dst = append(dst, " on resource = "...)
	dst = appendEscaped(dst, a.Resource.String())
	dst = append(dst, " for request = "...)
	dst = append(dst, a.API...)
	dst = append(dst, " with resourceRefCount = "...)
	dst = strconv.AppendInt(dst, int64(a.RefCount), 10)
	dst = append(dst, " based on rule "...)
	return appendEscaped(dst, d.Rule())
}

// appendEscaped appends text, escaping unprintable characters and invalid UTF-8.
func appendEscaped(dst []byte, text string) []byte {
	for _, c := range text {
		if !strconv.IsPrint(c) || c == '\ufffd' {
			quoted := strconv.QuoteRuneToASCII(c)
			dst = append(dst, quoted[1:len(quoted)-1]...)
			continue
		}
		dst = append(dst, string(c)...)
	}
	return dst
}
