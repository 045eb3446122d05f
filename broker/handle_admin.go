package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/audit"
	"github.com/barnabas-broker/barnabas/broker/drift"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/adminapi"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
)

// Methods returns the handlers of BarnabasAdmin. The parts around the broker add theirs between Open and Start.
func (b *Broker) Methods() *adminapi.Mux { return &b.methods }

// registerMethods adds the methods that the broker serves itself.
func (b *Broker) registerMethods() {
	adminapi.Handle(&b.methods, adminapi.HiddenSettings, withoutRequest(func() []adminapi.Setting { return append(drift.Hidden(b.Config()), drift.Clock()) }))
	adminapi.Handle(&b.methods, adminapi.CompareSettings,
		func(_ context.Context, _ adminapi.Filter, known []adminapi.SettingsDigest) (adminapi.ComparedSettings, error) {
			return b.drift.Describe(known), nil
		})
	adminapi.Handle(&b.methods, adminapi.TenantBytes, withoutRequest(b.tenants.LedBytes))
	adminapi.Handle(&b.methods, adminapi.OthersTenantBytes, b.tenants.HandleOthers)
	adminapi.HandlePaged(&b.methods, adminapi.UnusedACLs, withoutRequest(b.usage.UnusedACLs))
	adminapi.HandlePaged(&b.methods, adminapi.UserUses, withoutRequest(b.usage.Users))
	b.registerAuditMethods()
	adminapi.HandlePaged(&b.methods, adminapi.Passwords, withoutRequest(b.security.PasswordFacts))
	adminapi.Handle(&b.methods, adminapi.LagSeconds, b.backlogs.HandleLagSeconds)
	adminapi.Handle(&b.methods, adminapi.Backlogs, b.backlogs.HandleBacklogs)
	adminapi.Handle(&b.methods, adminapi.DescribeGroupActivity, b.describeGroupActivity)
	adminapi.Handle(&b.methods, adminapi.ClientEvidence, b.review.HandleEvidence)
	adminapi.Handle(&b.methods, adminapi.CanTakeOver, withoutRequest(b.node.CanTakeOver))
	adminapi.Handle(&b.methods, adminapi.PasswordSalts, b.passwordSalts)
	adminapi.Handle(&b.methods, adminapi.ChangePassword, b.changePassword)
	adminapi.Handle(&b.methods, adminapi.ExpireOldPassword, b.expireOldPassword)
	adminapi.HandlePaged(&b.methods, adminapi.UserTokens, b.admin.TokensOfUser)
	adminapi.Handle(&b.methods, adminapi.ExpireToken, func(ctx context.Context, _ adminapi.Filter, in adminapi.TokenID) (adminapi.None, error) {
		return adminapi.None{}, b.admin.ExpireAnyToken(ctx, ctx.Value(requestKey{}).(*network.Request), in.ID)
	})
	adminapi.Handle(&b.methods, adminapi.GroupChanges, func(_ context.Context, _ adminapi.Filter, in adminapi.Group) ([]adminapi.GroupChange, error) {
		return b.groups.Changes(in.ID)
	})
	adminapi.Handle(&b.methods, adminapi.DescribeCompaction,
		func(_ context.Context, _ adminapi.Filter, in metadata.CompactionRequest) ([]metadata.ReplicaCompaction, error) {
			return b.Replicas.DescribeCompaction(in), nil
		})
	adminapi.Handle(&b.methods, adminapi.ReadCopy, func(_ context.Context, _ adminapi.Filter, in metadata.CopyRequest) (metadata.ReplicaCopy, error) {
		return b.Replicas.ReadCopy(in)
	})
	adminapi.Handle(&b.methods, adminapi.Multiplex, func(ctx context.Context, _ adminapi.Filter, _ adminapi.None) (adminapi.None, error) {
		ctx.Value(requestKey{}).(*network.Request).Conn.Multiplex()
		return adminapi.None{}, nil
	})
	adminapi.Handle(&b.methods, adminapi.OpenReplicaStream,
		func(ctx context.Context, _ adminapi.Filter, in adminapi.ReplicaStream) (adminapi.None, error) {
			return adminapi.None{}, b.fetches.OpenStream(ctx.Value(requestKey{}).(*network.Request), in)
		})
}

// requestKey is the key under which the context of a method has its *network.Request.
type requestKey struct{}

func withoutRequest[Out any](result func() Out) adminapi.Handler[adminapi.None, Out] {
	return func(context.Context, adminapi.Filter, adminapi.None) (Out, error) { return result(), nil }
}

// methodPermissions returns every permission that a method may check. The [adminapi.Mux] keeps each method to its own.
func methodPermissions() (permissions []request.Permission) {
	add := func(op acl.Operation, resource acl.ResourceType) {
		if permission := newPermission(op, resource); op != 0 && !slices.Contains(permissions, permission) {
			permissions = append(permissions, permission)
		}
	}
	for _, m := range adminapi.Methods() {
		for _, op := range m.OnCluster {
			add(op, acl.ClusterResource)
		}
		add(m.OnTopics, acl.TopicResource)
		add(m.OnGroup, acl.GroupResource)
		for _, f := range m.Filters {
			add(f.Operation, f.Resource)
		}
	}
	return permissions
}

// handleAdmin serves API key 20000, v0: a method of package adminapi, whose table has the permissions that it needs.
func (h *handlers) handleAdmin(r *network.Request) {
	req, caller := r.Msg.(*protocol.AdminRequest), &methodCaller{h: h, r: r}
	ctx := context.WithValue(request.OnBehalfOf(r.Context(), r), requestKey{}, r)
	resp, err := h.methods.Serve(ctx, caller, req)
	if caller.auditErr != nil {
		r.HangUp(caller.auditErr)
		return
	}
	if err != nil {
		resp = new(protocol.AdminResponse)
		resp.ErrorCode, resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	}
	if request.CodeOf(err) == protocol.ErrUnknownServerError {
		h.LimitedLogger("", req.Method).Warn("a method of BarnabasAdmin has failed", "method", req.Method, "err", err)
	}
	r.Charge(len(resp.Body))
	r.Reply(resp)
}

// methodCaller is the client of a request, as an [adminapi.Caller].
type methodCaller struct {
	h        *handlers
	r        *network.Request
	auditErr error // why a change could not be recorded beforehand
}

// Authorize implements [adminapi.Caller].
func (c *methodCaller) Authorize(op acl.Operation, resource acl.Resource) bool {
	return c.h.Authorize(c.r, op, resource)
}

// MayQuietly implements [adminapi.Caller].
func (c *methodCaller) MayQuietly(op acl.Operation, resource acl.Resource) bool {
	return c.h.Decide(c.r, op, resource).Allowed
}

// IsConsole implements [adminapi.Caller].
func (c *methodCaller) IsConsole() bool { return c.r.Session.IsRepresented() }

// Wait implements [adminapi.Caller]. Each call of a method to the store or to another broker has its own timeout. A deadline for
// the whole method could stop a change between two of its steps.
func (c *methodCaller) Wait(wait func()) {
	c.r.Wait(network.ForService, network.OwnDeadline, func(context.Context) { wait() })
}

// Audit implements [adminapi.Caller]. Of an error it records only the code, because the text may quote the request.
func (c *methodCaller) Audit(changes []adminapi.Change, act func() error) error {
	event := func(outcome audit.Outcome) audit.Event {
		e := request.Event(c.r, audit.Administration, outcome)
		for _, change := range changes {
			e.Changes = append(e.Changes, audit.Change{Resource: change.Resource, What: change.What})
		}
		return e
	}
	if c.h.Audit.FailClosed() {
		if c.auditErr = c.h.Record(c.r, event(audit.Begun)); c.auditErr != nil {
			return c.auditErr
		}
	}
	err := act()
	e := event(audit.Succeeded)
	if err != nil {
		e.Outcome, e.Reason = audit.Failed, request.CodeOf(err).Error()
	}
	c.h.Audit.RecordAsync(e)
	return err
}

// Request implements [kmsg.Requestor]. It calls a method of this broker with the permissions of the client.
func (c *methodCaller) Request(ctx context.Context, req kmsg.Request) (kmsg.Response, error) {
	return c.h.methods.Serve(ctx, c, req.(*protocol.AdminRequest))
}
