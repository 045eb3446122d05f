package acl

import (
	"net/netip"
	"strconv"
	"strings"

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
	// ProtectedTopic: the topic is one of Options.ProtectedTopics, and no ACL with its name allows the change.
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
		return "the broker keeps its own data in this topic, so a change needs an ACL with the topic's name"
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

// GrantCommand returns the command line with which an operator can allow the action that d denies. The command deletes the Deny
// ACL if one has matched, and otherwise creates an Allow ACL. GrantCommand returns "" if d is not a denial.
func (a *Action) GrantCommand(d Decision) string {
	if !d.Denied() {
		return ""
	}
	if d.Reason == MatchingACL {
		return d.Binding.commandLine("delete", "--execute")
	}
	b := Binding{ResourceType: a.Resource.Type, ResourceName: a.Resource.Name, PatternType: Literal,
		Principal: a.Principal.String(), Host: Wildcard, Operation: a.Operation, Permission: Allow}
	if a.IsProducerIDRequest() {
		b.ResourceType, b.ResourceName, b.Operation = TopicResource, "TOPIC", Write
	}
	return b.commandLine("create", "")
}

// IsProducerIDRequest reports whether the action is the InitProducerId request with which an idempotent producer starts.
//
// If that request is denied, the action names IdempotentWrite on the cluster as the missing permission. GrantCommand suggests Write on a
// topic instead, because Write on any topic also allows the request (KIP-679), and the producer needs Write anyway. The request names no
// topic, so the suggested command has the placeholder TOPIC.
func (a *Action) IsProducerIDRequest() bool {
	return a.Operation == IdempotentWrite && a.API == "InitProducerId"
}

// CreateCommand returns the command line that creates this ACL. The command also creates the same ACL for each operation in
// others.
func (b *Binding) CreateCommand(others ...Operation) string {
	return b.commandLine("create", "", others...)
}

// DeleteCommand returns the command line that deletes this ACL without asking for confirmation.
func (b *Binding) DeleteCommand() string { return b.commandLine("delete", "--execute") }

// commandLine returns the command line "barnabas acl <verb>" for this ACL. The flags are the same as those of kafka-acls.sh.
func (b *Binding) commandLine(verb, more string, others ...Operation) string {
	var s strings.Builder
	s.WriteString("barnabas acl " + verb)
	flag := func(name, value string) {
		s.WriteString(" --" + name)
		if value != "" {
			s.WriteString(" " + ShellQuote(value))
		}
	}
	kind := "allow"
	if b.Permission == Deny {
		kind = "deny"
	}
	flag(kind+"-principal", b.Principal)
	if b.Host != Wildcard {
		flag(kind+"-host", b.Host)
	}
	flag("operation", b.Operation.Name())
	for _, op := range others {
		flag("operation", op.Name())
	}
	switch b.ResourceType {
	case ClusterResource:
		flag("cluster", "")
	case UserResource:
		flag("user-principal", b.ResourceName)
	case TransactionalIDResource:
		flag("transactional-id", b.ResourceName)
	case DelegationTokenResource:
		flag("delegation-token", b.ResourceName)
	default:
		flag(strings.ToLower(b.ResourceType.Name()), b.ResourceName)
	}
	if b.PatternType == Prefixed {
		flag("resource-pattern-type", "prefixed")
	}
	if more != "" {
		s.WriteString(" " + more)
	}
	return s.String()
}

// ShellQuote quotes a word for a POSIX shell's command line. A word with unprintable characters gets the $'…' form, which
// bash and POSIX 2024 understand.
func ShellQuote(word string) string {
	plain, control := word != "", false
	for _, c := range word {
		switch {
		case !strconv.IsPrint(c) || c == '\ufffd':
			control = true
		case (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || strings.ContainsRune("._-:/=,@+", c):
		default:
			plain = false
		}
	}
	switch {
	case control:
		b := []byte("$'")
		for i := range len(word) {
			c := word[i]
			switch {
			case c == '\'' || c == '\\':
				b = append(b, '\\', c)
			case c < ' ' || c >= 0x7f:
				b = append(b, '\\', 'x', "0123456789abcdef"[c>>4], "0123456789abcdef"[c&15])
			default:
				b = append(b, c)
			}
		}
		return string(append(b, '\''))
	case plain:
		return word
	default:
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
}
