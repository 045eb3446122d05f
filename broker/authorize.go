package broker

import (
	"fmt"
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/metadata"
)

// NewAuthorizer returns the authorizer that the configuration asks for.
func NewAuthorizer(c config.Authorization) (acl.Authorizer, error) {
	if c.ClassName == "" {
		return acl.AllowAll{}, nil
	}
	users, err := acl.ParseSuperUsers(c.SuperUsers)
	if err != nil {
		return nil, fmt.Errorf("super.users: %w", err)
	}
	groups, err := acl.ParseGroups(c.PrincipalGroups)
	if err != nil {
		return nil, fmt.Errorf("barnabas.acl.principal.groups: %w", err)
	}
	return acl.NewStandardAuthorizer(acl.Options{SuperUsers: users, AllowEveryoneIfNoACLFound: c.AllowEveryoneIfNoACLFound,
		DryRun: c.DryRun, Groups: groups, ProtectedTopics: c.ProtectedTopics, AuditTopic: c.AuditTopic, BrokersProveSecret: c.BrokersProveSecret}), nil
}

// checkBrokersAreKnown returns an error if the cluster has other brokers, and the authorizer cannot distinguish them from clients. This
// broker would then deny their writes to the protected topics, which only brokers may write. A single broker is not affected, because it
// writes to these topics directly, without a request.
func (b *Broker) checkBrokersAreKnown() error {
	if !b.opts.Clustered || b.ACLs == nil || !b.ACLs.CannotDistinguishBrokersFromClients() {
		return nil
	}
	for _, other := range b.Image().Brokers() {
		if other.ID != b.NodeID {
			return fmt.Errorf("only brokers may write %s, but with allow.everyone.if.no.acl.found=true and no ACL on the cluster "+
				"nothing distinguishes a broker from a client: add the brokers' user to super.users, or set barnabas.cluster.secret if the "+
				"inter-broker listener is PLAINTEXT", strings.Join(b.ACLs.Options().ProtectedTopics, " and "))
		}
	}
	return nil
}

// applySecurityChanges applies the changes in d to the quotas, the delegation tokens, the ACLs, and the groups to which principals
// belong.
func (b *Broker) applySecurityChanges(d *metadata.Delta, image *metadata.Image) {
	b.applyQuotaChanges(d, image)
	b.usage.Apply(d)
	if removed := b.security.Apply(d, image); removed != nil {
		b.admin.CloseTokenSessions(removed)
	}
	if b.ACLs != nil && ApplyPermissions(b.ACLs, d.ACLsAdded, d.ACLsRemoved, d.Before, image) {
		// Fetch sessions and share sessions cache their authorization decisions until PermissionChanges changes; see request.AccessView.
		// We increment that counter before we wake the waiting fetches, because they would otherwise still use the old decisions.
		b.PermissionChanges.Add(1)
		b.fetches.WakeSessions()
		b.shares.WakeSessions()
	}
}

// ApplyPermissions updates an authorizer with the added and removed ACLs, and with any change of barnabas.acl.principal.groups between
// the two images. Both changes take effect in one step, so no request sees only one of them. It reports whether anything has changed.
func ApplyPermissions(a *acl.StandardAuthorizer, added, removed []*metadata.ACL, before, after *metadata.Image) bool {
	old, wasSet := before.Config(metadata.BrokerResource, "")[config.PrincipalGroupsKey]
	text, isSet := after.Config(metadata.BrokerResource, "")[config.PrincipalGroupsKey]
	groupsChanged := old != text || wasSet != isSet
	if len(added)+len(removed) == 0 && !groupsChanged {
		return false
	}
	bindings := func(acls []*metadata.ACL) []acl.Binding {
		out := make([]acl.Binding, len(acls))
		for i, a := range acls {
			out[i] = a.Binding()
		}
		return out
	}
	next := a.Snapshot().Apply(bindings(added), bindings(removed))
	if groupsChanged {
		groups, err := acl.ParseGroups(text)
		if err != nil || !isSet { // config.WithDynamic ignores an invalid value too, and reports it
			groups = nil
		}
		next = next.WithGroups(groups)
	}
	a.Swap(next)
	return true
}

func newQuotaManager(c config.Quota) *quota.Manager {
	return quota.NewManager(quota.Options{Windows: c.WindowCount, WindowSize: c.WindowSize,
		ControllerWindows: c.ControllerWindowCount, ControllerWindowSize: c.ControllerWindowSize})
}

// applyQuotaChanges applies changes of the quotas.
func (b *Broker) applyQuotaChanges(d *metadata.Delta, image *metadata.Image) {
	if len(d.Quotas) > 0 {
		b.Quotas.SetLimits(quota.NewLimits(image.AllQuotas()))
		b.Sockets.TimeEachRequest(b.Quotas.Limits().Any(quota.Request))
	}
}
