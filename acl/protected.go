package acl

import (
	"slices"
	"strings"
)

// changesTopic is the set of operations that change a topic or its records, as a bit field.
const changesTopic = 1<<Write | 1<<Create | 1<<Delete | 1<<Alter | 1<<AlterConfigs

// Protects reports whether a topic is one of [Options.ProtectedTopics], or has a name that collides with a protected topic's
// name. Two names collide if they differ only in dots and underscores, and Kafka lets only one of the two topics exist. For
// example, a topic .schemas would prevent the creation of _schemas, so that name is protected too.
func (a *StandardAuthorizer) Protects(topic string) bool {
	return slices.ContainsFunc(a.opts.ProtectedTopics, func(protected string) bool {
		return len(protected) == len(topic) && strings.ReplaceAll(protected, ".", "_") == strings.ReplaceAll(topic, ".", "_")
	})
}

// needsLiteralACL reports whether an action changes a protected topic, or reads the audit log. The log names every user and resource,
// and an ACL for * or a prefix may be older than the log, so its author has not meant to show all that.
func (a *StandardAuthorizer) needsLiteralACL(op Operation, resource Resource) bool {
	switch {
	case resource.Type != TopicResource:
		return false
	case op == Read:
		return resource.Name == AuditTopic || (resource.Name == a.opts.AuditTopic && resource.Name != "")
	}
	return changesTopic&(1<<op) != 0 && a.Protects(resource.Name)
}

// lacksProtectedTopicACL reports whether an action must be denied although the ordinary rules allow it. That is the case if
// needsLiteralACL holds, and no ACL with the topic's literal name allows the action.
//
// There is an exception for brokers, which write to these topics by sending requests to each other. A principal that has ClusterAction on
// the cluster counts as a broker, and needs no such ACL for Write. The exception does not apply in two cases:
//
//   - The principal has ClusterAction only through Options.AllowEveryoneIfNoACLFound. Every client would then count as a broker.
//   - Options.BrokersProveSecret is set. Brokers are then recognized by the cluster secret.
func (a *StandardAuthorizer) lacksProtectedTopicACL(s *Snapshot, q Action) bool {
	if !a.needsLiteralACL(q.Operation, q.Resource) {
		return false
	}
	if q.Operation == Write && !a.opts.BrokersProveSecret {
		if d := a.decide(s, q.Principal, q.Host, ClusterAction, Cluster()); !d.Denied() && d.Reason != DefaultAllow {
			return false
		}
	}
	for _, r := range s.coveringEntries(q.Resource) {
		isLiteralAllow := r.Permission == Allow && r.PatternType == Literal && r.ResourceName == q.Resource.Name
		if isLiteralAllow && a.mismatchReason(s, &r.Binding, &q) == "" {
			// Mark this ACL as used, because the action needs it. The ordinary rules mark only the first ACL that allows the action,
			// which may be one for * or for a prefix.
			r.used.Store(true)
			return false
		}
	}
	return true
}

// CannotDistinguishBrokersFromClients reports whether nothing in the settings identifies a broker: there are no super users, no cluster
// secret and no ACLs on the cluster. Brokers then have ClusterAction only through Options.AllowEveryoneIfNoACLFound, like every client.
// As a result, their writes to the protected topics on other brokers would be denied; see lacksProtectedTopicACL.
func (a *StandardAuthorizer) CannotDistinguishBrokersFromClients() bool {
	o := &a.opts
	return len(o.ProtectedTopics) > 0 && o.AllowEveryoneIfNoACLFound && !o.BrokersProveSecret && !o.DryRun &&
		len(o.SuperUsers) == 0 && len(a.Snapshot().Covering(Cluster())) == 0
}
