package request

import (
	"net/netip"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
)

// Caller is the client behind one request that does not use Kafka's protocol, such as an HTTP request. Its principal has the same
// permissions as on a Kafka listener.
type Caller struct {
	Context    *Context
	Principal  auth.Principal
	Host       netip.Addr
	Listener   string
	Connection uint64
	API        string // the name of the operation, for logs
	Anonymous  bool   // the caller has not logged in, so its principal does not distinguish it from other callers
	IsNode     bool   // the caller is this node, which applies its own configuration and may do everything

	Certificate auth.CertificateID // identifies the caller's TLS certificate in the audit log
}

// Client returns the key under which the caller's use of a shared limit is counted: its principal or, if it has not logged
// in, its network.
func (c *Caller) Client() limit.Client {
	if c.Anonymous {
		return limit.ByNetwork("", c.Host)
	}
	return limit.ByPrincipal(c.Principal)
}

// ChargeRequestTime charges the working time d to the request_percentage quota of the caller's user and the given client id. It returns how long
// the caller must be throttled, which is at most quota.window.size.seconds.
func (c *Caller) ChargeRequestTime(clientID string, d time.Duration) time.Duration {
	client := quota.Client{Address: c.Host}
	return client.Record(c.Context.Quotas, quota.Request, c.Principal.Name, clientID, d.Seconds()*100, time.Now())
}

// May reports whether the caller may do op to a resource. A denial is logged and recorded.
func (c *Caller) May(op acl.Operation, resource acl.Resource) bool {
	d := c.decide(op, resource)
	if d.Denied() {
		c.Context.logDenial(&Denial{Action: c.Action(op, resource), Decision: d}, c.newAuditEvent)
	}
	return d.Allowed
}

// Action returns the caller's attempt to do op to a resource.
func (c *Caller) Action(op acl.Operation, resource acl.Resource) acl.Action {
	return acl.Action{Principal: c.Principal, Host: c.Host, Operation: op, Resource: resource, API: c.API, RefCount: 1}
}

// MayQuietly is like May, but does not log or audit a denial. It is used to filter responses to what the caller may see.
func (c *Caller) MayQuietly(op acl.Operation, resource acl.Resource) bool {
	return c.decide(op, resource).Allowed
}

func (c *Caller) decide(op acl.Operation, resource acl.Resource) acl.Decision {
	if c.IsNode {
		return acl.Decision{Allowed: true, Reason: acl.SuperUser}
	}
	return c.Context.Access.Authorize(c.Principal, c.Host, op, resource)
}

// IsSuper reports whether the caller may do everything: as a super user, or because there is no authorizer.
func (c *Caller) IsSuper() bool {
	reason := c.decide(acl.Alter, acl.Cluster()).Reason
	return reason == acl.SuperUser || reason == acl.NoAuthorizer
}

// MayAsSuper reports whether the caller may do something that is reserved for super users. A denial is logged and audited, and the last
// argument appears there as the name of the resource. In an ACL dry run the denial is recorded, but MayAsSuper returns true.
func (c *Caller) MayAsSuper(op acl.Operation, what string) bool {
	if c.IsSuper() {
		return true
	}
	x := c.Context
	dryRun := x.ACLs != nil && x.ACLs.Options().DryRun
	x.Metrics.DeniedAuthorizations.Add(1)
	if x.Audit.Enabled() {
		e := c.newAuditEvent(audit.Authorization, audit.Denied)
		e.Operation = op.Name()
		e.Resource = what
		e.Reason = "only super users may do this"
		e.DryRun = dryRun
		x.Audit.RecordAsync(e)
	}
	if skipped, ok := x.LogLimiter.Allow(c.Principal.String()+" "+limit.NetworkOf(c.Host).String(), op.String()+" "+c.API, what, time.Now()); ok {
		x.Logger.Info("denied an operation that is reserved for super users", "principal", c.Principal.String(), "host", acl.HostText(c.Host),
			"operation", op.String(), "resource", what, "api", c.API, "dryRun", dryRun, "repeated", skipped)
	}
	return dryRun
}

// Administer calls the function change, which performs an administrative change, and records the outcome in the audit log.
// With barnabas.audit.fail.closed it records the intention first, and does not call the function if that fails.
func (c *Caller) Administer(resource, what string, change func() error) error {
	log := c.Context.Audit
	changes := []audit.Change{{Resource: resource, What: what}}
	if log.FailClosed() {
		e := c.newAuditEvent(audit.Administration, audit.Begun)
		e.Changes = changes
		if err := log.Record(e); err != nil {
			return err
		}
	}
	err := change()
	e := c.newAuditEvent(audit.Administration, audit.Succeeded)
	e.Changes = changes
	if err != nil {
		e.Outcome, e.Reason = audit.Failed, err.Error()
	}
	log.RecordAsync(e)
	return err
}

func (c *Caller) newAuditEvent(kind audit.Kind, outcome audit.Outcome) audit.Event {
	return audit.Event{Kind: kind, Outcome: outcome, Principal: c.Principal.String(), Peer: acl.HostText(c.Host),
		Listener: c.Listener, Connection: c.Connection, API: c.API, Serial: c.Certificate.Serial, Issuer: c.Certificate.Issuer}
}
