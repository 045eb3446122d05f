package registry

import (
	"strings"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
)

// aclTopicOfSubject returns the topic whose ACLs apply to a subject. The subject's context makes no difference. It reports false if
// there is no such topic; only super users may access that subject.
func aclTopicOfSubject(c *request.Caller, subject string) (topic string, ok bool) {
	_, name := splitContext(subject)
	if topic, ok := topicFromSubjectName(name); ok || name == "" {
		return topic, ok
	}
	return c.Context.Config().Broker().SubjectTopics.Topic(name)
}

// topicFromSubjectName returns the topic whose records use the schemas of a subject. By default serializers name subjects
// TOPIC-value and TOPIC-key. For all other subjects topicFromSubjectName reports false.
func topicFromSubjectName(subject string) (topic string, ok bool) {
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

// mayUseReservedMemory reports whether the request's subject may use the part of the registry's memory that is reserved for existing
// topics; see reservedFrom. That is true for TOPIC-key and TOPIC-value in the default context if the topic exists, and for
// the settings of a whole context. For any other subject only super users may use the reserve, because there is no limit on
// how many such subjects one topic has.
func (c *apiRequest) mayUseReservedMemory() bool {
	if topic, ok := topicFromSubjectName(c.subject); ok {
		return c.who.Context.Image().Topic(topic) != nil
	}
	return isContext(c.subject) || c.who.IsSuper()
}

// mayReadSubject reports whether a caller may read a subject. Lists leave out the subjects that it may not read.
func mayReadSubject(c *request.Caller, subject string) bool {
	if topic, ok := aclTopicOfSubject(c, subject); ok {
		return c.MayQuietly(acl.Describe, acl.Resource{Type: acl.TopicResource, Name: topic})
	}
	return c.IsSuper()
}

func (c *apiRequest) mayRead(subject string) bool { return mayReadSubject(c.who, subject) }

// authorizeSubject returns an error unless the caller may perform op on the subject. The caller needs the permission for op on the
// subject's topic. Subjects without a topic are for super users only.
func authorizeSubject(c *request.Caller, op acl.Operation, subject string) error {
	topic, ok := aclTopicOfSubject(c, subject)
	if (ok && c.May(op, acl.Resource{Type: acl.TopicResource, Name: topic})) || (!ok && c.MayAsSuper(op, "Subject:"+subject)) {
		return nil
	}
	const message = "User is denied operation %s on Subject: %s"
	if !ok {
		return errorf(codeForbidden, message+". A subject that is not named after a topic is only for super users, "+
			"unless the brokers' barnabas.schemas.subject.topics assigns it to one", op.Name(), subject)
	}
	return deniedf(c.Action(op, acl.Topic(topic)), message, op.Name(), subject)
}

// authorizeGlobalChange returns an error unless a caller may alter settings for all subjects.
func authorizeGlobalChange(c *request.Caller) error {
	if c.May(acl.Alter, acl.Cluster()) {
		return nil
	}
	return deniedf(c.Action(acl.Alter, acl.Cluster()), "User is denied operation %s on the cluster", acl.Alter.Name())
}

// checkAddition returns an error if the caller may not add a version, a compatibility level or a mode to the registry,
// because that would create a context (see authorizeContextCreation) or its topic has used up its share of memory (see
// State.checkTopicMemoryShare). The permission to change the subject has already been checked.
func (c *apiRequest) checkAddition() error {
	if err := c.authorizeContextCreation(); err != nil {
		return err
	}
	topic, ok := aclTopicOfSubject(c.who, c.subject)
	if _, isOwn := topicFromSubjectName(c.subject); isOwn || !ok || c.who.IsSuper() {
		return nil
	}
	return c.withFreshState(func(s *State) error {
		return s.checkTopicMemoryShare(func(subject string) bool { other, _ := aclTopicOfSubject(c.who, subject); return other == topic })
	})
}

// checkNoImportConflict protects an import in progress. It returns an error if the context is in IMPORT mode, the subject
// overrides that with READWRITE, and the caller may not alter the cluster. A new schema would get the next free id, which a
// schema that has yet to be imported may need.
func (c *apiRequest) checkNoImportConflict() error {
	var own, all string
	c.h.store.View(func(s *State) {
		own, _ = s.Mode(c.subject)
		all, _ = s.Mode(contextOf(c.subject))
	})
	if own == modeReadWrite && all == modeImport && authorizeGlobalChange(c.who) != nil {
		return errorf(codeForbidden, "The context %s is in IMPORT mode, in which a new schema needs the operation %s on the cluster",
			contextLabel(contextOf(c.subject)), acl.Alter.Name())
	}
	return nil
}

// authorizeContextCreation returns an error if a change of the subject would create its context, and the caller may not alter the
// cluster. Otherwise a client could escape the compatibility levels and modes that apply to it by creating a new context.
func (c *apiRequest) authorizeContextCreation() error {
	context, exists := contextOf(c.subject), false
	if context == "" {
		return nil
	}
	if err := c.withFreshState(func(s *State) error { exists = s.hasContext(context); return nil }); err != nil || exists {
		return err
	}
	if authorizeGlobalChange(c.who) != nil {
		return errorf(codeForbidden, "There is no context %s, and user is denied operation %s on the cluster, which creates one",
			contextLabel(context), acl.Alter.Name())
	}
	return nil
}

// mayWrite reports whether a caller may register schemas of a subject. Unlike check, it does not log or record a
// denial.
func mayWrite(c *request.Caller, subject string) bool {
	topic, ok := aclTopicOfSubject(c, subject)
	return (ok && c.MayQuietly(acl.Write, acl.Resource{Type: acl.TopicResource, Name: topic})) || c.IsSuper()
}
