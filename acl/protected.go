package acl

import (
	"slices"
	"strings"
)

// changesTopic is the set of operations that change a topic or its records, as a bit field.
const changesTopic = 1<<Write | 1<<Create | 1<<Delete | 1<<Alter | 1<<AlterConfigs

// Protects reports whether a topic is one of [Options.ProtectedTopics], or collides with one. Kafka allows only one of two
// topics whose names differ only in dots and underscores, so a topic .schemas would prevent the creation of _schemas.
func (a *StandardAuthorizer) Protects(topic string) bool {
	return slices.ContainsFunc(a.opts.ProtectedTopics, func(protected string) bool {
		return len(protected) == len(topic) && strings.ReplaceAll(protected, ".", "_") == strings.ReplaceAll(topic, ".", "_")
	})
}

// lacksProtectedTopicACL reports whether an action that the ordinary rules allow must be denied, because it changes a protected
// topic and no ACL with the topic's name allows it. A principal with ClusterAction needs no such ACL for Write: it is a
// broker, and brokers write these topics through each other. Options.AllowEveryoneIfNoACLFound makes no principal a broker,
// and with Options.BrokersProveSecret no ACL does.
func (a *StandardAuthorizer) lacksProtectedTopicACL(s *Snapshot, q Action) bool {
	if q.Resource.Type != TopicResource || changesTopic&(1<<q.Operation) == 0 || !a.Protects(q.Resource.Name) {
		return false
	}
	if q.Operation == Write && !a.opts.BrokersProveSecret {
		if d := a.decide(s, q.Principal, q.Host, ClusterAction, Cluster()); !d.Denied() && d.Reason != DefaultAllow {
			return false
		}
	}
	return !slices.ContainsFunc(s.Covering(q.Resource), func(b *Binding) bool {
		return b.Permission == Allow && b.PatternType == Literal && b.ResourceName == q.Resource.Name && a.mismatchReason(s, b, &q) == ""
	})
}

// CannotDistinguishBrokersFromClients reports whether brokers would be denied when they write the protected topics through each
// other, because they have ClusterAction only as every client has it: by Options.AllowEveryoneIfNoACLFound.
func (a *StandardAuthorizer) CannotDistinguishBrokersFromClients() bool {
	o := &a.opts
	return len(o.ProtectedTopics) > 0 && o.AllowEveryoneIfNoACLFound && !o.BrokersProveSecret && !o.DryRun &&
		len(o.SuperUsers) == 0 && len(a.Snapshot().Covering(Cluster())) == 0
}
