package registry

import (
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// topicOf returns the topic whose ACLs apply to a subject. The subject's context makes no difference. It reports false if
// there is no such topic; only super users may access that subject.
func topicOf(c *request.Caller, subject string) (topic string, ok bool) {
	_, name := splitContext(subject)
	if topic, ok := namedTopic(name); ok || name == "" {
		return topic, ok
	}
	return c.Context.Config().Broker().SubjectTopics.Topic(name)
}

// namedTopic returns the topic whose records use the schemas of a subject. By default serializers name subjects
// TOPIC-value and TOPIC-key. For all other subjects namedTopic reports false.
func namedTopic(subject string) (topic string, ok bool) {
	topic, ok = strings.CutSuffix(subject, "-value")
	if !ok {
		topic, ok = strings.CutSuffix(subject, "-key")
	}
	if !ok || topic == "" || len(topic) > 249 {
		return "", false
	}
	return topic, !strings.ContainsFunc(topic, func(r rune) bool {
		return (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '.' && r != '_' && r != '-'
	})
}

// hasTopic reports whether the request's subject may use the part of the registry's memory that is reserved for existing
// topics; see reservedFrom. That is true for TOPIC-key and TOPIC-value in the default context if the topic exists, and for
// the settings of a whole context. For any other subject only super users may use the reserve, because there is no limit on
// how many such subjects one topic has.
func (c *apiRequest) hasTopic() bool {
	if topic, ok := namedTopic(c.subject); ok {
		return c.who.Context.Image().Topic(topic) != nil
	}
	return isContext(c.subject) || c.who.IsSuper()
}

// mayReadSubject reports whether a caller may read a subject. Lists leave out the subjects that it may not read.
func mayReadSubject(c *request.Caller, subject string) bool {
	if topic, ok := topicOf(c, subject); ok {
		return c.MayQuietly(acl.Describe, acl.Resource{Type: acl.TopicResource, Name: topic})
	}
	return c.IsSuper()
}

// check returns an error unless the caller may perform op on the subject. The caller needs the permission for op on the
// subject's topic. Subjects without a topic are for super users only.
func check(c *request.Caller, op acl.Operation, subject string) error {
	topic, ok := topicOf(c, subject)
	if ok && c.May(op, acl.Resource{Type: acl.TopicResource, Name: topic}) || !ok && c.MayAsSuper(op, "Subject:"+subject) {
		return nil
	}
	return errorf(codeForbidden, "User is denied operation %s on Subject: %s", op.Name(), subject)
}

// checkCluster returns an error unless a caller may alter settings for all subjects.
func checkCluster(c *request.Caller) error {
	if c.May(acl.Alter, acl.Cluster()) {
		return nil
	}
	return errorf(codeForbidden, "User is denied operation %s on the cluster", acl.Alter.Name())
}

// checkAddition returns an error if the caller may not add a version, a compatibility level or a mode to the registry,
// because that would create a context (see checkContext) or its topic has used up its share of memory (see
// State.checkShare). The permission to change the subject has already been checked.
func (c *apiRequest) checkAddition() error {
	if err := c.checkContext(); err != nil {
		return err
	}
	topic, ok := topicOf(c.who, c.subject)
	if _, isOwn := namedTopic(c.subject); isOwn || !ok || c.who.IsSuper() {
		return nil
	}
	return c.view(func(s *State) error {
		return s.checkShare(func(subject string) bool { other, _ := topicOf(c.who, subject); return other == topic })
	})
}

// checkBesideImport protects an import in progress. It returns an error if the context is in IMPORT mode, the subject
// overrides that with READWRITE, and the caller may not alter the cluster. A new schema would get the next free id, which a
// schema that has yet to be imported may need.
func (c *apiRequest) checkBesideImport() error {
	var own, all string
	c.h.store.View(func(s *State) {
		own, _ = s.Mode(c.subject)
		all, _ = s.Mode(contextOf(c.subject))
	})
	if own == modeReadWrite && all == modeImport && checkCluster(c.who) != nil {
		return errorf(codeForbidden, "The context %s is in IMPORT mode, in which a new schema needs the operation %s on the cluster", labelOf(contextOf(c.subject)), acl.Alter.Name())
	}
	return nil
}

// checkContext returns an error if a change of the subject would create its context, and the caller may not alter the
// cluster. Otherwise a client could escape the compatibility levels and modes that apply to it by creating a new context.
func (c *apiRequest) checkContext() error {
	context, exists := contextOf(c.subject), false
	if context == "" {
		return nil
	}
	if err := c.view(func(s *State) error { exists = s.hasContext(context); return nil }); err != nil || exists {
		return err
	}
	if checkCluster(c.who) != nil {
		return errorf(codeForbidden, "There is no context %s, and user is denied operation %s on the cluster, which creates one", labelOf(context), acl.Alter.Name())
	}
	return nil
}

// mayWrite reports whether a caller may register schemas of a subject. Unlike check, it does not log or record a
// refusal.
func mayWrite(c *request.Caller, subject string) bool {
	topic, ok := topicOf(c, subject)
	return ok && c.MayQuietly(acl.Write, acl.Resource{Type: acl.TopicResource, Name: topic}) || c.IsSuper()
}
