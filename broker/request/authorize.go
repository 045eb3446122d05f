package request

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Permission is one kind of authorization: an operation on a type of resource.
type Permission struct {
	Operation acl.Operation
	Resource  acl.ResourceType
}

// Permissions lists for each API every permission that its handler may check. The index is [network.Slot]. A check for any other permission
// is denied, so an incomplete entry in the table of APIs cannot go unnoticed.
type Permissions [network.APISlots][]Permission

// NodePrincipal is the principal of a node that has proved that it knows the cluster secret. A client can get the same principal only by
// logging in with a delegation token that this principal owns. decideByClusterSecret does not treat such a client as a node.
var NodePrincipal = auth.Principal{Type: "Node", Name: "cluster"}

// Authorize reports whether the request's principal may do op to resource. A denial is logged
// with the ACL that would allow it, and recorded by the audit log. Handlers use it where a
// denial becomes an error code.
func (c *Context) Authorize(r *network.Request, op acl.Operation, resource acl.Resource) bool {
	d := c.Decide(r, op, resource)
	if d.Denied() {
		c.reportDenial(r, op, resource, d)
	} else if c.ACLs != nil && c.Logger.Enabled(context.Background(), slog.LevelDebug) {
		a := newACLAction(r, op, resource)
		c.Logger.Debug(string(a.AppendLog(nil, d))) //nolint:sloglint // The line of Apache Kafka's authorizer log.
	}
	return d.Allowed
}

// Decide returns the decision on op and resource for the request's principal. It does not log or audit a denial. Handlers use it in two
// cases:
//
//   - The response leaves out the resources that the principal may not see. The handler then checks Decision.Allowed.
//   - One of several permissions is enough. The handler calls Decide for all but the last, and checks !Denied(). If none passes, it calls
//     Authorize for the last, which reports the denial. Allowed would be the wrong check here: it is also true in an ACL dry run, so the
//     dry run would never report the denial.
func (c *Context) Decide(r *network.Request, op acl.Operation, resource acl.Resource) acl.Decision {
	if !c.isPermissionListed(r, op, resource.Type) {
		return acl.Decision{}
	}
	return c.decide(r, op, resource)
}

// DecideAny is like Decide, but asks whether op is allowed on at least one resource of the given type.
func (c *Context) DecideAny(r *network.Request, op acl.Operation, t acl.ResourceType) acl.Decision {
	if !c.isPermissionListed(r, op, t) {
		return acl.Decision{}
	}
	return c.Access.AuthorizeAny(r.Session.Principal, r.Session.Host, op, t)
}

func (c *Context) decide(r *network.Request, op acl.Operation, resource acl.Resource) acl.Decision {
	if d, decided := c.decideByClusterSecret(r, op); decided {
		return d
	}
	if c.ACLs == nil {
		return c.Access.Authorize(r.Session.Principal, r.Session.Host, op, resource)
	}
	return ClientOf(r).decisions.Authorize(c.ACLs, r.Session.Principal, r.Session.Host, op, resource)
}

// IsProtected reports whether the topic may be changed only with an ACL that names it; see acl.Options.ProtectedTopics. For such a topic,
// the permission Create or Delete on the cluster is not enough.
func (c *Context) IsProtected(topic string) bool { return c.ACLs != nil && c.ACLs.Protects(topic) }

// IsBetweenNodes reports whether a request counts as traffic between nodes: the API is one that nodes use, and the session
// has the ClusterAction permission that it requires. It grants nothing and logs nothing. It is safe for concurrent use.
func (c *Context) IsBetweenNodes(s *network.Session, key int16) bool {
	if !slices.Contains(c.Permissions[network.Slot(key)], Permission{acl.ClusterAction, acl.ClusterResource}) {
		return false
	}
	if d, decided := c.decideByClusterSecret(&network.Request{Session: s}, acl.ClusterAction); decided {
		return d.Allowed
	}
	return c.Access.Authorize(s.Principal, s.Host, acl.ClusterAction, acl.Cluster()).Allowed
}

// HasProvedSecret reports whether a session is that of a node that knows the cluster secret (barnabas.cluster.secret). A delegation token
// does not prove the secret, even if the token's owner is the node principal.
func (c *Context) HasProvedSecret(s *network.Session) bool {
	return (c.UsesClusterSecret || c.AcceptsClusterSecret) && s.Principal == NodePrincipal && s.TokenID == ""
}

// decideByClusterSecret makes the decisions that depend on the cluster secret, if there is one. A node that has proved that it knows the
// secret may do everything, like a broker of Apache Kafka that is listed in super.users. Where brokers use the secret, other clients are
// denied ClusterAction, regardless of ACLs.
//
// The exception is a super user that has logged in. While a rolling restart moves the brokers to a listener with a login, those that
// have restarted connect in that way. Without the exception, such a cluster could be secured only with a full stop.
func (c *Context) decideByClusterSecret(r *network.Request, op acl.Operation) (d acl.Decision, decided bool) {
	s := r.Session
	if c.HasProvedSecret(s) {
		return acl.Decision{Allowed: true}, true
	}
	if !c.UsesClusterSecret || op != acl.ClusterAction {
		return d, false
	}
	hasLoggedIn := s.Authenticated && s.TokenID == "" && !s.IsRepresented()
	return acl.Decision{Allowed: hasLoggedIn && c.Access.Authorize(s.Principal, s.Host, op, acl.Cluster()).Reason == acl.SuperUser}, true
}

func (c *Context) isPermissionListed(r *network.Request, op acl.Operation, t acl.ResourceType) bool {
	for _, permission := range c.Permissions[network.Slot(r.Key)] {
		if permission == (Permission{op, t}) {
			return true
		}
	}
	// This is a bug in the broker, but a client can trigger it once for each partition in a request, so the log line is
	// rate-limited.
	c.LimitedLogger("", r.API.Name+" "+op.String()).Error("a handler checked a permission that its entry in the API table does not list",
		"api", r.API.Name, "operation", op.String(), "resource", t.String())
	return false
}

// Operations returns the operations that the request's principal may do on a resource, as a bit field: bit n is set for operation n. This
// is the format of the authorized-operations fields in responses (KIP-430).
func (c *Context) Operations(r *network.Request, resource acl.Resource) int32 {
	var field int32
	for _, op := range resource.Type.Operations() {
		if c.decide(r, op, resource).Allowed {
			field |= 1 << op
		}
	}
	return field
}

// OperationsNotAsked is the value of an authorized-operations field that the client did not ask for.
const OperationsNotAsked = -2147483648

func (c *Context) reportDenial(r *network.Request, op acl.Operation, resource acl.Resource, d acl.Decision) {
	denial := &Denial{Action: newACLAction(r, op, resource), Decision: d, IsProducer: isOfProducer(r)}
	if !d.DryRun {
		denial.explain(r)
	}
	c.logDenial(denial, func(kind audit.Kind, outcome audit.Outcome) audit.Event { return Event(r, kind, outcome) })
}

// logDenial logs and audits a denial, together with the command that would allow the request. If a client repeats the
// request, at most one line is logged every ten seconds.
func (c *Context) logDenial(denial *Denial, event func(audit.Kind, audit.Outcome) audit.Event) {
	a, d := denial.Action, denial.Decision
	c.Metrics.DeniedAuthorizations.Add(1)
	if c.OnDenial != nil {
		c.OnDenial(a, d, denial.IsProducer)
	}
	if c.Audit.Enabled() {
		e := event(audit.Authorization, audit.Denied)
		e.Operation = a.Operation.Name()
		e.Resource = a.Resource.String()
		e.Rule = d.Rule()
		grant := denial.recordedGrant()
		e.Grant, e.Reason = grant.Command, denial.PrefixHint(grant)
		e.DryRun = d.DryRun
		c.Audit.RecordAsync(e)
	}
	if skipped, ok := c.LogLimiter.Allow(a.Principal.String()+" "+limit.NetworkOf(a.Host).String(),
		a.Operation.String()+" "+a.API, a.Host.String()+" "+a.Resource.String(), time.Now()); ok {
		logger := c.Logger
		if a.Principal.Groups != "" {
			logger = logger.With("memberOf", fmt.Sprintf("%.1000s", strings.Join(a.Principal.GroupNames(), "|")))
		}
		grant := denial.recordedGrant()
		if hint := denial.PrefixHint(grant); hint != "" {
			grant.Text += " for this name only; " + hint
		}
		//nolint:sloglint // The line of Apache Kafka's authorizer log.
		logger.Info(string(a.AppendLog(nil, d)), "do", grant.Text, "grant", grant.Command, "dryRun", d.DryRun, "repeated", skipped)
	}
}

func newACLAction(r *network.Request, op acl.Operation, resource acl.Resource) acl.Action {
	return acl.Action{Principal: r.Session.Principal, Host: r.Session.Host, Operation: op, Resource: resource, API: r.API.Name, RefCount: 1}
}

// Event returns an audit event with the fields that all events of a request have in common.
func Event(r *network.Request, kind audit.Kind, outcome audit.Outcome) audit.Event {
	return audit.Event{Kind: kind, Outcome: outcome, Principal: r.Session.Principal.String(), Peer: acl.HostText(r.Session.Host),
		Listener: r.Session.Listener.Name(), Connection: r.Conn.ID(), ClientID: r.ClientID, API: r.APIName(), Version: r.Version,
		CorrelationID: r.CorrelationID, Token: r.Session.TokenID, Serial: r.Session.Certificate.Serial, Issuer: r.Session.Certificate.Issuer}
}

// AuditCreation records topics that a request creates as a side effect, as Metadata does with auto.create.topics.enable. Before the
// creation, the handler calls it with the outcome audit.Begun. If that call fails, the topics must not be created.
func (c *Context) AuditCreation(r *network.Request, outcome audit.Outcome, names []string) error {
	if len(names) == 0 {
		return nil
	}
	e := Event(r, audit.Administration, outcome)
	for _, name := range names {
		e.Changes = append(e.Changes, audit.Change{Resource: "Topic:" + name, What: "create on demand"})
	}
	if outcome != audit.Begun {
		c.Audit.RecordAsync(e)
		return nil
	}
	return c.Record(r, e)
}

// Record writes the event of a request to the audit log; see [audit.Log.Record]. With barnabas.audit.fail.closed, it blocks until the
// event is written, and that time does not count against the client's quota.
func (c *Context) Record(r *network.Request, e audit.Event) (err error) {
	c.waitForAudit(r, func() { err = c.Audit.Record(e) })
	return err
}

// waitForAudit calls record, which waits for the audit log if barnabas.audit.fail.closed is set.
func (c *Context) waitForAudit(r *network.Request, record func()) {
	if !c.Audit.FailClosed() {
		record()
		return
	}
	r.Wait(network.ForService, network.OwnDeadline, func(context.Context) { record() })
}
