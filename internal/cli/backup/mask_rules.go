package backup

import (
	"crypto/rand"
	"fmt"
	"path"
	"slices"
	"strings"
	"unicode"
)

// Masks says which parts of records a copy replaces. A part is replaced if a rule masks it. If any rule keeps a part,
// each key, value and header is replaced too, as far as no rule keeps it.
type Masks struct {
	pseudonyms pseudonymizer
	rules      []maskRule
}

// maskRule names a part of a record: the whole key or value, a field of one, or a header.
type maskRule struct {
	text   string // as the user wrote it
	keeps  bool
	topics string // a pattern
	part   string // key, value or header
	field  string // the name of the header, or the names that lead to a field, joined by dots; "" for the whole part
	folded string // see normalizeFieldName
}

// ParseMasks parses the parts to mask and to keep, such as "value", "key.id", "value.customer.email", "header.NAME", or with a
// pattern of topics "orders*:value.email". It returns nil if there are none. Each result has replacements of its own.
func ParseMasks(mask, keep []string) (*Masks, error) {
	if len(mask)+len(keep) == 0 {
		return nil, nil
	}
	m := &Masks{}
	rand.Read(m.pseudonyms.key[:])
	for i, text := range slices.Concat(mask, keep) {
		r := maskRule{text: text, keeps: i >= len(mask), topics: "*"}
		if topics, rest, ok := strings.Cut(text, ":"); ok && r.parsePart(rest) {
			r.topics = topics
		} else if !r.parsePart(text) {
			return nil, fmt.Errorf("%s: want value, key, value.FIELD.FIELD, key.FIELD or header.NAME, optionally after a topic and a colon", r.flagText())
		}
		m.rules = append(m.rules, r)
	}
	return m, nil
}

func (r *maskRule) parsePart(text string) (ok bool) {
	var hasField bool
	r.part, r.field, hasField = strings.Cut(text, ".")
	r.folded = normalizeFieldName(r.field)
	if r.part == "header" {
		return r.field != ""
	}
	return (r.part == "key" || r.part == "value") && !(hasField && strings.Contains("."+r.field+".", ".."))
}

func (r *maskRule) flagText() string {
	if r.keeps {
		return "--keep " + r.text
	}
	return "--mask " + r.text
}

// normalizeFieldName returns the form that giftTo, GiftTo, gift_to and gift-to share.
func normalizeFieldName(name string) string {
	return strings.Map(func(c rune) rune {
		if c == '_' || c == '-' {
			return -1
		}
		return unicode.ToLower(c)
	}, name)
}

// covers reports whether the rule names a field or header, or a field that contains it. Doubt goes against the data: a rule
// that masks takes any spelling, and one that keeps takes only its own.
func (r *maskRule) covers(field, folded string) bool {
	name := r.field
	if !r.keeps {
		name, field = r.folded, folded
	}
	rest, ok := strings.CutPrefix(field, name)
	return ok && (r.field == "" || rest == "" || (rest[0] == '.' && r.part != "header"))
}

func (r *maskRule) appliesTo(topic string) bool {
	matches, _ := path.Match(r.topics, topic) // checkTopics rejects a pattern that is not valid
	return matches
}

// checkTopics returns an error if a rule applies to none of the topics.
func (m *Masks) checkTopics(topics []string) error {
	if m == nil {
		return nil
	}
	for _, r := range m.rules {
		if !slices.ContainsFunc(topics, r.appliesTo) {
			return &Error{What: "cannot use " + r.flagText(), Why: "it matches none of the topics that are copied"}
		}
	}
	return nil
}
