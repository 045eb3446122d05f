package acl

import (
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
)

// GrantCommand returns the command line with which an operator can allow the action that d denies. The command deletes the Deny
// ACL if one has matched, and otherwise creates an Allow ACL. It returns two empty strings if d is not a denial.
//
// The client has chosen the names, and an operator may run the command without checking it. So there is no command that would apply to
// more than one principal with a login, or to more than one resource. The result advice then says what to do instead.
func (a *Action) GrantCommand(d Decision) (command, advice string) {
	if !d.Denied() {
		return "", ""
	}
	b := Binding{ResourceType: a.Resource.Type, ResourceName: a.Resource.Name, PatternType: Literal,
		Principal: a.Principal.String(), Host: Wildcard, Operation: a.Operation, Permission: Allow}
	line, deniesOthers := b.CreateCommand(), false
	if d.Reason == MatchingACL {
		deny := d.Binding
		line, deniesOthers = deny.DeleteCommand(), deny.Principal != b.Principal || deny.PatternType != Literal || deny.ResourceName != b.ResourceName
	}
	switch {
	case a.Principal.WithoutGroups() == auth.Anonymous:
		return "", "give the client a login: an ACL for the anonymous user would apply to all clients without one"
	case a.IsProducerIDRequest():
		return "", "allow the producer to Write to its topic, which this request does not name"
	case a.Resource.Name == Wildcard, a.Principal.Name == Wildcard, a.Principal.Name == "":
		return "", "no command is suggested for such a name; in an ACL, * matches every name"
	case deniesOthers:
		return "", "an ACL denies it that also applies to other principals or resources; narrow that ACL"
	}
	return line.Text(), line.Reason()
}

// IsProducerIDRequest reports whether the action is the InitProducerId request with which an idempotent producer starts.
//
// If that request is denied, the action names IdempotentWrite on the cluster as the missing permission. The advice is Write on a topic
// instead, because Write on any topic also allows the request (KIP-679), and the producer needs Write anyway.
func (a *Action) IsProducerIDRequest() bool {
	return a.Operation == IdempotentWrite && a.API == "InitProducerId"
}

// CreateCommand returns the command line that creates this ACL. The command also creates the same ACL for each operation in
// others.
func (b *Binding) CreateCommand(others ...Operation) suggest.Line {
	return suggest.Command("barnabas acl create %s", b.flags(others))
}

// DeleteCommand returns the command line that deletes this ACL without asking for confirmation.
func (b *Binding) DeleteCommand() suggest.Line {
	return suggest.Command("barnabas acl delete %s --execute", b.flags(nil))
}

// flags returns the flags that describe this ACL. They are the same as those of kafka-acls.sh.
func (b *Binding) flags(others []Operation) suggest.Options {
	principalFlag, hostFlag := "--allow-principal", "--allow-host"
	if b.Permission == Deny {
		principalFlag, hostFlag = "--deny-principal", "--deny-host"
	}
	flags := suggest.Options{principalFlag, b.Principal}
	if b.Host != Wildcard {
		flags = append(flags, hostFlag, b.Host)
	}
	for _, op := range append([]Operation{b.Operation}, others...) {
		flags = append(flags, "--operation", op.Name())
	}
	switch b.ResourceType {
	case ClusterResource:
		flags = append(flags, "--cluster")
	case UserResource:
		flags = append(flags, "--user-principal", b.ResourceName)
	case TransactionalIDResource:
		flags = append(flags, "--transactional-id", b.ResourceName)
	case DelegationTokenResource:
		flags = append(flags, "--delegation-token", b.ResourceName)
	default:
		flags = append(flags, "--"+strings.ToLower(b.ResourceType.Name()), b.ResourceName)
	}
	if b.PatternType == Prefixed {
		flags = append(flags, "--resource-pattern-type", "prefixed")
	}
	return flags
}
