package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/auth"
)

// Explanation is a decision with the ACLs that it was made from.
type Explanation struct {
	Action   Action
	Decision Decision
	ACLs     []Considered // every ACL that covers the resource, in the order of Binding.Compare
	Grant    string       // for a denied action, the command that would allow it
	Advice   string       // for a denied action without such a command, why there is none
}

// Considered is one ACL that covers the resource.
type Considered struct {
	Binding *Binding
	Applies bool
	Why     string // why the ACL does not apply to the action; empty if it applies
	// Through says why the principal is a member of the group that the ACL names, such as "a group from the login". It is empty unless
	// the ACL applies and names a group.
	Through string
}

// Explain makes an authorization decision and explains it.
func (a *StandardAuthorizer) Explain(q Action) Explanation {
	s := a.Snapshot()
	x := Explanation{Action: q, Decision: a.decide(s, q.Principal, q.Host, q.Operation, q.Resource)}
	x.Grant, x.Advice = q.GrantCommand(x.Decision)
	for _, b := range s.Covering(q.Resource) {
		c := Considered{Binding: b}
		c.Why = a.mismatchReason(s, b, &q)
		c.Applies = c.Why == ""
		if c.Applies {
			c.Through = describeMembership(a.groupsOf(s), q.Principal, auth.ParsePrincipal(b.Principal))
		}
		x.ACLs = append(x.ACLs, c)
	}
	return x
}

// HasOtherGroups reports whether x.ACLs includes an ACL that names a group and does not apply to the action. If so, the decision might be
// different for a login of the same user that is a member of that group.
func (x Explanation) HasOtherGroups() bool {
	return slices.ContainsFunc(x.ACLs, func(c Considered) bool {
		return !c.Applies && strings.HasPrefix(c.Binding.Principal, GroupPrincipalType+":")
	})
}

// mismatchReason explains why the ACL b, which covers the resource, does not apply to the action q. It returns "" if the ACL
// applies.
func (a *StandardAuthorizer) mismatchReason(s *Snapshot, b *Binding, q *Action) string {
	who, ok := parsePrincipal(b.Principal)
	query := a.newQuery(s, q.Principal, q.Host, q.Operation)
	mine := ok && (who == query.who || who == wildcardPrincipal || query.anyGroup(func(group auth.Principal) bool { return who == group }))
	if !mine {
		return "it is for " + b.Principal
	}
	h, ok := parseHost(b.Host)
	switch {
	case !ok:
		return "its host " + b.Host + " is neither an IP address nor a network, so it matches no client"
	case !h.matches(q.Host.Unmap()):
		return "it is for host " + b.Host
	case (b.Operation.namedOperations()|b.Operation.impliedBy(b.Permission))&(1<<q.Operation) != 0:
		return ""
	case b.Permission == Deny && b.Operation.impliedOperations()&(1<<q.Operation) != 0:
		return "a denial of " + b.Operation.Name() + " does not deny " + q.Operation.Name()
	default:
		return "it is for " + b.Operation.Name()
	}
}

// String formats the explanation for a person, in several lines.
func (x Explanation) String() string {
	var s strings.Builder
	verdict := "allowed"
	if x.Decision.Denied() {
		verdict = "denied"
	}
	fmt.Fprintf(&s, "%s %s on %s from host %s is %s: %s.\n", escapeForLog(x.Action.Principal.String()), x.Action.Operation.Name(),
		escapeForLog(x.Action.Resource.String()), HostText(x.Action.Host), verdict, x.Decision.Why())
	for _, c := range x.ACLs {
		mark, why := "  ", ""
		switch {
		case !c.Applies:
			why = " - does not apply: " + c.Why
		case x.Decision.Binding == c.Binding:
			mark = "* "
		}
		fmt.Fprintf(&s, "%s%s %s from host %s: %s on %s:%s:%s%s\n", mark, c.Binding.Permission.Name(), escapeForLog(c.Binding.Principal),
			escapeForLog(c.Binding.Host), c.Binding.Operation.Name(), c.Binding.ResourceType.Name(), c.Binding.PatternType,
			escapeForLog(c.Binding.ResourceName), escapeForLog(why))
	}
	if len(x.ACLs) == 0 {
		s.WriteString("No ACL covers the resource.\n")
	}
	if x.Grant != "" {
		fmt.Fprintf(&s, "To allow it: %s\n", x.Grant)
	}
	if x.Advice != "" {
		fmt.Fprintf(&s, "Note: %s.\n", x.Advice)
	}
	return s.String()
}

func escapeForLog(text string) string { return string(appendEscaped(nil, text)) }
