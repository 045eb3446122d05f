package acl

import (
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/auth"
)

// Authorizer decides whether a principal may do an operation. Implementations decide from memory
// and may be called by any number of goroutines at once.
type Authorizer interface {
	// Authorize decides whether the principal, connected from host, may do op to resource.
	Authorize(who auth.Principal, host netip.Addr, op Operation, resource Resource) Decision
	// AuthorizeAny decides whether the principal may do op to at least one resource of the type.
	AuthorizeAny(who auth.Principal, host netip.Addr, op Operation, t ResourceType) Decision
	// Enabled is false when no authorizer is configured: everything is allowed, and the
	// ACL APIs return SECURITY_DISABLED.
	Enabled() bool
}

// AllowAll is the Authorizer of a broker without authorizer.class.name.
type AllowAll struct{}

// Authorize allows every operation.
func (AllowAll) Authorize(auth.Principal, netip.Addr, Operation, Resource) Decision {
	return Decision{Allowed: true, Reason: NoAuthorizer}
}

// AuthorizeAny allows every operation.
func (AllowAll) AuthorizeAny(auth.Principal, netip.Addr, Operation, ResourceType) Decision {
	return Decision{Allowed: true, Reason: NoAuthorizer}
}

// Enabled is false.
func (AllowAll) Enabled() bool { return false }

// Options configure a StandardAuthorizer. The zero value is Apache Kafka's default: there are no super users, and an operation is
// denied unless an ACL allows it.
type Options struct {
	SuperUsers                []auth.Principal // super.users
	AllowEveryoneIfNoACLFound bool             // allow.everyone.if.no.acl.found
	// DryRun allows operations that the ACLs deny, and sets Decision.DryRun for them.
	DryRun bool
	// Groups maps each principal to the groups that it belongs to. An ACL for Group:name applies to every member of that
	// group. Apache Kafka has no such feature. [Snapshot.WithGroups] overrides it.
	Groups map[auth.Principal][]auth.Principal
	// ProtectedTopics are topics in which the broker keeps data that it relies on, such as the audit log or the schemas. To write
	// to such a topic, or to create, alter or delete it, a principal needs an ACL with the topic's literal name. An ACL for * or
	// for a prefix is not enough, and neither is AllowEveryoneIfNoACLFound. Apache Kafka has no such topics.
	ProtectedTopics []string
	// AuditTopic is the topic to which the brokers write the audit log, or "". To read it, or the name [AuditTopic], a principal needs
	// an ACL with the literal name too.
	AuditTopic string
	// BrokersProveSecret is true if brokers authenticate to each other with the cluster secret. If it is false, a principal that
	// has ClusterAction counts as a broker, and may write to the ProtectedTopics. If it is true, ClusterAction gives no such
	// permission.
	BrokersProveSecret bool
}

// StandardAuthorizer decides from ACLs. It follows the rules of Apache Kafka's class of the same name; see the package documentation.
type StandardAuthorizer struct {
	opts       Options
	superUsers map[auth.Principal]bool
	snapshot   atomic.Pointer[Snapshot]
}

// NewStandardAuthorizer returns an authorizer that has no ACLs yet.
func NewStandardAuthorizer(opts Options) *StandardAuthorizer {
	a := &StandardAuthorizer{opts: opts, superUsers: map[auth.Principal]bool{}}
	for _, p := range opts.SuperUsers {
		a.superUsers[p] = true
	}
	a.snapshot.Store(NewSnapshot(nil))
	return a
}

// Snapshot returns the ACLs in force.
func (a *StandardAuthorizer) Snapshot() *Snapshot { return a.snapshot.Load() }

// Swap replaces all ACLs at once, for all decisions from now on.
func (a *StandardAuthorizer) Swap(s *Snapshot) { a.snapshot.Store(s) }

// Options returns the options of the authorizer.
func (a *StandardAuthorizer) Options() Options { return a.opts }

// Groups returns the groups in force, in the form of [Options.Groups]. The caller must not change them.
func (a *StandardAuthorizer) Groups() map[auth.Principal][]auth.Principal {
	return a.groupsOf(a.Snapshot())
}

func (a *StandardAuthorizer) groupsOf(s *Snapshot) map[auth.Principal][]auth.Principal {
	if s.groups != nil {
		return s.groups
	}
	return a.opts.Groups
}

// Enabled is true.
func (a *StandardAuthorizer) Enabled() bool { return true }

// Authorize decides from the ACLs in force.
func (a *StandardAuthorizer) Authorize(who auth.Principal, host netip.Addr, op Operation, resource Resource) Decision {
	return a.decide(a.snapshot.Load(), who, host, op, resource)
}

// decide makes a decision from the snapshot s. The caller loads the snapshot once, so that all steps of the decision see the same
// ACLs, even if Swap is called at the same time.
func (a *StandardAuthorizer) decide(s *Snapshot, who auth.Principal, host netip.Addr, op Operation, resource Resource) Decision {
	if len(a.superUsers) > 0 && a.superUsers[who.WithoutGroups()] {
		return Decision{Allowed: true, Reason: SuperUser}
	}
	q := a.newQuery(s, who, host, op)
	d := a.applyOverrides(s.decide(&q, resource))
	if !d.Denied() && a.lacksProtectedTopicACL(s, Action{Principal: who, Host: host, Operation: op, Resource: resource}) {
		return a.applyOverrides(Decision{Reason: ProtectedTopic, Covered: d.Covered})
	}
	return d
}

// newQuery converts the arguments of an authorization check to the form that the index needs.
func (a *StandardAuthorizer) newQuery(s *Snapshot, who auth.Principal, host netip.Addr, op Operation) accessQuery {
	q := accessQuery{who: who.WithoutGroups(), loginGroups: who.Groups, host: host.Unmap(), network: host.Unmap().WithZone(""), op: op}
	if groups := a.groupsOf(s); len(groups) > 0 {
		q.groups = listedGroups(groups, who)
	}
	// A principal can be linked to an account of a directory; see auth.Principal.LinkedTo. The ACLs for that account then apply too. If
	// the settings list the account as a member of groups, so do the ACLs for those groups.
	if account, isLinked := who.LinkedAccount(); isLinked {
		q.groups = append(append(q.groups, account), a.groupsOf(s)[account]...)
	}
	return q
}

// applyOverrides applies the two options that can turn a denial into a permission: AllowEveryoneIfNoACLFound and DryRun.
func (a *StandardAuthorizer) applyOverrides(d Decision) Decision {
	if d.Reason == DefaultDeny && !d.Covered && a.opts.AllowEveryoneIfNoACLFound {
		return Decision{Allowed: true, Reason: DefaultAllow}
	}
	if !d.Allowed && a.opts.DryRun {
		d.Allowed, d.DryRun = true, true
	}
	return d
}

// anyName is a placeholder resource name. To find out whether a principal may access at least one resource of a type, Apache Kafka first
// authorizes a resource with this name. An ACL that happens to cover the name changes the result. AuthorizeAny uses the same name, so
// that it gets the same result as Apache Kafka.
const anyName = "hardcode"

// AuthorizeAny decides whether the principal may do op to at least one resource of the type, whether or not that resource
// exists. It follows Apache Kafka: implied operations (such as Describe, which Read implies) are ignored, and if
// allow.everyone.if.no.acl.found is true, the decision depends on whether an ACL covers the fixed name anyName.
func (a *StandardAuthorizer) AuthorizeAny(who auth.Principal, host netip.Addr, op Operation, t ResourceType) Decision {
	if len(a.superUsers) > 0 && a.superUsers[who.WithoutGroups()] {
		return Decision{Allowed: true, Reason: SuperUser}
	}
	s := a.snapshot.Load()
	q := a.newQuery(s, who, host, op)
	d := s.decide(&q, Resource{t, anyName})
	if d.Reason == DefaultDeny && !d.Covered && a.opts.AllowEveryoneIfNoACLFound {
		return Decision{Allowed: true, Reason: DefaultAllow}
	}
	if !d.Allowed {
		d = s.decideForAnyName(&q, t)
	}
	if !d.Allowed && a.opts.DryRun {
		d.Allowed, d.DryRun = true, true
	}
	return d
}

// ParseSuperUsers reads the value of super.users: Type:name, separated by semicolons.
func ParseSuperUsers(text string) ([]auth.Principal, error) {
	var users []auth.Principal
	for part := range strings.SplitSeq(text, ";") {
		part = strings.TrimSpace(part)
		if part == "" {
			continue
		}
		p, ok := parsePrincipal(part)
		if !ok {
			return nil, fmt.Errorf("expected a string in format principalType:principalName but got %s", part)
		}
		users = append(users, p)
	}
	return users, nil
}
