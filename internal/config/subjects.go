package config

import (
	"cmp"
	"slices"
	"strings"

	"github.com/barnabas-broker/barnabas/metadata"
)

// Subjects maps subjects of the schema registry to the topics whose ACLs apply to them. It is immutable.
type Subjects struct {
	whole    map[string]string // maps an exact subject name to its topic
	prefixes []subjectPrefix   // sorted by prefix length, longest first
}

type subjectPrefix struct{ prefix, topic string }

// Topic returns the topic of a subject. The subject must not include a registry context (":.name:"). It reports false if no
// entry matches.
func (s Subjects) Topic(subject string) (topic string, ok bool) {
	if topic, ok := s.whole[subject]; ok {
		return topic, true
	}
	for _, p := range s.prefixes {
		if strings.HasPrefix(subject, p.prefix) {
			return p.topic, true
		}
	}
	return "", false
}

// subjectTopics reads barnabas.schemas.subject.topics.
func (c *Config) subjectTopics(fail func(key, format string, args ...any)) Subjects {
	const key = "barnabas.schemas.subject.topics"
	s, seen := Subjects{whole: map[string]string{}}, map[string]bool{}
	for _, entry := range c.list(key) {
		i := strings.LastIndexByte(entry, '=')
		subject, topic := strings.TrimSpace(entry[:max(i, 0)]), strings.TrimSpace(entry[i+1:])
		prefix, isPrefix := strings.CutSuffix(subject, "*")
		switch reason := metadata.InvalidTopicName(topic); {
		case subject == "" || strings.Contains(prefix, "*"):
			fail(key, "%q is neither SUBJECT=TOPIC nor PREFIX*=TOPIC", entry)
		case strings.HasPrefix(subject, ":."):
			fail(key, "%q names a context; an entry applies in all contexts", entry)
		case reason != "":
			fail(key, "%q names no topic: %s", entry, reason)
		case seen[subject]:
			fail(key, "%s appears twice", subject)
		case isPrefix:
			s.prefixes = append(s.prefixes, subjectPrefix{prefix, topic})
		default:
			s.whole[subject] = topic
		}
		seen[subject] = true
	}
	slices.SortFunc(s.prefixes, func(a, b subjectPrefix) int { return cmp.Compare(len(b.prefix), len(a.prefix)) })
	return s
}
